//! The key-value stores in `dbfs backup report` and `dbfs backup confirm`. Neither command changes a store.

use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use client::kv::StoreState;
use common::human::count;
use serde::Serialize;

#[derive(Default, Serialize)]
pub(super) struct StoreFindings {
    lost_stores: Vec<String>,
    unregistered_stores: Vec<String>,
    dropped_stores: Vec<String>,
}

/// Finds the stores that need an administrator, and prints the remedy for each.
pub(super) async fn examine(context: &Context, client: &Client) -> Result<StoreFindings, Failure> {
    let (console, mut findings) = (&context.console, StoreFindings::default());
    for store in client.stores().list().await? {
        let (name, keys) = (&store.name, count(store.keys, "key"));
        let text = match store.state {
            StoreState::Lost => {
                findings.lost_stores.push(name.clone());
                match store.shards.iter().any(|shard| shard.survivor.is_some()) {
                    true => format!("store {name} is lost, but a replica survives: run `dbfs kv rebuild {name}`"),
                    false => format!("store {name} is lost: restore it with `dbfs backup restore DIR --kv {name}`"),
                }
            }
            StoreState::Unregistered => {
                findings.unregistered_stores.push(name.clone());
                format!("store {name} ({keys}) is unregistered, and is kept: register it with `dbfs kv adopt {name}`")
            }
            StoreState::Unavailable | StoreState::Unknown => {
                format!("store {name} is not available: see `dbfs kv list`")
            }
            _ => continue,
        };
        console.warn(&console.name(&text));
    }
    for name in client.stores().list_dropped().await?.into_iter().map(|dropped| dropped.store.name) {
        let text =
            format!("store {name} is dropped: if it was restored after the backup, run `dbfs kv restore {name}` again");
        console.warn(&console.name(&text));
        findings.dropped_stores.push(name);
    }
    Ok(findings)
}
