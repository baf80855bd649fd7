//! Lists the grants and share links that a caller manages or holds.

use common::ids::UserId;
use common::path::RemotePath;
use common::time::ClusterTime;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::tense::Tense;
use crate::model::access::entry_grant::{self, EntryGrant, Position};
use crate::model::access::grant::{self, Grant};
use crate::model::access::rules::{self, LISTING_GRANTS_MAX};
use crate::model::access::share::{self, Share};
use crate::model::access::{public, share_target};
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;

/// Up to `limit` grants at or below `path`, ordered by prefix and grantee, starting after the pair `after`.
pub(crate) fn list(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    after: (&str, UserId),
    limit: usize,
) -> Result<Vec<Grant>, ApplyError> {
    if !path.is_root() {
        let has_any = rules::has_any_below(tables, caller.in_tense(Tense::Ever), path, Rights::ALL)?;
        rules::authorize(tables, caller, path, if has_any { Rights::NONE } else { Rights::MANAGE })?;
    }
    let base = grant::prefix_of(path);
    let mut found: Vec<Grant> = Vec::new();
    for subtree in rules::visible(tables, caller, path, Rights::MANAGE)?.subtrees() {
        // Subtrees are sorted, so continuing after the last grant found skips any nested subtree that was already read.
        let after = found.last().map_or(after, |last| (&last.prefix, last.grantee));
        found.extend(grant::below(tables, &format!("{base}{subtree}"), after, limit - found.len())?);
    }
    found.extend(held(tables, caller, path, after)?);
    found.sort_by(|one, other| one.position().cmp(&other.position()));
    found.dedup_by(|one, other| one.position() == other.position());
    found.truncate(limit);
    Ok(found)
}

/// Like [`list`], for the grants to `caller` and their groups in the buckets of other users.
pub(crate) fn list_held(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    after: (&str, UserId),
    limit: usize,
) -> Result<Vec<Grant>, ApplyError> {
    let own: Vec<_> = bucket::of_owner(tables, caller.id)?.iter().map(|bucket| bucket.id).collect();
    let mut found = held(tables, caller, path, after)?;
    found.retain(|grant| !own.contains(&grant.bucket));
    found.sort_by(|one, other| one.position().cmp(&other.position()));
    found.truncate(limit);
    Ok(found)
}

/// The grants to `caller` and their groups at or below `path` that follow `after`, in no order.
fn held(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    after: (&str, UserId),
) -> Result<Vec<Grant>, ApplyError> {
    let mut held = grant::held_below(tables, caller.id, &grant::prefix_of(path), Rights::ALL, LISTING_GRANTS_MAX + 1)?;
    rules::check_listing_size(path, held.len())?;
    let scope = grant::prefix_of(&rules::key_scope(tables, caller)?.0);
    held.retain(|grant| grant.prefix.starts_with(&scope) && grant.position() > after);
    Ok(held)
}

/// The parameters of a listing of entry grants.
pub(crate) struct EntryListing<'a> {
    pub(crate) path: &'a RemotePath,
    pub(crate) after: &'a Position,
    /// Selects the grants of [`list_held`], and not those of [`list`].
    pub(crate) is_held: bool,
    pub(crate) with_paused: bool,
    pub(crate) limit: usize,
}

/// The first entry grants of the listing, in order of their positions. Only a caller who manages a path itself sees the
/// grants that others held on its deleted entries (P9).
pub(crate) fn list_of_entries(
    tables: &Connection,
    caller: Caller,
    asked: &EntryListing<'_>,
) -> Result<Vec<EntryGrant>, ApplyError> {
    let &EntryListing { path, after, is_held, with_paused, limit } = asked;
    let base = grant::prefix_of(path);
    let holder = caller.in_tense(if with_paused { Tense::Ever } else { Tense::Present });
    let held = entry_grant::held_below(tables, holder, &base, Rights::ALL, LISTING_GRANTS_MAX + 1)?;
    rules::check_listing_size(path, held.len())?;
    let scope = grant::prefix_of(&rules::key_scope(tables, caller)?.0);
    let mut found = Vec::new();
    for grant in held.into_iter().filter(|grant| grant.prefix.starts_with(&scope) && grant.position() > *after) {
        if grant.is_alive(tables)? && !(is_held && bucket::owner(tables, grant.bucket)? == caller.id) {
            found.push(grant);
        }
    }
    let tenses = [Tense::Present].into_iter().chain(with_paused.then_some(Tense::Timeless));
    for tense in tenses.filter(|_| !is_held) {
        let mut managed: Vec<EntryGrant> = Vec::new();
        for subtree in rules::visible(tables, caller.in_tense(tense), path, Rights::MANAGE)?.subtrees() {
            let after = managed.last().map_or_else(|| after.clone(), EntryGrant::position);
            let prefix = format!("{base}{subtree}");
            managed.extend(entry_grant::below(
                tables,
                &prefix,
                &after,
                tense == Tense::Timeless,
                limit - managed.len(),
            )?);
        }
        found.extend(managed);
    }
    found.sort_by_cached_key(EntryGrant::position);
    found.dedup_by_key(|grant| grant.id);
    found.truncate(limit);
    Ok(found)
}

/// The grants to everyone at `path` and its ancestors. A caller without a right of their own at or below `path` sees
/// only those that are in force (P9).
pub(crate) fn public_at(tables: &Connection, caller: Caller, path: &RemotePath) -> rusqlite::Result<Vec<Grant>> {
    let found = public::applicable_at(tables, path)?;
    if found.is_empty() || rules::has_any_below(tables, caller.with_public(false), path, Rights::ALL)? {
        return Ok(found);
    }
    if caller.public { public::in_force(tables, found) } else { Ok(Vec::new()) }
}

/// Like [`list`], for the grants of [`public_at`], and the grants to everyone below `path` where `caller` has a right.
pub(crate) fn list_public(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    after: (&str, UserId),
    limit: usize,
) -> Result<Vec<Grant>, ApplyError> {
    let (base, visible) =
        (grant::prefix_of(path), rules::visible(tables, caller.with_public(false), path, Rights::ALL)?);
    let mut found = public_at(tables, caller, path)?;
    found.retain(|grant| grant.position() > after);
    found.truncate(limit);
    for subtree in visible.subtrees() {
        let after = found.last().map_or(after, Grant::position);
        found.extend(public::below(tables, &format!("{base}{subtree}"), Rights::PUBLIC, after, limit - found.len())?);
    }
    Ok(found)
}

/// Up to `limit` unexpired links at or below `path` that `caller` may revoke, ordered by [`Share::position`], starting
/// after the position `after`. The result does not reveal whether `path` exists.
pub(crate) fn list_shares(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    after: (&str, u64),
    now: ClusterTime,
    limit: usize,
) -> Result<Vec<Share>, ApplyError> {
    let base = grant::prefix_of(path);
    let mut managed: Vec<share_target::ShareTarget> = Vec::new();
    for subtree in rules::visible(tables, caller, path, Rights::MANAGE)?.subtrees() {
        let after = managed.last().map_or(after, |last| (&last.prefix, last.id.login()));
        managed.extend(share_target::below(tables, &format!("{base}{subtree}"), after, now, limit - managed.len())?);
    }
    let mut found = share::visible(tables, caller, "", now)?.1;
    found.retain(|share| {
        let (prefix, id) = share.position();
        prefix.starts_with(&base) && (prefix.as_str(), id) > after
    });
    for target in managed {
        found.extend(share::by_login(tables, target.id.login())?);
    }
    found.sort_by_cached_key(Share::position);
    found.dedup_by_key(|share| share.key.id);
    found.truncate(limit);
    Ok(found)
}
