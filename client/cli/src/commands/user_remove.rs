//! `dbfs user remove`: shows what ends with a user (P14), removes the user, and hands over their buckets and files.

use client::Client;
use client::access::{AccessKey, Grant, Share};
use client::buckets::BucketDetails;
use client::kv::StoreInfo;
use client::removal::{EndedMount, UserRemoval};
use common::error::Kind;
use common::units::ByteCount;
use proto::account::REMOVED_NAME;
use serde_json::json;

use crate::commands::bucket::row::describe_breakdown;
use crate::commands::preflight::parse_name;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;

#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(after_help = "\
Examples:
  dbfs user remove bob --give-to ada -n       list what would end, and what ada would get
  dbfs user remove bob --give-to ada          remove bob, and give his buckets and files to ada
  dbfs user remove '(removed)' --give-to ada  give ada the files of users who were removed earlier")]
pub struct Args {
    /// The login name
    #[arg(value_parser = parse_name)]
    name: String,
    /// Give this user the buckets, the stores and the files in other buckets, but no key, link or grant
    #[arg(long, value_name = "USER", value_parser = parse_heir)]
    give_to: Option<String>,
    /// List what would end, and what would be handed over
    #[arg(short = 'n', long)]
    dry_run: bool,
}

fn parse_heir(text: &str) -> Result<String, &'static str> {
    if text.starts_with("group:") {
        return Err("name a user; to give a bucket to a group, first run `dbfs bucket set NAME --owner group:GROUP`");
    }
    parse_name(text)
}

pub(super) async fn run(context: &Context, client: &Client, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let plan = match client.users().plan_removal(&args.name, args.give_to.as_deref()).await {
        // The client denies a plan without an heir by itself. The supernodes must see the attempt, to audit it.
        Err(error)
            if error.kind() == Kind::Denied && args.give_to.is_none() && context.options.yes && !args.dry_run =>
        {
            client.users().remove(&args.name).await?;
            return console.answer(&json!({ "name": args.name }), || format!("user {} removed", args.name));
        }
        planned => planned?,
    };
    if args.dry_run {
        print_dry_run(console, &plan)?;
    }
    if let Some(refusal) = plan.refusal {
        return Err(Failure::of(refusal.code.into(), refusal.message).hint(refusal.hint));
    }
    if args.dry_run {
        return Ok(());
    }
    let asks = plan.changed && !context.options.yes;
    if asks {
        list_effects(&plan).iter().for_each(|line| console.message(line));
        context.confirm(format!("This will {}. Continue?", describe_action(&plan))).await?;
    }
    let removal = client.users().remove_as_planned(plan).await?;
    if !asks && !console.is_json() {
        list_effects(&removal).iter().try_for_each(|line| console.line(line))?;
    }
    console.answer(&removal, || describe_outcome(&removal))
}

fn print_dry_run(console: &Console, plan: &UserRemoval) -> Result<(), Failure> {
    if console.is_json() {
        return console.document(&WithExtra { extra: json!({ "path": plan.name, "dry_run": true }), object: plan });
    }
    list_effects(plan).iter().try_for_each(|line| console.line(line))?;
    match plan.refusal {
        Some(_) => Ok(()),
        None if plan.changed => console.line(&format!("would {}", describe_action(plan))),
        None => console.line(&describe_outcome(plan)),
    }
}

fn describe_action(plan: &UserRemoval) -> String {
    let name = &plan.name;
    match (&plan.give_to, &plan.account) {
        (None, _) => format!("remove user {name} with their grants and access keys"),
        (Some(heir), Some(_)) => format!("remove user {name}, and give their buckets and files to {heir}"),
        (Some(heir), None) => format!("give the files of {} to {heir}", describe_removed(name)),
    }
}

fn describe_outcome(removal: &UserRemoval) -> String {
    let name = &removal.name;
    match (&removal.give_to, &removal.account) {
        (None, _) => format!("user {name} removed"),
        (Some(heir), Some(_)) => format!("user {name} removed; their buckets and files belong to {heir}"),
        (Some(heir), None) if removal.changed => format!("the files of {} belong to {heir}", describe_removed(name)),
        (Some(_), None) => format!("nothing of {} is left to hand over", describe_removed(name)),
    }
}

fn describe_removed(name: &str) -> String {
    if name == REMOVED_NAME { "removed users".to_owned() } else { format!("the removed user {name}") }
}

/// One line for each thing that ends, changes its owner or stays. Empty if the user is already removed.
fn list_effects(plan: &UserRemoval) -> Vec<String> {
    if plan.account.is_none() {
        return Vec::new();
    }
    let row = |action: &str, subject: String| vec![action.to_owned(), subject];
    let mut rows = vec![row("end", "all logins, with their uploads and downloads".to_owned())];
    rows.extend(plan.keys.iter().map(|key| row("revoke", describe_key(key))));
    rows.extend(plan.links.iter().map(|link| row("revoke", describe_link(link))));
    rows.extend(plan.mounts.iter().map(|mount| row("end", describe_mount(mount))));
    rows.extend(plan.grants.iter().map(|grant| row("remove", describe_grant(grant))));
    rows.extend(plan.groups.iter().map(|group| row("leave", format!("group {group}"))));
    let fate = if plan.give_to.is_some() { "give" } else { "owns" };
    rows.extend(plan.buckets.iter().map(|bucket| row(fate, describe_bucket(bucket))));
    rows.extend(plan.stores.iter().map(|store| row(fate, describe_store(store))));
    let fate = if plan.give_to.is_some() { "give" } else { "keep" };
    rows.extend(plan.dropped_stores.iter().map(|it| row(fate, format!("dropped {}", describe_store(&it.store)))));
    let owner = plan.give_to.as_deref().unwrap_or(REMOVED_NAME);
    rows.push(row(fate, format!("all files that {} has written, with the owner {owner}", plan.name)));
    rows.extend(plan.kept_grants.iter().map(|grant| row("keep", describe_grant(grant))));
    human::table(&rows, &[])
}

fn describe_key(key: &AccessKey) -> String {
    let label = if key.name.is_empty() { String::new() } else { format!(" ({})", key.name) };
    let used = key.last_used.map(|time| format!(", last used {}", human::date(time))).unwrap_or_default();
    format!("access key {}{label}: {} at {}{used}", key.id, key.rights, key.path)
}

fn describe_link(link: &Share) -> String {
    format!("{} link {} to {}", if link.upload { "upload" } else { "share" }, link.id, link.path)
}

fn describe_mount(mount: &EndedMount) -> String {
    let EndedMount { path, host, directory, .. } = mount;
    if mount.webdav {
        return format!("WebDAV lock on {path}");
    }
    let locks = human::count(mount.lock_count, "lock");
    format!("mount of {path} at {host}:{directory}: {locks}, {} not yet saved", ByteCount::new(mount.staged_bytes))
}

fn describe_grant(grant: &Grant) -> String {
    format!("grant to {}: {} at {}", grant.grantee, grant.rights, grant.path)
}

fn describe_bucket(bucket: &BucketDetails) -> String {
    let parts = bucket.usage.and_then(describe_breakdown).map(|text| format!(" ({text})")).unwrap_or_default();
    let snapshots = human::count(bucket.snapshot_count.into(), "snapshot");
    format!("bucket {}: {}{parts}, {snapshots}", bucket.name, bucket.used)
}

fn describe_store(store: &StoreInfo) -> String {
    if !store.usage_known {
        return format!("key-value store {}", store.name);
    }
    format!("key-value store {}: {}, {}", store.name, ByteCount::new(store.bytes), human::count(store.keys, "key"))
}
