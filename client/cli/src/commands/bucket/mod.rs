//! `dbfs bucket`: creates, lists, changes and deletes buckets.

pub(crate) mod deletion;
pub(crate) mod options;
pub(crate) mod row;
pub(crate) mod setting;

use std::collections::BTreeSet;

use client::Client;
use client::buckets::{BucketConfig, BucketDetails, ConfigureMode};
use client::versions::Versioning;
use common::path::RemotePath;
use proto::account::check_name_of;
use proto::error::ErrorCode;

use crate::commands::erasure::warnings_for;
use crate::commands::preflight::{self, print_planned};
use crate::commands::public::PublicPaths;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use options::{BucketOptions, list_settings};

/// Creates, lists, changes and deletes buckets.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  dbfs bucket create photos
  dbfs bucket create genome --owner group:lab --quota 2TiB
  dbfs bucket set photos --versioning on")]
pub enum Verb {
    /// Creates a bucket (users may set quota, versioning, trash, links, public, snapshots and changes; admins the rest)
    Create(ConfigureArgs),
    /// Lists all buckets (admin), or those that you can access
    #[command(visible_alias = "ls")]
    List,
    /// Changes buckets (admin; the owner may change its versioning, trash, links, public, snapshots and changes)
    Set(SetArgs),
    /// Deletes a bucket and its grants (owner or admin; in a group's bucket, a member with `manage`)
    Delete(deletion::Args),
}

#[derive(Clone, Debug, clap::Args)]
pub struct ConfigureArgs {
    #[command(flatten)]
    bucket: Box<BucketOptions>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct SetArgs {
    #[command(flatten)]
    first: ConfigureArgs,
    /// Further buckets that get the same settings
    #[arg(value_name = "MORE")]
    others: Vec<String>,
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let client = &connection.client;
    match verb {
        Verb::Create(args) => {
            check_name_of("bucket", &args.bucket.name.value).map_err(|why| Failure::of(ErrorCode::BucketName, why))?;
            if args.dry_run {
                preflight::require_login(&connection)?;
            }
            configure(context, client, &args, ConfigureMode::Create, &mut BTreeSet::new()).await
        }
        Verb::List => list(context, client).await,
        Verb::Set(args) if args.first.bucket.config().is_empty() => {
            Err(Failure::usage("nothing to change: `dbfs bucket set --help` lists the settings"))
        }
        Verb::Set(args) => Box::pin(set(context, client, args)).await,
        Verb::Delete(args) => deletion::run(context, &connection, args).await,
    }
}

async fn list(context: &Context, client: &Client) -> Result<(), Failure> {
    let (console, root) = (&context.console, RemotePath::root());
    let mut public = PublicPaths::look_up(client, [&root]);
    let buckets = client.buckets().list_with_room().await?;
    public.wait(context).await;
    let mut rows = Vec::new();
    for details in &buckets {
        let path = root.join(&details.name)?;
        if console.is_json() {
            console.object(&public.mark(&path, details))?;
        } else {
            rows.push(row::cells(console, details).into_iter().chain(public.label(&path, false)).collect());
        }
    }
    console.table_with_header(&["BUCKET", "OWNER", "COPIES", "USED"], &rows, &[])
}

/// Checks all buckets before it changes the first.
async fn set(context: &Context, client: &Client, args: SetArgs) -> Result<(), Failure> {
    let SetArgs { first: mut args, others } = args;
    let names = [vec![args.bucket.name.value.clone()], others].concat();
    if names.len() > 1 {
        let config = args.bucket.config();
        for name in &names {
            client.buckets().check_config(name, &config, ConfigureMode::Change).await?;
        }
    }
    let mut printed = BTreeSet::new();
    for name in names {
        args.bucket.name.value = name;
        configure(context, client, &args, ConfigureMode::Change, &mut printed).await?;
    }
    Ok(())
}

/// Skips the notes and warnings in `printed`, and adds the others to it.
async fn configure(
    context: &Context,
    client: &Client,
    args: &ConfigureArgs,
    mode: ConfigureMode,
    printed: &mut BTreeSet<String>,
) -> Result<(), Failure> {
    let (name, config, is_new) = (&args.bucket.name.value, args.bucket.config(), mode == ConfigureMode::Create);
    let console = &context.console;
    let mut print_once = |print: fn(&Console, &str), text: &str| {
        if printed.insert(text.to_owned()) {
            print(console, text);
        }
    };
    let settings = list_settings(&config);
    let warnings = warnings_for(client, [(name.as_str(), config.clone())].into()).await;
    if args.dry_run {
        client.buckets().check_config(name, &config, mode).await?;
        if !console.is_json() {
            place_notes(&config, is_new).for_each(|note| print_once(Console::note, note));
        }
        warnings.iter().for_each(|warning| print_once(Console::warn, warning));
        let options: Vec<_> = settings.iter().map(|it| format!("{} {}", it.key.replace('_', "-"), it.text)).collect();
        let (verb, colon) = (if is_new { "create" } else { "change" }, if options.is_empty() { "" } else { ": " });
        return print_planned(console, name, &format!("{verb} bucket {name}{colon}{}", options.join(", ")));
    }
    let bucket = client.buckets().configure(name, &config, mode).await?;
    if !console.is_json() {
        let all = place_notes(&config, is_new).chain(notes(&config, &bucket, is_new));
        all.for_each(|note| print_once(Console::note, note));
    }
    let has_place = bucket.place.as_ref().is_some_and(|names| !names.is_empty());
    if let Some(tier) = bucket.tier.as_ref().filter(|_| has_place && (config.place.is_some() || config.tier.is_some()))
    {
        let tier = &tier.name;
        let warning = format!("the place does not limit the tier {tier}; `--tier none` brings its chunks back");
        print_once(Console::warn, &warning);
    }
    warnings.iter().for_each(|warning| print_once(Console::warn, warning));
    if config.public == Some(true) && !is_new {
        let path = RemotePath::root().join(&bucket.name)?;
        match PublicPaths::fetch(context, client, &path).await.describe(&path) {
            Some(grants) => console.warn(&console.name(&format!("the bucket's grants to everyone apply: {grants}"))),
            None => print_once(Console::note, "nothing is public yet: see `dbfs grant add --everyone`"),
        }
    }
    console.answer(&bucket, || {
        if is_new || config.copies.is_none() || settings.len() > 1 {
            return row::cells(console, &bucket).join("  ");
        }
        let copies = row::describe_copies(&bucket);
        format!("{name}  {copies} of each file that is uploaded from now on; earlier files keep theirs")
    })
}

/// Explains the limits of the place that `config` sets, if it sets one.
fn place_notes(config: &BucketConfig, is_new: bool) -> impl Iterator<Item = &'static str> + use<> {
    let sets_place = config.place.as_ref().is_some_and(|place| !place.names.is_empty());
    let notes = [
        (sets_place, "the place limits only chunks: names, small files and patches stay on the supernodes"),
        (sets_place && !is_new, "existing files move there in the background: see `dbfs replication status`"),
    ];
    notes.into_iter().filter_map(|(applies, note)| applies.then_some(note))
}

/// Explains the effects of `config` that the resulting `bucket` does not show.
fn notes(config: &BucketConfig, bucket: &BucketDetails, is_new: bool) -> impl Iterator<Item = &'static str> + use<> {
    let sets_tier = config.tier.is_some() || config.tier_moves.is_some() || config.tier_after_millis.is_some();
    let sets_erasure = config.erasure.is_some() || config.erasure_after_millis.is_some();
    let sets_limits = config.keep_versions.is_some() || config.keep_versions_millis.is_some();
    let versioning = (config.versioning.map(Versioning::from_wire), bucket.versioning);
    let notes = [
        (sets_tier && !is_new, "existing files follow in the background: see `dbfs tier status`"),
        (sets_erasure && !is_new, "existing files are converted in the background: see `dbfs erasure status`"),
        (
            config.clusters > Some(1) && !is_new,
            "existing files are copied in the background: see `dbfs replication status`",
        ),
        (
            config.clusters == Some(1) && !is_new,
            "files do not survive the loss of their cluster until you raise --clusters; next: check `dbfs status`",
        ),
        (
            config.cluster_sync.is_some() && bucket.clusters == 1,
            "--cluster-ack has no effect until --clusters is at least 2",
        ),
        (
            versioning == (Some(Versioning::Off), Versioning::Suspended),
            "versioning cannot return to off, so it is suspended; --keep-versions 0 removes the existing history",
        ),
        (
            config.trash_millis == Some(0) && !is_new,
            "deleted files can no longer be restored; `dbfs trash empty` removes the items that are already in the trash",
        ),
        (config.public == Some(false) && !is_new, "any grants to everyone are suspended until --public on"),
        (
            config.snapshots.is_some() && bucket.snapshot_count > 0,
            "the snapshots of periods that the schedule omits stay until you delete them",
        ),
        (sets_limits && versioning == (None, Versioning::Off), "the limits have no effect until --versioning on"),
    ];
    notes.into_iter().filter_map(|(applies, note)| applies.then_some(note))
}
