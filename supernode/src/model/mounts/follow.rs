//! Finds a file by its inode number, after it has lost the name under which a mount knows it.
//!
//! Invariants (P9): a name that the caller may not see is never found. Writers choose their numbers, so another file
//! may have the same one. A name therefore counts only if its creator may read the file at the old name.

use common::path::RemotePath;
use proto::mounts::v1::Place;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::node::NameIn;
use crate::core::permission::Caller;
use crate::model::access::{rules, user};
use crate::model::error::{ApplyError, split_refusal};
use crate::model::mounts::place::Directory;
use crate::model::names::file_name::{self, FileName};
use crate::model::names::{inode, tree};
use crate::model::versions::version;

/// A current name of the file `number`. Returns `None` if the file is still at `last`, or cannot be found.
pub(crate) fn find_moved(
    tables: &Connection,
    caller: Caller,
    last: &Place,
    number: u64,
) -> Result<Option<Place>, ApplyError> {
    let names = file_name::with_number(tables, number)?;
    if names.is_empty() {
        return Ok(None);
    }
    let mut old_path = None;
    if let Ok(directory) = split_refusal(Directory::find(tables, caller, last.directory))? {
        let current = tree::file(tables, directory.id, &last.name)?;
        let current = current.map(|id| version::referenced(tables, id)).transpose()?;
        if !directory.view.is_live() || current.is_some_and(|row| inode::of_version(&row).number == number) {
            return Ok(None);
        }
        old_path = Some(directory.join(&last.name)?);
    }
    for name in names {
        if let Some(path) = name.path(tables)?
            && old_path.as_ref().is_none_or(|old| old.bucket() == path.bucket())
            && rules::rules(tables, caller, &path)?.1.may_see_entry(caller)
            && is_trusted(tables, caller, &name, old_path.as_ref())?
        {
            return Ok(Some(Place { directory: inode::of_directory(tables, name.directory)?.number, name: name.name }));
        }
    }
    Ok(None)
}

/// Whether the creator of `name` may read what `caller` writes to `old_path`, which is `None` if its directory is gone.
fn is_trusted(
    tables: &Connection,
    caller: Caller,
    name: &FileName,
    old_path: Option<&RemotePath>,
) -> rusqlite::Result<bool> {
    let Some(user) = user::by_id(tables, name.user)? else { return Ok(false) };
    let creator = Caller { key: name.key, ..user.unrestricted_caller() };
    if creator == caller.with_public(false) || creator.controls(caller.id) {
        return Ok(true);
    }
    old_path.map_or(Ok(false), |path| Ok(rules::rights(tables, creator, path)?.contains(Rights::READ)))
}

/// The stored number of the file that a mount without hard links knows at `place` as `number`.
pub(crate) fn stored_number(tables: &Connection, place: &Place, number: u64) -> rusqlite::Result<u64> {
    let Some(directory) = inode::directory_id(tables, place.directory)? else { return Ok(number) };
    let known = file_name::at(tables, NameIn { directory, name: &place.name })?;
    Ok(known.filter(|known| known.own_number == number).map_or(number, |known| known.number))
}
