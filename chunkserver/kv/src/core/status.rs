//! Summarizes the reports of the nodes: as the status of each store, and as routing hints for the nodes.

use proto::backup::v1::Divergence;
use proto::kv::v1::{ReplicaState, ReplicaStatus, ShardStatus, StoreStatus};
use proto::kv_log::v1::{Placement, ReplicaPlacement, ShardPlacement};
use proto::nodes::v1::{KvDirectory, KvLostShard, KvNode, KvReplicaReport, KvReport};
use raft_server::backup::stored::shard_group;

use super::loss;
use super::nodes::{Availability, Nodes};

/// The status of all stores that are not purged.
pub fn of_stores(placements: &[Placement], nodes: &Nodes) -> Vec<StoreStatus> {
    let of_store = |placement: &Placement| {
        let definition = placement.definition.as_ref().filter(|_| !placement.shards.is_empty())?;
        let shards = placement.shards.iter().enumerate();
        Some(StoreStatus {
            store_id: definition.id,
            name: definition.name.clone(),
            replicas: definition.replicas,
            shards: shards.map(|(at, shard)| shard_status(shard, nodes, loss::is_lost(nodes, placement, at))).collect(),
            quota_bytes: definition.quota_bytes,
            unregistered: false,
            dropped: definition.dropped_millis.is_some(),
            resp: resp_nodes(nodes).map(|(_, report)| report.resp.clone()).collect(),
            resp_tls: resp_nodes(nodes).all(|(_, report)| report.resp_tls),
        })
    };
    placements.iter().filter_map(of_store).collect()
}

/// The unconfirmed divergences of all shards, according to the most advanced replica of each.
pub fn divergences(placements: &[Placement], nodes: &Nodes) -> Vec<Divergence> {
    let mut found = Vec::new();
    for placement in placements {
        let store = placement.definition.as_ref().map_or("", |store| &store.name);
        for (index, shard) in (0..).zip(&placement.shards) {
            let reports = shard.replicas.iter().filter_map(|replica| nodes.report_of(replica));
            let latest = nodes.leader_of(shard).or(reports.max_by_key(|it| (it.last_term, it.last_index)));
            for record in latest.iter().flat_map(|report| &report.divergences) {
                let node = record.name.rsplit_once('/').map_or("", |(node, _)| node);
                found.push(Divergence { group: shard_group(store, index), name: node.to_owned(), ..record.clone() });
            }
        }
    }
    found
}

pub fn directory(placements: &[Placement], nodes: &Nodes) -> KvDirectory {
    let shards = placements.iter().flat_map(|placement| &placement.shards);
    let describe = |(node_id, report): (u64, &KvReport)| KvNode {
        node_id,
        resp: report.resp.clone(),
        leaving: matches!(nodes.availability(node_id), Availability::Leaving | Availability::Gone),
    };
    KvDirectory {
        nodes: resp_nodes(nodes).map(describe).collect(),
        leaders: shards.filter_map(|shard| nodes.leader_of(shard)).map(|leader| leader.replica_id).collect(),
        lost: placements.iter().flat_map(|placement| lost_shards(placement, nodes)).collect(),
        confirmed_divergences: Vec::new(),
    }
}

fn lost_shards(placement: &Placement, nodes: &Nodes) -> impl Iterator<Item = KvLostShard> {
    let lost = placement.shards.iter().enumerate().filter(|(index, _)| loss::is_lost(nodes, placement, *index));
    lost.map(|(index, shard)| KvLostShard {
        store_id: placement.definition.as_ref().map_or(0, |store| store.id),
        shard: index as u32,
        founder: shard.founder,
        timeline: shard.timeline,
        has_survivor: loss::voters_known(nodes, shard).is_some(),
    })
}

fn resp_nodes(nodes: &Nodes) -> impl Iterator<Item = (u64, &KvReport)> {
    nodes.0.iter().filter_map(|(id, node)| Some((*id, node.report.as_ref().filter(|it| !it.resp.is_empty())?)))
}

fn shard_status(shard: &ShardPlacement, nodes: &Nodes, lost: bool) -> ShardStatus {
    let leader = nodes.leader_of(shard);
    let counted =
        leader.or_else(|| shard.replicas.iter().filter_map(|it| nodes.report_of(it)).max_by_key(|it| it.keys));
    let node_name =
        |replica: &ReplicaPlacement| nodes.0.get(&replica.node_id).map(|node| node.name.clone()).unwrap_or_default();
    let of_replica = |replica: &ReplicaPlacement| {
        let report = nodes.report_of(replica);
        // A live node reports a new replica only with its next heartbeat.
        let is_starting = report.is_none() && nodes.availability(replica.node_id) == Availability::Live;
        let is_empty = lost && report.is_some_and(|report| report.lacks_data);
        let unreachable =
            shard.replicas.iter().filter(|other| report.is_some_and(|it| it.unreachable_replicas.contains(&other.id)));
        ReplicaStatus {
            node_id: replica.node_id,
            node: node_name(replica),
            state: if is_starting { ReplicaState::Joining } else { state(report.filter(|_| !is_empty), leader) }.into(),
            leaving: replica.leaving,
            unreachable_nodes: unreachable.map(|other| other.node_id).collect(),
            error: match is_empty {
                true => "its data is missing or damaged".to_owned(),
                false => report.map(|report| report.error.clone()).unwrap_or_default(),
            },
        }
    };
    ShardStatus {
        replicas: shard.replicas.iter().map(of_replica).collect(),
        keys: counted.map_or(0, |report| report.keys),
        bytes: counted.map_or(0, |report| report.bytes),
        founded: shard.founded,
        lost,
        survivor: loss::find_survivor(nodes, shard).filter(|_| lost).map(node_name).unwrap_or_default(),
        unchecked: loss::find_unchecked(nodes, shard).into_iter().filter(|_| lost).map(node_name).collect(),
        founder: shard.founder,
    }
}

fn state(report: Option<&KvReplicaReport>, leader: Option<&KvReplicaReport>) -> ReplicaState {
    let Some(report) = report.filter(|report| report.error.is_empty()) else {
        return ReplicaState::Down;
    };
    let mut members = leader.iter().flat_map(|leader| &leader.members);
    if leader.is_some_and(|leader| leader.replica_id == report.replica_id) {
        ReplicaState::Leader
    } else if report.running && members.any(|it| it.replica_id == report.replica_id && it.voter && it.up_to_date) {
        ReplicaState::Follower
    } else {
        ReplicaState::Joining
    }
}
