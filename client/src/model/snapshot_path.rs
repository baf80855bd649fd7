//! Paths of the form `/BUCKET@NAME/PATH`, which lead into a snapshot.

use common::error::Kind;
use common::path::RemotePath;
use proto::error::{ErrorCode, RpcError};
use proto::snapshots::split;

use crate::error::Error;

/// The parts of `/BUCKET@NAME/PATH`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SnapshotPath<'a> {
    /// The name of the bucket.
    pub bucket: &'a str,
    /// The name of the snapshot.
    pub name: &'a str,
    /// Relative to the bucket; empty for the whole bucket.
    pub below: &'a str,
}

impl<'a> SnapshotPath<'a> {
    /// Returns `None` for other paths. That includes `/BUCKET--at--NAME`, which can also be the name of a bucket.
    pub fn of(path: &'a RemotePath) -> Option<Self> {
        Self::split_with(path, split)
    }

    pub(crate) fn split_with(path: &'a RemotePath, split: fn(&str) -> Option<(&str, &str)>) -> Option<Self> {
        let (bucket, name) = split(path.bucket()?)?;
        Some(Self { bucket, name, below: path.as_str().splitn(3, '/').nth(2).unwrap_or_default() })
    }
}

/// The bucket that stores the content at `path`, which may be in a snapshot.
pub fn live_bucket(path: &RemotePath) -> Option<&str> {
    SnapshotPath::of(path).map_or_else(|| path.bucket(), |snapshot| Some(snapshot.bucket))
}

/// Checks that `path` does not have the form `/BUCKET@NAME/PATH`, before a change that has several steps.
///
/// # Errors
/// `E_READ_ONLY`, as from a supernode.
pub fn check_writable(path: &RemotePath) -> Result<(), Error> {
    if SnapshotPath::of(path).is_none() {
        return Ok(());
    }
    let message = format!("{path} is in a snapshot, which is read-only");
    Err(Error::Call { call: "write", source: Box::new(RpcError::new(Kind::Denied, ErrorCode::ReadOnly, message)) })
}
