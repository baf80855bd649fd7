//! Resolves a path to a version: the current one, or an earlier one that is in the history or the trash.

use common::ids::{Digest, VersionId};
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::objects::path_of_key;
use proto::rights::Rights;
use rusqlite::Connection;
use service::row::NUMBER_MAX;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::rules::{self, Permit};
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::location;
use crate::model::clusters::overview::{Source, sources};
use crate::model::error::ApplyError;
use crate::model::names::entry::{Entry, of_version};
use crate::model::names::history;
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::trash::trash_item;
use crate::model::versions::loss::{self, Cause};
use crate::model::versions::version::{self, Version};
use crate::model::versions::{content, extents};

/// A version that the caller may read.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    /// The entry for this version at the path.
    pub(crate) entry: Entry,
    pub(crate) version: VersionId,
    /// For a multipart version, the requested part. `holder` is then the location of that part.
    pub(crate) part: Option<Part>,
    pub(crate) holder: ContentLocation,
    /// Whether no cluster has any chunk of the content or part.
    pub(crate) is_gone: bool,
    /// Whether the caller reads through a grant or an access key.
    pub(crate) delegated: bool,
    /// Whether the bucket records reads in the audit log.
    pub(crate) audited: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Part {
    pub(crate) blob: VersionId,
    pub(crate) offset: u64,
    pub(crate) size_bytes: u64,
    pub(crate) digest: Digest,
}

/// Where the content of a version is stored.
#[derive(Clone, Debug)]
pub(crate) enum ContentLocation {
    /// In these clusters, best first.
    Clusters(Vec<Source>),
    /// Inline in the names group. The field is the content itself.
    Names(Vec<u8>),
}

/// Resolves `path` to its current version, or to the version `wanted`. See [`locate`] for `part_offset`.
/// Errors: `NotFound`: the path does not exist, or the caller may not see it. `Conflict`: the path is a directory.
pub(crate) fn resolve(
    connection: &Connection,
    caller: Caller,
    path: &RemotePath,
    wanted: Option<VersionId>,
    part_offset: Option<u64>,
) -> Result<Resolved, ApplyError> {
    let permit = rules::authorize(connection, caller, path, Rights::READ)?;
    let row = find_version(connection, caller, &permit, path, wanted.map(VersionId::get))?;
    locate(connection, &permit, path, &row, part_offset)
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
        (Some(wanted), _) if has_past && is_in_history(connection, permit, path, &target, wanted)? => wanted,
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
    part_offset: Option<u64>,
) -> Result<Resolved, ApplyError> {
    let permit = rules::authorize(connection, caller, path, Rights::READ)?;
    let top = RemotePath::root().join(&permit.bucket.name).map_err(service::row::unreadable)?;
    if !permit.bucket.view.is_live()
        || (!is_proven && !rules::rights(connection, caller.with_public(false), &top)?.contains(Rights::READ))
    {
        return resolve(connection, caller, path, Some(id), part_offset);
    }
    let row = version::by_id(connection, id)?.filter(|row| row.bucket == permit.bucket.id);
    locate(connection, &permit, path, &row.ok_or_else(|| Refusal::no_path(path))?, part_offset)
}

/// Finds the content of `row`. For a multipart version, finds the part at `part_offset`. Clients that cannot read
/// multipart versions send no `part_offset`.
pub(crate) fn locate(
    connection: &Connection,
    permit: &Permit,
    path: &RemotePath,
    row: &Version,
    part_offset: Option<u64>,
) -> Result<Resolved, ApplyError> {
    if row.extent_count() > 1 && part_offset.is_none() {
        let message = "this file was uploaded in parts, which this client version cannot read";
        return Err(Refusal::invalid(ErrorCode::ClientVersion, message).hint("upgrade the client").into());
    }
    let offset = part_offset.unwrap_or(0).min(row.size_bytes.saturating_sub(1));
    let extent = (row.extent_count() > 0).then(|| extents::at(connection, row.id, offset)).transpose()?;
    let shared = extent.map(|extent| version::referenced(connection, extent.blob)).transpose()?;
    let Version { id: blob, cluster, size_bytes, digest, .. } = *shared.as_ref().unwrap_or(row);
    let part =
        extent.filter(|_| row.extent_count() > 1).map(|it| Part { blob, offset: it.start_bytes, size_bytes, digest });
    let holder = match cluster {
        ClusterNumber::NONE => ContentLocation::Names(content::read_checked(connection, blob, size_bytes)?),
        first => ContentLocation::Clusters(sources(connection, location::of(connection, blob, first)?)?),
    };
    let entry = of_version(connection, permit.bucket.view, path.as_str().to_owned(), row.id)?
        .ok_or_else(|| Refusal::no_path(path))?;
    let audited = bucket::details(connection, permit.bucket.id)?.is_some_and(|details| details.audit_reads);
    let is_gone = matches!(loss::of_blob(connection, blob)?, Some(Cause::Retired | Cause::Missing));
    Ok(Resolved { entry, version: row.id, part, holder, is_gone, delegated: permit.delegated, audited })
}

/// Whether `wanted` is an earlier version of the key at `path`.
fn is_in_history(
    connection: &Connection,
    permit: &Permit,
    path: &RemotePath,
    target: &PathLookup,
    wanted: VersionId,
) -> rusqlite::Result<bool> {
    let found = history::by_version(connection, wanted)?;
    let Some(row) = found.filter(|row| row.bucket == permit.bucket.id) else { return Ok(false) };
    Ok(path_of_key(&permit.bucket.name, &row.key).as_ref() == Ok(path)
        || Slot::of_path(connection, path, target.clone())?.is_some_and(|slot| slot.key == row.key))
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
        Some(item) if item.directory == directory && path.name() == Some(&item.name) => {
            Ok(rules::rights(connection, caller, &item.original_path()?)?.contains(Rights::READ))
        }
        Some(_) | None => Ok(false),
    }
}
