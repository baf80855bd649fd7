//! Revokes the access keys and share links whose files or buckets are gone.

use std::time::Duration;

use consensus::level_of_tables;

use crate::model::access::access_key::{self, AccessKey};
use crate::model::access::{revocation, user};
use crate::model::apply_context::ApplyContext;
use crate::model::levels;

/// How long nodes remember a revoked key. The key's tickets expire much earlier, and its tokens stop working once its
/// row is deleted.
pub(crate) const REVOCATION_KEPT: Duration = Duration::from_secs(3600);

/// Revokes the keys that administrators have for paths in a deleted bucket. They would give access to the files of
/// the next owner of that name. Other users have no rights in that owner's bucket.
pub(crate) fn revoke_with_bucket(at: ApplyContext<'_>, name: &str) -> rusqlite::Result<()> {
    if level_of_tables(at.tables)? < levels::SHARE_TARGETS {
        return Ok(());
    }
    for key in access_key::in_bucket(at.tables, name)? {
        if user::by_id(at.tables, key.user)?.is_some_and(|user| user.admin) {
            revoke_share_key(at, &key)?;
        }
    }
    Ok(())
}

/// Deletes a share link. Normally this also records a revocation, which notifies the nodes. That step is skipped if the
/// user already has many revocations, because reaching the limit on revocations would end all of the user's logins.
/// Without a revocation, running transfers stop when their short-lived tickets expire.
pub(crate) fn revoke_share_key(at: ApplyContext<'_>, key: &AccessKey) -> rusqlite::Result<()> {
    if !revocation::has_used_half_of_limit(at.tables, key.user, at.now)? {
        revocation::end_login(at.tables, key.user, key.id.login(), at.now + REVOCATION_KEPT, at.now)?;
    }
    access_key::remove(at.tables, key.id)
}
