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

use crate::model::added::AddedAt;
use crate::model::levels;
use crate::model::names::former::{DeletionPoint, Start};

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
    }
    .insert(tables)
}

pub(crate) fn of_item(tables: &Connection, trash_id: u64) -> rusqlite::Result<Option<Series>> {
    TABLES.first(tables, "SELECT * FROM trashed_series WHERE trash_id = ?1", [sql(trash_id)])
}
