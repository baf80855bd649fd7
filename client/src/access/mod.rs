//! Shared access: groups, grants, access keys, share links and the audit log.
//!
//! Every change carries an idempotency key, as in [`crate::names`]. Until all supernodes support shared access, every
//! call fails with `E_FEATURE_LEVEL`.

mod audit;
mod credentials;
mod grant;
mod group;
mod key;
mod share;
mod status;

pub use audit::{AuditFilter, AuditPage, AuditRecord};
pub use credentials::KeyCredentials;
pub use grant::{Explanation, Grant, Grantee};
pub use group::Group;
pub use key::{AccessKey, CreatedKey, NewKey};
pub use proto::rights::Rights;
pub use share::{CreatedShare, NewShare, OpenedShare, Share};
pub use status::AccessStatus;

use common::error::Kind;
use common::path::RemotePath;
use proto::error::{ErrorCode, RpcError};

pub use crate::buckets::{BucketConfig as BucketChange, BucketDetails};
use crate::client::Client;
use crate::error::Error;

/// The feature level of the supernodes that added grants to everyone, and named and chosen keys.
const PUBLIC_READ_LEVEL: u32 = 16;

impl Client {
    /// Checks that the supernodes support grants to everyone, and access keys with a name or a chosen id.
    ///
    /// # Errors
    /// `E_FEATURE_LEVEL` if they do not.
    pub async fn require_public_read(&self) -> Result<(), Error> {
        // The level never falls, but it may have risen since it was last reported.
        if self.0.feature_level() < PUBLIC_READ_LEVEL {
            Box::pin(self.0.hello()).await?;
        }
        if self.0.feature_level() >= PUBLIC_READ_LEVEL {
            return Ok(());
        }
        let message = format!(
            "public access, and named or chosen keys, need feature level {PUBLIC_READ_LEVEL} of the supernodes"
        );
        let source = Box::new(RpcError::new(Kind::Invalid, ErrorCode::FeatureLevel, message));
        Err(Error::Call { call: "check the feature level", source })
    }
}

fn parse_path(text: &str) -> Result<RemotePath, Error> {
    text.parse().map_err(|_| Error::protocol(format!("the invalid path {text:?}")))
}
