//! The problems of key-value stores.

use super::{Health, Problem};
use crate::kv::{StoreState, StoreSummary};

pub(super) fn check(store: &StoreSummary, found: &mut Vec<Problem>) {
    // A store that is starting needs no attention. A missing cluster report is listed as a separate problem.
    if !matches!(store.state, StoreState::Degraded | StoreState::Unavailable) {
        return;
    }
    let kinds = [
        (store.unavailable_shards, Health::Unavailable, "has no leader"),
        (store.degraded_shards, Health::Degraded, "lacks a replica"),
    ];
    for (count, health, lack) in kinds.into_iter().filter(|(count, ..)| *count > 0) {
        let text = format!("store {} {lack} in {count} of {}", store.name, common::human::count(store.shards, "shard"));
        found.push(Problem::new(
            health,
            text,
            "start the nodes that are down: `dbfs kv info STORE` shows the replicas",
        ));
    }
}
