//! `dbfs bucket`: creates, lists, changes and deletes buckets.
//!
//! Invariant: `delete --force` deletes content only after the servers have confirmed that nothing else prevents the
//! deletion of the bucket.

use std::time::Duration;

use client::Client;
use client::access::{BucketChange, BucketDetails};
use client::names::{DeleteOptions, ListOptions};
use client::replication::{ClusterAck, PolicyChange};
use client::tier::{TierMode, TierPolicyChange};
use common::error::Kind;
use common::path::RemotePath;
use common::units::{ByteCount, Span};
use futures::{StreamExt, TryStreamExt};
use proto::account::check_name_of;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::preflight::{self, parse_name, print_planned};
use crate::commands::quota::Quota;
use crate::commands::{tier, trash};
use crate::connection::Connection;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::batch::changes_at_once;

/// How long `delete` waits for the servers to release the bucket's deleted files.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(600);
const RELEASE_POLL: Duration = Duration::from_secs(1);

const NOT_EMPTY_HINT: &str = "use --force to delete its files and its trash permanently";

/// Creates, lists, changes and deletes buckets.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Creates a bucket
    Create(CreateArgs),
    /// Lists all buckets (admin), or those that you can access
    #[command(visible_alias = "ls")]
    List,
    /// Changes a bucket (admin)
    Set(SetArgs),
    /// Deletes a bucket and its grants (owner or admin)
    Delete(DeleteArgs),
}

#[derive(Clone, Debug, clap::Args)]
struct CreateArgs {
    /// The name of the bucket, unique in the installation
    name: String,
    /// The bucket's quota, for example 500GiB. The owner's quota applies too
    #[arg(long, value_name = "SIZE")]
    quota: Option<Quota>,
    /// The owner (admin); default: yourself
    #[arg(long, value_name = "USER", value_parser = parse_name)]
    owner: Option<String>,
    /// Print what would be created
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
struct SetArgs {
    /// The name of the bucket
    name: String,
    /// The number of copies for new uploads; with 1, a disk failure loses data
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(proto::COPIES_MAX)))]
    copies: Option<u32>,
    /// Keep every file, including the existing ones, in this many clusters
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    clusters: Option<u32>,
    /// Acknowledge an upload when all of its clusters have it (sync), or when one has it (async, the initial mode)
    #[arg(long, value_name = "MODE")]
    cluster_ack: Option<ClusterAck>,
    /// Keep every file, including the existing ones, in this S3 tier. `none` brings the data back
    #[arg(long, value_name = "TIER", value_parser = tier::parse_name)]
    tier: Option<String>,
    /// Keep the replicas of a file that is in the tier (mirror, the initial mode), or drop them (move)
    #[arg(long, value_name = "MODE")]
    tier_mode: Option<TierMode>,
    /// In move mode, keep the replicas until the file is this old, for example 30d. Initially 0s
    #[arg(long, value_name = "AGE")]
    tier_after: Option<Span>,
    /// The bucket's quota, for example 500GiB, or `none`. Existing files are kept even if they exceed it
    #[arg(long, value_name = "SIZE")]
    quota: Option<Quota>,
    /// Transfer the bucket to this user. Its content must fit into their quota
    #[arg(long, value_name = "USER", value_parser = parse_name)]
    owner: Option<String>,
    /// Record downloads in the audit log: true or false
    #[arg(long, value_name = "BOOL", hide_possible_values = true)]
    audit_reads: Option<bool>,
    /// Refuse new files above this size, for example 100MiB, or `none`
    #[arg(long, value_name = "SIZE")]
    max_file_size: Option<Quota>,
    /// Refuse new files without one of these extensions, for example pdf,tar.gz, or `any`
    #[arg(long, value_name = "LIST", value_parser = parse_extensions)]
    allowed_extensions: Option<Extensions>,
    /// Print what would be changed
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
struct DeleteArgs {
    /// The name of the bucket
    name: String,
    /// First delete its files and its trash permanently
    #[arg(long)]
    force: bool,
    /// Print what would be deleted
    #[arg(short = 'n', long)]
    dry_run: bool,
}

/// The allowed file name extensions. An empty list allows every name.
#[derive(Clone, Debug)]
struct Extensions(Vec<String>);

fn parse_extensions(text: &str) -> Result<Extensions, String> {
    let is_keyword = |word: &str| ["any", "none"].iter().any(|keyword| word.trim().eq_ignore_ascii_case(keyword));
    match text {
        "any" => Ok(Extensions(Vec::new())),
        _ if text.split(',').any(is_keyword) => Err("use `any` alone to remove the restriction".to_owned()),
        _ => proto::extensions::normalize(text.split(',')).map(Extensions),
    }
}

impl Args {
    pub(crate) const fn changes_something(&self) -> bool {
        !matches!(self.verb, Verb::List)
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let console = &context.console;
    match args.verb {
        Verb::Create(args) => create(console, &connection, args).await,
        Verb::List => {
            let buckets = connection.client.list_bucket_details().await?;
            if console.is_json() {
                return buckets.iter().try_for_each(|bucket| console.object(bucket));
            }
            let rows: Vec<Vec<String>> = buckets.iter().map(|bucket| row(console, bucket)).collect();
            console.table_with_header(&["BUCKET", "OWNER", "COPIES", "USED"], &rows, &[])
        }
        Verb::Set(args) => set(console, &connection.client, args).await,
        Verb::Delete(args) => delete(context, &connection, args).await,
    }
}

async fn create(console: &Console, connection: &Connection, args: CreateArgs) -> Result<(), Failure> {
    let (client, name) = (&connection.client, &args.name);
    check_name_of("bucket", name).map_err(|reason| Failure::of(ErrorCode::BucketName, reason))?;
    if args.dry_run {
        preflight::require_login(connection)?;
        preflight::require_users(client, args.owner.as_slice()).await?;
        if client.list_buckets().await?.iter().any(|bucket| bucket.name == *name) {
            return Err(Failure::of(ErrorCode::BucketExists, format!("the bucket {name} already exists")));
        }
        return print_planned(console, name, &format!("create bucket {name}"));
    }
    let details = client.create_bucket(name, args.owner.as_deref(), args.quota.and_then(|quota| quota.0)).await?;
    console.answer(&details, || row(console, &details).join("  "))
}

impl SetArgs {
    /// The requested changes, for display.
    fn settings(&self) -> Vec<String> {
        let settings = [
            self.copies.map(|copies| format!("copies {copies}")),
            self.clusters.map(|clusters| format!("clusters {clusters}")),
            self.cluster_ack.map(|ack| format!("cluster-ack {}", human::word(&ack))),
            self.tier.as_ref().map(|tier| format!("tier {tier}")),
            self.tier_mode.map(|mode| format!("tier-mode {}", human::word(&mode))),
            self.tier_after.map(|after| format!("tier-after {after}")),
            self.quota.map(|quota| format!("quota {quota}")),
            self.owner.as_ref().map(|owner| format!("owner {owner}")),
            self.audit_reads.map(|audit_reads| format!("audit-reads {audit_reads}")),
            self.max_file_size.map(|size| format!("max-file-size {size}")),
            self.allowed_extensions.as_ref().map(|list| match list.0.as_slice() {
                [] => "allowed-extensions any".to_owned(),
                list => format!("allowed-extensions {}", list.join(",")),
            }),
        ];
        settings.into_iter().flatten().collect()
    }

    fn tier_change(&self) -> Option<TierPolicyChange> {
        let mut change = TierPolicyChange::default();
        change.tier = self.tier.clone().map(|name| (name != "none").then_some(name));
        (change.mode, change.after) = (self.tier_mode, self.tier_after.map(Span::get));
        (change != TierPolicyChange::default()).then_some(change)
    }
}

async fn set(console: &Console, client: &Client, args: SetArgs) -> Result<(), Failure> {
    let (settings, tier_change) = (args.settings(), args.tier_change());
    let SetArgs { name, copies, clusters, cluster_ack, quota, owner, audit_reads, dry_run, .. } = args;
    if settings.is_empty() {
        return Err(Failure::usage(
            "nothing to change: use --copies, --clusters, --cluster-ack, --tier, --tier-mode, --tier-after, --quota, \
             --owner, --audit-reads, --max-file-size or --allowed-extensions",
        ));
    }
    let mut policy = PolicyChange::default();
    (policy.clusters, policy.cluster_ack) = (clusters, cluster_ack);
    let sets_policy = policy != PolicyChange::default();
    if sets_policy {
        client.set_cluster_policy(&name, policy, true).await?;
    }
    if let Some(change) = tier_change.clone() {
        client.set_tier_policy(&name, change, true).await?;
    }
    if dry_run {
        preflight::require_admin(client).await?;
        preflight::find_bucket(client, &name).await?;
        preflight::require_users(client, owner.as_slice()).await?;
        return print_planned(console, &name, &format!("change bucket {name}: {}", settings.join(", ")));
    }
    let mut change = BucketChange::default();
    (change.owner, change.quota, change.audit_reads) = (owner, quota.map(|quota| quota.0), audit_reads);
    change.max_file_bytes = args.max_file_size.map(|size| size.0.map(ByteCount::get));
    change.allowed_extensions = args.allowed_extensions.map(|list| list.0);
    let updates = change != BucketChange::default();
    // This update runs first, so that nothing changes if the servers refuse it. The replication factor and the
    // policies can be set afterwards because they are already validated.
    if updates {
        client.update_bucket(&name, change).await?;
    }
    if let Some(copies) = copies {
        client.set_bucket_copies(&name, copies).await?;
    }
    if sets_policy {
        client.set_cluster_policy(&name, policy, false).await?;
    }
    if let Some(change) = tier_change.clone() {
        client.set_tier_policy(&name, change, false).await?;
    }
    let details = preflight::find_bucket(client, &name).await?;
    if !console.is_json() {
        if tier_change.is_some() {
            console.note("existing files follow in the background: see `dbfs tier status`");
        }
        if clusters.is_some_and(|clusters| clusters > 1) {
            console.note("existing files are copied in the background: see `dbfs replication status`");
        } else if cluster_ack.is_some() && details.cluster_policy.clusters == 1 {
            console.note("--cluster-ack has no effect until --clusters is at least 2");
        }
    }
    console.answer(&details, || {
        if updates || sets_policy || tier_change.is_some() {
            return row(console, &details).join("  ");
        }
        format!("{name}  {} of each file that is uploaded from now on; earlier files keep theirs", copies_of(&details))
    })
}

async fn delete(context: &Context, connection: &Connection, args: DeleteArgs) -> Result<(), Failure> {
    let (client, console, name) = (&connection.client, &context.console, &args.name);
    let bucket = || RemotePath::root().join(name);
    if args.dry_run || !context.options.yes {
        preflight::require_login(connection)?;
        let used = preflight::find_bucket(client, name).await?.used;
        if !args.force && !is_empty(client, &bucket()?).await? {
            let message = format!("the bucket {name} or its trash is not empty");
            return Err(Failure::of(ErrorCode::NotEmpty, message).hint(NOT_EMPTY_HINT));
        }
        let content = if args.force { format!(", files and trash ({used}) permanently") } else { String::new() };
        let object = format!("bucket {name} with its grants{content}");
        if args.dry_run {
            return print_planned(console, name, &format!("delete {object}"));
        }
        context.confirm(format!("Delete {object}?")).await?;
    }
    let clock = &context.seams.clock;
    let (mut began, mut may_purge) = (clock.now(), args.force);
    while let Err(error) = client.delete_bucket(name).await {
        match error.error_code() {
            ErrorCode::NotEmpty if may_purge => {
                purge(client, &bucket()?).await?;
                (began, may_purge) = (clock.now(), false);
            }
            ErrorCode::NotEmpty if args.force => {
                return Err(Failure::from(error).hint("stop the uploads to the bucket, and run the command again"));
            }
            ErrorCode::NotEmpty => return Err(Failure::from(error).hint(NOT_EMPTY_HINT)),
            ErrorCode::Busy if clock.now().since(began) < RELEASE_WAIT_MAX => {
                console.note("waiting for the servers to release the deleted files");
                clock.sleep(RELEASE_POLL).await;
            }
            _ => return Err(error.into()),
        }
    }
    console.answer(&json!({ "name": name, "changed": true }), || format!("bucket {name} deleted"))
}

async fn is_empty(client: &Client, bucket: &RemotePath) -> Result<bool, Failure> {
    let first = client.list(bucket, ListOptions::default()).next_page().await?;
    Ok(first.is_none_or(|page| page.is_empty()) && !trash::has_items(client, bucket).await?)
}

/// Permanently deletes the content and the trash of `bucket`.
async fn purge(client: &Client, bucket: &RemotePath) -> Result<(), client::Error> {
    let options = DeleteOptions { recursive: true, permanent: true, if_version: None };
    let mut pages = client.list(bucket, ListOptions::default());
    while let Some(page) = pages.next_page().await? {
        let at_once = changes_at_once(page.len() as u64);
        let deletions = futures::stream::iter(page).map(|entry| async move {
            match client.delete(&entry.path, options).await {
                Err(error) if error.kind() != Kind::NotFound => Err(error),
                _ => Ok(()),
            }
        });
        deletions.buffer_unordered(at_once).try_collect::<()>().await?;
    }
    client.empty_trash(bucket).await.map(drop)
}

fn copies_of(details: &BucketDetails) -> String {
    match details.bucket.copies {
        1 => "1 copy (reduced durability)".to_owned(),
        more => format!("{more} copies"),
    }
}

/// Describes the bucket's usage and quota, and the owner's if they differ.
fn usage(details: &BucketDetails) -> String {
    let describe = |used: ByteCount, quota: Option<ByteCount>| match quota {
        Some(quota) => format!("{used} of {quota}"),
        None => format!("{used} no quota"),
    };
    let of_owner = describe(details.bucket.used, details.bucket.quota);
    match details.quota {
        _ if details.usage_hidden => "-".to_owned(),
        None if details.used == details.bucket.used => of_owner,
        quota => format!("{} (owner: {of_owner})", describe(details.used, quota)),
    }
}

fn row(console: &Console, details: &BucketDetails) -> Vec<String> {
    let mut row = vec![
        console.name_out(&details.bucket.name),
        format!("owner {}", console.name_out(&details.bucket.owner)),
        copies_of(details),
        usage(details),
    ];
    let (clusters, ack) = (details.cluster_policy.clusters, human::word(&details.cluster_policy.cluster_ack));
    row.extend((clusters > 1).then(|| format!("{clusters} clusters, {ack}")));
    row.extend(details.tier.as_ref().map(|tier| match (tier.mode, tier.after_millis) {
        (TierMode::Move, 0) => format!("moves to {}", tier.name),
        (TierMode::Move, after) => format!("moves to {} after {}", tier.name, Span::millis(after)),
        _ => format!("mirrors to {}", tier.name),
    }));
    row.extend(details.audit_reads.then(|| "reads audited".to_owned()));
    row.extend(details.max_file_bytes.map(|bytes| format!("files up to {}", ByteCount::new(bytes))));
    row.extend(
        (!details.allowed_extensions.is_empty()).then(|| format!("only {}", details.allowed_extensions.join(","))),
    );
    row
}

#[cfg(test)]
mod tests {
    use proto::names::v1::Bucket;

    use super::*;

    #[test]
    fn usage_names_the_owner_only_if_the_figures_differ() {
        let only = || Bucket { quota_bytes: Some(9), used_bytes: 5, bucket_used_bytes: 5, ..Bucket::default() };
        assert_eq!(usage(&only().into()), "5 B of 9 B");
        let second = Bucket { bucket_quota_bytes: Some(3), bucket_used_bytes: 2, ..only() };
        assert_eq!(usage(&second.into()), "2 B of 3 B (owner: 5 B of 9 B)");
        assert_eq!(usage(&Bucket { usage_hidden: true, ..Bucket::default() }.into()), "-");
    }
}
