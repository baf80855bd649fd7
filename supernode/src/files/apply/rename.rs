//! Moves a file or directory within one bucket, and creates missing parents. Only one row moves, whatever the directory
//! contains. With versioning, each moved key that has a history also keeps its last version and gets a delete marker.

use common::error::Kind;
use common::ids::{DirectoryId, VersionId};
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::key_of_copy;
use proto::rights::Rights;

use super::delete;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::{by_key, rules};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::{kv_store, restrictions};
use crate::model::error::ApplyError;
use crate::model::fields::{caller, check_entries, exists, parse_path};
use crate::model::mounts::{lease, lock};
use crate::model::names::slot::{self, Slot};
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::{below, subtree_totals};
use crate::model::versions::loss;
use crate::model::write::editor::Editor;

/// A moved file that has a history adds a copy and a delete marker.
const HISTORY_ENTRIES: usize = 2;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::Rename) -> Result<Reply, ApplyError> {
    let caller = caller(at, command.caller)?;
    let (from, to) = (parse_path(&command.from)?, parse_path(&command.to)?);
    // Both paths are checked before the reply reveals anything about either (P9).
    let bucket = rules::authorize(at.tables, caller, &from, Rights::READ.union(Rights::DELETE))?.bucket;
    let target = rules::authorize(at.tables, caller, &to, Rights::WRITE)?.bucket;
    let editor = Editor::new(at, bucket, caller.id, command.wall_millis, command.trash_keep_millis)?;
    move_entry(&editor, caller, (&from, &to), &target, if command.replace { Replace::File } else { Replace::Nothing })
}

/// What a move may replace. An entry replaces only one of its own kind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replace {
    Nothing,
    File,
    FileOrEmptyDirectory,
}

/// Moves `from`, which is in the editor's bucket, to `to` in the bucket `target`. Both paths must be authorized.
pub(crate) fn move_entry(
    editor: &Editor<'_>,
    caller: Caller,
    (from, to): (&RemotePath, &RemotePath),
    target: &Bucket,
    replace: Replace,
) -> Result<Reply, ApplyError> {
    let (at, bucket) = (editor.at, &editor.bucket);
    if bucket.id != target.id {
        kv_store::require_file_bucket(at.tables, target)?;
        return Err(Refusal::invalid(ErrorCode::OtherBucket, format!("{from} and {to} are in different buckets"))
            .hint("copy it and delete the original")
            .into());
    }
    let source = tree::lookup(at.tables, bucket, from)?;
    let mut reply = Reply::Done(log::Done {});
    if from == to {
        return match source {
            PathLookup::Directory(_) | PathLookup::File { .. } => Ok(reply),
            PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => Err(Refusal::no_path(from).into()),
        };
    }
    let moved = check_source(bucket, from, to, &source)?;
    let expired = [lease::check_tree(at, from.as_str())?, lease::check_tree(at, to.as_str())?];
    match moved {
        MovedEntry::Directory(id) => move_directory(editor, id, (from, to), replace)?,
        MovedEntry::File(version) => {
            let replace = replace != Replace::Nothing;
            let source = Slot::of_path(at.tables, from, source)?.ok_or_else(|| Refusal::no_path(from))?;
            let destination = match key_of_copy(&source.key, from, to) {
                Some(key) if editor.has_stable_keys()? => check_key(editor, caller, to, &key)?,
                _ => check_destination(at, bucket, to, moved, replace)?,
            };
            move_file(editor, version, (&source, &destination), to, replace)?;
            editor.touch(source.above)?;
            if destination.path() != to.as_str() {
                reply = Reply::Renamed(log::Renamed { path: destination.path() });
            }
        }
    }
    expired.into_iter().try_for_each(|leases| leases.end(at.tables))?;
    Ok(reply)
}

fn move_directory(
    editor: &Editor<'_>,
    id: DirectoryId,
    (from, to): (&RemotePath, &RemotePath),
    replace: Replace,
) -> Result<(), ApplyError> {
    let Editor { at, bucket, .. } = editor;
    let (destination, replaced) = match tree::lookup(at.tables, bucket, to)? {
        PathLookup::Directory(replaced) if replace == Replace::FileOrEmptyDirectory => {
            let vacant = PathLookup::Nothing { above: tree::parent_of(at.tables, replaced)?, missing: Vec::new() };
            (Slot::of_path(at.tables, to, vacant)?.ok_or_else(|| exists(to.as_str()))?, Some(replaced))
        }
        _ => (check_destination(*at, bucket, to, MovedEntry::Directory(id), replace != Replace::Nothing)?, None),
    };
    check_entries(*at, bucket.owner, destination.parents.len())?;
    subtree_totals::check_move(at.tables, id, to)??;
    if editor.settings.object_lock.is_some() && subtree_totals::of(at.tables, id)?.files > 0 {
        let message = format!("{from} cannot be moved as a whole, because its bucket has object lock");
        return Err(Refusal::new(Kind::Conflict, ErrorCode::Locked, message).hint("move or copy its files").into());
    }
    let mut slots = Vec::new();
    if editor.keeps_history() && editor.has_stable_keys()? {
        slots = below::with_history(at.tables, bucket, from)?.ok_or_else(|| too_much_history(from))?;
        check_entries(*at, bucket.owner, destination.parents.len() + HISTORY_ENTRIES * slots.len())?;
    }
    if let Some(replaced) = replaced {
        delete::remove_empty(editor, replaced, to)?;
        slot::free_for_directory(at.tables, destination.above, &destination.name)?;
    }
    for slot in &slots {
        slot.current.map(|current| editor.close_history(slot, current)).transpose()?;
    }
    let (old_parent, parent) =
        (tree::parent_of(at.tables, id)?, destination.make_parents(at.tables, bucket, editor.wall_millis)?);
    tree::move_directory(at.tables, id, parent, &destination.name)?;
    editor.touch(old_parent)?;
    editor.touch(destination.above)?;
    if editor.has_stable_keys()? {
        slot::restore_name(at.tables, old_parent, from.name().unwrap_or_default())?;
    }
    Ok(())
}

fn too_much_history(from: &RemotePath) -> Refusal {
    let message =
        format!("{from} has more than {} files and as many histories, so it cannot move in one step", below::KEYS_MAX);
    Refusal::new(Kind::Conflict, ErrorCode::Versioned, message)
        .hint(format!("move its entries: dbfs mv '{from}/*' DST/"))
}

fn move_file(
    editor: &Editor<'_>,
    version: VersionId,
    (source, destination): (&Slot, &Slot),
    to: &RemotePath,
    replace: bool,
) -> Result<(), ApplyError> {
    let Editor { at, bucket, .. } = editor;
    if destination.current == Some(version) {
        return Ok(slot::restore_name(at.tables, destination.above, &destination.name)?);
    }
    if destination.current.is_some() && !replace {
        return Err(exists(&destination.path()).hint("set `replace` to overwrite it").into());
    }
    // A file without content must not replace a readable one (P14).
    if let Some(replaced) = destination.current
        && loss::of_version(at.tables, replaced)?.is_none()
    {
        loss::require_content(at.tables, version, &source.path())?;
    }
    let keeps_copy = editor.has_stable_keys()? && editor.has_history(source)?;
    check_entries(*at, bucket.owner, destination.parents.len() + if keeps_copy { HISTORY_ENTRIES } else { 0 })?;
    restrictions::of(at.tables, bucket.id)?.check_name(to)?;
    editor.check_movable(source, version)?;
    let parent = editor.vacate(destination)?;
    let moved = editor.close_history(source, version)?;
    source.unlink(at.tables)?;
    if parent != source.above {
        lock::follow(at.tables, moved, parent)?;
        destination.current.map(|_| editor.touch(parent)).transpose()?;
    }
    Ok(destination.link(at.tables, parent, moved)?)
}

/// The slot of `key`, for which the name of `to` is an alias.
fn check_key(editor: &Editor<'_>, caller: Caller, to: &RemotePath, key: &str) -> Result<Slot, ApplyError> {
    let Editor { at, bucket, .. } = editor;
    if let PathLookup::BelowFile(file) = tree::lookup(at.tables, bucket, to)? {
        return Err(Refusal::not_a_directory(&file).into());
    }
    by_key::authorize_key(at.tables, caller, bucket, key)
}

#[derive(Clone, Copy)]
enum MovedEntry {
    File(VersionId),
    Directory(DirectoryId),
}

fn check_source(
    bucket: &Bucket,
    from: &RemotePath,
    to: &RemotePath,
    source: &PathLookup,
) -> Result<MovedEntry, Refusal> {
    match source {
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => Err(Refusal::no_path(from)),
        PathLookup::File { version, .. } => Ok(MovedEntry::File(*version)),
        PathLookup::Directory(id) if *id == bucket.directory => {
            Err(Refusal::invalid(ErrorCode::Bucket, format!("{from} is a bucket, which cannot be moved")))
        }
        PathLookup::Directory(_) if from.contains(to) => {
            Err(Refusal::invalid(ErrorCode::IntoItself, format!("{from} cannot be moved into itself")))
        }
        PathLookup::Directory(id) => Ok(MovedEntry::Directory(*id)),
    }
}

fn check_destination(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    to: &RemotePath,
    moved: MovedEntry,
    replace: bool,
) -> Result<Slot, ApplyError> {
    let exists = || exists(to.as_str());
    let refusal = match (tree::lookup(at.tables, bucket, to)?, moved) {
        (PathLookup::BelowFile(file), _) => Refusal::not_a_directory(&file),
        (PathLookup::File { .. }, _) if !replace => exists().hint("set `replace` to overwrite it"),
        (PathLookup::File { .. }, MovedEntry::Directory(_)) => Refusal::not_a_directory(to.as_str()),
        (PathLookup::Directory(_), MovedEntry::File(_)) if replace => Refusal::is_a_directory(to.as_str()),
        (found, _) => return Ok(Slot::of_path(at.tables, to, found)?.ok_or_else(exists)?),
    };
    Err(refusal.into())
}
