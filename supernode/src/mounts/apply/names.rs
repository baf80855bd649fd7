//! Creates directories, and renames and removes entries, with the conditions of POSIX.

use proto::error::ErrorCode;
use proto::mounts::v1::{Inode, MakeDirectory, Remove, Rename};
use proto::rights::Rights;

use super::request::{Applied, Request, parse_metadata};
use crate::core::refusal::Refusal;
use crate::files::apply::rename::{self, Replace};
use crate::files::apply::{delete, make_directory};
use crate::model::error::ApplyError;
use crate::model::fields::exists;
use crate::model::mounts::{lease, place};
use crate::model::names::inode;
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::uploads::apply::mount_target::disposal;

pub(super) fn make_directory(request: Request<'_>, new: &MakeDirectory) -> Result<Applied, ApplyError> {
    let Request { at, caller, command, time_nanos } = request;
    let (path, permit) = place::authorize(at.tables, caller, new.place.as_ref(), Rights::WRITE)?;
    let entries = parse_metadata(&new.metadata)?;
    if !matches!(tree::lookup(at.tables, &permit.bucket, &path)?, PathLookup::Nothing { .. }) {
        return Err(exists(path.as_str()).into());
    }
    if !inode::is_chosen(new.number) || inode::directory_id(at.tables, new.number)?.is_some() {
        let message = format!("the inode number {} is in use, or is not from 2^62 to 2^63 - 1", new.number);
        return Err(Refusal::invalid(ErrorCode::Number, message).into());
    }
    let modified_nanos = inode::time_in(&entries).unwrap_or(time_nanos);
    let id = make_directory::create(at, &permit.bucket, &path, entries, command.wall_millis)?;
    let inode = Inode { number: new.number, changed_nanos: time_nanos, modified_nanos, lineage: 0 };
    inode::store_directory(at.tables, id, inode)?;
    Ok(Applied::audited(&path, "", ""))
}

pub(super) fn rename(request: Request<'_>, asked: &Rename) -> Result<Applied, ApplyError> {
    let Request { at, caller, .. } = request;
    let (from, source) = place::authorize(at.tables, caller, asked.from.as_ref(), Rights::READ.union(Rights::DELETE))?;
    let (to, target) = place::authorize(at.tables, caller, asked.to.as_ref(), Rights::WRITE)?;
    if matches!(tree::lookup(at.tables, &source.bucket, &from)?, PathLookup::Nothing { .. }) {
        return Err(place::absent(&from).into());
    }
    if asked.if_absent && from == to {
        return Err(exists(to.as_str()).into());
    }
    let mut editor = request.editor(&source)?;
    editor.disposal = disposal(&editor, caller, &to, asked.replaced)?;
    let replace = if asked.if_absent { Replace::Nothing } else { Replace::FileOrEmptyDirectory };
    rename::move_entry(&editor, caller, (&from, &to), &target.bucket, replace)?;
    Ok(Applied::audited(&from, to.as_str(), ""))
}

pub(super) fn remove(request: Request<'_>, asked: &Remove) -> Result<Applied, ApplyError> {
    let Request { at, caller, .. } = request;
    let (path, permit) = place::authorize(at.tables, caller, asked.place.as_ref(), Rights::DELETE)?;
    let expired = lease::check_tree(at, path.as_str())?;
    let (mut editor, mut detail) = (request.editor(&permit)?, "");
    match tree::lookup(at.tables, &permit.bucket, &path)? {
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Err(place::absent(&path).into()),
        PathLookup::Directory(id) if asked.is_directory => delete::remove_empty(&editor, id, &path)?,
        PathLookup::Directory(_) => return Err(Refusal::is_a_directory(path.as_str()).into()),
        PathLookup::File { .. } if asked.is_directory => return Err(Refusal::not_a_directory(path.as_str()).into()),
        found @ PathLookup::File { version, .. } => {
            let slot = Slot::of_path(at.tables, &path, found)?.ok_or_else(|| place::absent(&path))?;
            editor.check_movable(&slot, version)?;
            editor.disposal = disposal(&editor, caller, &path, asked.disposal)?;
            if editor.disposal.released() == Some(version) {
                detail = "permanent";
            }
            editor.delete(&slot)?;
        }
    }
    expired.end(at.tables)?;
    Ok(Applied::audited(&path, "", detail))
}
