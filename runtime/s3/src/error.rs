//! The failures of a tier.

use std::error::Error as StdError;

use common::error::Kind;
use http_client::root_cause;
use proto::error::{ErrorCode, RpcError};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Invalid(String),
    /// The request failed, so it is unknown whether the object exists or is intact.
    #[error("{0}")]
    Unavailable(String),
    /// Like `Unavailable`, but the cause is a setting of the tier or of the S3 server.
    #[error("{reason}")]
    Misconfigured { reason: String, hint: &'static str },
    /// The object exists, but its storage class requires a restore before it can be read.
    #[error("object {0} is archived, and must be restored at the S3 provider")]
    Archived(String),
    #[error("object {0} is missing")]
    Missing(String),
    #[error("object {0} is damaged")]
    Damaged(String),
}

impl Error {
    /// `request` describes the failed operation, and follows "cannot" in the message.
    pub(crate) fn unavailable(request: &str, error: &(dyn StdError + 'static)) -> Self {
        Self::Unavailable(format!("cannot {request}: {}", root_cause(error)))
    }

    /// Whether the S3 server has answered that the content does not exist, or has returned wrong content.
    pub const fn is_loss(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged(_))
    }

    /// The remedy; may be empty.
    pub const fn hint(&self) -> &'static str {
        match self {
            Self::Unavailable(_) => "check the endpoint, the S3 server and the network",
            Self::Misconfigured { hint, .. } => hint,
            Self::Archived(_) => "restore it, copy it to an online storage class, and remove the rule that archives it",
            Self::Invalid(_) | Self::Missing(_) | Self::Damaged(_) => "",
        }
    }
}

impl From<Error> for RpcError {
    fn from(error: Error) -> Self {
        let (kind, code) = match error {
            Error::Invalid(_) => (Kind::Invalid, ErrorCode::Invalid),
            Error::Unavailable(_) | Error::Misconfigured { .. } | Error::Archived(_) => (Kind::Retry, ErrorCode::Tier),
            Error::Missing(_) | Error::Damaged(_) => (Kind::Corrupt, ErrorCode::Corrupt),
        };
        Self::new(kind, code, error.to_string()).hint(error.hint())
    }
}
