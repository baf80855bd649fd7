//! Rows of uploads. An upload moves from open to either sealed or abandoned, and only applied commands change its row.
//!
//! Invariant: an upload gets a sequence number from a committed counter before any of its attempts is planned. Leaders
//! reserve these numbers in blocks. Only the leader that assigned a number creates the upload's row, either with
//! `OpenUpload` or with the seal. Suppose that an upload's number is at or below the counter, and its row is missing or
//! abandoned. The upload can then never be sealed under that number (P6, P8). The exception is an upload that is still
//! open in that leader's memory ([`crate::cluster::uploads`]).

use common::ids::{ClusterUploadSeq, UploadId};
use common::lifecycle::Upload;
use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use raft_server::row::{self, sql};
use rusqlite::{Connection, params};

use super::{counter, upgrade};

raft_server::row! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub(crate) struct UploadRow in uploads {
        /// The upload's sequence number in this cluster.
        pub(crate) number: ClusterUploadSeq,
        /// The upload's id in the names group.
        pub(crate) upload: UploadId = upload_id,
        pub(crate) state: Upload,
        /// Length of every chunk but the last.
        pub(crate) chunk_bytes: u64,
        /// The last committed activity of its client. In the future while the upload is held.
        pub(crate) heard: ClusterTime = heard_millis,
        /// When the upload stopped owning data. For an abandoned upload, this is when it was abandoned. For a sealed
        /// upload, this is when its version reached the state `Gone`.
        pub(crate) ended: Option<ClusterTime> = ended_millis,
    }
}

/// Returns the upload with this id.
pub(crate) fn find(tables: &Connection, upload: UploadId) -> rusqlite::Result<Option<UploadRow>> {
    row::first(tables, "SELECT * FROM uploads WHERE upload_id = ?1", [sql(upload)])
}

/// Returns the upload with this number.
pub(crate) fn find_by_number(tables: &Connection, number: ClusterUploadSeq) -> rusqlite::Result<Option<UploadRow>> {
    row::first(tables, "SELECT * FROM uploads WHERE number = ?1", [sql(number)])
}

/// Returns the highest upload id that has a row, or had one.
pub(crate) fn highest_id(tables: &Connection) -> rusqlite::Result<UploadId> {
    let known: UploadId = row::one(tables, "SELECT coalesce(max(upload_id), 0) FROM uploads", [])?;
    Ok(known.max(highest_forgotten_id(tables)?))
}

/// Returns the highest forgotten upload id. If an upload at or below this id has no row, it may have ended and been
/// forgotten (P4). The names group assigns ids in ascending order. When the upload with the returned id ended, all
/// lower ids had therefore been assigned.
pub(crate) fn highest_forgotten_id(tables: &Connection) -> rusqlite::Result<UploadId> {
    counter::UPLOADS_FORGOTTEN.get(tables).map(UploadId::new)
}

/// Returns open uploads whose clients have been silent since `before`, the longest silence first.
pub(crate) fn inactive_since(tables: &Connection, before: ClusterTime, limit: u32) -> rusqlite::Result<Vec<UploadId>> {
    let query = "SELECT upload_id FROM uploads WHERE state = 1 AND heard_millis <= ?1
                 ORDER BY heard_millis, number LIMIT ?2";
    row::all(tables, query, params![sql(before), limit])
}

/// SQL condition: the names group knows how the upload ended.
const REPORTED: &str = "NOT EXISTS (SELECT 1 FROM abandons_unreported a WHERE a.upload_id = uploads.upload_id) \
     AND NOT EXISTS (SELECT 1 FROM outcomes_unreported o WHERE o.version = uploads.upload_id)";

/// Returns uploads that ended before `time` and can be forgotten, the earliest end first.
pub(crate) fn ended_before(tables: &Connection, time: ClusterTime, limit: u32) -> rusqlite::Result<Vec<UploadId>> {
    let query =
        format!("SELECT upload_id FROM uploads WHERE ended_millis <= ?1 AND {REPORTED} ORDER BY ended_millis LIMIT ?2");
    row::all(tables, &query, params![sql(time), limit])
}

/// Deletes the row of an upload if the upload ended before `time` and the names group knows its outcome. Returns
/// whether a row was deleted.
pub(super) fn forget(tables: &Connection, upload: UploadId, time: ClusterTime) -> rusqlite::Result<bool> {
    let statement =
        format!("DELETE FROM uploads WHERE upload_id = ?1 AND ended_millis <= ?2 AND {REPORTED} RETURNING upload_id");
    let forgotten: Option<UploadId> = row::first(tables, &statement, params![sql(upload), sql(time)])?;
    Ok(forgotten.is_some())
}

/// Returns uploads abandoned here that the names group may not know of, in order.
pub(crate) fn abandons_unreported(tables: &Connection, limit: u32) -> rusqlite::Result<Vec<UploadId>> {
    row::all(tables, "SELECT upload_id FROM abandons_unreported ORDER BY upload_id LIMIT ?1", [limit])
}

/// Records that the names group knows of these abandoned uploads.
pub(super) fn mark_abandons_reported(tables: &Connection, uploads: &[u64]) -> rusqlite::Result<()> {
    uploads.iter().try_for_each(|upload| {
        row::execute(tables, "DELETE FROM abandons_unreported WHERE upload_id = ?1", [sql(*upload)])
    })
}

/// Reserves `count` upload sequence numbers, or one if `count` is 0.
pub(super) fn reserve(tables: &Connection, count: u32) -> rusqlite::Result<log::NumbersReply> {
    let count = count.max(1);
    let last = counter::UPLOAD_NUMBER.advance(tables, count.into())?;
    Ok(log::NumbersReply { first: last - u64::from(count) + 1, last })
}

/// Whether `number` is reserved and has no row.
pub(super) fn is_reserved(tables: &Connection, number: ClusterUploadSeq) -> rusqlite::Result<bool> {
    Ok(number.get() != 0
        && number.get() <= counter::UPLOAD_NUMBER.get(tables)?
        && find_by_number(tables, number)?.is_none())
}

pub(super) fn next_number(tables: &Connection) -> rusqlite::Result<ClusterUploadSeq> {
    counter::UPLOAD_NUMBER.next(tables).map(ClusterUploadSeq::new)
}

/// Records that the clients of these uploads were active.
pub(super) fn touch(tables: &Connection, command: &log::TouchUploads, now: ClusterTime) -> rusqlite::Result<()> {
    let heard = now.as_millis().saturating_add(command.hold_millis).min(row::NUMBER_MAX);
    let statement = if upgrade::is_below(tables, upgrade::SAFEGUARDS)? {
        "UPDATE uploads SET heard_millis = ?1 WHERE upload_id = ?2 AND state = 1"
    } else {
        "UPDATE uploads SET heard_millis = max(heard_millis, ?1) WHERE upload_id = ?2 AND state = 1"
    };
    command.upload_ids.iter().try_for_each(|upload| row::execute(tables, statement, params![sql(heard), sql(*upload)]))
}

pub(super) fn set_state(
    tables: &Connection,
    number: ClusterUploadSeq,
    state: Upload,
    ended: Option<ClusterTime>,
) -> rusqlite::Result<()> {
    let statement = "UPDATE uploads SET state = ?1, ended_millis = ?2 WHERE number = ?3";
    row::execute(tables, statement, params![sql(state), sql(ended), sql(number)])
}
