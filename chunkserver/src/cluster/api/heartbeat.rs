//! `Heartbeat`: a node reports its state. The leader replies with the cluster time, the current keys and the replicas
//! to drop.
//!
//! Invariant: the leader commits a heartbeat's changes (node state, tombstones, damaged copies) before it replies. A
//! node that received a reply therefore need not report those changes again (P4).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{DiskId, NodeId, ReplicaId, UploadId};
use common::lifecycle::Node;
use common::time::Instant;
use consensus::Member;
use proto::bulk::link::Outage;
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::command::Command as C;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as names;
use proto::nodes::v1 as wire;

use super::report_copies;
use crate::cluster::core::data_paths::{DiskWait, PathReport};
use crate::cluster::core::verifications::Purpose;
use crate::cluster::leadership::Leadership;
use crate::cluster::nodes::{HeartbeatOrigin, NodeReport};
use crate::cluster::repair::chunk_copies::suspect_copies;
use crate::cluster::repair::surplus::{record_verifications, verification_orders};
use crate::cluster::store::drop_order;
use crate::cluster::store::node::NodeRow;
use crate::cluster::store::remaining;
use crate::cluster::store::tiering;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::{Cluster, kv_stores};
use crate::data_plane::read::heat::HOT_CHUNKS_MAX;
use crate::id_list;

/// Limit on drop orders of each kind in one reply. The remaining orders follow in later replies.
const ORDERS_PER_REPLY_MAX: u32 = 4096;
/// Limit on tombstones, and on damaged copies, in one request.
pub(crate) const REPORTS_PER_REQUEST_MAX: usize = 8192;
/// Limit on broken links in one request. A node also reports recently retired nodes.
pub(crate) const BROKEN_LINKS_MAX: usize = 256;
/// Limit on disks of one node.
const DISKS_MAX: usize = 256;
/// Data-plane keys sent to a node: the current and the previous one.
const KEYS_SENT: usize = 2;

pub(crate) async fn heartbeat(
    cluster: Arc<Cluster>,
    request: wire::HeartbeatRequest,
) -> Result<wire::HeartbeatReply, RpcError> {
    let leadership = cluster.require_leadership()?;
    let node = NodeId::new(request.node_id);
    let member = cluster.member(&request.cluster_id, node)?;
    check_length(&request)?;
    // A heartbeat names no release, but the previous release is the first that sends this field.
    if request.received_bytes.is_none() {
        return Err(proto::release::refusal(&format!("node {}", member.name), None, "its cluster"));
    }
    if cluster.topology.view().await?.nodes.get(&node).is_some_and(|row| row.state == Node::Gone) {
        let message = format!("node {node} was permanently retired");
        return Err(RpcError::new(Kind::Denied, ErrorCode::NodeRetired, message)
            .hint("to use its machine again, start a new node with empty directories"));
    }
    cluster.guard_joins();
    let said = parse_report(&cluster, &member, &request);
    let disk_ids = said.disks.iter().filter_map(|disk| DiskId::try_from(disk.disk_id.as_ref()).ok());
    let disk_ids: BTreeSet<DiskId> = disk_ids.collect();
    let timings = &cluster.config.timings;
    let fence = timings.heartbeat_period.get().saturating_mul(3);
    match leadership.nodes.record_heartbeat(node, said, fence.min(timings.suspect_after.get())) {
        HeartbeatOrigin::Usual => {}
        HeartbeatOrigin::Restarted => tracing::info!(%node, "node restarted"),
        HeartbeatOrigin::Rival => return Err(duplicate_process_error(node)),
    }
    for (upload, bytes) in &request.stored_bytes {
        leadership.space.stored.add(UploadId::new(*upload), *bytes);
    }
    let topology = cluster.topology.view().await?;
    if has_node_changed(&topology, &member, &disk_ids) {
        commit_node_state(&cluster, &leadership, &member, &disk_ids).await?;
    }
    commit_replica_reports(&cluster, &leadership, &request).await?;
    record_verifications(&leadership, &topology, &request, cluster.clock.now());
    let directory = |_| {
        let confirmed_divergences = leadership.confirmed_divergences.lock().clone();
        let nodes = kv_stores::nodes(&cluster, &leadership, &topology);
        wire::KvDirectory { confirmed_divergences, ..kv::core::status::directory(&topology.stores, &nodes) }
    };
    Ok(wire::HeartbeatReply { kv: request.kv.map(directory), ..reply(&cluster, &leadership, node).await? })
}

fn duplicate_process_error(node: NodeId) -> RpcError {
    let message = format!(
        "another process is already running as node {node}: one of the two uses a copy of the other's data directory"
    );
    RpcError::new(Kind::Conflict, ErrorCode::SecondIncarnation, message)
        .hint("stop the copy; until then the refused process stores and serves nothing. To add a node, start it with an empty data directory")
}

/// Checks that `incarnation` is the process that sends the heartbeats of `node`. This rejects reports from a process
/// that runs on a copied data directory (P7).
pub(super) fn check_process(leadership: &Leadership, node: NodeId, incarnation: &[u8]) -> Result<(), RpcError> {
    match leadership.nodes.report(node) {
        Some(said) if said.incarnation == incarnation => Ok(()),
        Some(_) => Err(duplicate_process_error(node)),
        None => {
            let message = format!("the leader has not received a heartbeat from node {node} yet");
            Err(RpcError::new(Kind::Retry, ErrorCode::Starting, message))
        }
    }
}

fn check_length(request: &wire::HeartbeatRequest) -> Result<(), RpcError> {
    let reports = [
        &request.dropped_replicas,
        &request.suspect_replicas,
        &request.verified_replicas,
        &request.failed_verifications,
    ];
    let reports = reports.map(Vec::len).into_iter().max().unwrap_or(0);
    if request.disks.len() > DISKS_MAX
        || request.broken_links.len() > BROKEN_LINKS_MAX
        || request.hot_attempts.len() > HOT_CHUNKS_MAX
        || reports > REPORTS_PER_REQUEST_MAX
    {
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, "the heartbeat has too many entries"));
    }
    Ok(())
}

fn parse_report(cluster: &Cluster, member: &Member, request: &wire::HeartbeatRequest) -> NodeReport {
    let is_excluded = !request.encrypted && cluster.requires_encryption();
    let disks = request.disks.iter().cloned().map(|disk| names::DiskStatus {
        disk_id: disk.disk_id,
        path: disk.path,
        capacity_bytes: disk.capacity_bytes,
        used_bytes: disk.used_bytes,
        free_bytes: disk.free_bytes,
        refuses_because: if is_excluded { proto::no_key::NODE.to_owned() } else { disk.refuses_because },
        failing: disk.failing,
        read_micros: disk.read_micros,
        write_micros: disk.write_micros,
        sync_micros: disk.sync_micros,
        unverified_millis: disk.unverified_millis,
        file_system: disk.file_system,
        // Filled in later from the replicated state.
        draining: false,
        copies: 0,
    });
    let incarnation = request.incarnation.to_vec();
    let mut report =
        NodeReport::new(cluster.clock.now(), incarnation, request.load.unwrap_or_default(), disks.collect());
    let fresh = request.disks.iter().filter(|disk| disk.latency_is_fresh);
    report.kv.clone_from(&request.kv);
    report.received_bytes = request.received_bytes.unwrap_or_default();
    report.reclaiming_bytes = request.reclaiming_bytes;
    report.is_encrypted = request.encrypted;
    report.fresh_latencies = fresh.filter_map(|disk| DiskId::try_from(disk.disk_id.as_ref()).ok()).collect();
    report.paths = parse_paths(member, request, report.at);
    report
}

fn parse_paths(member: &Member, request: &wire::HeartbeatRequest, now: Instant) -> PathReport {
    let ago = |millis| Instant::new(now.since(Instant::default()).saturating_sub(Duration::from_millis(millis)));
    let outage = |link: &wire::BrokenLink| Outage { since: ago(link.age_millis), probed: ago(link.probe_age_millis) };
    let disks = request.disks.iter().filter_map(|disk| {
        let wait = DiskWait {
            waiting: Duration::from_millis(disk.waiting_millis),
            usual: Duration::from_micros(disk.write_micros.saturating_add(disk.sync_micros)),
            takes_writes: disk.refuses_because.is_empty(),
        };
        Some((DiskId::try_from(disk.disk_id.as_ref()).ok()?, wait))
    });
    PathReport {
        host: member.host.clone(),
        heard_since: now,
        heard_at: now,
        outages: request.broken_links.iter().map(|link| (NodeId::new(link.node_id), outage(link))).collect(),
        disks: disks.collect(),
    }
}

/// Whether the node differs from its committed row, or is back after it was suspect or dead.
fn has_node_changed(topology: &ClusterTopology, member: &Member, disks: &BTreeSet<DiskId>) -> bool {
    let Some(row) = topology.nodes.get(&member.node_id) else {
        return true;
    };
    let back = match row.state {
        Node::Suspect | Node::Dead => true,
        Node::Joining | Node::Live | Node::Draining | Node::Drained | Node::Gone => false,
    };
    let present = topology.disks_of(member.node_id).filter(|disk| disk.present);
    let present: BTreeSet<DiskId> = present.map(|disk| disk.id).collect();
    let NodeRow { state, changed, drain_ordered, unplanned, .. } = *row;
    let heard = NodeRow { state, changed, drain_ordered, unplanned, ..NodeRow::joining(member) };
    row.state != Node::Gone && (back || heard != *row || present != *disks)
}

async fn commit_node_state(
    cluster: &Cluster,
    leadership: &Leadership,
    member: &Member,
    disks: &BTreeSet<DiskId>,
) -> Result<(), RpcError> {
    let command = log::NodeSeen {
        node_id: member.node_id.get(),
        name: member.name.clone(),
        control: member.control.clone(),
        data: member.data.clone(),
        zone: member.zone.clone(),
        host: member.host.clone(),
        disk_ids: disks.iter().map(|id| id.bytes().to_vec().into()).collect(),
    };
    cluster.commit(leadership.epoch, C::NodeSeen(command)).await?;
    tracing::info!(node = %member.node_id, name = %member.name, disks = disks.len(), "recorded the node");
    Ok(())
}

/// Commits the drops that the node has completed and the damaged copies that it has found.
async fn commit_replica_reports(
    cluster: &Cluster,
    leadership: &Leadership,
    request: &wire::HeartbeatRequest,
) -> Result<(), RpcError> {
    let node = NodeId::new(request.node_id);
    let dropped = id_list::decode(&request.dropped_replicas);
    // Unused attempts of ended uploads have no rows, so their drops need no commit.
    let dropped = leadership.uploads.record_drops(node, dropped);
    if !dropped.is_empty() {
        let replicas = id_list::encode(dropped.into_iter().map(ReplicaId::to_bytes));
        let command = log::ChunksDropped { node_id: request.node_id, replicas };
        cluster.commit_reclaim(leadership.epoch, C::ChunksDropped(command)).await?;
    }
    leadership.tiers.lock().suspects.add(&request.unreadable_objects);
    leadership.repairs.record_hot(id_list::decode(&request.hot_attempts), cluster.clock.now());
    for replica in id_list::decode::<ReplicaId>(&request.verified_replicas) {
        leadership.repairs.mark_reader_report_verified(node, replica.attempt());
    }
    if !request.suspect_replicas.is_empty() {
        let lost = suspect_copies(cluster, leadership, request.node_id, &request.suspect_replicas).await?;
        for replica in id_list::decode::<ReplicaId>(&request.suspect_replicas) {
            leadership.repairs.forget_reader_report(node, replica.attempt());
        }
        if lost {
            tracing::warn!(
                node = request.node_id,
                copies = request.suspect_replicas.len(),
                "node reported damaged copies"
            );
        }
    }
    Ok(())
}

/// Returns the replicas that `node` must drop now.
async fn due_drops(
    cluster: &Cluster,
    leadership: &Leadership,
    topology: &Arc<ClusterTopology>,
    node: NodeId,
) -> Result<Vec<ReplicaId>, RpcError> {
    let leftovers = leadership.uploads.due_drops(node, cluster.clock.now(), ORDERS_PER_REPLY_MAX as usize);
    let has_orders = !leftovers.is_empty() || cluster.overview.current().await?.has_drop_orders;
    if !has_orders || leadership.nodes.awaits_state_loss_confirmation(topology) {
        return Ok(Vec::new());
    }
    let is_held = leadership.repairs.is_held();
    let surplus = (!is_held && leadership.nodes.knows_usable_copies(topology)).then(|| Arc::clone(topology));
    let now = cluster.group.now();
    let overview = cluster.overview.current().await?;
    let working_tiers = leadership.tiers.lock().working(&overview.tiering);
    let topology = Arc::clone(topology);
    let drops = cluster
        .read_local(move |connection| {
            let mut orders = Vec::new();
            for replica in drop_order::due(connection, node, surplus.as_deref(), now, ORDERS_PER_REPLY_MAX)? {
                // A chunk that was moved to a tier keeps its last replicas while that tier is failing or read-only, or
                // a recovery is unconfirmed.
                let record = tiering::chunks::find_with_record(connection, replica.attempt())?;
                orders.extend(record.is_none_or(|it| !it.moved || working_tiers.contains(&it.tier)).then_some(replica));
            }
            // Check the replicated state again before ordering a drop (P6).
            let unnamed = drop_order::unreferenced(connection, node, &leftovers)?;
            orders.extend(unnamed.into_iter().map(ReplicaId::first));
            remaining::after_orders(connection, &topology, node, orders)
        })
        .await?;
    Ok(leadership.repairs.confirm_drops(Purpose::Erase, drops, cluster.clock.now()))
}

async fn reply(cluster: &Cluster, leadership: &Leadership, node: NodeId) -> Result<wire::HeartbeatReply, RpcError> {
    let topology = leadership.nodes.with_doubtful_disks(cluster.topology.view().await?);
    let orders = due_drops(cluster, leadership, &topology, node).await?;
    let overview = cluster.overview.current().await?;
    let mut verify = report_copies::replicas_to_verify(cluster, leadership, node).await?;
    verify.extend(verification_orders(leadership, &topology, node, cluster.clock.now()));
    let draining = topology.disks_of(node).filter(|disk| disk.drain_ordered);
    let is_back = topology.nodes.get(&node).is_some_and(|row| row.state == Node::Joining);
    let rival_heard = leadership.nodes.take_duplicate_notice(node);
    let timings = &cluster.config.timings;
    let next_in = match cluster.group.is_idle() && !rival_heard {
        true => timings.idle_heartbeat_period(),
        false => timings.heartbeat_period.get(),
    };
    let paths = leadership.nodes.paths();
    Ok(wire::HeartbeatReply {
        kv: None,
        stalled_disks: id_list::encode(paths.stalled_disks.iter().map(|disk| *disk.bytes())),
        unreachable_nodes: paths.unreachable.iter().map(|node| node.get()).collect(),
        cluster_time_millis: cluster.group.now().as_millis(),
        epoch: leadership.epoch.get(),
        keys: overview
            .keys
            .iter()
            .take(KEYS_SENT)
            .map(|row| wire::DataPlaneKey { key_id: row.id.get(), key: row.secret.to_vec().into() })
            .collect(),
        drop_replicas: id_list::encode(orders.into_iter().map(ReplicaId::to_bytes)),
        nodes: endpoints(cluster, &topology),
        rival_heard,
        copies_wait: leadership.repairs.has_work_for(node, cluster.clock.now()),
        compare: is_back || leadership.nodes.report(node).is_some_and(|said| !said.is_compared),
        verify_replicas: id_list::encode(verify.into_iter().map(ReplicaId::to_bytes)),
        draining_disks: id_list::encode(draining.map(|disk| *disk.id.bytes())),
        scrub_paused: overview.scrub_paused,
        scrub_ordered_millis: overview.scrub_ordered.as_millis(),
        next_in_millis: u64::try_from(next_in.as_millis()).unwrap_or(u64::MAX),
    })
}

/// Addresses of all members of the group, except nodes that are gone.
fn endpoints(cluster: &Cluster, topology: &ClusterTopology) -> Vec<names::Endpoint> {
    let status = cluster.group.status();
    let is_gone = |node| topology.nodes.get(&node).is_some_and(|row| row.state == Node::Gone);
    let staying = status.members.iter().filter(|member| !is_gone(member.node_id));
    let endpoints = staying.map(|member| names::Endpoint {
        node_id: member.node_id.get(),
        control: member.control.clone(),
        data: member.data.clone(),
        leader: member.node_id == cluster.node_id(),
    });
    endpoints.collect()
}
