//! Prints the settings and the status of stores.

use client::kv::{DroppedStore, ReplicaInfo, ShardInfo, StoreInfo, StoreState, StoreSummary};
use common::units::ByteCount;

use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::output::human;

pub(super) fn list(console: &Console, stores: &[StoreInfo]) -> Result<(), Failure> {
    let row = |store: &StoreInfo| {
        vec![
            console.name_out(&store.name),
            state(console, store.state),
            layout(store.shards.len() as u64, store.replicas),
            keys(store.keys, store.usage_known),
            usage(store),
            console.name_out(&store.owner),
            console.name_out(&store.cluster),
        ]
    };
    let header = ["STORE", "STATE", "LAYOUT", "KEYS", "USED", "OWNER", "CLUSTER"];
    console.list(&header, stores, row)
}

pub(super) fn list_dropped(console: &Console, stores: &[DroppedStore]) -> Result<(), Failure> {
    let row = |dropped: &DroppedStore| {
        let store = &dropped.store;
        let due = dropped.due_in.map(|left| format!("purged in {}", human::span(left)));
        vec![
            console.name_out(&store.name),
            format!("{:016x}", dropped.id),
            state(console, store.state),
            keys(store.keys, store.usage_known),
            size(store.bytes, store.usage_known),
            console.name_out(if store.owner.is_empty() { "-" } else { &store.owner }),
            format!("{} ago", human::span(dropped.dropped_ago)),
            due.unwrap_or_else(|| "kept during the recovery".to_owned()),
        ]
    };
    let header = ["STORE", "ID", "STATE", "KEYS", "USED", "OWNER", "DROPPED", "DUE"];
    console.list(&header, stores, row)
}

/// Prints a store without its shards.
pub(super) fn summary(console: &Console, store: &StoreInfo) -> Result<(), Failure> {
    if console.is_json() {
        return console.document(store);
    }
    let (name, layout) = (console.name_out(&store.name), layout(store.shards.len() as u64, store.replicas));
    let (state, keys) = (state(console, store.state), keys(store.keys, store.usage_known));
    console.line(&format!("{name}  {state}  {layout}  {keys}  {}", usage(store)))
}

pub(super) fn info(console: &Console, store: &StoreInfo) -> Result<(), Failure> {
    summary(console, store)?;
    if console.is_json() {
        return Ok(());
    }
    console.line(&console.name_out(&format!("owner {}, cluster {}", store.owner, store.cluster)))?;
    if !store.resp.is_empty() {
        let tls = if store.resp_tls { "TLS" } else { "no TLS" };
        console.line(&console.name_out(&format!("Redis protocol ({tls}): {}", store.resp.join(" "))))?;
    }
    let row = |shard: &ShardInfo| {
        let replicas: Vec<String> = shard.replicas.iter().map(replica).collect();
        let (keys, bytes) = (keys(shard.keys, shard.usage_known), size(shard.bytes, shard.usage_known));
        let lost = if shard.lost { " (lost)" } else { "" };
        vec![format!("shard {}{lost}", shard.index), keys, bytes, human::plain(&replicas.join(", "))]
    };
    let rows: Vec<Vec<String>> = store.shards.iter().map(row).collect();
    console.table_with_header(&["SHARD", "KEYS", "USED", "REPLICAS"], &rows, &[])?;
    suggest_rebuild(console, store);
    Ok(())
}

pub(super) fn suggest_rebuild(console: &Console, store: &StoreInfo) {
    if store.shards.iter().any(|shard| shard.survivor.is_some()) {
        let name = console.name(&store.name);
        console
            .message(&format!("To rebuild lost shards from their surviving replicas, run `dbfs kv rebuild {name}`."));
    }
}

/// The table of stores in `dbfs status`.
pub(crate) fn status_lines(console: &Console, stores: &[StoreSummary], dropped: u64) -> Vec<String> {
    let row = |store: &StoreSummary| {
        vec![
            format!("  {}", console.name_out(&store.name)),
            state(console, store.state),
            layout(store.shards, store.replicas),
            keys(store.keys, store.usage_known),
            size(store.bytes, store.usage_known),
            console.name_out(&store.cluster),
        ]
    };
    let header = ["  STORE", "STATE", "LAYOUT", "KEYS", "USED", "CLUSTER"];
    let mut lines = console.format_table(&header, &stores.iter().map(row).collect::<Vec<_>>(), &[]);
    for store in stores.iter().filter(|store| store.state == StoreState::Lost) {
        let name = console.name_out(&store.name);
        lines.push(format!("  if a replica of {name} survives, `dbfs kv rebuild {name}` rebuilds its lost shards"));
    }
    if dropped > 0 {
        lines.push(format!(
            "  {} can be restored: see `dbfs kv list --dropped`",
            human::count(dropped, "dropped store")
        ));
    }
    lines
}

pub(super) fn layout(shards: u64, replicas: u32) -> String {
    format!("{}, {}", human::count(shards, "shard"), human::count(u64::from(replicas), "replica"))
}

fn state(console: &Console, state: StoreState) -> String {
    let word = human::word(&state);
    match state {
        StoreState::Healthy | StoreState::Starting => word,
        StoreState::Unavailable | StoreState::Lost => console.paint_out(Colour::Red, &word),
        _ => console.paint_out(Colour::Yellow, &word),
    }
}

fn keys(count: u64, is_known: bool) -> String {
    if is_known { human::count(count, "key") } else { "keys unknown".to_owned() }
}

fn size(bytes: u64, is_known: bool) -> String {
    if is_known { ByteCount::new(bytes).to_string() } else { "size unknown".to_owned() }
}

fn usage(store: &StoreInfo) -> String {
    let used = size(store.bytes, store.usage_known);
    store.quota.map_or_else(|| used.clone(), |quota| format!("{used} of {quota}"))
}

fn replica(replica: &ReplicaInfo) -> String {
    let leaving = if replica.leaving { " (leaving)" } else { "" };
    let error = if replica.error.is_empty() { String::new() } else { format!(" ({})", replica.error) };
    format!("{} {}{leaving}{error}", replica.node, human::word(&replica.state))
}
