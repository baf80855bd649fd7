//! Revokes share links, and the access keys of a deleted bucket.

use std::time::Duration;

use common::error::Kind;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::access_key::{self, AccessKey};
use crate::model::access::{revocation, rules, share, user};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::upgrade::old_levels;

/// How long nodes remember a revoked key. The key's tickets expire much earlier, and its tokens stop working once its
/// row is deleted.
pub(crate) const REVOCATION_KEPT: Duration = Duration::from_secs(3600);

/// What becomes of the access keys for paths in a bucket when that bucket is removed or inserted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BucketKeys {
    Revoked,
    /// They belong to a dropped store, which may return under its name.
    Kept,
}

/// Revokes the keys for paths in a deleted bucket, like its grants. They would open the next bucket of that name. Those
/// of administrators are never kept. Such keys cannot delete a bucket, so no caller revokes its own key.
pub(crate) fn revoke_with_bucket(at: ApplyContext<'_>, name: &str, keys: BucketKeys) -> rusqlite::Result<()> {
    let level = level_of_tables(at.tables)?;
    if level < old_levels::SHARE_TARGETS {
        return Ok(());
    }
    let revokes_all = keys == BucketKeys::Revoked && level >= levels::BUCKET_KEYS;
    for key in access_key::in_bucket(at.tables, name)? {
        if revokes_all || user::by_id(at.tables, key.user)?.is_some_and(|user| user.admin) {
            revoke_share_key(at, &key)?;
        }
    }
    Ok(())
}

/// Revokes the keys that a dropped store, or a deletion below [`levels::BUCKET_KEYS`], has left for a reused name.
pub(crate) fn revoke_before_reuse(at: ApplyContext<'_>, name: &str, keys: BucketKeys) -> rusqlite::Result<()> {
    if keys == BucketKeys::Kept || level_of_tables(at.tables)? < levels::BUCKET_KEYS {
        return Ok(());
    }
    revoke_with_bucket(at, name, keys)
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

pub(crate) fn revoke_share(at: ApplyContext<'_>, caller: Caller, id: u64) -> Result<(), ApplyError> {
    let includes_managers = level_of_tables(at.tables)? >= old_levels::SHARE_TARGETS;
    // The same refusal covers hidden and missing links (P9), so it must not claim that the link is gone.
    let missing = || match includes_managers {
        true => {
            Refusal::new(Kind::NotFound, ErrorCode::ShareNotFound, "none of the links that you may revoke has this id")
                .hint("`dbfs share list /` shows them; the links of other users need the right manage")
        }
        false => Refusal::no_share(),
    };
    let share = share::by_login(at.tables, id)?.ok_or_else(missing)?;
    let may_revoke = caller.manages_share(share.key.user, share.row.parent)
        || (includes_managers && rules::rights(at.tables, caller, &share.key.scope()?)?.contains(Rights::MANAGE));
    if !may_revoke {
        return Err(missing().mark_denied(&share.key.path).into());
    }
    Ok(revoke_share_key(at, &share.key)?)
}
