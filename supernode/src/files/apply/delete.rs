//! Moves a file, or a directory with everything in it, to the trash. In both cases one row is added to the trash. A
//! permanent deletion does the same with a retention of zero; `expire_trash` then releases the versions in bounded
//! steps.
//!
//! In a bucket with versioning, a file goes to the history instead, unless the deletion is permanent.

use std::time::Duration;

use common::error::Kind;
use common::ids::{DirectoryId, UserId, VersionId};
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::publication::{Condition, check_condition};
use crate::core::refusal::Refusal;
use crate::model::access::rules::Permit;
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::authorized_path;
use crate::model::levels;
use crate::model::mounts::lease;
use crate::model::names::slot::{self, Slot};
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::{below, subtree_totals};
use crate::model::trash::trash_item::{self, Origin};
use crate::model::trash::trash_part;
use crate::model::write::editor::Editor;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::Delete) -> Result<log::Done, ApplyError> {
    let (path, Permit { bucket, sees_entry, .. }) = authorized_path(at, command.caller, &command.path, Rights::DELETE)?;
    if command.if_version.is_some() && !sees_entry {
        return Err(Refusal::needs_rights(path.as_str(), Rights::READ).into());
    }
    let expired = lease::check_tree(at, path.as_str())?;
    let user = UserId::new(command.caller.unwrap_or_default().user_id);
    let mut editor = Editor::new(at, bucket.clone(), user, command.wall_millis, command.trash_keep_millis)?;
    if command.permanent {
        editor.trash.keep = Duration::ZERO;
    }
    match tree::lookup(at.tables, &bucket, &path)? {
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Err(Refusal::no_path(&path).into()),
        found @ PathLookup::File { version, .. } => {
            let if_version = command.if_version.map(VersionId::new);
            let condition = Condition { if_version, ..Condition::default() };
            check_condition(path.as_str(), condition, Some(version))?;
            let slot = Slot::of_path(at.tables, &path, found)?.ok_or_else(|| Refusal::no_path(&path))?;
            editor.check_movable(&slot, version)?;
            delete_file(&editor, &slot, version, command.permanent)?;
        }
        PathLookup::Directory(id) if id == bucket.directory && level_of_tables(at.tables)? >= levels::SHARING => {
            let refusal = Refusal::invalid(ErrorCode::Bucket, format!("{path} is a bucket"));
            return Err(refusal.hint("delete its content, or use `dbfs bucket delete`").into());
        }
        PathLookup::Directory(id) if id == bucket.directory => {
            let message = format!("{path} is a bucket, which stays as long as its user");
            return Err(Refusal::invalid(ErrorCode::Bucket, message).hint("delete what is in it").into());
        }
        PathLookup::Directory(_) if command.if_version.is_some() => {
            return Err(Refusal::is_a_directory(path.as_str()).into());
        }
        PathLookup::Directory(id) => {
            if !command.recursive {
                check_empty(&editor, id, &path)?;
            }
            delete_directory(&editor, id, &path, command.permanent)?;
        }
    }
    expired.end(at.tables)?;
    Ok(log::Done {})
}

fn delete_file(editor: &Editor<'_>, slot: &Slot, version: VersionId, is_permanent: bool) -> rusqlite::Result<()> {
    if !is_permanent {
        return editor.delete(slot).map(drop);
    }
    editor.discard_current(slot, version)?;
    editor.mark_deleted(slot)
}

fn check_empty(editor: &Editor<'_>, id: DirectoryId, path: &RemotePath) -> Result<(), ApplyError> {
    let marker = slot::marker_name(editor.at.tables, id)?;
    if trash_part::children(editor.at.tables, id, "", 2)?.iter().any(|child| Some(&child.name) != marker.as_ref()) {
        return Err(Refusal::new(Kind::Conflict, ErrorCode::NotEmpty, format!("{path} is not empty"))
            .hint("ask for a recursive deletion")
            .into());
    }
    Ok(())
}

/// Removes a directory that holds at most its marker, and leaves nothing to restore.
pub(crate) fn remove_empty(editor: &Editor<'_>, id: DirectoryId, path: &RemotePath) -> Result<(), ApplyError> {
    check_empty(editor, id, path)?;
    let mut editor = editor.clone();
    editor.trash.keep = Duration::ZERO;
    delete_directory(&editor, id, path, false)
}

fn delete_directory(
    editor: &Editor<'_>,
    id: DirectoryId,
    path: &RemotePath,
    is_permanent: bool,
) -> Result<(), ApplyError> {
    let (tables, name) = (editor.at.tables, path.name().unwrap_or_default());
    let files = subtree_totals::of(tables, id)?.files;
    if files > 0 && editor.keeps_history() {
        end_histories(editor, path, files, is_permanent)?;
    }
    let parent = tree::parent_of(tables, id)?;
    editor.touch(parent)?;
    if tree::is_empty(tables, id)? {
        tree::remove(tables, id)?;
    } else {
        let origin = Origin { bucket: editor.bucket.id, directory: parent, name, path: path.as_str() };
        trash_item::put_directory(tables, id, &origin, editor.trash)?;
    }
    if editor.has_stable_keys()? {
        slot::restore_name(tables, parent, name)?;
    }
    Ok(())
}

/// Records the deletion of the `files` below `path` in their histories. Refuses if the client must delete them one by
/// one. Clients do not see directory markers, so this function deletes those.
fn end_histories(editor: &Editor<'_>, path: &RemotePath, files: u64, is_permanent: bool) -> Result<(), ApplyError> {
    let (tables, bucket) = (editor.at.tables, &editor.bucket);
    let one_by_one = || {
        let message = format!("the bucket keeps versions, so the files in {path} must be deleted one by one");
        ApplyError::from(Refusal::new(Kind::Conflict, ErrorCode::Versioned, message))
    };
    let needs_each_file = !is_permanent || editor.settings.object_lock.is_some();
    if !editor.has_stable_keys()? {
        return if needs_each_file { Err(one_by_one()) } else { Ok(()) };
    }
    if !needs_each_file {
        let slots = below::with_history(tables, bucket, path)?.ok_or_else(one_by_one)?;
        return Ok(slots.iter().try_for_each(|slot| editor.mark_deleted(slot))?);
    }
    let keys =
        below::markers(tables, bucket, path)?.filter(|keys| keys.len() as u64 == files).ok_or_else(one_by_one)?;
    let slots = keys.iter().map(|key| Slot::of_key(tables, bucket, key)).collect::<Result<Vec<_>, _>>()?;
    let markers = || slots.iter().filter_map(|slot| Some((slot, slot.current?)));
    markers().try_for_each(|(slot, id)| editor.check_movable(slot, id))?;
    Ok(markers().try_for_each(|(slot, id)| delete_file(editor, slot, id, is_permanent))?)
}
