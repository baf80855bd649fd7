//! Creates directories, and renames and removes entries, with the conditions of POSIX.

use proto::error::ErrorCode;
use proto::mounts::v1::{Inode, MakeDirectory, Remove, Rename};
use proto::rights::Rights;

use super::request::{Applied, Request, parse_metadata};
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::fields::exists;
use crate::model::mounts::place;
use crate::model::names::inode;
use crate::model::names::tree::PathLookup;
use crate::model::write::author::Address;
use crate::model::write::delete::Deletion;
use crate::model::write::rename::{Move, Replace};

pub(super) fn make_directory(request: Request<'_>, new: &MakeDirectory) -> Result<Applied, ApplyError> {
    let Request { at, time_nanos, .. } = request;
    let target = request.author().authorize(Address::Place(new.place.as_ref()), Rights::WRITE)?;
    let entries = parse_metadata(&new.metadata)?;
    if !matches!(target.lookup()?, PathLookup::Nothing { .. }) {
        return Err(exists(target.path.as_str()).into());
    }
    if !inode::is_chosen(new.number) || inode::directory_id(at.tables, new.number)?.is_some() {
        let message = format!("the inode number {} is in use, or is not from 2^62 to 2^63 - 1", new.number);
        return Err(Refusal::invalid(ErrorCode::Number, message).into());
    }
    let modified_nanos = inode::time_in(&entries).unwrap_or(time_nanos);
    let id = target.admit_entry()?.make_directory(&target, entries)?;
    let inode =
        Inode { number: new.number, changed_nanos: time_nanos, modified_nanos, lineage: 0, ..Default::default() };
    inode::store_directory(at.tables, id, inode)?;
    Ok(Applied::audited(&target.path, "", ""))
}

pub(super) fn rename(request: Request<'_>, asked: &Rename) -> Result<Applied, ApplyError> {
    let author = request.author();
    let source = author.authorize(Address::Place(asked.from.as_ref()), Rights::READ.union(Rights::DELETE))?;
    let target = author.authorize(Address::Place(asked.to.as_ref()), Rights::WRITE)?;
    if matches!(source.lookup()?, PathLookup::Nothing { .. }) {
        return Err(place::absent(&source.path).into());
    }
    if asked.if_absent && source.path == target.path {
        return Err(exists(target.path.as_str()).into());
    }
    let replace = if asked.if_absent { Replace::Nothing } else { Replace::FileOrEmptyDirectory };
    Move { source: &source, target: &target, replace }.apply(target.disposal(asked.replaced)?)?;
    Ok(Applied::audited(&source.path, target.path.as_str(), ""))
}

pub(super) fn remove(request: Request<'_>, asked: &Remove) -> Result<Applied, ApplyError> {
    let target = request.author().authorize(Address::Place(asked.place.as_ref()), Rights::DELETE)?;
    let editor = target.admit_tree()?;
    let path = &target.path;
    let mut detail = "";
    match target.lookup()? {
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Err(place::absent(path).into()),
        PathLookup::Directory(id) if asked.is_directory => editor.delete_empty_directory(id, path)?,
        PathLookup::Directory(_) => return Err(Refusal::is_a_directory(path.as_str()).into()),
        PathLookup::File { .. } if asked.is_directory => return Err(Refusal::not_a_directory(path.as_str()).into()),
        PathLookup::File { version, .. } => {
            let slot = target.slot()?.ok_or_else(|| place::absent(path))?;
            let disposal = target.disposal(asked.disposal)?;
            if disposal.released() == Some(version) {
                detail = "permanent";
            }
            editor.with_disposal(disposal).delete_file(&slot, version, Deletion::Restorable)?;
        }
    }
    Ok(Applied::audited(path, "", detail))
}
