//! The feature levels of the supernodes that a client must know. An older supernode ignores a request's unknown fields,
//! so the client checks the level before it relies on them.

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};

use super::Router;
use crate::error::Error;

/// Grants to everyone, named and chosen keys, and batched lookups of objects.
pub(crate) const PUBLIC_READ: u32 = 16;
/// Sorted listings, details, the options of searches, links with a password, and WebDAV locks.
pub(crate) const BROWSING: u32 = 17;
/// Listings in order of modification time.
pub(crate) const MTIME_ORDER: u32 = 22;
/// Writes that merge metadata, and the unsaved files of mounts.
pub(crate) const SAFEGUARDS: u32 = 20;
/// Patches that append an uploaded blob.
pub(crate) const APPENDED_BLOBS: u32 = 21;
/// A lock recalls a delegation of the kind `CREATE`.
pub(crate) const KEPT_LOCKS: u32 = 21;
/// New entries inherit owners and ACLs, and new content keeps ACLs.
pub(crate) const POSIX_ACCESS: u32 = 21;
/// A bucket remembers the versions that it has imported.
pub(crate) const PAST_IMPORTS: u32 = 22;
/// A mount's write names the version that its open file continues.
pub(crate) const KEPT_SAVES: u32 = 22;
/// The epochs of locks, and incomplete files.
pub(crate) const FENCED_WRITES: u32 = 22;
/// Options for existing directories, and deletions that name the directory of which they are a part.
pub(crate) const FULL_RESTORES: u32 = 22;
/// Grants that belong to a file or directory.
pub(crate) const ENTRY_GRANTS: u32 = 22;

impl Router {
    pub(crate) async fn has_level(&self, level: u32) -> Result<bool, Error> {
        // The level never falls, but it may have risen since it was last reported.
        if self.feature_level() < level {
            Box::pin(self.hello()).await?;
        }
        Ok(self.feature_level() >= level)
    }

    /// Fails with `E_FEATURE_LEVEL` below `level`. `features` is a plural subject for the message.
    pub(crate) async fn require_level(&self, level: u32, features: &str) -> Result<(), Error> {
        if self.has_level(level).await? {
            return Ok(());
        }
        let message = format!("{features} need feature level {level} of the supernodes");
        let source = Box::new(RpcError::new(Kind::Invalid, ErrorCode::FeatureLevel, message));
        Err(Error::Call { call: "check the feature level", source })
    }
}
