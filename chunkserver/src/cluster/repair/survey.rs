//! Finds the chunks that lack copies or have too many, and ends copies whose nodes fell silent.
//!
//! The cost follows what was lost: the survey walks the replicas of lost disks, and two partial indices of chunks whose
//! number of stored replicas differs from the one that they should have. It looks at a page at a time, so that it delays
//! neither heartbeats nor commits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{AttemptId, NodeId, ReplicaId};
use common::lifecycle::Replica;
use common::time::Instant;
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use super::chunk_copies::{drop_surplus, end_copies, lack, with_copies};
use crate::cluster::Cluster;
use crate::cluster::core::balance::free_share;
use crate::cluster::core::outage::outage;
use crate::cluster::core::redundancy::{self, Copy, Standing};
use crate::cluster::leadership::Leadership;
use crate::cluster::store::chunk::{self, ChunkRow};
use crate::cluster::store::topology::{ClusterTopology, domain};
use crate::cluster::store::{manifest, replica};

/// How often the survey looks at the nodes and disks.
const PERIOD: Duration = Duration::from_millis(500);
/// Chunks looked at in one step.
const PAGE: u32 = 1000;
/// Limit on versions that are reported as damaged.
const DAMAGED_MAX: usize = 10_000;
/// How often chunks that lack copies are looked for while the log counts more of them than the queue has. A seal records some
/// without a word to the queue if its leader does not learn in time that it was committed.
const SHORT_PERIOD: Duration = Duration::from_secs(2);
/// How often surplus copies are looked for, whether something has changed or not: one that could not go may go later.
const SURPLUS_PERIOD: Duration = Duration::from_secs(600);
/// How long the survey leaves a disk alone that is being drained and still has replicas, once no chunk lacks copies. Uploads
/// that began before the drain may have been sealed with copies there, and copies may go now that could not go before.
const DRAIN_PERIOD: Duration = Duration::from_secs(2);

/// Which chunks a walk looks at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// With fewer stored replicas than they should have.
    Short,
    /// With more.
    Surplus,
    /// With a damaged replica: they may have enough stored ones.
    Damaged,
    /// With a replica on this disk. One that is being drained may let go of the last of exactly as many as a chunk should have.
    On(i64),
}

impl Kind {
    /// Returns the next chunks after an attempt.
    fn page(self, tables: &Connection, after: Option<AttemptId>) -> rusqlite::Result<Vec<AttemptId>> {
        match self {
            Self::Short => chunk::short(tables, after, PAGE),
            Self::Surplus => chunk::surplus(tables, after, PAGE),
            Self::Damaged => replica::attempts_damaged(tables, after, PAGE),
            Self::On(disk) => replica::attempts_on(tables, disk, after, PAGE),
        }
    }
}

/// What the survey has looked at in this leadership.
#[derive(Debug)]
struct Survey {
    /// The nodes that may hold copies.
    nodes: BTreeSet<NodeId>,
    /// Lost disks, and how far their replicas have been looked at.
    lost: BTreeMap<i64, LostDisk>,
    /// Chunks that may lack copies for another reason.
    short: Walks,
    /// When those that the queue has missed were looked for.
    short_since: Instant,
    /// Chunks that may have copies to drop.
    surplus: Walks,
    /// When the last walk through those began.
    surplus_since: Instant,
    /// Whether copies were missing when the survey looked last.
    was_short: bool,
}

#[derive(Debug)]
struct LostDisk {
    since: Instant,
    /// It can be read, and is to be emptied.
    is_draining: bool,
    walk: Pass,
}

/// A walk through chunks in the order of their attempts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pass {
    /// Continues after this attempt.
    After(Option<AttemptId>),
    Done,
}

impl Pass {
    pub(super) const START: Self = Self::After(None);
}

/// Walks through several kinds of chunks, one after the other.
#[derive(Debug)]
struct Walks(Vec<(Kind, Pass)>);

impl Walks {
    fn through(kinds: impl IntoIterator<Item = Kind>) -> Self {
        Self(kinds.into_iter().map(|kind| (kind, Pass::START)).collect())
    }

    /// Those that may lack copies.
    fn short() -> Self {
        Self::through([Kind::Short, Kind::Damaged])
    }

    /// Returns the walk that continues, or `None` if all are done.
    fn current(&mut self) -> Option<(Kind, Option<AttemptId>, &mut Pass)> {
        self.0.iter_mut().find_map(|(kind, pass)| match *pass {
            Pass::After(after) => Some((*kind, after, pass)),
            Pass::Done => None,
        })
    }
}

/// Some chunks with their copies, and where the walk continues.
pub(super) struct Page {
    pub(super) chunks: Vec<(ChunkRow, Vec<Copy>)>,
    pub(super) next: Pass,
}

pub(crate) async fn run((cluster, leadership): (Arc<Cluster>, Arc<Leadership>)) {
    let mut pace = cluster.periodic_loop("repair_survey", PERIOD);
    let mut survey = Survey {
        nodes: BTreeSet::new(),
        lost: BTreeMap::new(),
        short: Walks::short(),
        short_since: cluster.clock.now(),
        surplus: Walks::through([Kind::Surplus, Kind::Damaged]),
        surplus_since: cluster.clock.now(),
        was_short: false,
    };
    loop {
        let outcome = survey.step(&cluster, &leadership).await;
        let mut has_changed = false;
        let changed = async {
            leadership.repairs.changed.notified().await;
            has_changed = true;
        };
        pace.pause(outcome, changed).await;
        if has_changed {
            survey.short = Walks::short();
        }
    }
}

impl Survey {
    async fn step(&mut self, cluster: &Cluster, leadership: &Leadership) -> Result<Step, RpcError> {
        let topology = leadership.judged(cluster.topology.view().await?);
        self.follow(&topology, leadership, cluster.clock.now());
        if settle_leases(cluster, leadership, &topology).await? {
            self.short = Walks::short();
        }
        let overview = cluster.overview.current().await?;
        let short = overview.short_chunks;
        let nodes: Vec<_> = topology.nodes.values().cloned().collect();
        let held_because = match overview.repair_paused {
            true => Some("an administrator has paused it".to_owned()),
            false => outage(&nodes, overview.losses_accepted),
        };
        let is_held = held_because.is_some();
        let (known, now) = (leadership.repairs.queue.lock().len() as u64, cluster.clock.now());
        if short > known && self.short.current().is_none() && now.since(self.short_since) >= SHORT_PERIOD {
            self.short = Walks::short();
            self.short_since = now;
        }
        {
            let mut findings = leadership.repairs.findings.lock();
            if held_because.is_some() && findings.held_because.is_none() {
                tracing::warn!(reason = held_because, "repair waits: nothing is copied or dropped");
            }
            findings.held_because = held_because;
            let unseen = if self.short.current().is_none() { 0 } else { short.saturating_sub(known) };
            findings.unseen = self.unseen_replicas(&topology) + unseen;
        }
        let more = self.find_lacks(cluster, leadership, &topology).await?;
        if more {
            return Ok(Step::More);
        }
        find_damaged(cluster, leadership).await?;
        let (is_short, now) = (!leadership.repairs.queue.lock().is_empty(), cluster.clock.now());
        let is_draining = self.lost.values().any(|lost| lost.is_draining);
        let period = if is_draining { DRAIN_PERIOD } else { SURPLUS_PERIOD };
        let is_over = self.surplus.current().is_none() && now.since(self.surplus_since) >= period;
        if is_held || is_short {
            self.was_short |= is_short;
            return Ok(Step::Idle);
        }
        let has_cooled = leadership.repairs.hot.lock().take_cooled();
        if std::mem::take(&mut self.was_short) || is_over || has_cooled {
            self.restart_surplus();
            self.surplus_since = now;
        }
        if is_over && is_draining {
            let draining = self.lost.values_mut().filter(|lost| lost.is_draining);
            draining.for_each(|lost| lost.walk = Pass::START);
        }
        self.drop_surplus(cluster, leadership, &topology).await
    }

    /// Notices disks that were lost or have returned, and nodes that have joined.
    fn follow(&mut self, topology: &ClusterTopology, leadership: &Leadership, now: Instant) {
        let mut lost = BTreeMap::new();
        for disk in topology.disks.values().filter(|disk| disk.replicas > 0) {
            let is_draining = match topology.standing(disk) {
                Standing::Away | Standing::Doubtful => false,
                Standing::Draining => true,
                Standing::Sound | Standing::Silent => continue,
            };
            let known = self.lost.remove(&disk.disk).filter(|known| known.is_draining == is_draining);
            let begun = LostDisk { since: now, is_draining, walk: Pass::START };
            lost.insert(disk.disk, known.unwrap_or(begun));
        }
        let nodes: BTreeSet<NodeId> = topology.staying().collect();
        let has_changed = !self.lost.is_empty() || !nodes.is_subset(&self.nodes);
        (self.lost, self.nodes) = (lost, nodes);
        if has_changed {
            // What was copied meanwhile is surplus now, and what could not be copied perhaps can.
            self.restart_surplus();
            self.short = Walks::short();
            self.lost.values_mut().for_each(|lost| lost.walk = Pass::START);
            leadership.repairs.queue.lock().forget_stuck();
        }
    }

    fn restart_surplus(&mut self) {
        let draining = self.lost.iter().filter(|(_, lost)| lost.is_draining).map(|(disk, _)| Kind::On(*disk));
        self.surplus = Walks::through([Kind::Surplus, Kind::Damaged].into_iter().chain(draining));
    }

    fn unseen_replicas(&self, topology: &ClusterTopology) -> u64 {
        let unseen = self.lost.iter().filter(|(_, lost)| lost.walk != Pass::Done && !lost.is_draining);
        unseen.filter_map(|(disk, _)| topology.disks.get(disk)).map(|disk| disk.replicas).sum()
    }

    /// Looks at the next chunks that may lack copies. Returns whether there are more.
    async fn find_lacks(
        &mut self,
        cluster: &Cluster,
        leadership: &Leadership,
        topology: &Arc<ClusterTopology>,
    ) -> Result<bool, RpcError> {
        if !leadership.repairs.queue.lock().has_room() {
            return Ok(false);
        }
        if let Some((kind, after, pass)) = self.short.current() {
            *pass = look(cluster, leadership, topology, move |tables| kind.page(tables, after)).await?;
            return Ok(true);
        }
        let (now, patience) = (cluster.clock.now(), cluster.config.timings.dead_after.get());
        for (disk, lost) in &mut self.lost {
            // A disk that is missing or fails at a node that is there may return at once, as after a restart. A node is
            // called dead only after this time.
            let row = topology.disks.get(disk).filter(|row| !row.drain_ordered);
            let node = row.and_then(|row| topology.nodes.get(&row.node));
            let waits = node.is_some_and(|node| node.state.may_be_chosen()) && now.since(lost.since) < patience;
            let (Pass::After(after), false) = (lost.walk, waits) else {
                continue;
            };
            let disk = *disk;
            let page = move |tables: &Connection| Kind::On(disk).page(tables, after);
            lost.walk = look(cluster, leadership, topology, page).await?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Drops the surplus copies of the next chunks, once every chunk has its copies.
    async fn drop_surplus(
        &mut self,
        cluster: &Cluster,
        leadership: &Leadership,
        topology: &Arc<ClusterTopology>,
    ) -> Result<Step, RpcError> {
        let Some((kind, after, pass)) = self.surplus.current() else {
            return Ok(Step::Idle);
        };
        // No copy goes because of others that may have vanished from their disks.
        if !leadership.is_all_compared(topology) {
            return Ok(Step::Idle);
        }
        let page = read(cluster, topology, move |tables| kind.page(tables, after)).await?;
        let uses = leadership.disk_uses(topology);
        let mut surplus: BTreeMap<NodeId, Vec<ReplicaId>> = BTreeMap::new();
        for (chunk, copies) in &page.chunks {
            let domain = |node| topology.nodes.get(&node).map(domain);
            let free_share = |disk| uses.get(&disk).map_or(0, free_share);
            let wanted = topology.attainable(chunk.copies);
            let is_hot = leadership.repairs.hot.lock().contains(chunk.attempt);
            let goes = |copy: &Copy| !is_hot || !copy.counts();
            for copy in redundancy::surplus(copies, wanted, domain, free_share).into_iter().filter(goes) {
                let replica = ReplicaId::new(chunk.attempt, copy.generation);
                surplus.entry(copy.node).or_default().push(replica);
            }
        }
        for (node, replicas) in surplus {
            drop_surplus(cluster, leadership, node, &replicas).await?;
        }
        *pass = page.next;
        Ok(Step::More)
    }
}

/// Finds the versions that hold chunks which cannot be read, once all chunks that may lack copies were looked at.
async fn find_damaged(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let unreadable = leadership.repairs.queue.lock().unreadable();
    if unreadable == leadership.repairs.findings.lock().unreadable {
        return Ok(());
    }
    let chunks = unreadable.clone();
    let damaged = cluster.scan_local(move |tables| manifest::holders_of(tables, &chunks, DAMAGED_MAX)).await?;
    if !unreadable.is_empty() {
        tracing::error!(
            chunks = unreadable.len(),
            versions = damaged.len(),
            "chunks have no copy that can be read: `dbfs heal status --files` names their files"
        );
    }
    let mut findings = leadership.repairs.findings.lock();
    (findings.unreadable, findings.damaged) = (unreadable, damaged.into_iter().collect());
    Ok(())
}

/// Ends the copies whose nodes fell silent, and takes over those that an earlier leader planned. Returns whether it has ended
/// any.
async fn settle_leases(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
) -> Result<bool, RpcError> {
    let now = cluster.clock.now();
    let expired = leadership.repairs.queue.lock().expired(now);
    let has_ended = !expired.is_empty();
    for (node, copies) in expired {
        tracing::warn!(%node, copies = copies.len(), "a node does not report the copies that it makes");
        end_copies(cluster, leadership, node, &[], &copies).await?;
    }
    leadership.repairs.queue.lock().begin_adoption();
    if !cluster.overview.current().await?.has_copies_in_progress {
        return Ok(has_ended);
    }
    let writing = read(cluster, topology, |tables| replica::attempts_being_written(tables, PAGE)).await?;
    let mut queue = leadership.repairs.queue.lock();
    for (chunk, copies) in writing.chunks {
        for copy in copies.iter().filter(|copy| copy.state == Replica::Writing) {
            queue.adopt(
                ReplicaId::new(chunk.attempt, copy.generation),
                copy.node,
                lack(topology, &copies, chunk.copies, chunk.length),
                now,
            );
        }
    }
    Ok(has_ended)
}

/// Looks at the chunks of a page, and adds those that lack copies to the queue.
async fn look(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    page: impl FnOnce(&Connection) -> rusqlite::Result<Vec<AttemptId>> + Send + 'static,
) -> Result<Pass, RpcError> {
    let page = read(cluster, topology, page).await?;
    let (mut queue, now) = (leadership.repairs.queue.lock(), cluster.clock.now());
    for (chunk, copies) in &page.chunks {
        let lack = lack(topology, copies, chunk.copies, chunk.length);
        if lack.missing > 0 {
            queue.add(chunk.attempt, lack, now);
        }
    }
    Ok(page.next)
}

/// Reads the chunks of a page with their copies, except those that nothing names any more.
pub(super) async fn read(
    cluster: &Cluster,
    topology: &Arc<ClusterTopology>,
    page: impl FnOnce(&Connection) -> rusqlite::Result<Vec<AttemptId>> + Send + 'static,
) -> Result<Page, RpcError> {
    let topology = Arc::clone(topology);
    cluster
        .scan_local(move |tables| {
            let attempts = page(tables)?;
            let next = match attempts.len() < PAGE as usize {
                true => Pass::Done,
                false => Pass::After(attempts.last().copied()),
            };
            let mut chunks = Vec::with_capacity(attempts.len());
            for attempt in attempts {
                if let Some(found) = with_copies(tables, &topology, attempt)? {
                    chunks.push(found);
                }
            }
            Ok(Page { chunks, next })
        })
        .await
}
