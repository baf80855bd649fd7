//! `ReportInventory`: a node lists part of a disk's replicas. The reply names the listed replicas that are known to be
//! dead (no version can use them), and the recorded replicas that are missing from the list. It also says how many
//! replicas need not be reported again.
//!
//! Invariant (P6): the leader never decides from possibly stale local state. It uses a linearizable read, which
//! includes everything acknowledged before the request. The leader skips attempts that may be in flight: attempts of
//! uploads that exist only in its memory, and attempts planned by a later leader. A newly elected leader also skips the
//! attempts of uploads that existed only in an earlier leader's memory. The clients of those uploads may still be
//! looking for the new leader.
//!
//! If a node reports an upload number that was never assigned, reclamation on that node is suspended until an operator
//! intervenes. If a second node also reports an unassigned number, reclamation is suspended on all nodes.

mod ranges;

use std::collections::BTreeSet;
use std::sync::Arc;

use common::error::Kind;
use common::ids::{AttemptId, ClusterUploadSeq, DiskId, Epoch, NodeId, ReplicaId, VersionId};
use common::lifecycle::{Node, Replica, Upload, Version};
use common::time::{ClusterTime, Instant};
use prost::bytes::Bytes;
use proto::COPIES_DEFAULT;
use proto::cluster_log::v1::{self as log, command::Command as C};
use proto::erasure::chunk_of;
use proto::error::{ErrorCode, RpcError};
use proto::nodes::v1 as wire;
use raft_server::recovery;
use rusqlite::Connection;

use super::heartbeat::check_process;
use super::{examination, strays};
use crate::cluster::Cluster;
use crate::cluster::core::orphans::{self, AttemptVerdict, Item, RecordedUpload};
use crate::cluster::core::redundancy::has_enough;
use crate::cluster::core::strays::StrayReplica;
use crate::cluster::core::verifications::{PlannedDrop, Purpose};
use crate::cluster::leadership::Leadership;
use crate::cluster::repair::chunk_copies::suspect_copies;
use crate::cluster::store::node::UnplannedChunks;
use crate::cluster::store::replica::{self, ReplicaRow};
use crate::cluster::store::safeguard::{self, Target};
use crate::cluster::store::stripe::lacks_fragments;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::upload::{self, UploadRow};
use crate::cluster::store::{chunk, counter, disk, remaining, version};
use crate::id_list;

/// Limit on items in one request.
pub(crate) const ITEMS_PER_REQUEST_MAX: usize = 10_000;
/// Limit on the recorded replicas that the leader reads for the range of one request.
const RECORDED_MAX: u32 = 20_000;

#[derive(Default)]
struct InventoryVerdict {
    /// Unrecorded replicas from before a rebuild of the group.
    adopted: Vec<ReplicaId>,
    /// Replicas whose seals may have been lost in that rebuild.
    strays: BTreeSet<ReplicaId>,
    /// Whether the rebuild was confirmed without these strays.
    has_late_strays: bool,
    dead: Vec<ReplicaId>,
    /// Unrecorded replicas whose chunks have enough recorded ones.
    surplus: Vec<PlannedDrop<ReplicaId>>,
    beyond: Vec<ReplicaId>,
    /// Number of replicas that need not be reported again: their chunks are recorded, so only a drop order can remove
    /// them.
    settled: u64,
    /// Replicas that the log records in this range but the node does not list.
    missing: Vec<ReplicaId>,
}

impl InventoryVerdict {
    /// Adds the surplus replicas whose remaining copies are verified to the dead ones. Returns whether others wait.
    fn confirm_surplus(&mut self, leadership: &Leadership, now: Instant) -> bool {
        let surplus = std::mem::take(&mut self.surplus);
        let count = surplus.len();
        let verified = leadership.repairs.confirm_drops(Purpose::Inventory, surplus, now);
        self.dead.extend(&verified);
        verified.len() < count
    }
}

/// The range of a disk's replicas that a request lists.
struct InventoryPage {
    node: NodeId,
    /// `None` if the request lists nothing.
    disk: Option<DiskId>,
    after: Option<ReplicaId>,
    through: Option<ReplicaId>,
    listed: BTreeSet<ReplicaId>,
    /// Whether dropping surplus replicas is suspended.
    is_held: bool,
    /// Whether all drops are suspended.
    is_reclaim_held: bool,
}

/// The replicas that the log records in a range of a disk.
struct RecordedReplicas {
    /// Replicas in any state.
    replicas: BTreeSet<ReplicaId>,
    /// `replicas` is complete up to this id. `None` means that it is complete to the end of the range.
    known_to: Option<ReplicaId>,
    /// Stored replicas that the node does not list. This list may be truncated.
    missing: Vec<ReplicaId>,
}

impl InventoryPage {
    fn from_request(request: &wire::InventoryRequest, is_held: bool, is_reclaim_held: bool) -> Self {
        let id = |bytes: &Bytes| ReplicaId::try_from(bytes.as_ref()).ok();
        Self {
            node: NodeId::new(request.node_id),
            disk: DiskId::try_from(request.disk_id.as_ref()).ok(),
            after: id(&request.after),
            through: id(&request.through),
            listed: request.items.iter().filter_map(|item| id(&item.replica)).collect(),
            is_held,
            is_reclaim_held,
        }
    }

    /// Returns the recorded replicas in this range, or `None` if the log does not know the disk.
    fn read_recorded(&self, tables: &Connection) -> rusqlite::Result<Option<RecordedReplicas>> {
        let disk = match self.disk {
            Some(id) => disk::find_present(tables, self.node, id)?,
            None => None,
        };
        let Some(disk) = disk else {
            return Ok(None);
        };
        let bounds = (self.after, self.through);
        let rows = replica::between(tables, disk, bounds, Replica::ALL, RECORDED_MAX)?;
        let is_cut = rows.len() == RECORDED_MAX as usize;
        // If replicas are missing, this query finds at least one despite its limit. The node lists fewer than
        // `RECORDED_MAX` replicas, so a result that reaches the limit contains at least one replica that the node did
        // not list.
        let stored = replica::between(tables, disk, bounds, &[Replica::Stored], RECORDED_MAX)?;
        let missing = stored.iter().map(ReplicaRow::id).filter(|id| !self.listed.contains(id));
        Ok(Some(RecordedReplicas {
            known_to: rows.last().filter(|_| is_cut).map(ReplicaRow::id),
            replicas: rows.iter().map(ReplicaRow::id).collect(),
            missing: missing.take(ITEMS_PER_REQUEST_MAX).collect(),
        }))
    }
}

impl RecordedReplicas {
    /// Whether `replica` is certainly not recorded on the disk.
    fn is_unrecorded(&self, replica: &ReplicaId) -> bool {
        !self.replicas.contains(replica) && self.known_to.is_none_or(|known_to| *replica < known_to)
    }
}

pub(crate) async fn report_inventory(
    cluster: Arc<Cluster>,
    request: wire::InventoryRequest,
) -> Result<wire::InventoryReply, RpcError> {
    let leadership = cluster.require_leadership()?;
    let invalid = |message: String| RpcError::new(Kind::Invalid, ErrorCode::Invalid, message);
    let node = NodeId::new(request.node_id);
    cluster.member(&request.cluster_id, node)?;
    if request.complete || !request.absent.is_empty() || !request.items.is_empty() {
        check_process(&leadership, node, &request.incarnation)?;
    }
    if request.items.len().max(request.absent.len()).max(request.ranges.len()) > ITEMS_PER_REQUEST_MAX {
        return Err(invalid(format!("at most {ITEMS_PER_REQUEST_MAX} items can be reported at once")));
    }
    if !request.ranges.is_empty() {
        return ranges::compare(&cluster, &leadership, &request).await;
    }
    if !request.absent.is_empty() {
        tracing::warn!(%node, replicas = request.absent.len(), "replicas have vanished from a node");
        suspect_copies(&cluster, &leadership, request.node_id, &request.absent).await?;
    }
    if request.complete {
        let disks = id_list::decode(&request.disk_ids).into_iter().collect();
        if leadership.nodes.mark_compared(node, &disks) {
            readmit_node(&cluster, &leadership, node).await?;
        }
    }
    let items = parse_items(&request);
    let topology = cluster.topology.view().await?;
    let is_held = leadership.repairs.is_held();
    let part =
        InventoryPage::from_request(&request, is_held, leadership.nodes.awaits_state_loss_confirmation(&topology));
    let undo = cluster.config.timings.mark_undo_window.as_millis();
    let now = cluster.group.now().as_millis();
    let before = ClusterTime::from_millis(now.saturating_sub(undo));
    // Take this snapshot before reading the tables. If an upload gets its row between the two reads, it still appears
    // in the snapshot, in the tables, or in both.
    let unrecorded = leadership.uploads.unrecorded();
    let epoch = leadership.epoch;
    // The epochs of a diverged history may be later than this one.
    let skipped_to = cluster.overview.current().await?.ids_skipped_to;
    let in_flight = move |replica: &ReplicaId, item: &Item| {
        (chunk_of(replica.attempt()).epoch() > epoch && item.number.get() >= skipped_to)
            || unrecorded.contains(&item.version.upload())
    };
    let items: Vec<(ReplicaId, Item)> = items.into_iter().filter(|(replica, item)| !in_flight(replica, item)).collect();
    // An upload that only the previous leader knew about can continue once its client has found this leader.
    let age = cluster.clock.now().since(leadership.since);
    let is_young = age < cluster.config.timings.mark_undo_window.get();
    let certain_from = if is_young { epoch } else { Epoch::default() };
    let mut judged = cluster.scan(move |connection| evaluate(connection, &items, &part, before, certain_from)).await?;
    let awaits_verification = judged.confirm_surplus(&leadership, cluster.clock.now());
    if judged.has_late_strays {
        examination::reopen(&cluster, &leadership).await?;
    }
    note_strays(&leadership, &request, &judged.strays);
    let describe = strays::exchange(&leadership, &request);
    if !judged.adopted.is_empty() {
        let replicas = id_list::encode(judged.adopted.into_iter().map(ReplicaId::to_bytes));
        let command = log::AdoptReplicas { node_id: request.node_id, disk_id: request.disk_id, replicas };
        cluster.commit(epoch, C::AdoptReplicas(command)).await?;
        leadership.repairs.request_survey();
    }
    if !judged.beyond.is_empty() {
        hold_reclaim(&cluster, leadership.epoch, node, &judged.beyond).await?;
    }
    if !judged.dead.is_empty() {
        tracing::info!(%node, replicas = judged.dead.len(), "ordered the node to drop replicas that are known dead");
        cluster.metrics.orphans.inc_by(judged.dead.len() as u64);
    }
    Ok(wire::InventoryReply {
        epoch: leadership.epoch.get(),
        drop_replicas: id_list::encode(judged.dead.into_iter().map(ReplicaId::to_bytes)),
        beyond_high_water: id_list::encode(judged.beyond.into_iter().map(ReplicaId::to_bytes)),
        settled: judged.settled,
        missing: id_list::encode(judged.missing.into_iter().map(ReplicaId::to_bytes)),
        equal_ranges: Vec::new(),
        awaits_verification,
        describe,
    })
}

fn note_strays(leadership: &Leadership, request: &wire::InventoryRequest, found: &BTreeSet<ReplicaId>) {
    let Some(disk) = DiskId::try_from(request.disk_id.as_ref()).ok().filter(|_| !found.is_empty()) else { return };
    let mut strays = leadership.strays.lock();
    for item in &request.items {
        if let Some(replica) = ReplicaId::try_from(item.replica.as_ref()).ok().filter(|it| found.contains(it)) {
            let (version, index, length) = (VersionId::new(item.version), item.index, item.length);
            strays.add(NodeId::new(request.node_id), disk, StrayReplica { replica, version, index, length });
        }
    }
}

/// Returns the items that can be parsed. The others are ignored.
fn parse_items(request: &wire::InventoryRequest) -> Vec<(ReplicaId, Item)> {
    let items: Vec<_> = request
        .items
        .iter()
        .filter_map(|item| {
            let replica = ReplicaId::try_from(item.replica.as_ref()).ok()?;
            // SQLite integers are signed, so no assigned number exceeds `i64::MAX`.
            if item.upload_number.max(item.version) > i64::MAX.unsigned_abs() {
                return None;
            }
            let number = ClusterUploadSeq::new(item.upload_number);
            let version = VersionId::new(item.version);
            Some((replica, Item { number, version }))
        })
        .collect();
    let left_out = request.items.len() - items.len();
    if left_out > 0 {
        tracing::warn!(node = request.node_id, left_out, "skipped inventory items that cannot be parsed");
    }
    items
}

fn describe_upload(connection: &Connection, row: &UploadRow) -> rusqlite::Result<RecordedUpload> {
    let version = row.upload.version();
    let found = if row.state == Upload::Sealed { version::find(connection, version)? } else { None };
    let is_unpublished = found.is_some_and(|found| matches!(found.state, Version::Sealed | Version::Refused));
    Ok(RecordedUpload { version, state: row.state, since: row.ended.unwrap_or(row.heard), is_unpublished })
}

fn evaluate(
    connection: &Connection,
    items: &[(ReplicaId, Item)],
    part: &InventoryPage,
    ended_before: ClusterTime,
    certain_from: Epoch,
) -> rusqlite::Result<InventoryVerdict> {
    let high_water = ClusterUploadSeq::new(counter::UPLOAD_NUMBER.get(connection)?);
    let mut judged = InventoryVerdict::default();
    let (timeline, is_unconfirmed) = (recovery::TIMELINE.get(connection)?, recovery::is_unconfirmed(connection)?);
    let skipped_to = recovery::IDS_SKIPPED_TO.get(connection)?;
    let keeps_strays = !safeguard::allows(connection, Target::Strays(part.disk))?;
    let attempts: BTreeSet<AttemptId> = items.iter().map(|(replica, _)| chunk_of(replica.attempt())).collect();
    let chunks = chunk::versions_of(connection, &attempts)?;
    let recorded = part.read_recorded(connection)?;
    let topology = ClusterTopology::read(connection)?;
    for (replica, item) in items {
        // A fragment shares the fate of its chunk.
        let attempt = chunk_of(replica.attempt());
        let (chunk, epoch) = (chunks.get(&attempt), attempt.epoch());
        let has_chunk = chunk.is_some();
        // The chunk's row names the version that the chunk was written for. If the item names the same version, there
        // is no need to look up the upload.
        let row = if chunk == Some(&item.version) { None } else { find_upload(connection, item)? };
        let known = row.map(|row| describe_upload(connection, &row)).transpose()?;
        let may_be_lost = epoch.get() < timeline || item.number.get() < skipped_to;
        if keeps_strays && !has_chunk && may_be_lost && item.number <= high_water {
            judged.strays.insert(*replica);
        }
        match orphans::evaluate(*item, has_chunk, known, high_water, ended_before) {
            // An unrecorded copy: its node was unavailable when the version was sealed.
            AttemptVerdict::Keep
                if has_chunk && recorded.as_ref().is_some_and(|recorded| recorded.is_unrecorded(replica)) =>
            {
                let is_old = may_be_lost && replica.generation().get() < timeline.max(skipped_to);
                if !(part.is_held || is_old && is_unconfirmed) && is_surplus(connection, &topology, attempt)? {
                    let remaining = remaining::copies(connection, &topology, attempt, &[])?;
                    judged.surplus.push(PlannedDrop { item: *replica, remaining });
                } else if is_old {
                    judged.adopted.push(*replica);
                }
            }
            AttemptVerdict::Keep => judged.settled += u64::from(has_chunk),
            AttemptVerdict::Dead if known.is_none() && epoch < certain_from => {}
            // The seal of this attempt may be among the log entries that were lost in the rebuild.
            AttemptVerdict::Dead if keeps_strays && may_be_lost => {}
            AttemptVerdict::Dead => judged.dead.push(*replica),
            AttemptVerdict::NeverPlanned => judged.beyond.push(*replica),
        }
    }
    judged.has_late_strays = !is_unconfirmed && !judged.strays.is_empty();
    let row = topology.nodes.get(&part.node);
    let is_doubted = !judged.beyond.is_empty() && row.is_none_or(|row| row.unplanned != UnplannedChunks::Accepted);
    if is_doubted || part.is_reclaim_held || !safeguard::allows(connection, Target::Replicas(part.node))? {
        judged.dead.clear();
        judged.surplus.clear();
    }
    match recorded {
        Some(recorded) => judged.missing = recorded.missing,
        // The leader does not know the disk yet, so no replica was compared with the log.
        None if part.disk.is_some() => judged.settled = 0,
        None => {}
    }
    Ok(judged)
}

/// Whether the recorded replicas or fragments of a chunk make an unrecorded one unnecessary.
fn is_surplus(tables: &Connection, topology: &ClusterTopology, attempt: AttemptId) -> rusqlite::Result<bool> {
    let copies = topology.copies(&replica::of_attempt(tables, attempt)?);
    let wanted = chunk::find(tables, attempt)?.map_or(COPIES_DEFAULT, |chunk| chunk.copies);
    Ok(has_enough(&copies, wanted.min(COPIES_DEFAULT)) && !lacks_fragments(tables, topology, attempt)?)
}

/// Returns the upload that `item` was written for. If a leader dies before it has committed an upload's number, the
/// upload may continue under a new number. The lookup therefore falls back to the upload id. The chunk must be kept
/// until the upload ends, because it may be the only copy of streamed data.
fn find_upload(connection: &Connection, item: &Item) -> rusqlite::Result<Option<UploadRow>> {
    match upload::find_by_number(connection, item.number)? {
        Some(row) => Ok(Some(row)),
        None => upload::find(connection, item.version.upload()),
    }
}

/// Readmits a node that was dead, after its disks have been compared with the log, so that its copies count again.
async fn readmit_node(cluster: &Cluster, leadership: &Leadership, node: NodeId) -> Result<(), RpcError> {
    let topology = cluster.topology.view().await?;
    if topology.nodes.get(&node).is_none_or(|row| row.state != Node::Joining) {
        return Ok(());
    }
    let moves = vec![log::MoveNode { node_id: node.get(), r#move: log::NodeMove::Admit.into() }];
    cluster.commit(leadership.epoch, C::MoveNodes(log::MoveNodes { moves })).await?;
    tracing::info!(%node, "the node is back, and its disks were compared");
    Ok(())
}

async fn hold_reclaim(cluster: &Cluster, epoch: Epoch, node: NodeId, beyond: &[ReplicaId]) -> Result<(), RpcError> {
    let topology = cluster.topology.view().await?;
    if topology.nodes.get(&node).is_none_or(|row| row.unplanned != UnplannedChunks::Nothing) {
        return Ok(());
    }
    let sample = beyond.first().map(ToString::to_string).unwrap_or_default();
    tracing::error!(%node, replicas = beyond.len(), sample,
        "a node stores replicas of uploads that this cluster never opened: drops on this node are suspended until an operator intervenes");
    cluster.commit(epoch, C::HoldReclaim(log::HoldReclaim { node_id: node.get() })).await.map(drop)
}
