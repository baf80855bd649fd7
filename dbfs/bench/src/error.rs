//! Why a measurement failed.

use std::io;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot measure the disk at {path}")]
    Disk { path: PathBuf, source: io::Error },
    #[error("cannot measure the network")]
    Network(#[source] io::Error),
}
