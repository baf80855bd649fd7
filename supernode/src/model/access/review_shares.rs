//! Ends the share links that a command has made meaningless, and applies the link rules of buckets to existing links.
//!
//! Invariant (P9): between commands, every link names the file or directory for which it was created, its creator has
//! its rights, and its bucket allows it. A link that fails this check is deleted, so it cannot work again later.
//! Only a paused link may lack its file (`share_pause.rs`).
//!
//! Triggers mark the links to check (`share_targets.sql`). The check runs after the whole change, because replacing a
//! file or a grant deletes its row and inserts it again.

use common::time::ClusterTime;
use proto::rights::Rights;
use raft_server::row;

use crate::model::access::share::Share;
use crate::model::access::share_target::{self, Location, ShareTarget};
use crate::model::access::{access_key, revoke_keys, share_pause};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::{bucket, settings};

/// The change after which the links are checked.
#[derive(Clone, Copy)]
pub(crate) struct Cause {
    pub(crate) wall_millis: u64,
    /// Whether the change addresses S3 keys. It then removes a directory merely because its last file is gone.
    pub(crate) by_key: bool,
}

/// Checks every marked link.
pub(crate) fn apply(at: ApplyContext<'_>, cause: Cause) -> rusqlite::Result<()> {
    while let Some(target) = share_target::first_marked(at.tables)? {
        review(at, cause, &target.share(at.tables)?, &target)?;
    }
    Ok(())
}

/// Ends the link, or clears its mark.
fn review(at: ApplyContext<'_>, cause: Cause, share: &Share, target: &ShareTarget) -> rusqlite::Result<()> {
    let path = share.key.scope()?;
    let Some(bucket) = bucket::by_name(at.tables, path.bucket().unwrap_or_default())? else {
        return end(at, cause, share, "bucket_deleted");
    };
    let (location, rules) = (Location::of(at.tables, &path)?, settings::of_bucket(at.tables, bucket.id)?);
    // An upload link keeps working after an S3 client has collected the uploaded files.
    let is_same = location.directories.contains(&target.directory) || (cause.by_key && is_upload(share));
    let has_entry = match share_pause::of_share(at.tables, share)? {
        Some(pause) => at.now < pause.deadline && !location.is_directory && location.is_file == pause.is_replaced,
        None => has_kind(share, &location),
    };
    if !is_same || !has_entry {
        return end(at, cause, share, "deleted_or_moved");
    }
    if !share.is_authorized(at.tables, &share.creator(at.tables)?)? {
        return end(at, cause, share, "rights_lost");
    }
    if rules.forbids_links {
        return end(at, cause, share, "links_off");
    }
    if share.is_paused() {
        return share_target::set_marked(at.tables, target.id, false);
    }
    let mut created = target.created;
    if let Some(max) = rules.link_millis_max {
        // Only the wall clock knows the age of a link that is older than the table.
        let age = match created {
            Some(created) => at.now.as_millis().saturating_sub(created.as_millis()),
            None => cause.wall_millis.saturating_sub(share.key.created_wall_millis),
        };
        let left = max.saturating_sub(age);
        if share.key.millis_left(at.now).is_none_or(|old| left < old) {
            let expires = ClusterTime::from_millis(at.now.as_millis().saturating_add(left).min(row::NUMBER_MAX));
            if left == 0 {
                return end(at, cause, share, "too_old");
            }
            access_key::set_expiry(at.tables, target.id, expires)?;
        }
        created = created.or(at.now.as_millis().checked_sub(age).map(ClusterTime::from_millis));
    }
    location.bind(at.tables, target.id, created)
}

pub(in crate::model) fn is_upload(share: &Share) -> bool {
    share.key.rights == Rights::WRITE
}

/// Whether the path holds the kind of entry for which the link was created.
pub(in crate::model) fn has_kind(share: &Share, location: &Location<'_>) -> bool {
    is_upload(share) || if share.key.rights == Rights::READ { location.is_file } else { location.is_directory }
}

fn end(at: ApplyContext<'_>, cause: Cause, share: &Share, reason: &str) -> rusqlite::Result<()> {
    let key = &share.key;
    let pause = share_pause::of_share(at.tables, share)?;
    if pause.is_none() && !key.is_valid_at(at.now) {
        return access_key::remove(at.tables, key.id);
    }
    if pause.is_none_or(|pause| pause.expects_save()) {
        share.audit(at.tables, "share.end", reason, cause.wall_millis)?;
    }
    revoke_keys::revoke_share_key(at, key)
}
