//! The survey finds under-replicated and over-replicated chunks, and ends copy operations whose leases have expired.
//!
//! The cost is proportional to the number of affected replicas. The survey scans only the replicas of lost disks and
//! two partial indices. These indices list the chunks whose number of stored replicas differs from their replication
//! factor. The survey reads one page at a time, so that it delays neither heartbeats nor commits.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{AttemptId, NodeId, ReplicaId};
use common::lifecycle::Replica;
use common::time::Instant;
use proto::erasure::chunk_of;
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use super::chunk_copies::{LiveChunk, end_copies, read_with_copies};
use super::findings::SurveyProgress;
use super::queue::{ChunkDeficit, CopyOperation};
use super::repairs::Repairs;
use super::surplus::{Surplus, drop_verified};
use crate::cluster::core::balance::free_share;
use crate::cluster::core::copy_sets::count_siblings;
use crate::cluster::core::outage::detect_outage;
use crate::cluster::core::redundancy::{self, Copy, ReplicaAvailability};
use crate::cluster::leadership::Leadership;
use crate::cluster::store::chunk;
use crate::cluster::store::topology::{ClusterTopology, domain};
use crate::cluster::store::{manifest, replica};
use crate::cluster::{Cluster, Leader};

/// How often the survey checks the nodes and disks.
const PERIOD: Duration = Duration::from_millis(500);
/// Chunks examined per step.
pub(super) const PAGE: u32 = 1000;
/// Limit on versions that are reported as damaged.
const DAMAGED_MAX: usize = 10_000;
/// How often to scan for under-replicated chunks when the log counts more of them than the repair queue holds. The
/// queue can miss the chunks of a sealed version if the leader learned too late that the seal was committed.
const SHORT_PERIOD: Duration = Duration::from_secs(2);
/// How often to scan for surplus copies even if nothing has changed. A copy that could not be dropped earlier may be
/// droppable now.
const SURPLUS_PERIOD: Duration = Duration::from_secs(600);
/// Pause between scans of a draining disk that still has replicas, once no chunk is under-replicated. The scan is
/// repeated because uploads that began before the drain may have been sealed with copies on that disk. More copies may
/// also have become droppable.
const DRAIN_PERIOD: Duration = Duration::from_secs(2);
/// Pause between pages when the survey compares the queued chunks with the tables.
const REFRESH_PERIOD: Duration = Duration::from_secs(1);

/// The set of chunks that a scan covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ScanKind {
    /// Chunks with too few stored replicas.
    Short,
    /// Chunks with too many stored replicas.
    Surplus,
    /// Chunks with a damaged replica, even if they have enough stored ones.
    Damaged,
    /// Chunks with a replica on this disk. A replica on a draining disk may be droppable even if its chunk does not
    /// exceed its replication factor, so `Surplus` would miss it.
    On(i64),
}

impl ScanKind {
    /// Returns the next page of chunks, starting after the attempt `after`.
    fn page(self, tables: &Connection, after: Option<AttemptId>) -> rusqlite::Result<Vec<AttemptId>> {
        match self {
            Self::Short => chunk::under_replicated(tables, after, PAGE),
            Self::Surplus => chunk::over_replicated(tables, after, PAGE),
            Self::Damaged => replica::attempts_damaged(tables, after, PAGE),
            Self::On(disk) => replica::attempts_on(tables, disk, after, PAGE),
        }
    }
}

/// The survey's progress in this leadership.
#[derive(Debug)]
struct Survey {
    /// The nodes that may hold copies.
    nodes: BTreeSet<NodeId>,
    /// The nodes that cannot take fragments; empty unless the cluster has fragments.
    full: BTreeSet<NodeId>,
    /// Lost disks, with the scan position in their replicas.
    lost: BTreeMap<i64, LostDisk>,
    /// Chunks that may be under-replicated for a reason other than a lost disk.
    short: ScanSequence,
    /// The start time of the last scan for chunks that the queue missed.
    short_since: Instant,
    /// Chunks that may have copies to drop.
    surplus: ScanSequence,
    /// Chunks whose surplus copies wait for the verification of the remaining ones.
    unverified: BTreeSet<AttemptId>,
    /// When the last scan for surplus copies began.
    surplus_since: Instant,
    /// Whether copies were missing at the previous step.
    was_short: bool,
    /// The last queued chunk that was compared with the tables, and when.
    refreshed: (Option<AttemptId>, Instant),
}

#[derive(Debug)]
struct LostDisk {
    since: Instant,
    /// The disk is readable, but draining.
    is_draining: bool,
    /// The scan that only counts the disk's chunks, while the disk may still return.
    preview: ScanCursor,
    /// The scan that queues the disk's chunks for repair.
    walk: ScanCursor,
}

impl LostDisk {
    fn is_examined(&self) -> bool {
        self.preview == ScanCursor::Done || self.walk == ScanCursor::Done
    }
}

/// The position of a scan, which reads chunks in order of attempt id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ScanCursor {
    /// Continues after this attempt.
    After(Option<AttemptId>),
    Done,
}

impl ScanCursor {
    pub(super) const START: Self = Self::After(None);
}

/// Scans of several kinds of chunks, which run one after the other.
#[derive(Debug)]
struct ScanSequence(Vec<(ScanKind, ScanCursor)>);

impl ScanSequence {
    fn through(kinds: impl IntoIterator<Item = ScanKind>) -> Self {
        Self(kinds.into_iter().map(|kind| (kind, ScanCursor::START)).collect())
    }

    /// Returns the scans for chunks that may be under-replicated.
    fn under_replicated() -> Self {
        Self::through([ScanKind::Short, ScanKind::Damaged])
    }

    /// Returns the current scan, or `None` if all are done.
    fn current(&mut self) -> Option<(ScanKind, Option<AttemptId>, &mut ScanCursor)> {
        self.0.iter_mut().find_map(|(kind, pass)| match *pass {
            ScanCursor::After(after) => Some((*kind, after, pass)),
            ScanCursor::Done => None,
        })
    }
}

/// A page of chunks with their copies, and the position at which the scan continues.
pub(super) struct Page {
    pub(super) chunks: Vec<(LiveChunk, Vec<Copy>)>,
    pub(super) next: ScanCursor,
}

pub(crate) async fn run(Leader { cluster, leadership }: Leader) {
    let mut pace = cluster.periodic_loop("repair_survey", PERIOD);
    let mut survey = Survey {
        nodes: BTreeSet::new(),
        full: BTreeSet::new(),
        lost: BTreeMap::new(),
        short: ScanSequence::under_replicated(),
        short_since: cluster.clock.now(),
        surplus: ScanSequence::through([ScanKind::Surplus, ScanKind::Damaged]),
        unverified: BTreeSet::new(),
        surplus_since: cluster.clock.now(),
        was_short: false,
        refreshed: (None, cluster.clock.now()),
    };
    loop {
        let outcome = survey.step(&cluster, &leadership).await;
        let mut has_changed = false;
        let changed = async {
            leadership.repairs.wait_for_survey_request().await;
            has_changed = true;
        };
        pace.pause(outcome, changed).await;
        if has_changed {
            survey.short = ScanSequence::under_replicated();
        }
    }
}

impl Survey {
    async fn step(&mut self, cluster: &Cluster, leadership: &Leadership) -> Result<Step, RpcError> {
        let topology = leadership.nodes.with_doubtful_disks(cluster.topology.view().await?);
        let overview = cluster.overview.current().await?;
        let full = overview.stripes.widest().map(|_| leadership.nodes.too_full_for_fragments()).unwrap_or_default();
        self.track_topology(&topology, full, leadership, cluster.clock.now());
        if settle_leases(cluster, leadership, &topology).await? {
            self.short = ScanSequence::under_replicated();
        }
        let short = if cluster.expects_single_copies(&topology) { 0 } else { overview.short_chunks };
        let nodes: Vec<_> = topology.nodes.values().filter(|row| topology.has_disks(row.node)).cloned().collect();
        let held_because = match overview.repair_paused {
            true => Some("an administrator has paused it".to_owned()),
            false => detect_outage(&nodes, overview.losses_accepted),
        };
        let is_held = held_because.is_some();
        let known = leadership.repairs.count_known() as u64;
        let now = cluster.clock.now();
        if short > known && self.short.current().is_none() && now.since(self.short_since) >= SHORT_PERIOD {
            self.short = ScanSequence::under_replicated();
            self.short_since = now;
        }
        if is_held && !leadership.repairs.is_held() {
            tracing::warn!(reason = held_because, "repair is suspended: nothing is copied or dropped");
        }
        let progress = self.progress();
        let unseen = if progress.has_scanned { 0 } else { short.saturating_sub(known) };
        leadership.repairs.begin_survey_step(held_because, self.unseen_replicas(&topology) + unseen, &progress);
        let more = self.find_under_replicated(cluster, leadership, &topology).await?;
        if more {
            return Ok(Step::More);
        }
        self.refresh_queue(cluster, leadership, &topology).await?;
        find_damaged(cluster, leadership).await?;
        leadership.repairs.record_survey_progress(self.progress());
        let is_short = leadership.repairs.is_active();
        let now = cluster.clock.now();
        let is_draining = self.lost.values().any(|lost| lost.is_draining);
        let period = if is_draining { DRAIN_PERIOD } else { SURPLUS_PERIOD };
        let is_over = self.surplus.current().is_none() && now.since(self.surplus_since) >= period;
        if is_held || is_short {
            self.was_short |= is_short;
            return Ok(Step::Idle);
        }
        let has_cooled = leadership.repairs.take_cooled();
        if std::mem::take(&mut self.was_short) || is_over || has_cooled {
            self.restart_surplus_scan();
            self.surplus_since = now;
        }
        if is_over && is_draining {
            let draining = self.lost.values_mut().filter(|lost| lost.is_draining);
            draining.for_each(|lost| lost.walk = ScanCursor::START);
        }
        self.drop_surplus(cluster, leadership, &topology).await
    }

    /// Notices disks that were lost or have returned, and nodes that have joined or are no longer full.
    fn track_topology(
        &mut self,
        topology: &ClusterTopology,
        full: BTreeSet<NodeId>,
        leadership: &Leadership,
        now: Instant,
    ) {
        let mut lost = BTreeMap::new();
        for disk in topology.disks.values().filter(|disk| disk.replicas > 0) {
            let is_draining = match topology.availability(disk) {
                ReplicaAvailability::Away | ReplicaAvailability::Doubtful => false,
                ReplicaAvailability::Draining => true,
                ReplicaAvailability::Sound | ReplicaAvailability::Silent => continue,
            };
            let known = self.lost.remove(&disk.disk).filter(|known| known.is_draining == is_draining);
            let begun = LostDisk { since: now, is_draining, preview: ScanCursor::START, walk: ScanCursor::START };
            lost.insert(disk.disk, known.unwrap_or(begun));
        }
        let nodes: BTreeSet<NodeId> = topology.eligible_nodes().collect();
        let has_changed = !self.lost.is_empty() || !nodes.is_subset(&self.nodes) || !self.full.is_subset(&full);
        (self.lost, self.nodes, self.full) = (lost, nodes, full);
        if has_changed {
            // Copies made in the meantime may now be surplus, and stuck chunks may now be repairable.
            self.restart_surplus_scan();
            self.short = ScanSequence::under_replicated();
            self.lost.values_mut().for_each(|lost| (lost.preview, lost.walk) = (ScanCursor::START, ScanCursor::START));
            leadership.repairs.forget_stuck();
        }
    }

    fn restart_surplus_scan(&mut self) {
        let draining = self.lost.iter().filter(|(_, lost)| lost.is_draining).map(|(disk, _)| ScanKind::On(*disk));
        self.surplus = ScanSequence::through([ScanKind::Surplus, ScanKind::Damaged].into_iter().chain(draining));
    }

    fn unseen_replicas(&self, topology: &ClusterTopology) -> u64 {
        let unseen = self.lost.iter().filter(|(_, lost)| !lost.is_examined() && !lost.is_draining);
        unseen.filter_map(|(disk, _)| topology.disks.get(disk)).map(|disk| disk.replicas).sum()
    }

    fn progress(&mut self) -> SurveyProgress {
        let has_scanned = self.short.current().is_none();
        // The chunks of a draining disk are examined again if the disk is lost.
        let examined = self.lost.iter().filter(|(_, lost)| lost.is_examined() && !lost.is_draining);
        SurveyProgress { has_scanned, examined: examined.map(|(disk, _)| *disk).collect() }
    }

    /// Compares the next page of queued chunks with the tables. Otherwise a chunk that no node can lease would stay in
    /// the reports even after its file was deleted or its copies returned.
    async fn refresh_queue(
        &mut self,
        cluster: &Cluster,
        leadership: &Leadership,
        topology: &Arc<ClusterTopology>,
    ) -> Result<(), RpcError> {
        let (after, at) = self.refreshed;
        let now = cluster.clock.now();
        if now.since(at) < REFRESH_PERIOD {
            return Ok(());
        }
        let queued = leadership.repairs.queued_after(after, PAGE as usize);
        self.refreshed = (queued.last().copied().filter(|_| queued.len() == PAGE as usize), now);
        if queued.is_empty() {
            return Ok(());
        }
        let mut deleted: BTreeSet<AttemptId> = queued.iter().copied().collect();
        let page = read_page(cluster, topology, move |_| Ok(queued)).await?;
        let mut deficits = Vec::new();
        for (chunk, copies) in &page.chunks {
            deleted.remove(&chunk.attempt);
            // Skip chunks with a copy in progress. `deficit` assumes that such a copy will succeed, but the copy may
            // have failed since its row was read.
            if copies.iter().all(|copy| copy.state != Replica::Writing) {
                let deficit = chunk.queued_deficit(topology, copies, &self.full);
                deficits.push(ChunkDeficit { attempt: chunk.attempt, deficit });
            }
        }
        leadership.repairs.refresh_queued(deficits, &deleted, now);
        Ok(())
    }

    /// Examines the next page of chunks that may be under-replicated. Returns whether there are more.
    async fn find_under_replicated(
        &mut self,
        cluster: &Cluster,
        leadership: &Leadership,
        topology: &Arc<ClusterTopology>,
    ) -> Result<bool, RpcError> {
        if !leadership.repairs.has_room() {
            return Ok(false);
        }
        if let Some((kind, after, pass)) = self.short.current() {
            let page = move |tables: &Connection| kind.page(tables, after);
            *pass = examine_page(cluster, leadership, topology, &self.full, Repairs::enqueue_surveyed, page).await?;
            return Ok(true);
        }
        let now = cluster.clock.now();
        let patience = cluster.config.timings.dead_after.get();
        for (disk, lost) in &mut self.lost {
            // A missing, failing or unreachable disk on a live node may return soon, as after a restart. Wait for
            // `dead_after`, as for a silent node, before repairing the disk's chunks. Until then, only count them.
            let row = topology.disks.get(disk).filter(|row| !row.drain_ordered);
            let node = row.and_then(|row| topology.nodes.get(&row.node));
            let waits = node.is_some_and(|node| node.state.may_be_chosen()) && now.since(lost.since) < patience;
            let only_counts = waits && lost.walk == ScanCursor::START;
            let record: EnqueueFn = if only_counts { Repairs::defer } else { Repairs::enqueue_surveyed };
            let pass = if only_counts { &mut lost.preview } else { &mut lost.walk };
            let ScanCursor::After(after) = *pass else {
                continue;
            };
            let disk = *disk;
            let page = move |tables: &Connection| ScanKind::On(disk).page(tables, after);
            *pass = examine_page(cluster, leadership, topology, &self.full, record, page).await?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Drops the surplus copies in the next page of chunks, once no chunk is under-replicated.
    async fn drop_surplus(
        &mut self,
        cluster: &Cluster,
        leadership: &Leadership,
        topology: &Arc<ClusterTopology>,
    ) -> Result<Step, RpcError> {
        // Drop nothing until all disks are compared with the log, because a chunk's other copies may have vanished.
        if !leadership.nodes.knows_usable_copies(topology) {
            return Ok(Step::Idle);
        }
        if !self.unverified.is_empty() {
            let attempts = self.unverified.iter().copied().collect();
            let page = read_page(cluster, topology, move |_| Ok(attempts)).await?;
            let surplus = choose_surplus(leadership, topology, &page);
            self.unverified = drop_verified(cluster, leadership, topology, surplus).await?;
        }
        let Some((kind, after, pass)) = self.surplus.current().filter(|_| self.unverified.len() < PAGE as usize) else {
            return Ok(Step::Idle);
        };
        let page = read_page(cluster, topology, move |tables| kind.page(tables, after)).await?;
        let surplus = choose_surplus(leadership, topology, &page);
        self.unverified.extend(drop_verified(cluster, leadership, topology, surplus).await?);
        *pass = page.next;
        Ok(Step::More)
    }
}

fn choose_surplus(leadership: &Leadership, topology: &ClusterTopology, page: &Page) -> Vec<Surplus> {
    let uses = leadership.nodes.disk_uses(topology);
    let mut surplus = Vec::new();
    let mut vacated = BTreeSet::new();
    for (chunk, copies) in &page.chunks {
        let domain = |node| topology.nodes.get(&node).map(domain);
        // A fragment stays in the failure domains that have the fewest siblings once their drops are done.
        let mut siblings = chunk.siblings.clone();
        siblings.retain(|it| !vacated.contains(&(chunk_of(chunk.attempt), it.node)));
        let siblings_near = |disk| Some(count_siblings(&domain(topology.disks.get(&disk)?.node)?, &siblings));
        let merit = |disk| (Reverse(siblings_near(disk)), uses.get(&disk).map_or(0, free_share));
        let is_hot = leadership.repairs.is_hot(chunk.attempt);
        let mut copies = redundancy::surplus(copies, topology.attainable_copies(chunk.copies), domain, merit);
        copies.retain(|copy| !is_hot || !copy.counts());
        vacated.extend(copies.iter().map(|copy| (chunk_of(chunk.attempt), copy.node)));
        surplus.push(Surplus { attempt: chunk.attempt, copies });
    }
    surplus
}

/// Finds the versions that contain unreadable chunks. Runs after the scan for under-replicated chunks is complete.
async fn find_damaged(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let Some(unreadable) = leadership.repairs.unreadable_if_changed() else {
        return Ok(());
    };
    let chunks = unreadable.clone();
    let damaged = cluster.scan_local(move |tables| manifest::holders_of(tables, &chunks, DAMAGED_MAX)).await?;
    if !unreadable.is_empty() {
        tracing::error!(
            chunks = unreadable.len(),
            versions = damaged.len(),
            "chunks have no readable copy; `dbfs heal status --files` lists their files"
        );
    }
    leadership.repairs.record_unreadable(unreadable, damaged.into_iter().collect());
    Ok(())
}

/// Ends the copy operations whose leases have expired, and adopts those that an earlier leader planned. Returns whether
/// any lease had expired.
async fn settle_leases(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
) -> Result<bool, RpcError> {
    let now = cluster.clock.now();
    let expired = leadership.repairs.expired_leases(now);
    let has_ended = !expired.is_empty();
    for (node, copies) in expired {
        tracing::warn!(%node, copies = copies.len(), "a node's copy leases have expired");
        end_copies(cluster, leadership, node, &[], &copies).await?;
    }
    leadership.repairs.begin_adoption();
    if !cluster.overview.current().await?.has_copies_in_progress {
        return Ok(has_ended);
    }
    let leased = leadership.repairs.leases(false);
    let leased: BTreeSet<AttemptId> = leased.into_values().flatten().map(|copy| copy.attempt()).collect();
    let unknown = move |tables: &Connection| {
        Ok(replica::attempts_being_written(tables, PAGE)?.into_iter().filter(|it| !leased.contains(it)).collect())
    };
    let writing = read_page(cluster, topology, unknown).await?;
    let mut adopted = Vec::new();
    for (chunk, copies) in writing.chunks {
        for copy in copies.iter().filter(|copy| copy.state == Replica::Writing) {
            adopted.push(CopyOperation {
                replica: ReplicaId::new(chunk.attempt, copy.generation),
                node: copy.node,
                deficit: chunk.deficit(topology, &copies),
            });
        }
    }
    leadership.repairs.adopt_leases(adopted, now);
    Ok(has_ended)
}

/// [`Repairs::enqueue_surveyed`] or [`Repairs::defer`].
type EnqueueFn = fn(&Repairs, Vec<ChunkDeficit>, Instant);

/// Examines a page of chunks and queues the under-replicated ones.
async fn examine_page(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    full: &BTreeSet<NodeId>,
    record: EnqueueFn,
    page: impl FnOnce(&Connection) -> rusqlite::Result<Vec<AttemptId>> + Send + 'static,
) -> Result<ScanCursor, RpcError> {
    let page = read_page(cluster, topology, page).await?;
    let mut deficits = Vec::new();
    for (chunk, copies) in &page.chunks {
        let deficit = chunk.queued_deficit(topology, copies, full);
        if deficit.missing > 0 {
            deficits.push(ChunkDeficit { attempt: chunk.attempt, deficit });
        }
    }
    record(&leadership.repairs, deficits, cluster.clock.now());
    Ok(page.next)
}

/// Reads a page of chunks with their copies, skipping doomed and deleted chunks.
pub(super) async fn read_page(
    cluster: &Cluster,
    topology: &Arc<ClusterTopology>,
    page: impl FnOnce(&Connection) -> rusqlite::Result<Vec<AttemptId>> + Send + 'static,
) -> Result<Page, RpcError> {
    let topology = Arc::clone(topology);
    cluster
        .scan_local(move |tables| {
            let attempts = page(tables)?;
            let next = match attempts.len() < PAGE as usize {
                true => ScanCursor::Done,
                false => ScanCursor::After(attempts.last().copied()),
            };
            let mut chunks = Vec::with_capacity(attempts.len());
            for attempt in attempts {
                chunks.extend(read_with_copies(tables, &topology, attempt)?);
            }
            Ok(Page { chunks, next })
        })
        .await
}
