//! Resolves a path to a version: the current one, or an earlier one that is in the history or the trash.

use common::ids::VersionId;
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::objects::{key_of_path, path_of_key};
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::tense::{Series, Tense};
use crate::model::access::past::PastRights;
use crate::model::access::rules::{self, Permit};
use crate::model::buckets::bucket;
use crate::model::clusters::cache_rule::CacheRule;
use crate::model::error::ApplyError;
use crate::model::names::entry::{self, Entry};
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::{history, inode, real_key};
use crate::model::patches::superseded::{self, Reach};
use crate::model::patches::{base, member};
use crate::model::trash::trash_item;
use crate::model::upgrade::old_levels;
use crate::model::versions::locate::{ContentLocation, Located, Reading};
use crate::model::versions::loss;
use crate::model::versions::version::{self, Version};

/// A version that the caller may read.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    /// The entry for this version at the path.
    pub(crate) entry: Entry,
    pub(crate) version: VersionId,
    pub(crate) lineage: u64,
    pub(crate) content: Located,
    /// The default unless clusters store the content.
    pub(crate) cache_rule: CacheRule,
    /// Whether the caller reads through a grant or an access key.
    pub(crate) delegated: bool,
    /// Whether the bucket records reads in the audit log.
    pub(crate) audited: bool,
}

/// Resolves `path` to its current version, or to the version `wanted`.
/// Errors: `NotFound`: the path does not exist, or the caller may not see it. `Conflict`: the path is a directory.
pub(crate) fn resolve(
    connection: &Connection,
    caller: Caller,
    path: &RemotePath,
    wanted: Option<VersionId>,
    reading: Reading,
) -> Result<Resolved, ApplyError> {
    let permit = rules::authorize(connection, caller, path, Rights::READ)?;
    let row = find_readable(connection, caller, &permit, path, wanted.map(VersionId::get))?;
    locate(connection, caller, &permit, path, &row, None, reading)
}

/// Like [`find_version`], but also finds a version that a patch has superseded, and that has no row.
pub(crate) fn find_readable(
    connection: &Connection,
    caller: Caller,
    permit: &Permit,
    path: &RemotePath,
    wanted: Option<u64>,
) -> Result<Version, ApplyError> {
    match (find_version(connection, caller, permit, path, wanted), wanted) {
        (Err(ApplyError::Refused(why)), Some(id)) => {
            let then = Tense::At(Series::Versions.at(id));
            let is_covered = PastRights::of(connection, caller)?.allows(connection, path, then, Rights::READ)?;
            let reach = if is_covered { Reach::Path } else { Reach::File };
            Ok(superseded::find(connection, permit, path, VersionId::new(id.min(NUMBER_MAX)), reach)?.ok_or(why)?)
        }
        (found, _) => found,
    }
}

/// Finds the current version at `path`, or the version `wanted`. Read access to `path` must already be checked.
pub(crate) fn find_version(
    connection: &Connection,
    caller: Caller,
    permit: &Permit,
    path: &RemotePath,
    wanted: Option<u64>,
) -> Result<Version, ApplyError> {
    let absent = || ApplyError::Refused(Refusal::no_path(path));
    let (view, target) = (permit.bucket.view, tree::lookup(connection, &permit.bucket, path)?);
    let has_past = !permit.is_public && view.is_live();
    let id = match (wanted.map(|id| VersionId::new(id.min(NUMBER_MAX))), &target) {
        (None, PathLookup::File { version, .. }) => *version,
        (Some(wanted), PathLookup::File { version, .. }) if wanted == *version => wanted,
        (Some(wanted), _) if has_past && is_in_history(connection, caller, permit, path, &target, wanted)? => wanted,
        (Some(wanted), PathLookup::Directory(_)) if has_past && is_aliased(connection, permit, path, wanted)? => wanted,
        (_, PathLookup::Directory(_)) => return Err(Refusal::is_a_directory(path.as_str()).into()),
        (Some(wanted), _) if has_past && was_at_path(connection, caller.with_public(false), path, &target, wanted)? => {
            wanted
        }
        (Some(wanted), PathLookup::File { .. }) => return Err(Refusal::no_version(path, wanted).into()),
        (_, PathLookup::Nothing { .. } | PathLookup::BelowFile(_)) => return Err(absent()),
    };
    if view.is_live() { version::by_id(connection, id)?.ok_or_else(absent) } else { Ok(view.version(connection, id)?) }
}

/// Resolves a version that was at `path`, and may now be anywhere in the same bucket or its trash. A caller who
/// cannot read the whole bucket must have proved that the version was at `path` (`is_proven`).
/// Errors: `NotFound`: the version was released, or the caller may not see it.
pub(crate) fn resolve_moved(
    connection: &Connection,
    caller: Caller,
    path: &RemotePath,
    id: VersionId,
    is_proven: bool,
    reading: Reading,
) -> Result<Resolved, ApplyError> {
    let permit = rules::authorize(connection, caller, path, Rights::READ)?;
    let top = RemotePath::root().join(&permit.bucket.name).map_err(raft_server::row::unreadable)?;
    if !permit.bucket.view.is_live()
        || (!is_proven && !rules::rights(connection, caller.with_public(false), &top)?.contains(Rights::READ))
    {
        return resolve(connection, caller, path, Some(id), reading);
    }
    let row = match version::by_id(connection, id)? {
        Some(row) => Some(row).filter(|row| row.bucket == permit.bucket.id),
        None => superseded::find(connection, &permit, path, id, Reach::Bucket)?,
    };
    locate(connection, caller, &permit, path, &row.ok_or_else(|| Refusal::no_path(path))?, None, reading)
}

/// Finds the content of `row`. A call that has waited for a fold may get the version of that fold instead, which was
/// current during the call (P2). Otherwise it would never catch up with a busy file. `known` is the entry of `row`, if
/// the caller has read it.
pub(crate) fn locate(
    connection: &Connection,
    caller: Caller,
    permit: &Permit,
    path: &RemotePath,
    row: &Version,
    known: Option<&Entry>,
    reading: Reading,
) -> Result<Resolved, ApplyError> {
    let mut content = Located::of_version(connection, caller, row, reading)?;
    if let Some(position) = content.unfolded() {
        let base = base::below(connection, position)?;
        loss::require_content(connection, base.version, path.as_str())?;
        if let Some(awaited) = reading.awaited.filter(|it| it.chain == position.chain && *it <= position)
            && let Some(earlier) = member::at(connection, awaited.max(base.position()))?
        {
            if earlier.sequence == base.sequence {
                let folded = superseded::to_version(connection, earlier, Some(row))?;
                let entry = entry::of_superseded(connection, path.to_string(), &folded)?;
                return Ok(Resolved { entry, ..locate(connection, caller, permit, path, &folded, None, reading)? });
            }
            content.holder = ContentLocation::Unfolded(awaited);
        }
    }
    let stored = match known {
        Some(entry) => Some(Entry { path: path.to_string(), ..entry.clone() }),
        None => entry::of_version(connection, permit.bucket.view, path.to_string(), row.id)?,
    };
    let entry = match stored {
        Some(entry) => entry,
        None => entry::of_superseded(connection, path.to_string(), row)?,
    };
    let audited = bucket::details(connection, permit.bucket.id)?.is_some_and(|details| details.audit_reads);
    let lineage = inode::of_version(row).lineage;
    let is_in_clusters = matches!(content.holder, ContentLocation::Clusters(_));
    let cache_rule = if is_in_clusters { CacheRule::of(connection, permit.bucket.id)? } else { CacheRule::default() };
    Ok(Resolved { entry, version: row.id, lineage, content, cache_rule, delegated: permit.delegated, audited })
}

/// Whether `wanted` is the current version of the key whose name the directory `path` has taken.
fn is_aliased(
    connection: &Connection,
    permit: &Permit,
    path: &RemotePath,
    wanted: VersionId,
) -> rusqlite::Result<bool> {
    Ok(level_of_tables(connection)? >= old_levels::SAFEGUARDS
        && Slot::of_key(connection, &permit.bucket, &key_of_path(path))?.current == Some(wanted))
}

/// Whether `wanted` is an earlier version of the key at `path`.
fn is_in_history(
    connection: &Connection,
    caller: Caller,
    permit: &Permit,
    path: &RemotePath,
    target: &PathLookup,
    wanted: VersionId,
) -> rusqlite::Result<bool> {
    let found = history::by_version(connection, wanted)?;
    let Some(row) = found.filter(|row| row.bucket == permit.bucket.id) else { return Ok(false) };
    let then = Tense::At(Series::History.at(row.sequence));
    if !PastRights::of(connection, caller)?.allows(connection, path, then, Rights::READ)? {
        return Ok(false);
    }
    Ok(path_of_key(&permit.bucket.name, &row.key).as_ref() == Ok(path)
        || Slot::of_path(connection, path, target.clone())?.is_some_and(|slot| slot.key == row.key)
        || (matches!(target, PathLookup::Nothing { .. })
            && real_key::of_former_alias(connection, caller, path, Rights::READ)? == Some(row.key)))
}

/// Whether `wanted` is in the trash and was at this path before.
fn was_at_path(
    connection: &Connection,
    caller: Caller,
    path: &RemotePath,
    target: &PathLookup,
    wanted: VersionId,
) -> rusqlite::Result<bool> {
    let directory = match target {
        PathLookup::File { directory, .. } => *directory,
        PathLookup::Nothing { above, missing } if missing.len() == 1 => *above,
        PathLookup::Nothing { .. } | PathLookup::Directory(_) | PathLookup::BelowFile(_) => return Ok(false),
    };
    let trash_id = version::by_id(connection, wanted)?.map_or(0, |row| row.trash_id);
    match trash_item::by_id(connection, trash_id)? {
        // Check the original path too: the directory may have moved here from a path that the caller cannot read.
        // An item that was purged and awaits its release has no path.
        Some(item) if !item.path.is_empty() && item.directory == directory && path.name() == Some(&item.name) => {
            let then = caller.in_tense(Tense::At(Series::Trash.at(item.id)));
            Ok(rules::rights(connection, then, &item.original_path()?)?.contains(Rights::READ))
        }
        Some(_) | None => Ok(false),
    }
}
