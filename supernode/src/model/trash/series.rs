//! Finds the deletions that belong to the deletion of a directory, so that one restore undoes them all. Works at every
//! feature level.
//!
//! A client that deletes a directory file by file may announce that. `rm -r` cannot, so its deletions are recognized
//! as a *series*: one deleter removes entries of a directory without a long pause, and then the directory itself. A
//! removed subdirectory counts with its whole series. Only the start of a series is stored, so its cost does not depend
//! on its length.
//!
//! Invariant: when a file of a series can no longer be restored, that series is marked as incomplete, whether it is
//! still open, in the trash, or partly restored. Marks follow paths, as the restore does.

use std::time::Duration;

use common::ids::{DirectoryId, UserId, VersionId};
use common::time::ClusterTime;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql};
use rusqlite::Connection;

use crate::core::node::Content;
use crate::model::levels;
use crate::model::names::former::{DeletionPoint, Start};
use crate::model::names::history::{self, Record, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::names::{subtree_totals, tree};
use crate::model::schema::ROOT;
use crate::model::trash::spare;
use crate::model::trash::trash_item::Item;
use crate::model::upgrade::added::AddedAt;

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

raft_server::row! {
    pub(crate) struct Open in deletion_series {
        directory: DirectoryId = directory_id,
        user: UserId = user_id,
        channel: i64,
        trash_id: u64,
        sequence: u64,
        began: ClusterTime = began_millis,
        last: ClusterTime = last_millis,
        /// As in [`Series`].
        is_incomplete: bool,
    }
}

impl Open {
    const fn start(&self) -> Start {
        Start { moment: DeletionPoint { trash_id: self.trash_id, sequence: self.sequence }, time: self.began }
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

    /// The series that a deletion at `time` would continue.
    fn find(self, tables: &Connection, time: ClusterTime) -> rusqlite::Result<Option<Open>> {
        let query = "SELECT * FROM deletion_series WHERE directory_id = ?1 AND user_id = ?2 AND channel = ?3";
        let found: Option<Open> =
            TABLES.first(tables, query, (sql(self.directory), sql(self.user), self.channel_code()))?;
        let pause_max = if matches!(self.channel, Channel::Announced) { ANNOUNCED_PAUSE_MAX } else { PAUSE_MAX };
        Ok(found.filter(|open| time <= open.last + pause_max + PRECISION))
    }

    /// The start of the series that is in progress.
    pub(in crate::model) fn start(self, tables: &Connection, now: ClusterTime) -> rusqlite::Result<Option<Start>> {
        Ok(self.find(tables, now)?.map(|open| open.start()))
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
        let found = self.find(tables, start.map_or(now, |start| start.time))?;
        let is_incomplete = found.as_ref().is_some_and(|open| open.is_incomplete);
        let start = match (found.map(|open| (open.start(), open.last)), start) {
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
        Open {
            directory: self.directory,
            user: self.user,
            channel,
            trash_id,
            sequence,
            began: start.time,
            last: now,
            is_incomplete,
        }
        .insert(tables)
    }
}

raft_server::row! {
    /// The deletions that belong to a directory in the trash: those below its path in these ranges.
    #[derive(Clone, Debug)]
    pub(crate) struct Series in trashed_series {
        pub(crate) trash_id: u64,
        path: String,
        pub(crate) after_trash_id: u64,
        pub(crate) after_sequence: u64,
        pub(crate) last_sequence: u64,
        began: ClusterTime = began_millis,
        /// Whether a file of the series can no longer be restored, although no person has deleted it permanently.
        pub(crate) is_incomplete: bool,
    }
}

impl Series {
    pub(crate) const fn start(&self) -> Start {
        Start {
            moment: DeletionPoint { trash_id: self.after_trash_id, sequence: self.after_sequence },
            time: self.began,
        }
    }
}

/// Ends the series in the directory `id`, which has just left `path` and become the newest item of the trash.
pub(in crate::model) fn finish(
    tables: &Connection,
    id: DirectoryId,
    path: &str,
    start: Option<Start>,
) -> rusqlite::Result<()> {
    if let Some(Start { moment, time }) = start {
        let query = "SELECT EXISTS (SELECT 1 FROM deletion_series
                     WHERE directory_id = ?1 AND trash_id >= ?2 AND is_incomplete)";
        let now = DeletionPoint::now(tables)?;
        Series {
            trash_id: now.trash_id,
            path: path.to_owned(),
            after_trash_id: moment.trash_id,
            after_sequence: moment.sequence,
            last_sequence: now.sequence,
            began: time,
            is_incomplete: row::one(tables, query, (sql(id), sql(moment.trash_id)))?,
        }
        .insert(tables)?;
    }
    TABLES.execute(tables, "DELETE FROM deletion_series WHERE directory_id = ?1", [sql(id)])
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

/// Call this before `item` expires or is purged. Returns the number of directories that it has visited.
pub(super) fn record_release(tables: &Connection, item: &Item) -> rusqlite::Result<u32> {
    if !TABLES.exist(tables)? || !needs(tables, item)? {
        return Ok(0);
    }
    let sequence = sequence_of(tables, item)?;
    let mark_open = "UPDATE deletion_series SET is_incomplete = 1
                     WHERE directory_id = ?1 AND trash_id < ?2 AND sequence < ?3";
    let query = "SELECT * FROM trashed_series WHERE path = ?1 AND trash_id > ?2 ORDER BY trash_id LIMIT 1";
    let mut directory = Some(DirectoryId::new(ROOT));
    for path in ancestors(&item.path) {
        let name = path.rsplit('/').next().unwrap_or_default();
        directory = directory.map(|above| tree::child(tables, above, name)).transpose()?.flatten();
        if let Some(id) = directory {
            row::execute(tables, mark_open, (sql(id), sql(item.id), sql(sequence)))?;
        }
        let found: Option<Series> = row::first(tables, query, (path, sql(item.id)))?;
        if let Some(series) = found.filter(|series| series.after_trash_id < item.id && series.after_sequence < sequence)
        {
            mark_incomplete(tables, series.trash_id)?;
        }
    }
    Ok(ancestors(&item.path).count() as u32)
}

/// Call this when a rule has moved the version `record` from the history of `slot` to the trash. An open series needs
/// no mark, because it includes the new trash item.
pub(crate) fn record_expired_version(tables: &Connection, slot: &Slot, record: &Record) -> rusqlite::Result<()> {
    if !TABLES.exist(tables)? {
        return Ok(());
    }
    // A series that also includes the next version restores that one.
    let next_sequence = match history::successor(tables, record.bucket, slot, record.sequence)? {
        Some(SelectedVersion::Earlier(next, _)) => next.sequence,
        Some(SelectedVersion::Current(_) | SelectedVersion::Marker(_)) | None => NUMBER_MAX,
    };
    let is_affected = |series: &Series| series.after_sequence < record.sequence && series.last_sequence < next_sequence;
    let query = "SELECT * FROM trashed_series WHERE path = ?1 AND last_sequence >= ?2 ORDER BY trash_id LIMIT 1";
    for path in ancestors(&slot.path()) {
        let found: Option<Series> = row::first(tables, query, (path, sql(record.sequence)))?;
        if let Some(series) = found.filter(is_affected) {
            mark_incomplete(tables, series.trash_id)?;
        }
    }
    Ok(())
}

/// Records the `sequence` of the version `id`, which has just entered the trash: that of its row in the history, or
/// the one that a current version would have got there.
pub(in crate::model) fn record_sequence(tables: &Connection, id: VersionId, sequence: u64) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO trashed_sequences SELECT trash_id, ?2 FROM versions WHERE version_id = ?1";
    TABLES.execute(tables, statement, (sql(id), sql(sequence)))
}

/// Whether the version of `item` was published after `record` of the same key. Version ids cannot show that, because
/// they follow the order in which uploads opened.
pub(in crate::model) fn is_newer(tables: &Connection, item: &Item, record: &Record) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM trashed_sequences WHERE trash_id = ?1 AND sequence > ?2)";
    TABLES.one(tables, query, (sql(item.id), sql(record.sequence)))
}

/// The value of [`record_sequence`], or else the highest. An item belongs only to a series that began below it: a rule
/// may expire a version during a deletion, although that version had left the directory before.
pub(in crate::model) fn sequence_of(tables: &Connection, item: &Item) -> rusqlite::Result<u64> {
    let query = "SELECT sequence FROM trashed_sequences WHERE trash_id = ?1";
    Ok(TABLES.first(tables, query, [sql(item.id)])?.unwrap_or(NUMBER_MAX))
}

/// The paths of the directories above `path`, beginning with its bucket.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).filter_map(|(slash, _)| path.get(..slash))
}
