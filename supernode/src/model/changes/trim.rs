//! Keeps the feeds within their age and their common size limit (P10). No reader can hold changes back.

use std::time::Duration;

use common::ids::BucketId;
use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use raft_server::row::{self, NUMBER_MAX, sql};
use rusqlite::Connection;

use super::feed::{self, Feed, ROW_BYTES};
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};

const ROWS_PER_STEP: u32 = 5000;
/// The step while the feeds have twice their size. It exceeds the changes of a directory move, so trimming catches up.
const ROWS_PER_URGENT_STEP: u32 = 500_000;
/// Each limit has a margin of this fraction of itself, so that a steady writer causes few commands.
const MARGIN_DIVISOR: u32 = 32;

#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// For all feeds together.
    pub(crate) bytes_max: u64,
    pub(crate) keep: Duration,
}

/// Chooses the next changes to remove: discarded and old ones first, and then the oldest of the largest feed. A busy
/// bucket therefore cannot expire the cursors of a quiet one.
pub(crate) fn plan(
    tables: &Connection,
    limits: Limits,
    now: ClusterTime,
) -> rusqlite::Result<Option<log::TrimChanges>> {
    let feeds = feed::all(tables)?;
    let total_bytes: u64 = feeds.iter().map(|feed| feed.bytes).sum();
    let rows_max = if total_bytes / 2 > limits.bytes_max { ROWS_PER_URGENT_STEP } else { ROWS_PER_STEP };
    let command = |feed: &Feed, through| log::TrimChanges { bucket_id: feed.bucket.get(), through };
    for feed in feeds.iter().filter(|feed| feed.bytes > 0) {
        let is_due = |row: &Size, keep: Duration| row.sequence <= feed.floor || row.recorded + keep <= now;
        let keep_max = limits.keep.saturating_add(limits.keep / MARGIN_DIVISOR);
        if oldest(tables, feed, 1)?.iter().any(|row| is_due(row, keep_max)) {
            let due = oldest(tables, feed, rows_max)?.into_iter().take_while(|row| is_due(row, limits.keep));
            return Ok(due.last().map(|row| command(feed, row.sequence)));
        }
    }
    let Some(largest) = feeds.iter().max_by_key(|feed| feed.bytes).filter(|_| total_bytes > limits.bytes_max) else {
        return Ok(None);
    };
    let excess = total_bytes - limits.bytes_max + limits.bytes_max / u64::from(MARGIN_DIVISOR);
    // Feeds of similar size share the excess.
    let mut left = excess.min(largest.bytes / 4);
    let mut through = 0;
    for row in oldest(tables, largest, rows_max)? {
        through = row.sequence;
        left = left.saturating_sub(row.bytes);
        if left == 0 {
            break;
        }
    }
    Ok(Some(command(largest, through)))
}

struct Size {
    sequence: u64,
    recorded: ClusterTime,
    bytes: u64,
}

fn oldest(tables: &Connection, feed: &Feed, limit: u32) -> rusqlite::Result<Vec<Size>> {
    let query =
        "SELECT sequence, recorded_millis, length(record) FROM changes WHERE bucket_id = ?1 ORDER BY sequence LIMIT ?2";
    let rows: Vec<(u64, ClusterTime, u64)> = row::all(tables, query, (sql(feed.bucket), limit))?;
    Ok(rows
        .into_iter()
        .map(|(sequence, recorded, length)| Size { sequence, recorded, bytes: ROW_BYTES + length })
        .collect())
}

impl LogCommand for log::TrimChanges {
    fn declare(&self) -> Declaration<'_> {
        let Self { bucket_id: _, through: _ } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::NONE)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        if let Some(mut feed) = feed::find(at.tables, BucketId::new(self.bucket_id.min(NUMBER_MAX)))? {
            let through = self.through.min(feed.head);
            let statement = "DELETE FROM changes WHERE bucket_id = ?1 AND sequence <= ?2 RETURNING length(record)";
            for length in row::all::<u64>(at.tables, statement, (sql(feed.bucket), sql(through)))? {
                feed.bytes = feed.bytes.saturating_sub(ROW_BYTES + length);
            }
            feed.floor = feed.floor.max(through);
            feed.replace(at.tables)?;
        }
        Ok(DONE)
    }
}
