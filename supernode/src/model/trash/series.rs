//! Finds the deletions that belong to the deletion of a directory, so that one restore undoes them all. Works at every
//! feature level.
//!
//! A client that deletes a directory file by file may announce that. `rm -r` cannot, so its deletions are recognized
//! as a *series*: one deleter removes entries of a directory without a long pause, and then the directory itself. A
//! removed subdirectory counts with its whole series. Only the start of a series is stored, so its cost does not depend
//! on its length.

use std::time::Duration;

use common::ids::{DirectoryId, UserId};
use common::time::ClusterTime;
use rusqlite::Connection;
use service::row::{self, TableRow, sql};

use crate::core::node::Content;
use crate::model::added::AddedAt;
use crate::model::levels;
use crate::model::names::former::{DeletionPoint, Start};
use crate::model::names::history::{self, Record, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::names::subtree_totals;
use crate::model::schema::TRASH;
use crate::model::trash::spare;
use crate::model::trash::trash_item::Item;

const TABLES: AddedAt = AddedAt(levels::FULL_RESTORES);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Long enough to repeat a command that was interrupted.
const ANNOUNCED_PAUSE_MAX: Duration = Duration::from_secs(3600);
/// The end of a series is stored with this precision, so that most deletions write nothing.
const PRECISION: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(crate) enum Channel {
    /// Deletions that name the directory of which they are a part.
    Announced,
    ByPath,
    Mount(u64),
}

/// The deletions of one user in one directory, through one channel.
#[derive(Clone, Copy)]
pub(crate) struct Deleter {
    pub(crate) directory: DirectoryId,
    pub(crate) user: UserId,
    pub(crate) channel: Channel,
}

service::row! {
    pub(crate) struct Open in deletion_series {
        directory: DirectoryId = directory_id,
        user: UserId = user_id,
        channel: i64,
        trash_id: u64,
        sequence: u64,
        began: ClusterTime = began_millis,
        last: ClusterTime = last_millis,
    }
}

impl Deleter {
    const fn channel_code(self) -> i64 {
        match self.channel {
            Channel::Announced => -1,
            Channel::ByPath => 0,
            Channel::Mount(id) => id.cast_signed(),
        }
    }

    /// The start and the end of the series that a deletion at `time` would continue.
    fn find(self, tables: &Connection, time: ClusterTime) -> rusqlite::Result<Option<(Start, ClusterTime)>> {
        let query = "SELECT * FROM deletion_series WHERE directory_id = ?1 AND user_id = ?2 AND channel = ?3";
        let found: Option<Open> =
            TABLES.first(tables, query, (sql(self.directory), sql(self.user), self.channel_code()))?;
        let pause_max = if matches!(self.channel, Channel::Announced) { ANNOUNCED_PAUSE_MAX } else { PAUSE_MAX };
        let found = found.map(|it| {
            (Start { moment: DeletionPoint { trash_id: it.trash_id, sequence: it.sequence }, time: it.began }, it.last)
        });
        Ok(found.filter(|(_, last)| time <= *last + pause_max + PRECISION))
    }

    /// The start of the series that is in progress.
    pub(in crate::model) fn start(self, tables: &Connection, now: ClusterTime) -> rusqlite::Result<Option<Start>> {
        Ok(self.find(tables, now)?.map(|(start, _)| start))
    }

    /// Adds a deletion that lasts from `start`, or else from this moment, until `now`.
    pub(in crate::model) fn extend(
        self,
        tables: &Connection,
        start: Option<Start>,
        now: ClusterTime,
    ) -> rusqlite::Result<()> {
        if !TABLES.exist(tables)? {
            return Ok(());
        }
        let start = match (self.find(tables, start.map_or(now, |start| start.time))?, start) {
            (Some((earlier, last)), _) if start.is_none_or(|start| earlier <= start) && now < last + PRECISION => {
                return Ok(());
            }
            (Some((earlier, _)), start) => start.map_or(earlier, |start| start.min(earlier)),
            (None, start) => {
                let statement = "DELETE FROM deletion_series WHERE directory_id = ?1 AND last_millis + ?2 < ?3";
                let kept_millis = (24 * ANNOUNCED_PAUSE_MAX).as_secs() * 1000;
                row::execute(tables, statement, (sql(self.directory), sql(kept_millis), sql(now)))?;
                start.unwrap_or(Start { moment: DeletionPoint::now(tables)?, time: now })
            }
        };
        let DeletionPoint { trash_id, sequence } = start.moment;
        let statement = "DELETE FROM deletion_series WHERE directory_id = ?1 AND user_id = ?2 AND channel = ?3";
        let channel = self.channel_code();
        row::execute(tables, statement, (sql(self.directory), sql(self.user), channel))?;
        Open { directory: self.directory, user: self.user, channel, trash_id, sequence, began: start.time, last: now }
            .insert(tables)
    }
}

service::row! {
    /// The deletions that belong to a directory in the trash: those below its path in these ranges.
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Series in trashed_series {
        pub(crate) trash_id: u64,
        pub(crate) after_trash_id: u64,
        pub(crate) after_sequence: u64,
        pub(crate) last_sequence: u64,
        began: ClusterTime = began_millis,
        /// Whether a file of the series can no longer be restored, although no person has deleted it permanently.
        pub(crate) is_incomplete: bool,
    }
}

impl Series {
    pub(crate) const fn start(self) -> Start {
        Start {
            moment: DeletionPoint { trash_id: self.after_trash_id, sequence: self.after_sequence },
            time: self.began,
        }
    }
}

/// Ends the series in the directory `id`, which has just become the newest item of the trash.
pub(in crate::model) fn finish(tables: &Connection, id: DirectoryId, start: Option<Start>) -> rusqlite::Result<()> {
    TABLES.execute(tables, "DELETE FROM deletion_series WHERE directory_id = ?1", [sql(id)])?;
    let Some(Start { moment, time }) = start else { return Ok(()) };
    let now = DeletionPoint::now(tables)?;
    Series {
        trash_id: now.trash_id,
        after_trash_id: moment.trash_id,
        after_sequence: moment.sequence,
        last_sequence: now.sequence,
        began: time,
        is_incomplete: false,
    }
    .insert(tables)
}

pub(crate) fn of_item(tables: &Connection, trash_id: u64) -> rusqlite::Result<Option<Series>> {
    TABLES.first(tables, "SELECT * FROM trashed_series WHERE trash_id = ?1", [sql(trash_id)])
}

/// Whether the directory that `item` was deleted from lacks files without it. Leftovers of programs and items that were
/// deleted permanently do not count.
pub(crate) fn needs(tables: &Connection, item: &Item) -> rusqlite::Result<bool> {
    if item.is_deleted_permanently() {
        return Ok(false);
    }
    match item.content()? {
        Content::Version(_) => Ok(!spare::is_leftover(tables, item)?),
        Content::Directory(id) => Ok(subtree_totals::of(tables, id)?.files > 0 || is_incomplete(tables, item.id)?),
    }
}

pub(crate) fn is_incomplete(tables: &Connection, trash_id: u64) -> rusqlite::Result<bool> {
    Ok(of_item(tables, trash_id)?.is_some_and(|series| series.is_incomplete))
}

pub(crate) fn mark_incomplete(tables: &Connection, trash_id: u64) -> rusqlite::Result<()> {
    TABLES.execute(tables, "UPDATE trashed_series SET is_incomplete = 1 WHERE trash_id = ?1", [sql(trash_id)])
}

/// Call this before `item` expires or is purged. Marks only the series of its own directory, which passes the mark on
/// when it is released or restored.
pub(super) fn record_release(tables: &Connection, item: &Item) -> rusqlite::Result<()> {
    // A directory in the trash is named after its item.
    let query = "SELECT s.* FROM directories d CROSS JOIN trashed_series s ON s.trash_id = CAST(d.name AS INTEGER)
                 WHERE d.directory_id = ?1 AND d.parent_id = ?2 AND s.after_trash_id < ?3 AND s.trash_id > ?3";
    match TABLES.first::<Series>(tables, query, (sql(item.directory), sql(TRASH), sql(item.id)))? {
        Some(series) if !series.is_incomplete && needs(tables, item)? => mark_incomplete(tables, series.trash_id),
        _ => Ok(()),
    }
}

/// Call this when a rule has removed the version `record` from the history of `slot`.
pub(crate) fn record_expired_version(tables: &Connection, slot: &Slot, record: &Record) -> rusqlite::Result<()> {
    if !TABLES.exist(tables)? || slot.current.is_some() {
        return Ok(());
    }
    let successor = history::successor(tables, record.bucket, slot, record.sequence)?;
    if !matches!(successor, Some(SelectedVersion::Marker(_))) {
        return Ok(());
    }
    let query = "SELECT s.* FROM former_entries f
                 CROSS JOIN trash t ON t.trash_id = f.trash_id AND t.kind = 2 AND t.target = f.directory_id
                 CROSS JOIN trashed_series s ON s.trash_id = f.trash_id
                 WHERE f.bucket_id = ?1 AND f.key = ?2 AND f.sequence >= ?3 ORDER BY f.trash_id LIMIT 1";
    let mut key = record.key.as_str();
    while let Some((above, _)) = key.rsplit_once('/') {
        let found: Option<Series> = row::first(tables, query, (sql(record.bucket), above, sql(record.sequence)))?;
        if let Some(series) = found.filter(|series| series.after_sequence < record.sequence) {
            mark_incomplete(tables, series.trash_id)?;
        }
        key = above;
    }
    Ok(())
}
