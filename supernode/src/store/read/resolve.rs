//! Resolves a path to a version: the current one, or an earlier one that is still in the trash.

use common::ids::VersionId;
use common::path::RemotePath;
use proto::rights::Rights;
use rusqlite::Connection;

use super::entry::{Entry, of_version};
use super::replication::{Source, sources};
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::store::access::{self, Permit};
use crate::store::apply::ApplyError;
use crate::store::cluster::ClusterNumber;
use crate::store::replication::location;
use crate::store::tree::{self, PathLookup};
use crate::store::{bucket, content, trash, version};

/// A version that the caller may read.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    /// The entry for this version at the path.
    pub(crate) entry: Entry,
    pub(crate) version: VersionId,
    pub(crate) holder: Holder,
    /// Whether the caller reads through a grant or an access key.
    pub(crate) delegated: bool,
    /// Whether the bucket records reads in the audit log.
    pub(crate) audited: bool,
}

/// Where the content of a version is stored.
#[derive(Clone, Debug)]
pub(crate) enum Holder {
    /// In these clusters, best first.
    Clusters(Vec<Source>),
    /// Inline in the names group. Holds the content.
    Names(Vec<u8>),
}

/// Resolves `path` to its current version, or to the version `wanted`.
/// Errors: `NotFound`: the path does not exist, or the caller may not see it. `Conflict`: the path is a directory.
pub(crate) fn resolve(
    connection: &Connection,
    caller: Caller,
    path: &RemotePath,
    wanted: Option<VersionId>,
) -> Result<Resolved, ApplyError> {
    let permit = access::authorize(connection, caller, path, Rights::READ)?;
    let absent = || ApplyError::Refused(Refusal::no_path(path));
    let target = tree::lookup(connection, &permit.bucket, path)?;
    let current = match &target {
        PathLookup::File { version, .. } => Some(*version),
        PathLookup::Nothing { .. } => None,
        PathLookup::Directory(_) => return Err(Refusal::is_a_directory(path.as_str()).into()),
        PathLookup::BelowFile(_) => return Err(absent()),
    };
    let id = match wanted {
        None => current.ok_or_else(absent)?,
        Some(wanted) if current == Some(wanted) => wanted,
        Some(wanted) if was_at_path(connection, caller, path, &target, wanted)? => wanted,
        Some(wanted) if current.is_some() => return Err(Refusal::no_version(path, wanted).into()),
        Some(_) => return Err(absent()),
    };
    let row = version::by_id(connection, id)?.ok_or_else(absent)?;
    locate(connection, &permit, path, &row)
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
) -> Result<Resolved, ApplyError> {
    let permit = access::authorize(connection, caller, path, Rights::READ)?;
    let top = RemotePath::root().join(&permit.bucket.name).map_err(service::row::unreadable)?;
    if !is_proven && !access::rights(connection, caller, &top)?.contains(Rights::READ) {
        return resolve(connection, caller, path, Some(id));
    }
    let row = version::by_id(connection, id)?.filter(|row| row.bucket == permit.bucket.id);
    locate(connection, &permit, path, &row.ok_or_else(|| Refusal::no_path(path))?)
}

fn locate(
    connection: &Connection,
    permit: &Permit,
    path: &RemotePath,
    row: &version::Version,
) -> Result<Resolved, ApplyError> {
    let absent = || ApplyError::Refused(Refusal::no_path(path));
    let id = row.id;
    let holder = match row.cluster {
        ClusterNumber::NONE => Holder::Names(content::of(connection, id, row.size_bytes)?),
        first => Holder::Clusters(sources(connection, location::of(connection, id, first)?)?),
    };
    let entry = of_version(connection, path.as_str().to_owned(), id)?.ok_or_else(absent)?;
    let audited = bucket::details(connection, permit.bucket.id)?.is_some_and(|details| details.audit_reads);
    Ok(Resolved { entry, version: id, holder, delegated: permit.delegated, audited })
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
    match trash::by_id(connection, trash_id)? {
        // Check the original path too: the directory may have moved here from a path that the caller cannot read.
        Some(item) if item.directory == directory && path.name() == Some(&item.name) => {
            Ok(access::rights(connection, caller, &item.original_path()?)?.contains(Rights::READ))
        }
        Some(_) | None => Ok(false),
    }
}
