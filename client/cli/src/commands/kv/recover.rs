//! Rebuilds and resets lost shards, and adopts unregistered stores.

use client::kv::{StoreInfo, StoreState};
use proto::account::check_name_of;
use proto::error::ErrorCode;
use serde_json::json;

use super::stores::require_admin;
use crate::commands::preflight::{parse_name, print_planned};
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;

#[derive(Clone, Debug, clap::Args)]
pub struct RebuildArgs {
    /// The name of the store
    #[arg(value_parser = parse_name)]
    store: String,
    /// Print what would be rebuilt
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct ResetArgs {
    /// The name of the store
    #[arg(value_parser = parse_name)]
    store: String,
    /// Print what would be replaced
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct AdoptArgs {
    /// A store that `dbfs kv list` shows as unregistered
    #[arg(value_parser = parse_name)]
    store: String,
    /// Register it under this name
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Print what would be registered
    #[arg(short = 'n', long)]
    dry_run: bool,
}

/// Rebuilds the shards that allow it, and then fails if another shard is still lost.
pub(super) async fn rebuild(context: &Context, args: RebuildArgs) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let console = &context.console;
    let name = &args.store;
    require_admin(&connection).await?;
    let store = connection.client.stores().info(name).await?;
    let (shards, blocked): (Vec<u32>, Vec<u32>) =
        store.lost_shards().into_iter().partition(|shard| store.check_rebuild(&[*shard]).is_ok());
    if shards.is_empty() {
        store.check_rebuild(&blocked)?;
        require_leaders(&store)?;
        return console
            .answer(&json!({ "name": name, "changed": false }), || format!("store {name} has no lost shard"));
    }
    for shard in store.shards.iter().filter(|shard| shards.contains(&shard.index)) {
        let node = console.name(shard.survivor.as_deref().unwrap_or_default());
        console.message(&format!("Shard {} survives on {node} with {}.", shard.index, human::count(shard.keys, "key")));
    }
    console.warn("writes that only the lost replicas had received are not recovered");
    let object = format!("{} of store {name}", human::count(shards.len() as u64, "lost shard"));
    if args.dry_run {
        print_planned(console, name, &format!("rebuild {object}"))?;
    } else {
        context.confirm(format!("Rebuild {object}?")).await?;
        let rebuilt = connection.client.stores().rebuild_lost_shards(name, &shards).await?;
        if rebuilt.shards.iter().any(|shard| !shard.lost && shard.replicas.len() <= store.replicas as usize / 2) {
            console.warn(&format!("the store refuses writes until cluster {} has more nodes", store.cluster));
        }
        console.answer(&json!({ "name": name, "changed": true }), || format!("rebuilt {object}"))?;
    }
    Ok(store.check_rebuild(&blocked)?)
}

/// A shard does not count as lost while the nodes that are down may have its data.
fn require_leaders(store: &StoreInfo) -> Result<(), Failure> {
    if !matches!(store.state, StoreState::Unavailable | StoreState::Unknown) {
        return Ok(());
    }
    let message = format!("store '{}' is unavailable, but nodes that are down may still have its data", store.name);
    let hint = "start them; if they are destroyed, run `dbfs node decommission NODE --force` and try again";
    Err(Failure::of(ErrorCode::KvNotReady, message).hint(hint))
}

pub(super) async fn reset(context: &Context, args: ResetArgs) -> Result<(), Failure> {
    let (connection, console, name) = (context.connection(None).await?, &context.console, &args.store);
    require_admin(&connection).await?;
    let store = connection.client.stores().info(name).await?;
    let lost = store.lost_shards();
    if lost.is_empty() {
        return console
            .answer(&json!({ "name": name, "changed": false }), || format!("store {name} has no lost shard"));
    }
    console.warn(&store.describe_reset());
    console.message(&format!("To refill the lost shards, run `dbfs backup restore DIR --kv {name}` instead."));
    let object = format!("{} of store {name}", human::count(lost.len() as u64, "lost shard"));
    if args.dry_run {
        return print_planned(console, name, &format!("empty {object}"));
    }
    context.confirm(format!("Empty {object}?")).await?;
    connection.client.stores().reset_lost_shards(name, &lost).await?;
    console.answer(&json!({ "name": name, "changed": true }), || format!("emptied {object}"))
}

pub(super) async fn adopt(context: &Context, args: AdoptArgs) -> Result<(), Failure> {
    let (console, name) = (&context.console, args.new_name.as_ref().unwrap_or(&args.store));
    check_name_of("store", name).map_err(|reason| Failure::of(ErrorCode::BucketName, reason))?;
    let connection = context.connection(None).await?;
    require_admin(&connection).await?;
    let (unregistered, registered): (Vec<_>, Vec<_>) =
        connection.client.stores().list().await?.into_iter().partition(|store| store.state == StoreState::Unregistered);
    let present = registered.iter().find(|store| store.name == *name);
    let Some(found) = unregistered.iter().find(|store| store.name == args.store) else {
        let absent =
            || Failure::of(ErrorCode::KvStoreNotFound, format!("there is no unregistered store '{}'", args.store));
        present.ok_or_else(absent)?;
        return console.answer(&json!({ "name": name, "changed": false }), || format!("store {name} is registered"));
    };
    let is_bucket = present.is_none() && connection.client.buckets().list().await?.iter().any(|it| it.name == *name);
    if is_bucket || present.is_some_and(|store| store.state != StoreState::Lost) {
        let message = format!("the name '{name}' is already in use");
        return Err(Failure::of(ErrorCode::BucketExists, message).hint("choose another name with --as"));
    }
    let object = format!("store {name} with {}", human::count(found.keys, "key"));
    if args.dry_run {
        return print_planned(console, name, &format!("adopt {object}"));
    }
    if present.is_some() {
        context.confirm(format!("Give the name, grants and access keys of the lost store {name} to this one?")).await?;
    }
    connection.client.stores().adopt(&args.store, name).await?;
    if present.is_none() {
        console.message("You own the store. Create its grants and access keys again.");
    }
    console.answer(&json!({ "name": name, "changed": true }), || format!("adopted {object}"))
}
