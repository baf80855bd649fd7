//! Shared access: groups, grants, access keys, share links and the audit log.
//!
//! Every change carries an idempotency key, as in [`crate::names`].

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

use crate::error::Error;
pub use crate::model::{KeyCredentials, Right};

fn parse_path(text: &str) -> Result<RemotePath, Error> {
    text.parse().map_err(|_| Error::protocol(format!("the invalid path {text:?}")))
}
