//! Extends the items that are already in a bucket's trash to its new trash period, counted from their deletion. A
//! shorter period leaves them alone, because a change of a setting must not destroy files (P14).
//!
//! The oldest items come first, because they would be the first to expire. An item that has expired stays expired.

use common::ids::BucketId;
use common::time::ClusterTime;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql};
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::buckets::settings;
use crate::model::trash::trash_item;
use crate::model::trash::work::Work;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::TRASH_RULES);

/// Maximum number of items that the change of the period updates. `ExpireTrash` updates the others.
const ROWS_PER_CHANGE_MAX: u32 = if cfg!(test) { 8 } else { 1000 };
/// Stands for the bucket's period, which may be a default that only the proposer of `ExpireTrash` knows.
const CURRENT_PERIOD: u64 = NUMBER_MAX;

raft_server::row! {
    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Reschedule in trash_reschedules {
        bucket: BucketId = bucket_id,
        keep_millis: u64,
        /// The items up to this one are done.
        after_id: u64,
    }
}

pub(crate) fn begin(at: ApplyContext<'_>, bucket: BucketId, keep_millis: u64) -> rusqlite::Result<()> {
    run(at, Reschedule { bucket, keep_millis, after_id: 0 }, &mut Work::new(ROWS_PER_CHANGE_MAX))
}

/// Gives the bucket's period to the items that have a shorter one.
pub(in crate::model) fn begin_with_current_period(tables: &Connection, bucket: BucketId) -> rusqlite::Result<()> {
    let statement = "INSERT OR REPLACE INTO trash_reschedules (bucket_id, keep_millis, after_id)
                     SELECT bucket_id, ?2, 0 FROM trash WHERE bucket_id = ?1 AND path != '' LIMIT 1";
    row::execute(tables, statement, (sql(bucket), sql(CURRENT_PERIOD)))
}

/// `default_millis` is the period of buckets that have none of their own.
pub(super) fn resume(at: ApplyContext<'_>, default_millis: Option<u64>, work: &mut Work) -> rusqlite::Result<()> {
    while work.left > 0
        && let Some(mut job) = next(at.tables)?
    {
        if job.keep_millis == CURRENT_PERIOD {
            let own_millis = settings::of_bucket(at.tables, job.bucket)?.trash_millis;
            let Some(keep_millis) = own_millis.or(default_millis) else { break };
            job.keep_millis = keep_millis;
        }
        run(at, job, work)?;
    }
    Ok(())
}

pub(crate) fn next(tables: &Connection) -> rusqlite::Result<Option<Reschedule>> {
    TABLES.first(tables, "SELECT * FROM trash_reschedules ORDER BY bucket_id LIMIT 1", [])
}

fn run(at: ApplyContext<'_>, mut job: Reschedule, work: &mut Work) -> rusqlite::Result<()> {
    row::execute(at.tables, "DELETE FROM trash_reschedules WHERE bucket_id = ?1", [sql(job.bucket)])?;
    while let Some(item) = trash_item::oldest_after(at.tables, job.bucket, job.after_id)? {
        if work.left == 0 {
            return job.insert(at.tables);
        }
        if item.due > at.now {
            let due = item.trashed.as_millis().saturating_add(job.keep_millis).min(NUMBER_MAX);
            trash_item::set_due(at.tables, item.id, item.due.max(ClusterTime::from_millis(due)))?;
        }
        (job.after_id, work.left) = (item.id, work.left - 1);
    }
    Ok(())
}
