//! The problems of key-value stores.

use super::{Health, Problem};
use crate::kv::{StoreState, StoreSummary};

const START_NODES: &str = "start the nodes that are down: `dbfs kv info STORE` shows the replicas";
const RESTORE: &str = "if a replica survives, run `dbfs kv rebuild STORE`; otherwise restore it with `dbfs backup \
                       restore DIR --kv STORE`, or empty its lost shards with `dbfs kv reset STORE`";
const REGAIN_LEADER: &str = "start the nodes that are down: `dbfs kv info STORE` shows the replicas; if they are \
                             destroyed, decommission them and run `dbfs kv rebuild STORE`";

pub(super) fn check(store: &StoreSummary, found: &mut Vec<Problem>) {
    if store.state == StoreState::Unregistered {
        let text = format!("store {} of cluster {} is unregistered, so nobody can use it", store.name, store.cluster);
        found.push(Problem::new(Health::Degraded, text, "register it with `dbfs kv adopt STORE`"));
    }
    // A store that is starting needs no attention. A missing cluster report is listed as a separate problem.
    if !matches!(store.state, StoreState::Degraded | StoreState::Unavailable | StoreState::Lost) {
        return;
    }
    let kinds = [
        (store.lost_shards, Health::Unavailable, "has lost its data", RESTORE),
        (
            store.unavailable_shards.saturating_sub(store.lost_shards),
            Health::Unavailable,
            "has no leader",
            REGAIN_LEADER,
        ),
        (store.degraded_shards, Health::Degraded, "lacks a replica", START_NODES),
    ];
    for (count, health, lack, fix) in kinds.into_iter().filter(|(count, ..)| *count > 0) {
        let text = format!("store {} {lack} in {count} of {}", store.name, common::human::count(store.shards, "shard"));
        found.push(Problem::new(health, text, fix));
    }
}
