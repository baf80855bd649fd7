//! Records when files and directories came to their paths, for HTTP conditions on dates.
//!
//! Moves and restores keep the time of a file's write (P13), so that time cannot show that a path is unchanged. Most
//! entries arrive when they are written, and store nothing. Nothing is stored below [`old_levels::SAFEGUARDS`].
//!
//! An unused name has no record of its last file. Each bucket therefore keeps the latest date of the files that have
//! left their paths, and a new file with that date counts as sharing it. A record for each path would be exact, but
//! would cost every creation a query. A removed bucket leaves that date to the next bucket of its name.

use std::borrow::Cow;

use common::ids::{BucketId, DirectoryId, VersionId};
use consensus::level_of_tables;
use proto::names_log::v1::MetadataList;
use proto::objects::v1::Arrival;
use raft_server::row::sql;
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::names::slot::Slot;
use crate::model::names::tree;
use crate::model::snapshots::snapshot;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};
use crate::model::{command_cache, levels};

const VACATED: AddedAt = AddedAt(levels::CHANGE_TIMES);
/// A date further in the future, as from an import, must not affect all new files until then.
const SKEW_SECONDS_MAX: u64 = 60;
/// The outdated rows of `removed_buckets` that one removal deletes. It adds at most one row.
const FORGOTTEN_BUCKETS_MAX: u32 = 16;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Call this before `row` takes the place of `replaced`.
pub(in crate::model) fn record_file(
    tables: &Connection,
    row: &Version,
    replaced: Option<VersionId>,
    wall_millis: u64,
) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < old_levels::SAFEGUARDS {
        return Ok(());
    }
    let replaced = replaced.map(|id| version::referenced(tables, id)).transpose()?;
    let mut arrival = plan(row, replaced.as_ref(), wall_millis / 1000);
    arrival.shares_second |= may_repeat_date(tables, row, replaced.as_ref())?;
    if arrival == stored(row) {
        return Ok(());
    }
    let row = version::referenced(tables, row.id)?;
    version::set_metadata(tables, &row, MetadataList { arrival: Some(arrival), ..row.metadata.0.clone() })
}

/// Gives the new version `row` its arrival at an unused name, which saves [`record_file`] an update.
pub(in crate::model) fn prepare<'a>(
    tables: &Connection,
    row: &'a Version,
    slot: &Slot,
) -> rusqlite::Result<Cow<'a, Version>> {
    let mut row = Cow::Borrowed(row);
    if slot.current.is_none() && may_repeat_date(tables, &row, None)? {
        row.to_mut().metadata.0.arrival = Some(Arrival { wall_seconds: 0, shares_second: true });
    }
    Ok(row)
}

/// Whether a file other than `replaced` may have had the date of `row` at its path.
fn may_repeat_date(tables: &Connection, row: &Version, replaced: Option<&Version>) -> rusqlite::Result<bool> {
    let earlier_seconds = match replaced {
        _ if !VACATED.exist(tables)? => 0,
        Some(old) => stored(old).wall_seconds,
        None => vacated_seconds(tables, row.bucket)?,
    };
    Ok(earlier_seconds > 0 && earlier_seconds >= written_seconds(row))
}

/// The latest date of the files that have left their paths in `bucket`. 0 if none has.
pub(crate) fn vacated_seconds(tables: &Connection, bucket: BucketId) -> rusqlite::Result<u64> {
    let query = "SELECT vacated_seconds FROM buckets WHERE bucket_id = ?1";
    let read = || Ok(VACATED.first::<u64>(tables, query, [sql(bucket)])?.unwrap_or_default());
    command_cache::get_or_read(tables, |cache| &mut cache.directories.vacated_seconds, &bucket, read)
}

/// Records that the file `id` leaves its path, and that nothing takes its place.
pub(in crate::model) fn record_file_departure(at: ApplyContext<'_>, id: VersionId) -> rusqlite::Result<()> {
    let Some(now_seconds) = proposed_seconds(at) else { return Ok(()) };
    let row = version::referenced(at.tables, id)?;
    let seconds = written_seconds(&row).max(stored(&row).wall_seconds);
    raise_vacated(at.tables, row.bucket, seconds.min(now_seconds + SKEW_SECONDS_MAX))
}

/// Records that a directory with files leaves its path.
pub(in crate::model) fn record_tree_departure(at: ApplyContext<'_>, bucket: BucketId) -> rusqlite::Result<()> {
    proposed_seconds(at).map_or(Ok(()), |seconds| raise_vacated(at.tables, bucket, seconds))
}

/// Call this before the row of `bucket` is deleted. Forgets dates that no new file can get, even from a slower clock.
pub(in crate::model) fn record_bucket_removal(at: ApplyContext<'_>, bucket: &Bucket) -> rusqlite::Result<()> {
    let outdated_before = proposed_seconds(at).unwrap_or_default().saturating_sub(SKEW_SECONDS_MAX);
    let statement = "DELETE FROM removed_buckets WHERE name IN
                     (SELECT name FROM removed_buckets WHERE vacated_seconds < ?1
                      ORDER BY vacated_seconds, name LIMIT ?2)";
    VACATED.execute(at.tables, statement, (sql(outdated_before), FORGOTTEN_BUCKETS_MAX))?;
    let seconds = vacated_seconds(at.tables, bucket.id)?;
    if seconds == 0 {
        return Ok(());
    }
    let statement = "INSERT OR REPLACE INTO removed_buckets (name, vacated_seconds) VALUES (?1, ?2)";
    VACATED.execute(at.tables, statement, (&bucket.name, sql(seconds)))
}

/// Gives the new `bucket` the date of the removed one that had its name.
pub(in crate::model) fn record_bucket_creation(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<()> {
    let Some(seconds) = vacated_seconds_of_removed(tables, &bucket.name)? else { return Ok(()) };
    VACATED.execute(tables, "DELETE FROM removed_buckets WHERE name = ?1", [&bucket.name])?;
    raise_vacated(tables, bucket.id, seconds)
}

/// Like [`vacated_seconds`], for the removed bucket `name`.
pub(crate) fn vacated_seconds_of_removed(tables: &Connection, name: &str) -> rusqlite::Result<Option<u64>> {
    VACATED.first(tables, "SELECT vacated_seconds FROM removed_buckets WHERE name = ?1", [name])
}

fn raise_vacated(tables: &Connection, bucket: BucketId, seconds: u64) -> rusqlite::Result<()> {
    if seconds <= vacated_seconds(tables, bucket)? {
        return Ok(());
    }
    command_cache::with(tables, |cache| cache.directories.vacated_seconds.insert(bucket, seconds));
    VACATED.execute(tables, "UPDATE buckets SET vacated_seconds = ?2 WHERE bucket_id = ?1", (sql(bucket), sql(seconds)))
}

/// `None` below [`levels::CHANGE_TIMES`].
fn proposed_seconds(at: ApplyContext<'_>) -> Option<u64> {
    Some(u64::try_from(at.proposed_nanos?).ok()? / NANOS_PER_SECOND)
}

fn plan(row: &Version, replaced: Option<&Version>, now_seconds: u64) -> Arrival {
    let written = written_seconds(row);
    // A faster clock may have dated the replaced version.
    let arrived = now_seconds.max(replaced.map_or(0, written_seconds));
    let is_late = arrived > written;
    let replaces_same_second = replaced
        .filter(|old| written_seconds(old) == written)
        .is_some_and(|old| old.digest != row.digest || stored(old).shares_second);
    Arrival {
        wall_seconds: if is_late { arrived } else { 0 },
        shares_second: replaces_same_second || (is_late && stored(row).shares_second),
    }
}

pub(in crate::model) fn record_directory(
    tables: &Connection,
    id: DirectoryId,
    wall_millis: u64,
) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < old_levels::SAFEGUARDS {
        return Ok(());
    }
    let arrival = Some(Arrival { wall_seconds: wall_millis / 1000, shares_second: false });
    tree::store_metadata(tables, id, MetadataList { arrival, ..tree::metadata(tables, id)? })
}

/// The arrival of the current version of `key`, or of a directory above it if that was later. The files of a snapshot
/// arrive with it, because an earlier snapshot may have had its name.
pub(crate) fn of_key(tables: &Connection, bucket: &Bucket, key: &str) -> rusqlite::Result<Option<Arrival>> {
    if !bucket.view.is_live() {
        let taken = snapshot::newest(tables, bucket.id, bucket.view.id)?;
        return Ok(taken.map(|it| Arrival { wall_seconds: it.created_wall_millis / 1000, shares_second: false }));
    }
    let slot = Slot::of_key(tables, bucket, key)?;
    let Some(id) = slot.current else { return Ok(None) };
    let mut arrival = stored(&version::referenced(tables, id)?);
    let mut directory = slot.above;
    while directory != bucket.directory {
        let moved = tree::metadata(tables, directory)?.arrival.unwrap_or_default();
        arrival.wall_seconds = arrival.wall_seconds.max(moved.wall_seconds);
        directory = tree::parent_of(tables, directory)?;
    }
    Ok(Some(arrival))
}

fn stored(row: &Version) -> Arrival {
    row.metadata.0.arrival.unwrap_or_default()
}

const fn written_seconds(row: &Version) -> u64 {
    row.modified_wall_millis / 1000
}
