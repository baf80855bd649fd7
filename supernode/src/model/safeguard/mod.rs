//! The check that every path asks before it destroys content (P6). Clusters have their own, in `store/safeguard.rs`.
//!
//! A timer acts on a decision from the past. That decision is in doubt if a rebuild may have lost its reversal, or if
//! the file that replaced the content cannot be read. A user's permanent deletion is a decision of the present, and
//! waits only while another backup may still be restored.
//!
//! The state machine calls this code, so a change in its results needs a new feature level.

pub(crate) mod grace;
pub(crate) mod successors;

#[cfg(test)]
mod tests;

use common::ids::VersionId;
use consensus::level_of_tables;
use raft_server::recovery::{end_of_lost_ids, is_reclaim_paused};
use rusqlite::Connection;

use crate::model::counter::{LOCATIONS_IN_DOUBT, SNAPSHOTS_IN_DOUBT};
use crate::model::safeguard::successors::Successors;
use crate::model::snapshots::snapshot::Snapshot;
use crate::model::trash::trash_item::Item;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::Version;

/// The content that is about to be destroyed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target<'a> {
    /// Content that a user has deleted permanently.
    Deleted,
    /// A copy in one cluster that the other copies make unnecessary.
    SurplusCopy,
    /// A lost version that an administrator writes off.
    LostVersion,
    /// A dropped key-value store whose undo window ends. A recovery restarts that window.
    DroppedStore,
    /// A trash item that expires, or is purged for a quota.
    TrashItem(&'a Item),
    /// A current version or a delete marker that a lifecycle rule expires.
    LatestVersion,
    /// An earlier version that a rule or a history limit expires, and the current version of its key.
    EarlierVersion { version: &'a Version, current: Option<VersionId> },
    /// An unfinished multipart upload that expires.
    Upload(VersionId),
    /// A snapshot that its schedule no longer keeps.
    Snapshot(&'a Snapshot),
}

/// Why content must be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    /// A recovery is unconfirmed, or its grace period has not ended.
    Recovery,
    /// The file that replaced the content is lost, or is not known to be readable.
    Successor,
}

impl Hold {
    /// The name in listings of the trash.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Recovery => "recovery",
            Self::Successor => "successor",
        }
    }
}

/// Returns why `target` must be kept, if it must. Works at every feature level.
pub(crate) fn find_hold(tables: &Connection, target: Target<'_>) -> rusqlite::Result<Option<Hold>> {
    let waits_for_recovery = match target {
        Target::Deleted => is_reclaim_paused(tables)?,
        Target::SurplusCopy | Target::LostVersion | Target::DroppedStore => is_recovering(tables)?,
        Target::TrashItem(item) if item.is_deleted_permanently() => false,
        _ if level_of_tables(tables)? < old_levels::SAFEGUARDS => false,
        _ if lacks_successor(tables, target)? => return Ok(Some(Hold::Successor)),
        _ => is_recovering(tables)? || (grace::is_running(tables)? && needs_grace(tables, target)?),
    };
    Ok(waits_for_recovery.then_some(Hold::Recovery))
}

pub(crate) fn allows(tables: &Connection, target: Target<'_>) -> rusqlite::Result<bool> {
    Ok(find_hold(tables, target)?.is_none())
}

/// Whether the rebuild of any group is unconfirmed.
fn is_recovering(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(LOCATIONS_IN_DOUBT.get(tables)? > 0)
}

/// Whether `target` is older than the last rebuild, and would be gone at once. Expired versions go to the trash
/// instead.
fn needs_grace(tables: &Connection, target: Target<'_>) -> rusqlite::Result<bool> {
    Ok(match target {
        Target::TrashItem(item) => item.id <= end_of_lost_ids(tables)?,
        Target::Upload(id) => id.get() <= end_of_lost_ids(tables)?,
        Target::Snapshot(snapshot) => snapshot.id <= SNAPSHOTS_IN_DOUBT.get(tables)?,
        Target::Deleted
        | Target::SurplusCopy
        | Target::LostVersion
        | Target::DroppedStore
        | Target::LatestVersion
        | Target::EarlierVersion { .. } => false,
    })
}

fn lacks_successor(tables: &Connection, target: Target<'_>) -> rusqlite::Result<bool> {
    let Some(successors) = Successors::if_any_in_doubt(tables)? else { return Ok(false) };
    match target {
        Target::TrashItem(item) => successors.need_item(item),
        Target::EarlierVersion { version, current } => successors.need_version(version, current),
        Target::Snapshot(snapshot) => successors.need_snapshot(snapshot),
        Target::Deleted
        | Target::SurplusCopy
        | Target::LostVersion
        | Target::DroppedStore
        | Target::LatestVersion
        | Target::Upload(_) => Ok(false),
    }
}
