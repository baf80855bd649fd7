//! Applies a small write or an append to the current version of a file.
//!
//! Invariant (P15): a patch never changes bytes that another writer has changed since its writer saw them.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::mounts::v1 as wire;
use proto::mounts::v1::{Growth, Inode, Outcome, Patched, Target};
use proto::rights::Rights;

use super::request::{Applied, Request, parse_metadata};
use crate::core::edit::Edit;
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::mounts::{place, registration};
use crate::model::names::{change_time, inode};
use crate::model::patches::blob;
use crate::model::versions::loss;
use crate::model::versions::version::Version;
use crate::model::write::author::{Address, Authorized};
use crate::model::write::edits::Basis;
use crate::model::write::growth::Derivation;
use crate::model::write::link::EXTENTS_OF_ALL_NAMES_MAX;
use crate::model::write::new_version::{Credit, NewVersion};
use crate::model::write::other_names::Replacement;
use crate::model::write::patch::Patch;
use crate::uploads::apply::mount_target;

pub(super) fn apply(request: Request<'_>, asked: &wire::Patch) -> Result<Applied, ApplyError> {
    let tables = request.at.tables;
    let target =
        asked.target.as_ref().ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the patch has no target"))?;
    mount_target::validate(target)?;
    registration::check_lock_epoch(request.at, target.lock_epoch)?;
    let entries = parse_metadata(request.at, &asked.metadata)?;
    let number = target.inode.unwrap_or_default().number;
    let file = request.author().authorize(Address::File { place: target.place.as_ref(), number }, Rights::WRITE)?;
    let current = find_current(&file, number)?;
    let blob = asked.appended_blob.as_ref().map(|blob| find_blob(&file, &current, blob)).transpose()?;
    let edit = match &blob {
        Some(blob) => Edit::of_blob(blob.size_bytes, blob.digest, current.size_bytes)?,
        None => Edit::new(asked, current.size_bytes)?,
    };
    if edit.ranges.is_empty() && edit.size_bytes == current.size_bytes && target.growth() == Growth::Appended {
        return end_interim(&file, &current, target);
    }
    check_allowed(request, &file, &edit)?;

    let patch = Patch::new(tables, &current, &edit, blob.as_ref())?;
    let is_merged = !current.has_digest(&target.if_digest);
    let may_merge = || match asked.truncated_to {
        _ if !asked.appended.is_empty() || blob.is_some() => Ok(true),
        Some(_) => Ok(false),
        None if asked.base_version == 0 => Ok(false),
        None => patch.merges_with(tables, asked.base_version, &target.if_digest),
    };
    if (is_merged && !may_merge()?) || (target.if_locked && !file.holds_lock(number)?) {
        let message = format!("another writer has changed {}, or has taken its lock", file.path);
        return Err(Refusal::new(Kind::Conflict, ErrorCode::Version, message).into());
    }
    let derivation = if edit.only_appends { Derivation::AppendingPatch } else { Derivation::OtherPatch };
    let disposal = file.disposal_for(target, derivation)?;
    let replacement = Some(Replacement { target, derivation });
    let new = NewVersion {
        size_bytes: edit.size_bytes,
        credit: blob.as_ref().map_or(Credit::Nothing, |blob| Credit::Blob(blob.size_bytes)),
        disposal,
        replacement,
        basis: Basis::Patch(&edit),
        ..NewVersion::default()
    };
    let admitted = file.offer(new)?.admit_at_path()?;
    patch.check_space(tables, request.command.patch_bytes_max)?;
    let mut metadata = admitted.metadata_of_mount(entries, target, patch.digest)?;
    metadata.0.set_growth(target.growth());
    metadata.0.inode = Some(next_inode(request, target, &current, &edit));

    let row = admitted.store_patch(&patch, file.path.as_str(), metadata)?;
    let patch_bytes = blob.as_ref().map_or(edit.content_bytes(), |blob| blob.size_bytes);
    let detail = format!("size={} patch={patch_bytes}", row.size_bytes);
    Ok(Applied { outcome: to_outcome(&file, &row, is_merged), ..Applied::audited(&file.path, "", &detail) })
}

fn to_outcome(file: &Authorized<'_>, row: &Version, is_merged: bool) -> Outcome {
    let digest = row.digest.bytes().to_vec().into();
    let patched = Patched { size: row.size_bytes, digest, inode: Some(inode::of_version(row)), is_merged };
    Outcome { version: row.id.get(), patched: Some(patched), moved_to: file.moved_to.clone(), ..Outcome::default() }
}

/// The writer has closed the file, so the history and object lock now keep its version like any other.
fn end_interim(file: &Authorized<'_>, current: &Version, target: &Target) -> Result<Applied, ApplyError> {
    let is_own = current.has_digest(&target.if_digest);
    if is_own && current.metadata.0.growth() == Growth::Interim {
        file.edit_all_names(current, |metadata| metadata.set_growth(Growth::Appended))?;
    }
    Ok(Applied { outcome: to_outcome(file, current, !is_own), record: None })
}

/// The current version of the file `number`. The outcome of a patch reveals its size (P9).
fn find_current(file: &Authorized<'_>, number: u64) -> Result<Version, ApplyError> {
    let tables = file.at.tables;
    let current = file.file()?.cloned();
    let is_visible = |row: &Version| file.permit.sees_entry || row.user == file.user;
    let current = current.filter(|row| inode::of_version(row).number == number && is_visible(row));
    let current = current.ok_or_else(|| place::absent(&file.path))?;
    loss::require_content(tables, current.id, file.path.as_str())?;
    Ok(current)
}

/// The blob that the caller has uploaded for this patch.
fn find_blob(file: &Authorized<'_>, current: &Version, asked: &wire::AppendedBlob) -> Result<Version, ApplyError> {
    let tables = file.at.tables;
    let names = 1 + file.admit_other_names(None)?.count() as u64;
    if names * u64::from(current.extent_count() + 1) > EXTENTS_OF_ALL_NAMES_MAX.into() {
        return Err(Refusal::not_inline("the file has too many hard links for further parts").into());
    }
    match blob::find_waiting(tables, asked, file.user, file.bucket.id)? {
        Some(found) if loss::of_version(tables, found.id)?.is_none() => Ok(found),
        _ => Err(Refusal::not_inline("the uploaded bytes have expired, or are lost").into()),
    }
}

fn check_allowed(request: Request<'_>, file: &Authorized<'_>, edit: &Edit) -> Result<(), ApplyError> {
    let is_durable = request.command.inline_file_bytes_max > 0 && file.bucket.copies <= request.command.copies;
    if edit.content_bytes() > 0 && !is_durable {
        return Err(Refusal::not_inline("the bucket needs more copies than the supernodes guarantee").into());
    }
    // The digests of a file that is cut or overwritten piece by piece would reveal its bytes (P9).
    if !edit.only_appends && !file.has_rights(Rights::READ) {
        return Err(Refusal::not_inline("changing a part of a file needs the right to read it").into());
    }
    Ok(())
}

fn next_inode(request: Request<'_>, target: &Target, current: &Version, edit: &Edit) -> Inode {
    let old = inode::of_version(current);
    let generation = if old.generation == 0 { old.lineage } else { old.generation };
    let changed_nanos = target.inode.map(|inode| inode.changed_nanos).filter(|time| *time != 0);
    Inode {
        changed_nanos: change_time::after(request.at, current, changed_nanos.unwrap_or(request.time_nanos)),
        lineage: if edit.only_appends { old.lineage } else { 0 },
        generation: if edit.truncates { 0 } else { generation },
        is_incomplete: false,
        ..old
    }
}
