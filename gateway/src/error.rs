//! Why a gateway could not start.

use common::error::Kind;

pub(crate) type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Why a gateway could not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Config(#[from] server::config::Invalid),
    #[error("cannot use the identity in identity_dir")]
    Identity(#[source] Cause),
    #[error("cannot use the certificate for HTTPS")]
    Certificate(#[source] Cause),
    #[error("cannot write the access log")]
    AccessLog(#[source] std::io::Error),
    #[error("cannot listen on {address}")]
    Listen { address: String, source: std::io::Error },
    #[error("cannot register metrics")]
    Metrics(#[from] prometheus::Error),
}

impl Error {
    pub fn kind(&self) -> Kind {
        if matches!(self, Error::Listen { .. }) { Kind::Retry } else { Kind::Invalid }
    }
}
