//! Changes the metadata of a file or directory in place, and sets locks.

use common::ids::DirectoryId;
use proto::error::ErrorCode;
use proto::metadata::MODIFIED_NANOS;
use proto::mounts::v1::{Inode, LockMode, Outcome, Pair, Place, SetAttributes, SetLock};
use proto::names_log::v1 as log;
use proto::names_log::v1::demand::Reach;
use proto::rights::Rights;
use raft_server::row::TableRow;

use super::request::{Applied, Request, parse_metadata};
use crate::core::node::NameIn;
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::error::ApplyError;
use crate::model::mounts::lock::{self, Lock};
use crate::model::mounts::path_lock::{self, Claim};
use crate::model::mounts::place::{self, Directory};
use crate::model::mounts::{follow, read_lock, registration};
use crate::model::names::{change_time, file_name, inode, tree};
use crate::model::versions::version::Version;
use crate::model::write::author::{Address, Authorized};

const LOCKS_PER_MOUNT_MAX: u64 = if cfg!(test) { 4 } else { 10_000 };

/// A directory, or a file in it.
struct Subject<'a> {
    target: Authorized<'a>,
    directory: DirectoryId,
    file: Option<Version>,
}

/// Finds the entry at `place`, where the caller must have one of the rights `wanted`. A file must have `number`.
fn find<'a>(
    request: Request<'a>,
    place: Option<&Place>,
    number: u64,
    wanted: Rights,
) -> Result<Subject<'a>, ApplyError> {
    let tables = request.at.tables;
    let caller = request.caller;
    let last = place::require(place)?;
    let in_place = request.at.mount.in_place;
    let is_file = !last.name.is_empty();
    let number = if in_place { number } else { follow::stored_number(tables, last, number)? };
    let moved_to = if in_place && is_file { follow::find_moved(tables, caller, last, number)? } else { None };
    let place = moved_to.as_ref().unwrap_or(last);
    let directory = Directory::find(tables, caller, place.directory)?;
    let held = rules::rights(tables, caller, &directory.join(&place.name)?)?.intersection(wanted);
    let needs = if held.is_empty() { wanted } else { held };
    let target = request.author().authorize(Address::Entry { directory: &directory, name: &place.name }, needs)?;
    let file = target.file()?.cloned();
    if is_file && file.as_ref().is_none_or(|row| inode::of_version(row).number != number) {
        return Err(place::absent(&target.path).into());
    }
    let target = if in_place && is_file { target.for_file(number, moved_to) } else { target };
    Ok(Subject { target, directory: directory.id, file })
}

pub(super) fn set(request: Request<'_>, asked: &SetAttributes) -> Result<Applied, ApplyError> {
    let Request { at, caller, time_nanos, .. } = request;
    let Subject { target, directory, file } = find(request, asked.place.as_ref(), asked.number, Rights::WRITE)?;
    if file.as_ref().is_some_and(|row| row.user != caller.id) {
        target.require_visible()?;
    }
    let marks = !asked.incomplete_digest.is_empty();
    if marks && !file.as_ref().is_some_and(|row| row.has_digest(&asked.incomplete_digest)) {
        return Ok(Applied::default());
    }
    let editor = target.admit_entry()?;
    let old = file.as_ref().map_or_else(|| tree::metadata(at.tables, directory), |row| Ok(row.metadata.0.clone()))?;
    let kept = old.entries.iter().filter(|entry| !asked.remove.contains(&entry.key));
    let kept: Vec<Pair> = kept.map(|entry| Pair { key: entry.key.clone(), value: entry.value.clone() }).collect();
    let new = log::MetadataList {
        entries: editor.settle_access(parse_metadata(at, kept.iter().chain(&asked.set))?, &asked.set)?,
        inode: file
            .as_ref()
            .map(|row| Inode { changed_nanos: change_time::after(at, row, time_nanos), ..inode::of_version(row) }),
        explicit: file.is_none(),
        ..old
    };
    if let Some(row) = &file {
        target.edit_all_names(row, |metadata| {
            metadata.entries.clone_from(&new.entries);
            metadata.inode = new.inode.map(|inode| Inode { is_incomplete: inode.is_incomplete || marks, ..inode });
            metadata.commit = change_time::commit_of(at);
        })?;
    } else {
        let sets_time = asked.set.iter().any(|pair| pair.key == MODIFIED_NANOS);
        let modified_nanos = inode::time_in(&new.entries).filter(|_| sets_time);
        editor.set_directory_metadata(directory, new, modified_nanos)?;
    }
    let mut applied = Applied::audited(&target.path, "", "");
    applied.outcome.moved_to = target.moved_to;
    Ok(applied)
}

pub(super) fn set_lock(request: Request<'_>, asked: &SetLock) -> Result<Applied, ApplyError> {
    let at = request.at;
    let mode = LockMode::try_from(asked.mode).map_err(|error| Refusal::invalid(ErrorCode::Invalid, error))?;
    if mode == LockMode::None {
        at.mount.id.map(|id| lock::release(at.tables, id, asked.number)).transpose()?;
        return Ok(Applied {
            outcome: Outcome { lock_epoch: at.mount.lock_epoch, ..Outcome::default() },
            record: None,
        });
    }
    let Subject { target: Authorized { path, permit, .. }, directory, file } =
        find(request, asked.place.as_ref(), asked.number, Rights::READ.union(Rights::WRITE))?;
    let mount = at.mount.id.map(|id| registration::by_id(at.tables, id)).transpose()?.flatten();
    let mount =
        mount.ok_or_else(|| registration::lost(request.command.request.as_ref().map_or(0, |it| it.mount_id)))?;
    let number = if file.is_some() { asked.number } else { inode::of_directory(at.tables, directory)?.number };
    let bucket = permit.bucket.id;
    let is_exclusive = mode == LockMode::Exclusive;
    let stored_number = file.as_ref().map_or(number, |row| inode::of_version(row).number);
    let mut locks = lock::of_file(at.tables, bucket, stored_number)?;
    let is_new = !locks.iter().any(|lock| lock.mount == mount.id);
    if mount.lock_count >= LOCKS_PER_MOUNT_MAX && is_new {
        return Err(Refusal::access_limit(format!("the mount already holds {LOCKS_PER_MOUNT_MAX} locks")).into());
    }
    locks.retain(|lock| is_exclusive || lock.is_exclusive);
    let claim = Claim { path: &path, is_deep: false, is_shared: !is_exclusive };
    let name = path.name().filter(|_| file.is_some()).unwrap_or_default();
    let other_paths = file_name::other_paths(at.tables, NameIn { directory, name })?;
    other_paths.iter().chain([&path]).try_for_each(|name| at.demand_lock(name, Reach::Entry))?;
    let expired = path_lock::check_other_names(at, claim, &other_paths)?;
    let is_below_lease = !is_exclusive && read_lock::is_below_lease(at, other_paths.iter().chain([&path]))?;
    if is_below_lease {
        path_lock::check(at, claim)?;
        lock::take_over(at, path.as_str(), &locks)?;
    } else {
        path_lock::take_over(at, claim, path.as_str(), &locks)?;
    }
    expired.iter().try_for_each(|leases| leases.end(at.tables))?;
    lock::release(at.tables, mount.id, number)?;
    let lock = Lock { mount: mount.id, number, bucket, directory, is_exclusive, path: path.to_string() };
    lock.insert(at.tables)?;
    if is_below_lease {
        read_lock::mark_below_lease(at.tables, &lock)?;
    }
    let lock_epoch = Some(mount.description.0.lock_epoch).filter(|epoch| *epoch != 0).unwrap_or(asked.new_epoch);
    mount.set_lock_epoch(at.tables, lock_epoch)?;
    let is_new_lock = is_new && asked.new_epoch != 0;
    Ok(Applied { outcome: Outcome { is_below_lease, lock_epoch, is_new_lock, ..Outcome::default() }, record: None })
}
