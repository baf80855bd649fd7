//! Moves replicas between disks, a bounded number of bytes at a time, while no chunk is under-replicated. First it
//! moves replicas of misplaced chunks to other failure domains. Then it moves replicas from full disks to empty ones.
//!
//! [`crate::cluster::core::spread`] and [`crate::cluster::core::balance`] choose the moves. A move is an ordinary copy
//! operation, followed by an ordinary drop of the old replica. The state machine validates both steps (P1, P6). If the
//! node or the leader fails during a move, the only cost is the bytes already transferred.
//!
//! Placement affects only new data. Without rebalancing, a new node stays almost empty while the others are full. Moves
//! keep the replicas spread over zones and hosts, so zones of very different size stay unevenly filled. Replicas move
//! between the disks of one node only by way of other nodes.
//!
//! Rejected alternatives: a manual balancer, as in HDFS, is easy to forget. Sending all new data to the new disks
//! creates a hot spot and does nothing for a read-mostly cluster.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common::ids::AttemptId;
use common::lifecycle::Replica;
use common::time::Instant;
use proto::erasure::chunk_of;
use proto::error::RpcError;
use proto::names::v1::BalanceStatus;
use rusqlite::Connection;
use server::background::Step;

use super::misplaced::{self, Scan};
use super::moves::Move;
use super::surplus::{Surplus, drop_verified};
use super::survey::{Page, ScanCursor, read_page};
use crate::cluster::core::balance::{self, Balance, ChunkCopies, DiskUse};
use crate::cluster::core::data_paths::DataPaths;
use crate::cluster::core::redundancy::{Copy, ReplicaAvailability};
use crate::cluster::core::spread::Plan;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::chunk;
use crate::cluster::store::replica;
use crate::cluster::store::topology::{ClusterTopology, domain};
use crate::cluster::{Cluster, Leader};

/// How often disk usage and the progress of moves are checked.
const PERIOD: Duration = Duration::from_secs(1);
/// Limit on bytes being moved at once in the whole cluster.
const MOVING_BYTES_MAX: u64 = 1 << 30;
/// A move that its node has not started within this time is planned again.
const PATIENCE: Duration = Duration::from_secs(60);
/// Replicas that could not be moved are examined again after this time, or when disks or data paths change.
const LOOK_AGAIN: Duration = Duration::from_secs(600);

/// The scan position on each full disk.
struct DiskScans {
    by_disk: BTreeMap<i64, ScanCursor>,
    since: Instant,
    /// The cluster's disks when the scans began.
    disks: Vec<i64>,
    /// The faults when the scans began. A move that failed because of one can succeed once it is over.
    paths: Arc<DataPaths>,
}

pub(crate) async fn run(Leader { cluster, leadership }: Leader) {
    let mut pace = cluster.periodic_loop("rebalance", PERIOD);
    let mut walks =
        DiskScans { by_disk: BTreeMap::new(), since: cluster.clock.now(), disks: Vec::new(), paths: Arc::default() };
    let mut spreading = SpreadPlanner::default();
    loop {
        let outcome = walks.step(&cluster, &leadership, &mut spreading).await;
        pace.pause(outcome, pending()).await;
    }
}

/// The search for misplaced chunks that can move.
#[derive(Default)]
struct SpreadPlanner {
    scan: Scan,
    /// Whether this scan has found a chunk for which no better node has room.
    lacks_room: bool,
}

impl SpreadPlanner {
    /// Plans the next moves of misplaced chunks. Returns `None` if there is nothing to examine at present.
    async fn plan(
        &mut self,
        cluster: &Cluster,
        leadership: &Leadership,
        topology: &Arc<ClusterTopology>,
    ) -> Result<Option<Step>, RpcError> {
        let repairs = &leadership.repairs;
        let now = cluster.clock.now();
        if misplaced::count(leadership, topology).unwrap_or(0) == 0 {
            *self = Self::default();
            repairs.record_lack_of_room(false);
            return Ok(None);
        }
        self.scan.restart_if_due(now);
        self.lacks_room &= !self.scan.is_at_start();
        let Some(page) = self.scan.page_of(cluster, topology, chunk::page).await? else {
            return Ok(None);
        };
        let domains = topology.domains();
        let mut disks = leadership.nodes.disk_uses(topology);
        let (moves, pass) =
            choose_moves(topology, page, now, |chunk| match domains.plan(chunk, &mut disks, topology.copy_sets()) {
                Plan::Move { from, to } => Some((from, to)),
                Plan::NoRoom => {
                    self.lacks_room = true;
                    None
                }
                Plan::Stay => None,
            });
        self.scan.advance(pass, cluster.clock.now());
        if self.lacks_room || self.scan.is_done() {
            repairs.record_lack_of_room(self.lacks_room);
        }
        let step = if moves.is_empty() { Step::More } else { Step::Idle };
        repairs.offer_moves(moves);
        Ok(Some(step))
    }
}

impl DiskScans {
    async fn step(
        &mut self,
        cluster: &Cluster,
        leadership: &Leadership,
        spreading: &mut SpreadPlanner,
    ) -> Result<Step, RpcError> {
        // Use the current topology, so that moves that have just ended are included.
        let topology = leadership.nodes.with_doubtful_disks(cluster.topology.current().await?);
        let is_paused = cluster.overview.current().await?.rebalance_paused;
        let disks = leadership.nodes.disk_uses(&topology);
        let repairs = &leadership.repairs;
        repairs.record_balance(summarize_balance(&disks, is_paused));
        let are_under_way = advance_moves(cluster, leadership, &topology, is_paused).await?;
        let is_repairing = repairs.is_active() || repairs.is_held();
        if are_under_way || is_repairing || !leadership.nodes.is_all_compared(&topology) {
            return Ok(Step::Idle);
        }
        if !is_paused && let Some(step) = spreading.plan(cluster, leadership, &topology).await? {
            return Ok(step);
        }
        self.plan(cluster, leadership, &topology, disks, is_paused).await
    }

    /// Plans the next moves from the fullest disk that has movable copies.
    async fn plan(
        &mut self,
        cluster: &Cluster,
        leadership: &Leadership,
        topology: &Arc<ClusterTopology>,
        disks: BTreeMap<i64, DiskUse>,
        is_paused: bool,
    ) -> Result<Step, RpcError> {
        let now = cluster.clock.now();
        let known: Vec<i64> = disks.keys().copied().collect();
        let paths = leadership.nodes.paths();
        if known != self.disks || paths != self.paths || now.since(self.since) >= LOOK_AGAIN {
            *self = Self { by_disk: BTreeMap::new(), since: now, disks: known, paths };
        }
        let domains = topology.nodes.iter().map(|(node, row)| (*node, domain(row))).collect();
        let mut balance = Balance { disks, sets: topology.copy_sets(), domains: &domains };
        let next = balance.sources().into_iter().find_map(|disk| {
            match self.by_disk.get(&disk).copied().unwrap_or(ScanCursor::START) {
                ScanCursor::After(after) => Some((disk, after)),
                ScanCursor::Done => None,
            }
        });
        let Some((from, after)) = next else {
            return Ok(Step::Idle);
        };
        let page = move |tables: &Connection| replica::attempts_on(tables, from, after, PAGE);
        let page = read_page(cluster, topology, page).await?;
        let (moves, pass) = choose_moves(topology, page, now, |chunk| balance.place(chunk));
        let has_found = !moves.is_empty();
        // While paused, the plan is only displayed, and is computed again from the same position.
        if !is_paused || !has_found {
            self.by_disk.insert(from, pass);
        }
        leadership.repairs.offer_moves(moves);
        Ok(if has_found { Step::Idle } else { Step::More })
    }
}

/// Chunks examined per step.
const PAGE: u32 = 1000;

/// Chooses moves among the chunks of a page. `place` returns the source and the target disk of a chunk that should
/// move. Returns the moves, and the position at which the scan continues.
fn choose_moves(
    topology: &ClusterTopology,
    page: Page,
    since: Instant,
    mut place: impl FnMut(ChunkCopies<'_>) -> Option<(i64, i64)>,
) -> (BTreeMap<AttemptId, Move>, ScanCursor) {
    let mut moves = BTreeMap::new();
    let mut bytes = 0;
    for (chunk, copies) in &page.chunks {
        let length = chunk.length;
        // The move of a fragment assumes that its siblings stay.
        if chunk.stripe.is_some() && moves.keys().any(|other| chunk_of(*other) == chunk_of(chunk.attempt)) {
            continue;
        }
        let found = place(chunk.with_copies(copies));
        let with_node = |(from, to)| Some((from, to, topology.disks.get(&to)?.node));
        let Some((from, to, node)) = found.and_then(with_node) else {
            continue;
        };
        moves.insert(chunk.attempt, Move { from, to, node, length, since, is_taken: false });
        bytes += length;
        if bytes >= MOVING_BYTES_MAX {
            return (moves, ScanCursor::After(Some(chunk.attempt)));
        }
    }
    (moves, page.next)
}

/// Advances the moves: drops the copies that were replaced, and forgets the moves that have ended or failed. Returns
/// whether any moves remain.
async fn advance_moves(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    is_paused: bool,
) -> Result<bool, RpcError> {
    let planned = leadership.repairs.planned_moves();
    if planned.is_empty() {
        return Ok(false);
    }
    let attempts = planned.keys().copied().collect();
    let page = read_page(cluster, topology, move |_| Ok(attempts)).await?;
    let found: BTreeMap<_, _> = page.chunks.into_iter().map(|(chunk, copies)| (chunk.attempt, copies)).collect();
    let now = cluster.clock.now();
    let mut surplus = Vec::new();
    let mut ended = Vec::new();
    for (attempt, planned) in planned {
        let copies = found.get(&attempt).map_or(&[][..], Vec::as_slice);
        match progress(copies, &planned) {
            Progress::Waits if !is_paused && now.since(planned.since) < PATIENCE => continue,
            Progress::Copying => continue,
            Progress::Copied(old) => surplus.push(Surplus { attempt, copies: vec![old] }),
            Progress::Waits | Progress::Ended => {}
        }
        ended.push(attempt);
    }
    let unverified = drop_verified(cluster, leadership, topology, surplus).await?;
    ended.retain(|attempt| !unverified.contains(attempt));
    Ok(leadership.repairs.end_moves(&ended))
}

enum Progress {
    Waits,
    Copying,
    /// The new copy counts towards the replication factor. The field is the old copy, which still exists.
    Copied(Copy),
    Ended,
}

fn progress(copies: &[Copy], planned: &Move) -> Progress {
    let at = |disk| copies.iter().find(|copy| copy.disk == disk && copy.state != Replica::Leaving);
    match (at(planned.from), at(planned.to)) {
        (Some(_), None) if !planned.is_taken => Progress::Waits,
        (Some(_), Some(new)) if new.state == Replica::Writing => Progress::Copying,
        (Some(old), Some(new)) if new.state.counts() && new.availability == ReplicaAvailability::Sound => {
            Progress::Copied(*old)
        }
        _ => Progress::Ended,
    }
}

fn summarize_balance(disks: &BTreeMap<i64, DiskUse>, is_paused: bool) -> BalanceStatus {
    let shares = || disks.values().map(|one| u32::try_from(one.used_share() / 1_000).unwrap_or(u32::MAX));
    BalanceStatus {
        paused: is_paused,
        fullest_permille: shares().max().unwrap_or_default(),
        emptiest_permille: shares().min().unwrap_or_default(),
        uneven_bytes: balance::uneven_bytes(disks),
        moves: Vec::new(),
    }
}
