//! Moves a file or directory within one bucket, and creates missing parents. Only one row moves, whatever the directory
//! contains.

use std::time::Duration;

use common::error::Kind;
use common::ids::{DirectoryId, VersionId};
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::Rights;

use super::{ApplyContext, ApplyError, caller, check_entries, path};
use crate::core::refusal::Refusal;
use crate::store::access;
use crate::store::bucket::Bucket;
use crate::store::kv_store;
use crate::store::restrictions;
use crate::store::subtree_totals;
use crate::store::trash::{self, Origin, TrashRetention};
use crate::store::tree::{self, PathLookup};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::Rename) -> Result<log::Done, ApplyError> {
    let caller = caller(at, command.caller)?;
    let (from, to) = (path(&command.from)?, path(&command.to)?);
    // Both paths are checked before the reply reveals anything about either (P9).
    let bucket = access::authorize(at.tables, caller, &from, Rights::READ.union(Rights::DELETE))?.bucket;
    let target = access::authorize(at.tables, caller, &to, Rights::WRITE)?.bucket;
    if bucket.id != target.id {
        kv_store::require_file_bucket(at.tables, &target)?;
        return Err(Refusal::invalid(ErrorCode::OtherBucket, format!("{from} and {to} are in different buckets"))
            .hint("copy it and delete the original")
            .into());
    }
    let source = tree::lookup(at.tables, &bucket, &from)?;
    if from == to {
        return match source {
            PathLookup::Directory(_) | PathLookup::File { .. } => Ok(log::Done {}),
            PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => Err(Refusal::no_path(&from).into()),
        };
    }
    let moved = check_source(&bucket, &from, &to, &source)?;
    let destination = check_destination(at, &bucket, &to, moved, command.replace)?;
    check_entries(at, bucket.owner, destination.parents.len())?;
    match moved {
        Moved::Directory(id) => subtree_totals::check_move(at.tables, id, &to)??,
        Moved::File(..) => restrictions::of(at.tables, bucket.id)?.check_name(&to)?,
    }
    move_entry(at, command, &bucket, (&from, &to), moved, destination)?;
    Ok(log::Done {})
}

#[derive(Clone, Copy)]
enum Moved {
    File(DirectoryId, VersionId),
    Directory(DirectoryId),
}

fn check_source(bucket: &Bucket, from: &RemotePath, to: &RemotePath, source: &PathLookup) -> Result<Moved, Refusal> {
    match source {
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => Err(Refusal::no_path(from)),
        PathLookup::File { directory, version } => Ok(Moved::File(*directory, *version)),
        PathLookup::Directory(id) if *id == bucket.directory => {
            Err(Refusal::invalid(ErrorCode::Bucket, format!("{from} is a bucket, which cannot be moved")))
        }
        PathLookup::Directory(_) if from.contains(to) => {
            Err(Refusal::invalid(ErrorCode::IntoItself, format!("{from} cannot be moved into itself")))
        }
        PathLookup::Directory(id) => Ok(Moved::Directory(*id)),
    }
}

/// The target of a move: an existing directory, the missing parents to create below it, and the version to replace.
struct Destination {
    above: DirectoryId,
    parents: Vec<String>,
    replaced: Option<VersionId>,
}

fn check_destination(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    to: &RemotePath,
    moved: Moved,
    replace: bool,
) -> Result<Destination, ApplyError> {
    let exists = || Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("{to} exists already"));
    match tree::lookup(at.tables, bucket, to)? {
        PathLookup::Nothing { above, mut missing } => {
            missing.pop();
            Ok(Destination { above, parents: missing, replaced: None })
        }
        PathLookup::BelowFile(file) => Err(Refusal::not_a_directory(&file).into()),
        PathLookup::File { .. } if !replace => Err(exists().hint("set `replace` to overwrite it").into()),
        PathLookup::File { directory, version } => match moved {
            Moved::File(..) => Ok(Destination { above: directory, parents: Vec::new(), replaced: Some(version) }),
            Moved::Directory(_) => Err(Refusal::not_a_directory(to.as_str()).into()),
        },
        PathLookup::Directory(_) if replace && matches!(moved, Moved::File(..)) => {
            Err(Refusal::is_a_directory(to.as_str()).into())
        }
        PathLookup::Directory(_) => Err(exists().into()),
    }
}

fn move_entry(
    at: ApplyContext<'_>,
    command: &log::Rename,
    bucket: &Bucket,
    (from, to): (&RemotePath, &RemotePath),
    moved: Moved,
    destination: Destination,
) -> Result<(), ApplyError> {
    let name = to.name().unwrap_or_default();
    let parent = tree::make(at.tables, bucket.id, destination.above, &destination.parents, command.wall_millis)?;
    if let Some(replaced) = destination.replaced {
        let origin = Origin { bucket: bucket.id, directory: parent, name, path: to.as_str() };
        let keep = Duration::from_millis(command.trash_keep_millis);
        tree::unlink(at.tables, parent, name)?;
        trash::put_version(at.tables, replaced, &origin, TrashRetention { now: at.now, keep })?;
    }
    match moved {
        Moved::Directory(id) => tree::move_directory(at.tables, id, parent, name)?,
        Moved::File(directory, version) => {
            tree::unlink(at.tables, directory, from.name().unwrap_or_default())?;
            tree::link(at.tables, parent, name, version)?;
        }
    }
    Ok(())
}
