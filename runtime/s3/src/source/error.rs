//! The failures of a source.

use common::error::Kind;
use http_client::printable;
use proto::error::{ErrorCode, RpcError};

use crate::failure::{ADD_VIRTUAL_HOST, CHECK_CREDENTIALS, CHECK_REDIRECT, Cause, Failure, PASS_CA_FILE};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The version was deleted or overwritten after it was listed.
    #[error("the source no longer has this version")]
    Gone,
    #[error("{0}")]
    Denied(String),
    #[error("the version is encrypted with a customer's key (SSE-C)")]
    CustomerKey,
    #[error("the version is archived, and must be restored at the source")]
    Archived,
    #[error("{0}")]
    Unsupported(String),
    /// All retries have failed.
    #[error("{0}")]
    Unavailable(String),
    /// Any other failure of one request.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    NoBucket(String),
    /// The credentials are wrong or expired, so every further request would fail.
    #[error("{0}")]
    Credentials(String),
    #[error("{reason}")]
    Invalid { reason: String, hint: &'static str },
}

impl Error {
    /// `request` follows "cannot" in the message.
    pub(super) fn of(request: &str, failure: &Failure) -> Self {
        let reason = format!("cannot {request} at the source: {}", failure.reason.trim_end_matches('.'));
        match (failure.cause, failure.reply.code.as_str()) {
            (_, "NoSuchBucket") => Self::NoBucket(reason),
            (Cause::Setting(CHECK_CREDENTIALS), _) | (_, "ExpiredToken" | "InvalidToken" | "InvalidTokenId") => {
                Self::Credentials(reason)
            }
            (_, "InvalidRequest" | "InvalidArgument") if reason.contains("Server Side Encryption") => Self::CustomerKey,
            (Cause::Transient, _) => Self::Unavailable(reason),
            (Cause::Archived, _) => Self::Archived,
            (Cause::Unsupported, _) => Self::Unsupported(reason),
            (Cause::Denied, _) | (_, "AccessDenied") => Self::Denied(reason),
            (Cause::Setting(hint), _) => Self::Invalid { reason, hint: import_hint(hint) },
            (Cause::NotFound | Cause::Locked | Cause::Other, _) => Self::Refused(reason),
        }
    }

    pub(super) fn malformed(reason: &str) -> Self {
        Self::Refused(format!("the source's reply is malformed: {}", printable(reason)))
    }

    /// The remedy; may be empty.
    pub const fn hint(&self) -> &'static str {
        match self {
            Self::Denied(_) => "allow the source's key all s3:Get* and s3:List* actions on the bucket and its objects",
            Self::CustomerKey => "copy it with an S3 client that has the key",
            Self::Unavailable(_) => "check --endpoint-url, the source and the network",
            Self::NoBucket(_) => "check the name of the bucket and --endpoint-url",
            Self::Credentials(_) => "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN and AWS_REGION",
            Self::Invalid { hint, .. } => hint,
            Self::Gone | Self::Archived | Self::Unsupported(_) | Self::Refused(_) => "",
        }
    }
}

/// Replaces a hint that names the options of `dbfs tier`.
fn import_hint(hint: &'static str) -> &'static str {
    match hint {
        CHECK_REDIRECT => "redirects are not followed: set --endpoint-url to the endpoint of the bucket's region",
        PASS_CA_FILE => "set AWS_CA_BUNDLE to a file with the source's CA certificate or self-signed certificate",
        ADD_VIRTUAL_HOST => "the source needs virtual-host addressing: write --endpoint-url 'https://<bucket>.HOST'",
        other => other,
    }
}

impl From<crate::Error> for Error {
    fn from(error: crate::Error) -> Self {
        Self::Invalid { reason: error.to_string(), hint: "" }
    }
}

impl From<Error> for RpcError {
    fn from(error: Error) -> Self {
        let (kind, code) = match error {
            Error::Gone => (Kind::NotFound, ErrorCode::NotFound),
            Error::NoBucket(_) => (Kind::NotFound, ErrorCode::BucketNotFound),
            Error::Denied(_) | Error::CustomerKey => (Kind::Denied, ErrorCode::Denied),
            Error::Credentials(_) => (Kind::Denied, ErrorCode::Login),
            Error::Invalid { .. } => (Kind::Invalid, ErrorCode::Invalid),
            Error::Unavailable(_) | Error::Archived | Error::Unsupported(_) | Error::Refused(_) => {
                (Kind::Retry, ErrorCode::Source)
            }
        };
        Self::new(kind, code, error.to_string()).hint(error.hint())
    }
}
