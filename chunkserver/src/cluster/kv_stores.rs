//! The leader's part in key-value stores: it commits the placements that [`kv::core`] plans, and reports on them.
//!
//! Invariant (P6): a store is purged only if the supernodes list it as purged, never merely because it is missing
//! from their reply. A store that has existed is never created anew without an administrator's order (P14).

use std::collections::BTreeMap;

use common::lifecycle::Node;
use kv::core::nodes::{Availability, NodeView, Nodes};
use kv::core::placement::Planner;
use kv::core::{growth, loss};
use proto::backup::v1::ResetShards;
use proto::cluster_log::v1::command::Command as C;
use proto::error::RpcError;
use proto::kv::v1::{StoreDefinition, StoreStatus};
use proto::kv_log::v1::Placement;
use server::background::Step;

use super::handle::{Cluster, Leader};
use super::leadership::Leadership;
use super::store::node::NodeRow;
use super::store::topology::ClusterTopology;

/// The nodes with their recent reports.
pub(super) fn nodes(cluster: &Cluster, leadership: &Leadership, topology: &ClusterTopology) -> Nodes {
    if topology.stores.is_empty() {
        return Nodes::default();
    }
    all_nodes(cluster, leadership, topology)
}

/// The status of the stores. A store that is about to grow lacks replicas from the first report of the third node on.
pub(super) fn status(cluster: &Cluster, leadership: &Leadership, topology: &ClusterTopology) -> Vec<StoreStatus> {
    let nodes = nodes(cluster, leadership, topology);
    let mut stores = kv::core::status::of_stores(&topology.stores, &nodes);
    for store in &mut stores {
        if let Some(wanted) = leadership.store_replicas.lock().get(&store.store_id) {
            store.replicas = growth::replicas_for_now(&nodes, *wanted, Some(store.replicas));
        }
    }
    stores
}

fn all_nodes(cluster: &Cluster, leadership: &Leadership, topology: &ClusterTopology) -> Nodes {
    let (now, age_max) = (cluster.clock.now(), cluster.config.timings.suspect_after.get());
    let requires_keys = cluster.requires_encryption();
    let encrypts = |row: &NodeRow| leadership.nodes.report(row.node).is_some_and(|it| it.is_encrypted);
    let view = |row: &NodeRow| NodeView {
        name: row.name.clone(),
        host: row.host.clone(),
        zone: row.zone.clone(),
        availability: match row.state {
            Node::Gone => Availability::Gone,
            Node::Dead | Node::Draining | Node::Drained => Availability::Leaving,
            Node::Live | Node::Joining | Node::Suspect if row.drain_ordered => Availability::Leaving,
            Node::Joining | Node::Suspect => Availability::Uncertain,
            Node::Live if requires_keys && !encrypts(row) => Availability::Uncertain,
            Node::Live => Availability::Live,
        },
        report: leadership.nodes.report(row.node).filter(|it| now.since(it.at) <= age_max).and_then(|it| it.kv),
    };
    Nodes(topology.nodes.values().map(|row| (row.node.get(), view(row))).collect())
}

/// Places new stores, updates definitions and purges stores, as the supernodes have ordered. The stores in `earlier`
/// existed before a group was rebuilt.
pub(super) async fn apply_store_orders(
    cluster: &Cluster,
    leadership: &Leadership,
    mut wanted: Vec<StoreDefinition>,
    earlier: &[u64],
    dropped: Vec<u64>,
) -> Result<(), RpcError> {
    if cluster.has_automatic_durability() && !wanted.is_empty() {
        let topology = cluster.topology.current().await?;
        let nodes = all_nodes(cluster, leadership, &topology);
        *leadership.store_replicas.lock() = wanted.iter().map(|store| (store.id, store.replicas)).collect();
        for store in &mut wanted {
            let placed = topology.stores.iter().flat_map(|it| &it.definition).find(|it| it.id == store.id);
            store.replicas = growth::replicas_for_now(&nodes, store.replicas, placed.map(|it| it.replicas));
        }
    }
    if !(wanted.is_empty() && dropped.is_empty()) {
        let plan = |planner: &mut Planner<'_>, placements: &[Placement]| {
            let find = |id: u64| placements.iter().find(|it| store_id(it) == id).cloned();
            let follow = |definition: &StoreDefinition| match find(definition.id) {
                placed if earlier.contains(&definition.id) && placed.as_ref().is_none_or(|it| it.shards.is_empty()) => {
                    Some(planner.place_again(definition, placed))
                }
                Some(placed) => Some(Placement { definition: Some(definition.clone()), ..placed }),
                None => planner.place(definition),
            };
            let mut planned: Vec<Placement> = wanted.iter().filter_map(follow).collect();
            planned.extend(dropped.iter().filter_map(|id| find(*id)).map(|placed| planner.purge(placed)));
            planned
        };
        commit_plan(cluster, leadership, plan).await?;
    }
    // Acknowledge only the stores that are really gone. A drop has no effect if the store's placement changed after the
    // drop was planned. Such a drop stays unacknowledged, and is retried.
    let topology = cluster.topology.current().await?;
    let runs = |id: &u64| topology.stores.iter().any(|it| store_id(it) == *id && !it.shards.is_empty());
    *leadership.stores_dropped.lock() = dropped.into_iter().filter(|id| !runs(id)).collect();
    Ok(())
}

/// The loop that moves the replicas and leaders of shards. It also places the stores that only the nodes' disks know.
pub(super) async fn revise_placements(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    let topology = cluster.topology.view().await?;
    let nodes = all_nodes(&cluster, &leadership, &topology);
    let found = loss::unplaced(&nodes).filter_map(|(_, stored)| stored.definition.as_ref());
    let found: BTreeMap<u64, &StoreDefinition> = found.map(|definition| (definition.id, definition)).collect();
    if !(topology.stores.is_empty() && found.is_empty()) {
        let overview = cluster.overview.current().await?;
        let may_spread = !overview.rebalance_paused && !overview.recovery_unconfirmed;
        let full = topology.nodes.keys().filter(|node| cluster.group.is_short_of_space(**node));
        let full = full.map(|node| node.get()).collect();
        let plan = |planner: &mut Planner<'_>, placements: &[Placement]| {
            let mut planned = Vec::from_iter(placements.iter().map(|placement| planner.revise(placement.clone())));
            if may_spread {
                planner.spread(&mut planned, &full);
            }
            let forgotten = found.values().filter(|store| placements.iter().all(|it| store_id(it) != store.id));
            planned.extend(forgotten.map(|definition| planner.place_again(definition, None)));
            planned
        };
        commit_plan(&cluster, &leadership, plan).await?;
    }
    Ok(Step::Idle)
}

/// Rebuilds lost shards, or replaces them with empty ones.
pub(super) async fn reset(cluster: &Cluster, leadership: &Leadership, order: &ResetShards) -> Result<(), RpcError> {
    let plan = |planner: &mut Planner<'_>, placements: &[Placement]| {
        let placed = placements.iter().filter(|placement| store_id(placement) == order.store_id);
        let recover = |placement: &Placement| {
            if !order.rebuild.is_empty() {
                return planner.rebuild(placement.clone(), &order.rebuild);
            }
            // The supernodes send the time of the drop with the next heartbeat.
            let as_dropped = |(id, store)| StoreDefinition { id, dropped_millis: Some(0), ..store };
            let keep_in = order.keep_in.zip(placement.definition.clone()).map(as_dropped);
            planner.reset(placement.clone(), &order.shards, keep_in.as_ref())
        };
        placed.map(recover).collect()
    };
    commit_plan(cluster, leadership, plan).await
}

/// Commits each placement that `plan` returns, unless it equals the current placement.
async fn commit_plan(
    cluster: &Cluster,
    leadership: &Leadership,
    plan: impl FnOnce(&mut Planner<'_>, &[Placement]) -> Vec<Placement>,
) -> Result<(), RpcError> {
    let topology = cluster.topology.current().await?;
    let nodes = all_nodes(cluster, leadership, &topology);
    let delete_after = cluster.group.now() + cluster.config.timings.mark_undo_window.get();
    let mut new_id = || cluster.random.number().max(1);
    let planned =
        plan(&mut Planner::new(&nodes, &topology.stores, delete_after.as_millis(), &mut new_id), &topology.stores);
    for mut placement in planned.into_iter().filter(|placement| !topology.stores.contains(placement)) {
        placement.revision += 1;
        let (store, revision) = (placement.definition.clone().unwrap_or_default().name, placement.revision);
        cluster.commit(leadership.epoch, C::PlaceStore(placement)).await?;
        tracing::info!(store, revision, "changed the placement of a key-value store");
    }
    Ok(())
}

fn store_id(placement: &Placement) -> u64 {
    placement.definition.as_ref().map_or(0, |definition| definition.id)
}
