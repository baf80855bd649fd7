//! Counters and flags: the scalar values of the state machine.

use common::time::ClusterTime;
use proto::cluster_log::v1 as log;
use raft_server::counter::Counter;
use rusqlite::Connection;

use super::node;

/// The highest reserved upload number: the high-water mark.
pub(crate) const UPLOAD_NUMBER: Counter = Counter("upload_number");
/// The highest upload id whose row was deleted. An upload at or below this id cannot be opened again if it has no row.
pub(crate) const UPLOADS_FORGOTTEN: Counter = Counter("uploads_forgotten");
/// The highest assigned disk number.
pub(crate) const DISK: Counter = Counter("disk");
/// The highest assigned data-plane key id.
pub(crate) const KEY: Counter = Counter("key");
/// The sequence number of the last recorded release.
pub(crate) const RELEASES_RECORDED: Counter = Counter("releases_recorded");
/// The latest timeline of the names group. Supernodes on earlier timelines are refused.
pub(crate) const NAMES_TIMELINE: Counter = Counter("names_timeline");
/// The supernodes' proof of [`NAMES_TIMELINE`], which only other supernodes can verify; 0 if there is none.
pub(crate) const NAMES_PROOF: Counter = Counter("names_proof");
/// The latest divergence of the names group, as a number above the ids of its lost history.
pub(crate) const NAMES_DIVERGENCE: Counter = Counter("names_divergence");
/// The fields of a mark of the names group's history, on [`NAMES_TIMELINE`]. The index is 0 if there is none.
pub(crate) const NAMES_MARK_INDEX: Counter = Counter("names_mark_index");
pub(crate) const NAMES_MARK_FINGERPRINT: Counter = Counter("names_mark_fingerprint");
pub(crate) const NAMES_MARK_ERA: Counter = Counter("names_mark_era");
/// The revision of the tier policies that the supernodes have last reported.
pub(crate) const TIER_POLICY: Counter = Counter("tier_policy");
/// The position of the scan that queues every version for a lookup of its tier policy. The scan runs from the newest
/// version to the oldest, so it has not reached the versions below this id.
pub(crate) const TIER_SCAN: Counter = Counter("tier_scan");
/// The highest assigned number of a tier object.
pub(crate) const TIER_OBJECT: Counter = Counter("tier_object");
/// The value of [`TIER_OBJECT`] at the last rebuild. Later objects may hold chunks that the tables lack.
pub(crate) const TIER_OBJECT_AT_REBUILD: Counter = Counter("tier_object_at_rebuild");
/// The highest number of a tier object that was adopted only after the confirmation of a rebuild.
pub(crate) const TIER_OBJECT_ADOPTED_LATE: Counter = Counter("tier_object_adopted_late");
/// 1 while any bucket has an erasure policy.
pub(crate) const USES_ERASURE: Counter = Counter("uses_erasure");
/// When the last drop or retry that a conversion has ordered is due.
pub(crate) const CONVERSION_SETTLES: Counter = Counter("conversion_settles_millis");
pub(crate) const UPLOADS_OPEN: Counter = Counter("uploads_open");
/// Chunks that are live or marked.
pub(crate) const CHUNKS: Counter = Counter("chunks");
/// Total bytes of the live or marked chunks, counting one copy each.
pub(crate) const CHUNK_BYTES: Counter = Counter("chunk_bytes");
/// Live or marked chunks with fewer stored replicas than their replication factor.
pub(crate) const SHORT_CHUNKS: Counter = Counter("short_chunks");
/// The highest assigned replica generation, as an offset from `Generation::FIRST` (the generation that uploads write).
pub(crate) const GENERATION: Counter = Counter("generation");
/// 1 while repair is paused.
pub(super) const REPAIR_PAUSED: Counter = Counter("repair_paused");
/// 1 while rebalancing is paused.
pub(super) const REBALANCE_PAUSED: Counter = Counter("rebalance_paused");
/// 1 while scrubbing is paused.
pub(super) const SCRUB_PAUSED: Counter = Counter("scrub_paused");
/// When the operator last ordered an immediate scrub; 0 if that order was cancelled.
pub(super) const SCRUB_ORDERED: Counter = Counter("scrub_ordered_millis");
/// The operator has confirmed node deaths up to this time as real losses.
pub(super) const LOSSES_ACCEPTED: Counter = Counter("losses_accepted_millis");
/// The number of the names group's decisions that contradict this cluster's log.
pub(crate) const CONTRADICTIONS: Counter = Counter("contradictions");

/// Pauses or resumes repair, rebalancing and scrubbing. If the order says so, also records that the operator accepts
/// node deaths up to `now` as real losses, or accepts chunks that the cluster never planned.
pub(super) fn set_repair(tables: &Connection, order: &log::SetRepair, now: ClusterTime) -> rusqlite::Result<()> {
    for (counter, paused) in
        [(REPAIR_PAUSED, order.paused), (REBALANCE_PAUSED, order.rebalance_paused), (SCRUB_PAUSED, order.scrub_paused)]
    {
        paused.map_or(Ok(()), |paused| counter.set(tables, u64::from(paused)))?;
    }
    if order.accept_unplanned {
        node::accept_unplanned(tables)?;
    }
    if order.scrub_cancel {
        SCRUB_ORDERED.set(tables, 0)?;
    }
    if order.scrub_now {
        SCRUB_ORDERED.set(tables, now.as_millis())?;
    }
    if order.accept_losses { LOSSES_ACCEPTED.set(tables, now.as_millis()) } else { Ok(()) }
}
