//! `CLUSTER`: presents a store as a Redis Cluster whose primaries are the leaders of its shards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use futures::future::join_all;
use proto::kv::v1::CountRequest;
use proto::kv::{SLOTS, slot_of, slots_of};

use super::reply::{Outcome, Reply, keyword, quote};
use crate::merging::Caller;
use crate::node::{Node, RespNode};

/// How long a shard on other nodes may take to show that it works.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The first and last slot of a shard, and its nodes with the primary first.
type ShardRoute = ([u32; 2], Vec<RespNode>);

pub(super) async fn answer(node: &Node, caller: &Caller, subcommand: &[u8], arguments: &[Bytes]) -> Outcome {
    let shards = assign_roles(node.routes(&caller.access.store));
    Ok(match (keyword(subcommand).as_str(), arguments) {
        ("slots", []) => Reply::Array(shards.iter().map(describe_slots).collect()),
        ("shards", []) => Reply::Array(shards.iter().map(describe_shard).collect()),
        ("nodes", []) => Reply::text(node_lines(&shards).concat()),
        ("info", []) => {
            let failed = count_failed_slots(node, caller).await;
            Reply::text(format!(
                "cluster_state:{}\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{}\r\ncluster_slots_pfail:0\r\n\
                 cluster_slots_fail:{failed}\r\ncluster_known_nodes:{}\r\ncluster_size:{}\r\n",
                if failed == 0 { "ok" } else { "fail" },
                SLOTS - failed,
                node_lines(&shards).len(),
                shards.len()
            ))
        }
        ("myid", []) => Reply::text(redis_id(node.cluster.node_id())),
        ("keyslot", [key]) => Reply::number(slot_of(key)),
        _ => return Err(Reply::error(format!("unsupported subcommand or arguments: CLUSTER {}", quote(subcommand)))),
    })
}

/// The number of hash slots whose shards have no leader. Shards on other nodes are probed, because the hints about them
/// stay unchanged while the cluster has no leader.
pub(super) async fn count_failed_slots(node: &Node, caller: &Caller) -> u32 {
    let store = &caller.access.store;
    let failed_slots = |shard: u32| async move {
        let works = match store.shard(shard) {
            Ok(view) if view.local.as_ref().and_then(|replica| replica.shard()).is_some_and(|it| it.sees_quorum()) => {
                true
            }
            Ok(view) => {
                let probe = node.count(CountRequest { target: Some(caller.target.clone()), shard });
                match node.seams.clock.timeout(PROBE_TIMEOUT, probe).await {
                    Some(Err(error)) if error.kind == Kind::Denied => {
                        view.local.is_none() && node.leader_of(view).is_some()
                    }
                    outcome => outcome.is_some_and(|counted| counted.is_ok()),
                }
            }
            Err(_) => false,
        };
        if works { 0 } else { slots_of(shard, store.definition.shards).count() as u32 }
    };
    join_all((0..store.definition.shards).map(failed_slots)).await.into_iter().sum()
}

/// Gives each node one role, as in Redis Cluster: the primary of any shard is no replica of another. node-redis closes
/// its connection to a primary that it also finds among the replicas.
fn assign_roles(routes: Vec<Vec<RespNode>>) -> Vec<ShardRoute> {
    let primaries = BTreeSet::from_iter(routes.iter().filter_map(|nodes| Some(nodes.first()?.node_id)));
    let shards = routes.len() as u32;
    let of_shard = |(shard, nodes): (u32, Vec<RespNode>)| {
        let (slots, ranked) = (slots_of(shard, shards), nodes.into_iter().enumerate());
        let listed = ranked.filter(|(rank, node)| *rank == 0 || !primaries.contains(&node.node_id));
        ([*slots.start(), *slots.end()], listed.map(|(_, node)| node).collect())
    };
    (0..).zip(routes).map(of_shard).collect()
}

fn redis_id(node_id: u64) -> String {
    format!("{node_id:040x}")
}

fn host_and_port(node: &RespNode) -> (&str, u16) {
    let (host, port) = common::address::parse(&node.address).unwrap_or_default();
    (host.trim_matches(['[', ']']), port)
}

fn describe_slots((slots, nodes): &ShardRoute) -> Reply {
    let describe = |node: &RespNode| {
        let (host, port) = host_and_port(node);
        Reply::Array(vec![Reply::text(host), Reply::number(port), Reply::text(redis_id(node.node_id))])
    };
    Reply::Array(slots.map(Reply::number).into_iter().chain(nodes.iter().map(describe)).collect())
}

fn describe_shard((slots, nodes): &ShardRoute) -> Reply {
    let describe = |(rank, node): (usize, &RespNode)| {
        let (host, port) = host_and_port(node);
        Reply::Map(vec![
            ("id", Reply::text(redis_id(node.node_id))),
            ("port", Reply::number(port)),
            ("ip", Reply::text(host)),
            ("endpoint", Reply::text(host)),
            ("role", Reply::text(if rank == 0 { "master" } else { "replica" })),
            ("replication-offset", Reply::Integer(0)),
            ("health", Reply::text("online")),
        ])
    };
    let nodes = nodes.iter().enumerate().map(describe).collect();
    Reply::Map(vec![("slots", Reply::Array(slots.map(Reply::number).into())), ("nodes", Reply::Array(nodes))])
}

/// The `CLUSTER NODES` format gives a replica one primary, so only its first shard counts.
fn node_lines(shards: &[ShardRoute]) -> Vec<String> {
    let mut lines = BTreeMap::new();
    for ([first, last], nodes) in shards {
        for (rank, node) in nodes.iter().enumerate() {
            let line = lines.entry(node.node_id).or_insert_with(|| {
                let ((host, port), myself) = (host_and_port(node), if node.is_local { "myself," } else { "" });
                let primary = nodes.first().filter(|_| rank > 0);
                let role = primary.map_or("master -".to_owned(), |it| format!("slave {}", redis_id(it.node_id)));
                format!("{} {host}:{port}@0 {myself}{role} 0 0 {} connected", redis_id(node.node_id), node.node_id)
            });
            if rank == 0 {
                line.push_str(&format!(" {first}-{last}"));
            }
        }
    }
    lines.into_values().map(|line| line + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_node_is_both_a_primary_and_a_replica() {
        let node = |node_id| RespNode { node_id, address: format!("host:{node_id}"), is_local: false };
        let assign = |shards: &[[u64; 3]]| assign_roles(shards.iter().map(|ids| ids.map(node).into()).collect());
        let ids = |shards: &[[u64; 3]]| {
            Vec::from_iter(assign(shards).iter().map(|(_, nodes)| Vec::from_iter(nodes.iter().map(|it| it.node_id))))
        };
        assert_eq!(ids(&[[2, 1, 3]]), [[2, 1, 3]]);
        assert_eq!(ids(&[[1, 2, 3], [2, 1, 3]]), [[1, 3], [2, 3]]);
        assert_eq!(ids(&[[1, 2, 3], [2, 1, 3], [3, 1, 2], [1, 2, 3]]), [[1], [2], [3], [1]]);
        let lines = node_lines(&assign(&[[1, 2, 3], [2, 1, 3]]));
        assert!(lines[1].ends_with(" host:2@0 master - 0 0 2 connected 8192-16383\n"), "{lines:?}");
        assert!(lines[2].ends_with(&format!(" slave {} 0 0 3 connected\n", redis_id(1))), "{lines:?}");
    }
}
