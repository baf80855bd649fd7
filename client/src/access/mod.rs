//! Shared access: groups, grants, access keys, share links and the audit log.
//!
//! Every change carries an idempotency key, as in [`crate::names`]. Until all supernodes support shared access, every
//! call fails with `E_FEATURE_LEVEL`.

mod audit;
mod grant;
mod group;
mod key;
mod share;
mod status;

pub use audit::{AuditFilter, AuditPage, AuditRecord};
pub use grant::{Explanation, Grant, GrantKind, Grantee};
pub use group::Group;
pub use key::{AccessKey, CreatedKey, NewKey};
pub use proto::rights::Rights;
pub use share::{CreatedShare, NewShare, OpenedShare, Share, ShareProof};
pub use status::AccessStatus;

use common::path::RemotePath;

use crate::client::Client;
use crate::error::Error;
pub use crate::model::KeyCredentials;
use crate::routing::levels;

impl Client {
    /// Checks that the supernodes support grants to everyone, and access keys with a name or a chosen id.
    ///
    /// # Errors
    /// `E_FEATURE_LEVEL` if they do not.
    pub async fn require_public_read(&self) -> Result<(), Error> {
        self.0.require_level(levels::PUBLIC_READ, "public access, and named or chosen keys,").await
    }

    /// Checks that the supernodes support share links with a password, and grants on files.
    ///
    /// # Errors
    /// `E_FEATURE_LEVEL` if they do not.
    pub async fn require_file_sharing(&self) -> Result<(), Error> {
        self.0.require_level(levels::BROWSING, "links with a password, and grants on files,").await
    }
}

fn parse_path(text: &str) -> Result<RemotePath, Error> {
    text.parse().map_err(|_| Error::protocol(format!("the invalid path {text:?}")))
}
