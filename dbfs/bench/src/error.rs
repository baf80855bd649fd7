//! Why a measurement failed.

use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {path}")]
    Local { action: &'static str, path: PathBuf, source: io::Error },
    #[error("cannot measure the network")]
    Network(#[source] io::Error),
}

impl Error {
    pub(crate) fn local(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Local { action, path: path.to_owned(), source }
    }
}
