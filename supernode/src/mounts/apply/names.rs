//! Creates directories and hard links, and renames and removes entries, with the conditions of POSIX.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::mounts::v1::{ExpectedFile, Inode, Link, MakeDirectory, Remove, Rename};
use proto::rights::Rights;

use super::request::{Applied, Request, parse_metadata};
use crate::core::node::NameIn;
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::fields::exists;
use crate::model::mounts::{lease, place};
use crate::model::names::file_name::{FileName, LinkCounter};
use crate::model::names::inode;
use crate::model::names::tree::PathLookup;
use crate::model::write::author::{Address, Authorized};
use crate::model::write::delete::Deletion;
use crate::model::write::rename::{Move, Replace};
use crate::uploads::apply::mount_target;

pub(super) fn make_directory(request: Request<'_>, new: &MakeDirectory) -> Result<Applied, ApplyError> {
    let Request { at, time_nanos, .. } = request;
    let target = request.author().authorize(Address::Place(new.place.as_ref()), Rights::WRITE)?;
    let entries = parse_metadata(request.at, &new.metadata)?;
    let PathLookup::Nothing { above, .. } = target.lookup()? else {
        return Err(exists(target.path.as_str()).into());
    };
    if !inode::is_chosen(new.number) || inode::directory_id(at.tables, new.number)?.is_some() {
        let message = format!("the inode number {} is in use, or is not from 2^62 to 2^63 - 1", new.number);
        return Err(Refusal::invalid(ErrorCode::Number, message).into());
    }
    let modified_nanos = inode::time_in(&entries).unwrap_or(time_nanos);
    let inode =
        Inode { number: new.number, changed_nanos: time_nanos, modified_nanos, lineage: 0, ..Default::default() };
    let place = NameIn { directory: above, name: target.path.name().unwrap_or_default() };
    target.admit_entry()?.make_directory_at(place, entries, inode)?;
    Ok(Applied::audited(&target.path, "", ""))
}

/// The new name can change the file, so the caller must be allowed to write the old one (P9).
pub(super) fn link(request: Request<'_>, asked: &Link) -> Result<Applied, ApplyError> {
    if !request.at.mount.in_place {
        return Err(Refusal::invalid(ErrorCode::Invalid, "a hard link needs `in_place`").into());
    }
    let author = request.author();
    let from = Address::File { place: asked.from.as_ref(), number: asked.number };
    let source = author.authorize(from, Rights::READ.union(Rights::WRITE))?;
    let target = author.authorize(Address::Place(asked.to.as_ref()), Rights::WRITE)?;
    let new = source.add_link(&target, request.time_nanos)?;
    let mut applied = Applied::audited(&source.path, target.path.as_str(), "");
    applied.outcome.version = new.version.get();
    applied.outcome.other_names = new.other_names;
    applied.outcome.moved_to = source.moved_to;
    Ok(applied)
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
    let replaced = linked_name(&target)?;
    // POSIX leaves two names of one file as they are.
    if let Some(replaced) = replaced.as_ref().filter(|_| !asked.if_absent)
        && source.file_name()?.is_some_and(|moved| moved.number == replaced.number && moved.file == replaced.file)
    {
        let mut applied = Applied::default();
        applied.outcome.other_names = LinkCounter::default().count(request.at.tables, replaced)?.names;
        return Ok(applied);
    }
    if source.path != target.path {
        check_expected(&target, asked.expected.as_ref())?;
    }
    let replace = if asked.if_absent { Replace::Nothing } else { Replace::FileOrEmptyDirectory };
    // The holder may write beside every quota that such a move enters, so she could bypass those anyway.
    let is_leased = |it: &Authorized<'_>| lease::is_own(request.at, it.path.as_str());
    let ignores_quotas = asked.is_acknowledged && is_leased(&source)? && is_leased(&target)?;
    Move { source: &source, target: &target, replace, ignores_quotas }.apply(target.disposal(asked.replaced)?)?;
    record_removal(request, replaced, Applied::audited(&source.path, target.path.as_str(), ""))
}

pub(super) fn remove(request: Request<'_>, asked: &Remove) -> Result<Applied, ApplyError> {
    let target = request.author().authorize(Address::Place(asked.place.as_ref()), Rights::DELETE)?;
    let editor = target.admit_tree()?;
    check_expected(&target, asked.expected.as_ref())?;
    let path = &target.path;
    let name = linked_name(&target)?;
    let mut detail = "";
    match target.lookup()? {
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Err(place::absent(path).into()),
        PathLookup::Directory(id) if asked.is_directory => editor.delete_emptied_directory(id, path)?,
        PathLookup::Directory(_) => return Err(Refusal::is_a_directory(path.as_str()).into()),
        PathLookup::File { .. } if asked.is_directory => return Err(Refusal::not_a_directory(path.as_str()).into()),
        PathLookup::File { version, .. } => {
            let slot = target.slot()?.ok_or_else(|| place::absent(path))?;
            let is_open = asked.disposal.is_some_and(|it| it.is_open);
            let of_link = name.as_ref().map_or(Ok(None), |name| target.disposal_of_link(name, &slot, is_open))?;
            let disposal = of_link.map_or_else(|| target.disposal(asked.disposal), Ok)?;
            if of_link.is_some() {
                detail = "hard link";
            } else if disposal.released() == Some(version) {
                detail = "permanent";
            }
            editor.with_disposal(disposal).delete_file(&slot, version, Deletion::Restorable)?;
        }
    }
    record_removal(request, name, Applied::audited(path, "", detail))
}

/// Refuses to replace or remove any entry but the `expected` one.
fn check_expected(target: &Authorized<'_>, expected: Option<&ExpectedFile>) -> Result<(), ApplyError> {
    expected.iter().try_for_each(|expected| mount_target::check_digest(&expected.digest))?;
    if target.is_as_expected(expected)? {
        return Ok(());
    }
    let message = format!("another writer has created or changed {}", target.path);
    Err(Refusal::new(Kind::Conflict, ErrorCode::Version, message).into())
}

/// The row of the file at `target`, if the caller supports hard links and may see the file.
fn linked_name(target: &Authorized<'_>) -> rusqlite::Result<Option<FileName>> {
    if target.at.mount.in_place && target.permit.sees_entry { target.file_name() } else { Ok(None) }
}

/// Completes a change that has taken `name` from its file.
fn record_removal(request: Request<'_>, name: Option<FileName>, mut applied: Applied) -> Result<Applied, ApplyError> {
    if let Some(name) = name {
        name.record_removal(request.at, request.time_nanos)?;
        applied.outcome.other_names = LinkCounter::default().count(request.at.tables, &name)?.names;
    }
    Ok(applied)
}
