//! Drops stores, and restores and purges the dropped ones.

use client::kv::{DroppedStore, StoreInfo};
use client::names::Role;
use proto::account::{check_name_of, owning_group};
use proto::error::ErrorCode;
use serde_json::json;

use super::show;
use super::stores::require_login;
use crate::commands::preflight::{parse_name, print_planned, require_group_manager};
use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;

#[derive(Clone, Debug, clap::Args)]
pub struct DropArgs {
    /// The name of the store
    #[arg(value_parser = parse_name)]
    store: String,
    /// Delete the store without an undo window
    #[arg(long)]
    permanent: bool,
    /// Print what would be deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct RestoreArgs {
    /// A store that `dbfs kv list --dropped` shows
    #[arg(value_parser = parse_name)]
    store: String,
    /// Choose among the dropped stores of this name; default: the latest
    #[arg(long, value_parser = |text: &str| u64::from_str_radix(text, 16))]
    id: Option<u64>,
    /// Restore it under this name
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Print what would be restored
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct PurgeArgs {
    /// A store that `dbfs kv list --dropped` shows
    #[arg(value_parser = parse_name)]
    store: String,
    /// Choose among the dropped stores of this name; required if there are several
    #[arg(long, value_parser = |text: &str| u64::from_str_radix(text, 16))]
    id: Option<u64>,
    /// Print what would be deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn drop(context: &Context, args: DropArgs) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let client = &connection.client;
    let console = &context.console;
    let name = &args.store;
    let store = client.stores().info(name).await;
    let window = store.as_ref().ok().map(|store| store.undo_window).filter(|it| !it.is_zero() && !args.permanent);
    if args.dry_run || !context.options.yes {
        require_login(&connection)?;
        let store = store?;
        let caller = client.users().whoami().await?;
        if owning_group(&store.owner).is_some() {
            require_group_manager(client, name).await?;
        } else if caller.role != Role::Admin && caller.name != store.owner {
            let message = format!("only the owner of store '{name}' or an administrator can drop it");
            return Err(Failure::of(ErrorCode::Denied, message));
        }
        let object = match window {
            Some(window) => format!("{} (restorable for {})", describe(&store), human::span(window)),
            None => format!("{} permanently", describe(&store)),
        };
        if args.dry_run {
            return print_planned(console, name, &format!("delete {object}"));
        }
        context.confirm(format!("Delete {object}?")).await?;
    }
    client.stores().drop(name, args.permanent).await?;
    if let Some(window) = window {
        console.message(&format!("To undo the drop, run `dbfs kv restore {name}` within {}.", human::span(window)));
    }
    console.answer(&json!({ "name": name, "changed": true }), || format!("store {name} dropped"))
}

pub(super) async fn restore(context: &Context, args: RestoreArgs) -> Result<(), Failure> {
    let console = &context.console;
    let name = args.new_name.as_ref().unwrap_or(&args.store);
    check_name_of("store", name).map_err(|reason| Failure::of(ErrorCode::BucketName, reason))?;
    let connection = context.connection(None).await?;
    let client = &connection.client;
    let found = find(&connection, &args.store, args.id).await?;
    let dropped = found.first().ok_or_else(|| not_found_error(&args.store))?;
    if client.buckets().list().await?.iter().any(|bucket| bucket.name == *name)
        || client.stores().info(name).await.is_ok()
    {
        let message = format!("the name '{name}' is already in use");
        return Err(Failure::of(ErrorCode::BucketExists, message).hint("choose another name with --as"));
    }
    let new_name = args.new_name.as_ref().map(|name| format!(" as {name}")).unwrap_or_default();
    let object = format!("{}{new_name}", describe(&dropped.store));
    if args.dry_run {
        return print_planned(console, name, &format!("restore {object}"));
    }
    show::suggest_rebuild(console, &client.stores().restore(dropped, name).await?);
    console.message(&format!(
        "A drop revokes the access keys that administrators have for the store: `dbfs key create --kv {name}` creates one."
    ));
    console.answer(&json!({ "name": name, "changed": true }), || format!("restored {object}"))
}

pub(super) async fn purge(context: &Context, args: PurgeArgs) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let name = &args.store;
    let found = find(&connection, name, args.id).await?;
    let dropped = found.first().ok_or_else(|| not_found_error(name))?;
    if found.len() > 1 {
        let failure = Failure::usage(format!("{} dropped stores have the name '{name}'", found.len()));
        return Err(failure.hint("choose one with --id; `dbfs kv list --dropped` shows them"));
    }
    let object = format!("the dropped {} permanently", describe(&dropped.store));
    if args.dry_run {
        return print_planned(&context.console, name, &format!("delete {object}"));
    }
    context.confirm(format!("Delete {object}?")).await?;
    connection.client.stores().purge(dropped).await?;
    context.console.answer(&json!({ "name": name, "changed": true }), || format!("store {name} purged"))
}

/// The matching dropped stores, latest first.
async fn find(connection: &Connection, name: &str, id: Option<u64>) -> Result<Vec<DroppedStore>, Failure> {
    require_login(connection)?;
    let mut stores = connection.client.stores().list_dropped().await?;
    stores.retain(|dropped| dropped.store.name == name && id.is_none_or(|id| id == dropped.id));
    Ok(stores)
}

fn not_found_error(name: &str) -> Failure {
    Failure::of(ErrorCode::KvStoreNotFound, format!("there is no such dropped store '{name}'"))
        .hint("`dbfs kv list --dropped` shows the stores that you can restore or purge")
}

fn describe(store: &StoreInfo) -> String {
    let keys = if store.usage_known { human::count(store.keys, "key") } else { "keys".to_owned() };
    format!("store {} with its grants and its {keys}", store.name)
}
