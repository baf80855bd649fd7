//! The cluster's state, as reported to the names group and shown by `dbfs status`.

mod site;
mod uncertainty;

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{AttemptId, NodeId};
use common::lifecycle::Node;
use common::units::CHUNK_BYTES_MAX;
use prost::bytes::Bytes;
use proto::erasure::chunk_of;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::no_space;

use super::locations::node_state;
use crate::cluster::Cluster;
use crate::cluster::core::data_paths::DataPaths;
use crate::cluster::core::durability;
use crate::cluster::divergences;
use crate::cluster::duties;
use crate::cluster::kv_stores;
use crate::cluster::leadership::Leadership;
use crate::cluster::nodes::NodeReport;
use crate::cluster::publish::GENERATION;
use crate::cluster::repair::chunk_copies::refresh_damage_log;
use crate::cluster::repair::damage_log::DamageLog;
use crate::cluster::repair::findings::Findings;
use crate::cluster::repair::moves::Moves;
use crate::cluster::repair::repairs::RepairReport;
use crate::cluster::repair::{drain_obstacles, misplaced};
use crate::cluster::store::node::NodeRow;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::tiers;
use crate::disk_totals;

/// The state of the cluster as its leader knows it.
pub(crate) async fn build(cluster: &Cluster, leadership: &Leadership) -> Result<wire::ClusterStatus, RpcError> {
    refresh_damage_log(cluster, leadership).await?;
    let topology = cluster.topology.view().await?;
    let counted = cluster.overview.current().await?;
    let group = cluster.group.status();
    let refuses_because = write_refusal_reason(cluster, leadership, &topology);
    // Read the reports after calling `write_refusal_reason`. Otherwise they could be older than the reports that it
    // used, and the status could say that the cluster accepts files and yet show no disk space.
    let said = leadership.nodes.reports();
    let paths = leadership.nodes.paths();
    let RepairReport { findings, backlog, is_recovering, plan, damage, moves } =
        leadership.repairs.report(cluster.clock.now());
    let unknown_because = uncertainty::unreadable_unknown_because(&topology, &said, &paths, &findings, is_recovering);
    let lost = topology.disks.values().filter(|disk| uncertainty::is_unexamined(&topology, &findings, disk));
    let unexamined = lost.map(|disk| disk.replicas).max().unwrap_or(0);
    // Until the survey is complete this is an estimate, which counts a chunk once for each lost copy.
    let under_replicated = (backlog.chunks + findings.unseen).max(counted.short_chunks).max(unexamined);
    let misplaced_chunks = misplaced::count(leadership, &topology).map(|chunks| chunks.min(counted.chunks));
    let erasure = leadership.repairs.erasure_report(&counted, cluster.group.now());
    let status = wire::ClusterStatus {
        cluster_id: cluster.cluster_id().bytes().to_vec().into(),
        name: cluster.config.cluster.clone(),
        generation: GENERATION,
        recovery_unconfirmed: counted.recovery_unconfirmed,
        term: group.term,
        leader_node_id: Some(cluster.node_id().get()),
        nodes: nodes(cluster, &topology, &said, &paths, &findings),
        load: Some(total_load(&topology, &said)),
        durability: Some(new_upload_durability(cluster, &topology)),
        report_age_millis: Some(0),
        chunks: counted.chunks,
        under_replicated_chunks: under_replicated.min(counted.chunks),
        misplaced_chunks,
        uploads_open: counted.uploads_open,
        accepts_files: refuses_because.is_empty(),
        refuses_because,
        site: site::of_members(&group.members, &cluster.config.site),
        voters_wanted: cluster.group.voters_wanted() as u32,
        voters_configured: Some(cluster.config.voters),
        promises_two_failures: cluster.group.promises_two_failures(),
        automatic_durability: cluster.has_automatic_durability(),
        repair: Some(wire::RepairStatus {
            unreadable_unknown_because: unknown_because.unwrap_or_default(),
            misplaced_held_because: misplaced_held_because(misplaced_chunks, counted.rebalance_paused, &findings),
            blocked_disk_drains: blocked_disk_drains(&topology, &said, &findings),
            at_risk_chunks: backlog.at_risk.min(counted.chunks),
            left_bytes: backlog.bytes,
            copying: backlog.copying,
            bytes_per_second: backlog.rate,
            held_because: findings.held_because.unwrap_or_default(),
            needs_nodes: backlog.needs_nodes,
            unreadable_chunks: (findings.unreadable.len() as u64).min(counted.chunks),
            reclaim_held_because: reclaim_held_because(&topology),
            damaged_versions: findings.damaged.iter().map(|version| version.get()).collect(),
            contradictions: findings.contradictions,
            unreplicated_chunks: findings.unreplicated,
            plan,
            damage: Some(list_damaged_copies(cluster, &damage, &topology, &said, &findings.unreadable)),
        }),
        balance: Some(balance(&moves, &topology, &said)),
        scrub_paused: counted.scrub_paused,
        unreachable_supernodes: cluster.supernodes.unreachable(),
        erasure,
        tiers: tiers::report(cluster, leadership, &counted.tiering),
        stores: kv_stores::status(cluster, leadership, &topology),
        divergences: divergences::list(cluster, leadership, &topology),
        space: None,
        plans_single_replicas: cluster.planned_copies_min(leadership, &topology) == 1,
    };
    Ok(if cluster.expects_single_copies(&topology) { without_second_copies(status) } else { status })
}

/// Leaves out the deficits of chunks that have a good copy. Their replication factor applies once a node joins.
fn without_second_copies(mut status: wire::ClusterStatus) -> wire::ClusterStatus {
    if let Some(repair) = &mut status.repair {
        repair.plan.retain(|step| step.copies == 0);
        repair.at_risk_chunks = repair.plan.iter().map(|step| step.chunks).sum();
        repair.needs_nodes = false;
        status.under_replicated_chunks = repair.at_risk_chunks;
    }
    status
}

/// Lists the damaged copies. `unreadable` must be sorted.
fn list_damaged_copies(
    cluster: &Cluster,
    log: &DamageLog,
    topology: &ClusterTopology,
    said: &BTreeMap<NodeId, NodeReport>,
    unreadable: &[AttemptId],
) -> wire::DamageReport {
    let now = cluster.clock.now();
    let copies = log.findings.iter().map(|finding| {
        let row = topology.disks.get(&finding.disk);
        let node = row.and_then(|row| topology.nodes.get(&row.node));
        let disk = row.and_then(|row| said.get(&row.node)?.disk(row.id));
        let state = if finding.is_repaired {
            wire::DamageState::Repaired
        } else if unreadable.binary_search(&chunk_of(finding.replica.attempt())).is_ok() {
            wire::DamageState::Unreadable
        } else {
            wire::DamageState::Waiting
        };
        wire::DamagedCopy {
            node: node.map(|node| node.name.clone()).unwrap_or_default(),
            disk: disk.map(|disk| disk.path.clone()).unwrap_or_default(),
            version: finding.version.get(),
            index: finding.index,
            state: state.into(),
            age_millis: millis(now.since(finding.since)),
        }
    });
    wire::DamageReport { copies: copies.collect(), incomplete: log.is_incomplete }
}

/// Returns why misplaced chunks (which could span more zones or hosts) are not being moved, or an empty string.
fn misplaced_held_because(misplaced_chunks: Option<u64>, is_paused: bool, findings: &Findings) -> String {
    let reason = match misplaced_chunks {
        None | Some(0) => "",
        Some(_) if findings.held_because.is_some() => "repair is suspended",
        Some(_) if is_paused => "rebalancing is paused",
        Some(_) if findings.misplaced_lack_room => "no running node in another zone or on another host has room",
        Some(_) => "",
    };
    reason.to_owned()
}

fn blocked_disk_drains(
    topology: &ClusterTopology,
    said: &BTreeMap<NodeId, NodeReport>,
    findings: &Findings,
) -> Vec<wire::BlockedDiskDrain> {
    let draining = topology.disks.values().filter(|disk| disk.drain_ordered);
    let blocked = draining.filter_map(|disk| {
        let reason = drain_obstacles::describe(findings, std::iter::once(disk))?;
        let path = said.get(&disk.node)?.disk(disk.id)?.path.clone();
        Some(wire::BlockedDiskDrain { node_id: disk.node.get(), path, reason })
    });
    blocked.collect()
}

/// Returns why reclamation is suspended on some or all nodes, or an empty string if it is not.
fn reclaim_held_because(topology: &ClusterTopology) -> String {
    let reporting = topology.nodes.values().filter(|row| row.holds_reclaim());
    let names: Vec<&str> = reporting.map(|row| row.name.as_str()).collect();
    match names[..] {
        [] => String::new(),
        [name] => {
            format!("node {name} stores chunks that the cluster never planned, so nothing is dropped there")
        }
        _ => format!(
            "the nodes {} store chunks that the cluster never planned: its metadata was lost, so nothing is dropped",
            names.join(", ")
        ),
    }
}

fn balance(moves: &Moves, topology: &ClusterTopology, said: &BTreeMap<NodeId, NodeReport>) -> wire::BalanceStatus {
    let place = |disk: i64| {
        let row = topology.disks.get(&disk)?;
        let reported = said.get(&row.node)?.disk(row.id)?;
        Some((topology.nodes.get(&row.node)?.name.clone(), reported.path.clone()))
    };
    let mut flows: BTreeMap<(i64, i64), (u64, u64)> = BTreeMap::new();
    for one in moves.planned.values() {
        let flow = flows.entry((one.from, one.to)).or_default();
        *flow = (flow.0 + 1, flow.1 + one.length);
    }
    let flows = flows.into_iter().map(|((from, to), (chunks, bytes))| {
        let ((from_node, from_disk), (to_node, to_disk)) =
            (place(from).unwrap_or_default(), place(to).unwrap_or_default());
        wire::DiskMoves { from_node, from_disk, to_node, to_disk, chunks, bytes }
    });
    wire::BalanceStatus { moves: flows.collect(), ..moves.evenness.clone() }
}

/// Returns why this cluster accepts no new files, or an empty string if it does.
fn write_refusal_reason(cluster: &Cluster, leadership: &Leadership, topology: &ClusterTopology) -> String {
    if let Err(error) = cluster.check_formed() {
        return error.message;
    }
    if let Err(consensus::Error::Full { name, .. }) = cluster.group.check_space() {
        return no_space::node_metadata(&name);
    }
    let needed = cluster.planned_copies_min(leadership, topology);
    let candidates = leadership.nodes.candidates(topology);
    if candidates.len() + leadership.nodes.count_full(topology) < needed {
        return format!("only {} of the {needed} nodes that a chunk needs are writable", candidates.len());
    }
    let roomy = candidates.iter().filter(|one| one.free_bytes >= CHUNK_BYTES_MAX).count();
    if roomy < needed {
        return no_space::CHUNK_DISKS.to_owned();
    }
    String::new()
}

/// Every node that is not gone, and every member of the group that is not recorded as a node yet.
fn nodes(
    cluster: &Cluster,
    topology: &ClusterTopology,
    said: &BTreeMap<NodeId, NodeReport>,
    paths: &DataPaths,
    findings: &Findings,
) -> Vec<wire::NodeStatus> {
    let (group, reach) = (cluster.group.status(), cluster.group.reach());
    let now = cluster.clock.now();
    let recorded = topology.nodes.values().filter(|row| row.state != Node::Gone).cloned();
    let unknown = group.members.iter().filter(|member| !topology.nodes.contains_key(&member.node_id));
    let shown = recorded.chain(unknown.map(NodeRow::joining)).map(|row| {
        let (reach, said) = (reach.get(&row.node), said.get(&row.node));
        let node = row.node;
        let needed_because =
            if row.drain_ordered { needed_because(cluster, topology, &row, findings) } else { String::new() };
        let faults = cluster.group.member_faults(node);
        let member = wire::GroupMember {
            node_id: row.node.get(),
            name: row.name,
            control: row.control,
            data: row.data,
            site: String::new(),
            zone: row.zone,
            host: row.host,
            voter: group.member(row.node).is_some_and(|member| member.voter),
            state: reach.map_or(wire::MemberState::Unspecified, |reach| reach.condition.into()).into(),
            silent_millis: reach.map(|reach| millis(reach.silent_for)),
            lag_entries: reach.and_then(|reach| reach.lag_entries),
            public_keys: group.member(row.node).map_or_else(Vec::new, public_keys),
            vote_policy: group.member(row.node).map_or(0, |member| member.vote_policy.into()),
            needed_because: String::new(),
            unreachable_members: faults.unreachable.iter().map(|node| node.get()).collect(),
            disk_stalled: faults.disk_stalled,
            disk_full: cluster.group.is_short_of_space(node),
            calls_leader: faults.is_calling,
        };
        wire::NodeStatus {
            unreachable_data_nodes: paths.broken.get(&node).into_iter().flatten().map(|to| to.get()).collect(),
            data_unreachable: paths.unreachable.contains(&node),
            arbiter: is_arbiter(cluster, topology, node, said),
            member: Some(member),
            state: node_state(row.state).into(),
            load: said.map(|said| said.load),
            heartbeat_age_millis: said.map(|said| millis(now.since(said.at))),
            disks: said.map(|said| disks(topology, row.node, said)).unwrap_or_default(),
            copies: topology.assigned_replicas(node),
            needed_because,
            encrypted: said.is_some_and(|said| said.is_encrypted),
        }
    });
    shown.collect()
}

/// A node whose disks are all offline may have none in the log either, but it reports them.
fn is_arbiter(cluster: &Cluster, topology: &ClusterTopology, node: NodeId, said: Option<&NodeReport>) -> bool {
    cluster.has_automatic_durability()
        && topology.nodes.contains_key(&node)
        && !topology.has_disks(node)
        && said.is_none_or(|said| said.disks.is_empty())
}

/// Returns the node's reported disks, each with its drain flag and replica count from the log.
fn disks(topology: &ClusterTopology, node: NodeId, said: &NodeReport) -> Vec<wire::DiskStatus> {
    let with_log = |disk: &wire::DiskStatus| {
        let row = topology.disks_of(node).find(|row| disk.disk_id == row.id.bytes()[..]);
        let (draining, copies) = row.map_or((false, 0), |row| (row.drain_ordered, row.replicas));
        wire::DiskStatus { draining, copies, ..disk.clone() }
    };
    said.disks.iter().map(with_log).collect()
}

/// Returns why a draining node cannot be switched off yet, or an empty string if it can.
fn needed_because(cluster: &Cluster, topology: &ClusterTopology, row: &NodeRow, findings: &Findings) -> String {
    let reason = duties::of_node(cluster, topology, row.node).needed_because();
    if let (Some(reason), Some(obstacles)) = (&reason, drain_obstacles::describe(findings, topology.disks_of(row.node)))
    {
        return format!("{reason}; blocked: {obstacles}");
    }
    // The node may be switched off only once its state `Drained` is committed.
    let is_drained = row.state == Node::Drained;
    reason.unwrap_or_else(|| if is_drained { String::new() } else { format!("it is {}", row.state) })
}

fn public_keys(member: &consensus::Member) -> Vec<Bytes> {
    member.public_keys.iter().map(|key| Bytes::copy_from_slice(key.bytes())).collect()
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Sums space and in-flight bytes, and averages CPU and memory, over the nodes that accept new data.
fn total_load(topology: &ClusterTopology, said: &BTreeMap<NodeId, NodeReport>) -> wire::Load {
    let chosen = topology.nodes.values().filter(|row| row.state.may_be_chosen());
    // The disks of a node that lacks a master key would count as full, and could make the whole cluster look full.
    let has_key = |said: &&NodeReport| said.disks.iter().all(|disk| disk.refuses_because != proto::no_key::NODE);
    let reports: Vec<&NodeReport> = chosen.filter_map(|row| said.get(&row.node)).filter(has_key).collect();
    let loads: Vec<wire::Load> = reports.iter().map(|said| said.load).collect();
    let space = disk_totals::sum(reports.iter().flat_map(|said| &said.disks).map(disk_totals::from_status));
    let count = u32::try_from(loads.len()).unwrap_or(u32::MAX).max(1);
    let sum = |field: fn(&wire::Load) -> u64| loads.iter().map(field).fold(0, u64::saturating_add);
    let mean = |field: fn(&wire::Load) -> u32| loads.iter().map(field).fold(0, u32::saturating_add) / count;
    wire::Load {
        cpu_permille: mean(|load| load.cpu_permille),
        memory_permille: mean(|load| load.memory_permille),
        capacity_bytes: space.capacity_bytes,
        used_bytes: sum(|load| load.used_bytes),
        free_bytes: space.free_bytes,
        in_flight_bytes: sum(|load| load.in_flight_bytes),
        requests_queued: sum(|load| load.requests_queued),
        cache_bytes: sum(|load| load.cache_bytes),
        cache_bytes_max: sum(|load| load.cache_bytes_max),
        reserved_bytes: sum(|load| load.reserved_bytes),
    }
}

/// The durability that a new upload would get.
fn new_upload_durability(cluster: &Cluster, topology: &ClusterTopology) -> wire::Durability {
    // A node whose disks are all missing or draining adds no host and no zone.
    let live =
        topology.eligible_nodes().filter_map(|node| topology.nodes.get(&node)).filter(|row| row.state.may_be_chosen());
    let most = durability::of_nodes(live);
    wire::Durability {
        copies: most.copies.min(2),
        reduced: cluster.has_reduced_durability(topology),
        hosts: most.hosts.min(2),
        zones: most.zones.min(2),
    }
}
