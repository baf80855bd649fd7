//! Scalar values that the leader's loops and replies need frequently, read together.

use common::time::ClusterTime;
use proto::backup::v1::HistoryMark;
use rusqlite::Connection;

use super::key::{self, KeyRow};
use super::stripe::StripeSummary;
use super::tiering::summary::Summary;
use super::{counter, drop_order, replica, upload};

/// Settings, counts, and whether the tables of pending work have rows.
pub(crate) struct Overview {
    /// The data-plane keys, the current one first.
    pub(crate) keys: Vec<KeyRow>,
    pub(crate) repair_paused: bool,
    pub(crate) rebalance_paused: bool,
    pub(crate) scrub_paused: bool,
    pub(crate) scrub_ordered: ClusterTime,
    pub(crate) losses_accepted: ClusterTime,
    pub(crate) chunks: u64,
    pub(crate) short_chunks: u64,
    pub(crate) uploads_open: u64,
    pub(crate) releases_recorded: u64,
    pub(crate) names_timeline: u64,
    pub(crate) names_proof: u64,
    pub(crate) names_divergence: u64,
    pub(crate) names_mark: Option<HistoryMark>,
    pub(crate) ids_skipped_to: u64,
    pub(crate) recovery_unconfirmed: bool,
    pub(crate) has_drop_orders: bool,
    pub(crate) has_copies_in_progress: bool,
    pub(crate) has_damaged_replicas: bool,
    pub(crate) has_unreported_abandons: bool,
    pub(crate) tiering: Summary,
    pub(crate) stripes: StripeSummary,
}

impl Overview {
    pub(crate) fn read(tables: &Connection) -> rusqlite::Result<Self> {
        Ok(Self {
            keys: key::all(tables)?,
            repair_paused: counter::REPAIR_PAUSED.get(tables)? > 0,
            rebalance_paused: counter::REBALANCE_PAUSED.get(tables)? > 0,
            scrub_paused: counter::SCRUB_PAUSED.get(tables)? > 0,
            scrub_ordered: ClusterTime::from_millis(counter::SCRUB_ORDERED.get(tables)?),
            losses_accepted: ClusterTime::from_millis(counter::LOSSES_ACCEPTED.get(tables)?),
            chunks: counter::CHUNKS.get(tables)?,
            short_chunks: super::chunk::count_under_replicated(tables)?,
            uploads_open: counter::UPLOADS_OPEN.get(tables)?,
            releases_recorded: counter::RELEASES_RECORDED.get(tables)?,
            names_timeline: counter::NAMES_TIMELINE.get(tables)?,
            names_proof: counter::NAMES_PROOF.get(tables)?,
            names_divergence: counter::NAMES_DIVERGENCE.get(tables)?,
            names_mark: super::recovery::names_mark(tables)?,
            ids_skipped_to: raft_server::recovery::IDS_SKIPPED_TO.get(tables)?,
            recovery_unconfirmed: raft_server::recovery::is_unconfirmed(tables)?,
            has_drop_orders: drop_order::exists(tables)?,
            has_copies_in_progress: !replica::attempts_being_written(tables, 1)?.is_empty(),
            has_damaged_replicas: !replica::attempts_damaged(tables, None, 1)?.is_empty(),
            has_unreported_abandons: !upload::abandons_unreported(tables, 1)?.is_empty(),
            tiering: Summary::read(tables)?,
            stripes: StripeSummary::read(tables)?,
        })
    }
}
