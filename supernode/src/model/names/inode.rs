//! The inode numbers and times of files and directories. Functions that write do nothing below [`old_levels::MOUNTS`].
//!
//! A number is stored only if it cannot be derived: a version's is twice its id, and a directory's is twice its id plus
//! one. `/` has the directory id 0, and so the number 1. In a snapshot all numbers are derived, and have its slot in
//! their high bits. The times here are those of the writers, unless a function takes a viewer (`change_time.rs`).
//!
//! Invariants: the supernodes never give one number to two current files, only to the hard links of one. Every change
//! of the names in a directory changes its times, so that a mount can validate a cached listing.

use common::ids::{DirectoryId, VersionId};
use consensus::level_of_tables;
use proto::metadata::MODIFIED_NANOS;
use proto::mounts::v1::Inode;
use proto::mounts::{CHOSEN_NUMBER_MIN, nanos};
use proto::names_log::v1 as log;
use raft_server::row::{self, Encoded, NUMBER_MAX, sql};
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::names::change_time::{self, DirectoryInode};
use crate::model::names::entry::File;
use crate::model::snapshots::save;
use crate::model::snapshots::snapshot::View;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};
use crate::model::{command_cache, counter};

/// A directory's time goes backwards only if it is this far ahead of a change. The clocks of writers differ.
const SKEW_NANOS_MAX: i64 = 60_000_000_000;

pub(in crate::model) const fn derive(id: u64) -> u64 {
    (id << 1) % CHOSEN_NUMBER_MIN
}

/// The lowest bit of a snapshot's slot in a number. Ids count microseconds at most, so they stay below it until 2091.
const SLOT_SHIFT: u32 = 52;

/// The number in the snapshot `view` of the entry whose derived number is `derived`.
const fn in_snapshot(view: View, derived: u64) -> u64 {
    (view.slot as u64) << SLOT_SHIFT | derived
}

/// An inode as a mount sees it.
pub(crate) struct ShownInode {
    pub(crate) inode: Inode,
    /// The number that the entry has in every snapshot. 0 in the live tree.
    pub(crate) stable_number: u64,
}

/// The inode of a file in `view`, for the mount `viewer`.
pub(crate) fn show_file(view: View, file: &File, wall_millis: u64, viewer: u64) -> ShownInode {
    let stored = of_file(file.version, wall_millis, file.inode.as_deref().copied());
    let inode = Inode { changed_nanos: change_time::seen_by(viewer, stored.changed_nanos, file.commit), ..stored };
    if view.is_live() {
        return ShownInode { inode, stable_number: 0 };
    }
    let number = in_snapshot(view, derive(file.version.get()));
    ShownInode { inode: Inode { number, ..inode }, stable_number: stored.number }
}

/// The inode of a directory in `view`, for the mount `viewer`.
pub(crate) fn show_directory(
    tables: &Connection,
    view: View,
    id: DirectoryId,
    viewer: u64,
) -> rusqlite::Result<ShownInode> {
    if !view.is_live() {
        // A snapshot does not save the number that a mount has chosen.
        return Ok(ShownInode { inode: of_directory_in(tables, view, id)?, stable_number: derive(id.get()) + 1 });
    }
    let (stored, commit) = with_commit(tables, id)?;
    let changed_nanos = change_time::seen_by(viewer, stored.changed_nanos, commit);
    Ok(ShownInode { inode: Inode { changed_nanos, ..stored }, stable_number: 0 })
}

/// Like [`of_directory`], for a directory in `view`.
pub(crate) fn of_directory_in(tables: &Connection, view: View, id: DirectoryId) -> rusqlite::Result<Inode> {
    if view.is_live() {
        return of_directory(tables, id);
    }
    let saved = view.directory(tables, id)?;
    let times =
        saved.inode.unwrap_or_else(|| initial_times(saved.created_wall_millis, &saved.metadata.unwrap_or_default()));
    Ok(Inode { number: in_snapshot(view, derive(id.get()) + 1), ..times })
}

/// The times of a directory that has no stored inode.
fn initial_times(created_wall_millis: u64, metadata: &log::MetadataList) -> Inode {
    let changed_nanos = nanos(created_wall_millis);
    Inode { changed_nanos, modified_nanos: time_in(&metadata.entries).unwrap_or(changed_nanos), ..Inode::default() }
}

/// Splits a number into the slot of its snapshot, which is 0 for the live tree, and the rest.
pub(crate) fn split(number: u64) -> (u32, u64) {
    if number < CHOSEN_NUMBER_MIN { ((number >> SLOT_SHIFT) as u32, number % (1 << SLOT_SHIFT)) } else { (0, number) }
}

pub(crate) fn is_chosen(number: u64) -> bool {
    (CHOSEN_NUMBER_MIN..=NUMBER_MAX).contains(&number)
}

pub(crate) fn is_of_file(number: u64) -> bool {
    is_chosen(number) || (number < CHOSEN_NUMBER_MIN && number.is_multiple_of(2))
}

/// The inode of the version `id`, with every field filled in.
pub(super) fn of_file(id: VersionId, wall_millis: u64, stored: Option<Inode>) -> Inode {
    let derived = Inode { number: derive(id.get()), changed_nanos: nanos(wall_millis), ..Inode::default() };
    let inode = stored.unwrap_or(derived);
    Inode { lineage: if inode.lineage == 0 { id.get() } else { inode.lineage }, ..inode }
}

pub(crate) fn of_version(row: &Version) -> Inode {
    of_file(row.id, row.modified_wall_millis, row.metadata.0.inode)
}

/// Gives the new version `id` the number of the version that it replaces, unless its writer has supplied an inode.
pub(crate) fn inherit(tables: &Connection, id: VersionId, replaced: VersionId) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < old_levels::MOUNTS {
        return Ok(());
    }
    let row = version::referenced(tables, id)?;
    if row.metadata.0.inode.is_some() {
        return Ok(());
    }
    let number = of_version(&version::referenced(tables, replaced)?).number;
    set(tables, &row, Inode { number, lineage: 0, ..of_version(&row) })
}

/// Renumbers a version that returns from the trash or the history. It takes the number of `replaced`, or else a new
/// one. It also starts a new lineage, because later versions may already have appended to it.
pub(crate) fn revive(
    at: ApplyContext<'_>,
    id: VersionId,
    replaced: Option<&Version>,
    wall_millis: u64,
) -> rusqlite::Result<()> {
    if level_of_tables(at.tables)? < old_levels::MOUNTS {
        return Ok(());
    }
    let lineage = counter::next_upload_id(at.tables)?.get();
    let number = replaced.map_or(derive(lineage), |row| of_version(row).number);
    let row = version::referenced(at.tables, id)?;
    let is_incomplete = of_version(&row).is_incomplete;
    let inode = Inode { number, changed_nanos: nanos(wall_millis), lineage, is_incomplete, ..Inode::default() };
    set_changed(at, &row, inode)
}

/// Marks the version `copy` as incomplete if its `source` is.
pub(crate) fn inherit_mark(tables: &Connection, copy: VersionId, source: &Version) -> rusqlite::Result<()> {
    if !of_version(source).is_incomplete {
        return Ok(());
    }
    let row = version::referenced(tables, copy)?;
    set(tables, &row, Inode { is_incomplete: true, ..of_version(&row) })
}

/// Records a change of the version `id` in place, or of its name. The snapshots must already have saved it.
pub(in crate::model) fn touch_file(at: ApplyContext<'_>, id: VersionId) -> rusqlite::Result<()> {
    let Some(proposed_nanos) = at.proposed_nanos else { return Ok(()) };
    let row = version::referenced(at.tables, id)?;
    let changed_nanos = change_time::after(at, &row, at.mount.time_nanos.unwrap_or(proposed_nanos));
    set_changed(at, &row, Inode { changed_nanos, ..of_version(&row) })
}

fn set_changed(at: ApplyContext<'_>, row: &Version, inode: Inode) -> rusqlite::Result<()> {
    let commit = change_time::commit_of(at);
    version::set_metadata(at.tables, row, log::MetadataList { inode: Some(inode), commit, ..row.metadata.0.clone() })
}

/// Gives a version a new number, and returns it. Also starts a new lineage, because the old one continues elsewhere.
pub(super) fn renumber(tables: &Connection, row: &Version) -> rusqlite::Result<u64> {
    let lineage = counter::next_upload_id(tables)?.get();
    let number = derive(lineage);
    let Inode { changed_nanos, is_incomplete, .. } = of_version(row);
    set(tables, row, Inode { number, changed_nanos, lineage, is_incomplete, ..Inode::default() }).map(|()| number)
}

fn set(tables: &Connection, row: &Version, inode: Inode) -> rusqlite::Result<()> {
    version::set_metadata(tables, row, log::MetadataList { inode: Some(inode), ..row.metadata.0.clone() })
}

/// The directory that has `number`, if it still exists.
pub(crate) fn directory_id(tables: &Connection, number: u64) -> rusqlite::Result<Option<DirectoryId>> {
    if is_chosen(number) {
        let read = || row::first(tables, "SELECT directory_id FROM directory_inodes WHERE number = ?1", [sql(number)]);
        return command_cache::get_or_read(tables, |cache| &mut cache.directories.by_number, &number, read);
    }
    Ok((number < CHOSEN_NUMBER_MIN && number % 2 == 1).then_some(DirectoryId::new(number / 2)))
}

pub(crate) fn of_directory(tables: &Connection, id: DirectoryId) -> rusqlite::Result<Inode> {
    with_commit(tables, id).map(|(inode, _)| inode)
}

fn with_commit(tables: &Connection, id: DirectoryId) -> rusqlite::Result<(Inode, log::Commit)> {
    let derived = derive(id.get()) + 1;
    if let Some(stored) = DirectoryInode::find(tables, id)? {
        let DirectoryInode { number, modified_nanos, changed_nanos, commit } = stored;
        let inode = Inode { number: number.unwrap_or(derived), changed_nanos, modified_nanos, ..Inode::default() };
        return Ok((inode, commit));
    }
    let query = "SELECT created_wall_millis, metadata FROM directories WHERE directory_id = ?1";
    let (created, metadata): (u64, Encoded<log::MetadataList>) =
        row::first(tables, query, [sql(id)])?.unwrap_or_default();
    Ok((Inode { number: derived, ..initial_times(created, &metadata.0) }, log::Commit::default()))
}

/// Stores the first inode of a directory. The snapshots must already have saved the directory, or its absence.
pub(in crate::model) fn insert_directory(at: ApplyContext<'_>, id: DirectoryId, inode: Inode) -> rusqlite::Result<()> {
    let Inode { modified_nanos, changed_nanos, .. } = inode;
    let chosen = Some(inode.number).filter(|number| is_chosen(*number));
    if chosen.is_some() {
        command_cache::forget_directories(at.tables);
    }
    let Some(commit) = change_time::commit_of(at) else {
        let statement = "INSERT INTO directory_inodes (directory_id, number, modified_nanos, changed_nanos)
                         VALUES (?1, ?2, ?3, ?4)";
        return row::execute(at.tables, statement, (sql(id), sql(chosen), modified_nanos, changed_nanos));
    };
    let statement = "INSERT INTO directory_inodes (directory_id, number, modified_nanos, changed_nanos, last_commit)
                     VALUES (?1, ?2, ?3, ?4, ?5)";
    row::execute(at.tables, statement, (sql(id), sql(chosen), modified_nanos, changed_nanos, sql(Encoded(commit))))
}

/// Leaves the number alone, because assigning it would rewrite a page of its index.
fn set_times(at: ApplyContext<'_>, id: DirectoryId, modified_nanos: i64, changed_nanos: i64) -> rusqlite::Result<()> {
    let tables = at.tables;
    save::directory(tables, id)?;
    let updated = if let Some(commit) = change_time::commit_of(at) {
        let statement = "UPDATE directory_inodes SET modified_nanos = ?2, changed_nanos = ?3, last_commit = ?4
                         WHERE directory_id = ?1";
        tables.prepare_cached(statement)?.execute((sql(id), modified_nanos, changed_nanos, sql(Encoded(commit))))?
    } else {
        let statement = "UPDATE directory_inodes SET modified_nanos = ?2, changed_nanos = ?3 WHERE directory_id = ?1";
        tables.prepare_cached(statement)?.execute((sql(id), modified_nanos, changed_nanos))?
    };
    if updated == 0 {
        insert_directory(at, id, Inode { modified_nanos, changed_nanos, ..Inode::default() })?;
    }
    Ok(())
}

/// The modification time that `entries` set.
pub(crate) fn time_in(entries: &[log::Metadata]) -> Option<i64> {
    entries.iter().find(|entry| entry.key == MODIFIED_NANOS)?.value.parse().ok()
}

/// Records that a name in the directory was added, removed or renamed. `wall_millis` is 0 if the command has no time.
pub(in crate::model) fn touch(at: ApplyContext<'_>, id: DirectoryId, wall_millis: u64) -> rusqlite::Result<()> {
    match at.mount.time_nanos {
        Some(time) => set_times(at, id, time, time),
        None => update(at, id, wall_millis, |_, changed_nanos| changed_nanos),
    }
}

/// Records a change of the directory's metadata, which may set its modification time. Call this before the change.
pub(in crate::model) fn touch_metadata(
    at: ApplyContext<'_>,
    id: DirectoryId,
    wall_millis: u64,
    modified_nanos: Option<i64>,
) -> rusqlite::Result<()> {
    update(at, id, wall_millis, |old, _| modified_nanos.unwrap_or(old))
}

/// Records that the directory has been moved or restored.
pub(in crate::model) fn touch_moved(at: ApplyContext<'_>, id: DirectoryId, wall_millis: u64) -> rusqlite::Result<()> {
    at.proposed_nanos.map_or(Ok(()), |_| touch_metadata(at, id, wall_millis, None))
}

/// `modified` computes the modification time from its old value and the time of the change.
fn update(
    at: ApplyContext<'_>,
    id: DirectoryId,
    wall_millis: u64,
    modified: impl FnOnce(i64, i64) -> i64,
) -> rusqlite::Result<()> {
    if level_of_tables(at.tables)? < old_levels::MOUNTS {
        return Ok(());
    }
    let old = of_directory(at.tables, id)?;
    let changed_nanos = at.mount.time_nanos.unwrap_or_else(|| next_time(old, nanos(wall_millis)));
    let modified_nanos = modified(old.modified_nanos, changed_nanos);
    set_times(at, id, modified_nanos, changed_nanos)
}

/// A time near `now` that differs from both times of `old`.
fn next_time(old: Inode, now: i64) -> i64 {
    let is_ahead = now == 0 || (0..SKEW_NANOS_MAX).contains(&old.changed_nanos.saturating_sub(now));
    let time = if is_ahead { old.changed_nanos.wrapping_add(1) } else { now };
    time.wrapping_add(i64::from(time == old.modified_nanos))
}
