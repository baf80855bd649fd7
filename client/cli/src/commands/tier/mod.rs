//! `dbfs tier`: adds, shows, verifies, takes over and removes S3 tiers.

pub mod location;
mod take_over;

use std::time::Duration;

use client::Client;
use client::tier::{TierStatus, Verification};
use common::units::ByteCount;
use proto::error::ErrorCode;
use serde_json::json;
use tokio::sync::watch;

use crate::commands::preflight::print_planned;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::progress::{ProgressDisplay, Reading};
use location::{LocationArgs, ReplicaArgs};

const POLL_PERIOD: Duration = Duration::from_millis(250);

/// Keeps the chunks of buckets in S3 (admin).
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Registers an S3 bucket as a tier. Then use `dbfs bucket set --tier`
    Add(Box<AddArgs>),
    /// Lists the tiers and their S3 buckets
    #[command(visible_alias = "ls")]
    List,
    /// Shows the content, the backlog and the problems of the tiers
    Status {
        /// Show only this tier
        #[arg(value_parser = parse_name)]
        name: Option<String>,
        /// First wait until nothing is due to be uploaded, moved or brought back
        #[arg(long)]
        wait: bool,
    },
    /// Reads all objects of a tier, and replaces missing and damaged ones
    Verify {
        /// The name of the tier
        #[arg(value_parser = parse_name)]
        name: String,
    },
    /// Lets a restored installation write to a tier, and deletes the objects that none of its files uses
    #[command(
        alias = "takeover",
        after_help = "After `dbfs backup restore` or `dbfs node recover`, tiers are read-only, because the original \
installation may still use them. Run this after `dbfs backup confirm`. It is refused if the original has run since the \
restore. It also takes a tier back from another installation."
    )]
    TakeOver {
        /// The name of the tier
        #[arg(value_parser = parse_name)]
        name: String,
        /// Proceed even if another installation may still use the tier, or if the recovery has not examined some
        /// objects
        #[arg(long)]
        force: bool,
        /// Print what would be deleted
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
    /// Brings a tier's data back to the nodes, deletes its objects, and removes it
    Remove {
        /// The name of the tier
        #[arg(value_parser = parse_name)]
        name: String,
        /// Return at once, while the removal continues
        #[arg(long)]
        no_wait: bool,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

#[derive(Clone, Debug, clap::Args)]
pub struct AddArgs {
    /// The name of the tier
    #[arg(value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    location: LocationArgs,
    #[command(flatten)]
    replica: ReplicaArgs,
    /// Change an existing tier, for example its credentials, or cancel its removal. No object is copied
    #[arg(long)]
    replace: bool,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

/// Converts a tier name to lower case and validates it.
pub(super) fn parse_name(text: &str) -> Result<String, String> {
    let name = text.to_ascii_lowercase();
    proto::account::check_name_of("tier", &name).map(|()| name)
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let (console, client) = (&context.console, &context.connection(None).await?.client);
    match verb {
        Verb::Add(args) => {
            let AddArgs { name, location, replica, replace, dry_run } = *args;
            let location = replica.add_to(location.load()?)?;
            let warnings = client.tiers().add(&name, location, replace, dry_run).await?;
            warn(console, &warnings);
            if dry_run {
                return print_planned(console, &name, &format!("add tier {name}"));
            }
            let tiers = client.tiers().list().await.unwrap_or_default();
            note_read_only(console, tiers.iter().filter(|tier| tier.name == name));
            console.answer(&json!({ "name": name, "state": "active" }), || format!("tier {name} is ready"))
        }
        Verb::List => list(console, &client.tiers().list().await?),
        Verb::Status { name, wait } => status(context, client, name.as_deref(), wait).await,
        Verb::Verify { name } => verify(context, client, &name).await,
        Verb::TakeOver { name, force, dry_run } => take_over::run(context, client, &name, force, dry_run).await,
        Verb::Remove { name, no_wait, dry_run } => remove(context, client, &name, no_wait, dry_run).await,
    }
}

/// Names the command that ends the read-only state, for each of `tiers` that is in it.
pub fn note_read_only<'a>(console: &Console, tiers: impl IntoIterator<Item = &'a TierStatus>) {
    for TierStatus { name, .. } in tiers.into_iter().filter(|tier| tier.read_only) {
        console.message(&format!(
            "Tier {name} is read-only: nothing is uploaded or deleted there. If the original installation is \
             permanently stopped, run `dbfs tier take-over {name}`."
        ));
    }
}

fn warn(console: &Console, warnings: &[String]) {
    warnings.iter().for_each(|warning| console.warn(&human::plain(warning)));
}

fn list(console: &Console, tiers: &[TierStatus]) -> Result<(), Failure> {
    let row = |tier: &TierStatus| {
        let replica = tier.replica_url.as_deref().unwrap_or("-");
        vec![tier.name.clone(), tier.buckets.to_string(), human::plain(&tier.url), human::plain(replica)]
    };
    console.list(&["TIER", "BUCKETS", "URL", "REPLICA"], tiers, row)
}

async fn status(context: &Context, client: &Client, name: Option<&str>, wait: bool) -> Result<(), Failure> {
    let (console, clock) = (&context.console, &context.seams.clock);
    let begun = clock.now();
    // A cluster's report from before this command started may not include the latest uploads.
    let is_done = |tier: &TierStatus| !wait || tier.settled && tier.report_age + POLL_PERIOD < clock.now().since(begun);
    let is_stuck = |tier: &TierStatus| wait && tier.read_only && !tier.settled;
    let tiers = wait_until(context, client, name, |tiers| tiers.iter().all(|it| is_done(it) || is_stuck(it))).await?;
    if let Some(TierStatus { name, .. }) = tiers.iter().find(|tier| is_stuck(tier)) {
        return Err(Failure::of(ErrorCode::TierReadOnly, format!("cannot wait for tier {name}, which is read-only")));
    }
    if let Some(name) = name.filter(|_| tiers.is_empty()) {
        return Err(not_found(name));
    }
    if console.is_json() {
        return tiers.iter().try_for_each(|tier| console.object(tier));
    }
    if tiers.is_empty() {
        console.note("there are no tiers: see `dbfs tier add`");
        return Ok(());
    }
    let problems = tiers
        .iter()
        .flat_map(|tier| tier.problems.iter().chain(&tier.warnings).map(|it| format!("{}: {it}", tier.name)));
    status_lines(console, &tiers, "")
        .into_iter()
        .chain(problems.map(|it| human::plain(&it)))
        .try_for_each(|line| console.line(&line))?;
    console.flush()?;
    note_read_only(console, &tiers);
    Ok(())
}

async fn verify(context: &Context, client: &Client, name: &str) -> Result<(), Failure> {
    client.tiers().verify(name).await?;
    // Stop waiting if the tier is unreachable. The clusters keep retrying the verification, so this command would
    // otherwise hang until the tier is back.
    let is_done = |tier: &TierStatus| tier.verification.is_some() || is_unreachable(tier);
    let tiers = wait_until(context, client, Some(name), |tiers| tiers.iter().all(is_done)).await?;
    let tier = tiers.first().ok_or_else(|| not_found(name))?;
    let Some(result @ Verification { objects, missing, damaged, .. }) = tier.verification else {
        let failure = Failure::of(ErrorCode::Tier, format!("cannot verify tier {name}: {}", tier.problems.join("; ")));
        return Err(failure.hint("the verification continues once the tier works: see `dbfs tier status --json`"));
    };
    let archived = Some(tier.archived_objects).filter(|count| *count > 0).map(|count| format!(", {count} archived"));
    let (objects, suffix) = (human::count(objects, "object"), archived.as_deref().unwrap_or_default());
    context.console.answer(&result, || format!("verified {objects}: {missing} missing, {damaged} damaged{suffix}"))?;
    note_read_only(&context.console, [tier]);
    if missing == 0 && damaged == 0 {
        let failure = || Failure::of(ErrorCode::Tier, format!("tier {name}: {}", tier.problems.join("; ")));
        return if archived.is_some() { Err(failure()) } else { Ok(()) };
    }
    if tier.replica_url.is_some() {
        context.console.message(
            "The counts include the replica bucket, which only the provider repairs, and which the newest objects may \
             not have reached yet. The log of each cluster's leader names the objects.",
        );
    }
    Err(Failure::of(ErrorCode::Corrupt, format!("tier {name} has missing or damaged objects"))
        .hint("their chunks are uploaded again; `dbfs heal status --files` lists files without another copy"))
}

fn is_unreachable(tier: &TierStatus) -> bool {
    tier.problems.iter().any(|problem| problem.starts_with("cluster "))
}

async fn remove(context: &Context, client: &Client, name: &str, no_wait: bool, dry_run: bool) -> Result<(), Failure> {
    client.tiers().remove(name, true).await?;
    let tier = client.tiers().list().await?.into_iter().find(|tier| tier.name == name);
    let (moved, warnings) = tier.map(|tier| (tier.moved_bytes, tier.warnings)).unwrap_or_default();
    warn(&context.console, &warnings);
    let effect = format!("tier {name}, after bringing {} back to the nodes", ByteCount::new(moved));
    if dry_run {
        return print_planned(&context.console, name, &format!("remove {effect}"));
    }
    context.confirm(format!("Remove {effect}?")).await?;
    client.tiers().remove(name, false).await?;
    let tiers = wait_until(context, client, Some(name), |tiers| no_wait || tiers.iter().all(|it| !it.removing)).await?;
    let (state, text) = match tiers.first() {
        None => ("removed", "removed"),
        Some(tier) if tier.removing => ("removing", "being removed: `dbfs tier status` shows the progress"),
        Some(_) => return Err(Failure::of(ErrorCode::TierExists, format!("the removal of tier {name} was cancelled"))),
    };
    context.console.answer(&json!({ "name": name, "state": state }), || format!("tier {name} is {text}"))
}

fn not_found(name: &str) -> Failure {
    Failure::of(ErrorCode::TierNotFound, format!("there is no tier {name:?}"))
}

/// Polls the tier `name`, or all tiers, until `is_done` returns true. The first request must succeed. After that,
/// polling continues even while the supernodes are unavailable.
async fn wait_until(
    context: &Context,
    client: &Client,
    name: Option<&str>,
    is_done: impl Fn(&[TierStatus]) -> bool,
) -> Result<Vec<TierStatus>, Failure> {
    let (console, clock) = (&context.console, &context.seams.clock);
    let (progress, shown) = watch::channel(Reading::default());
    let _display = ProgressDisplay::start(console, clock, move || shown.borrow().clone());
    let mut tiers = client.tiers().list().await?;
    loop {
        tiers.retain(|tier| name.is_none_or(|name| tier.name == name));
        if is_done(&tiers) {
            return Ok(tiers);
        }
        let total = |field: fn(&TierStatus) -> u64| ByteCount::new(tiers.iter().map(field).sum());
        let (waiting, moved) = (total(|tier| tier.waiting_bytes), total(|tier| tier.moved_bytes));
        let problem = tiers.iter().find_map(|tier| tier.problems.first()).map(|it| format!("; {}", human::plain(it)));
        let text = format!("waiting: {waiting} to upload, {moved} only in S3{}", problem.unwrap_or_default());
        progress.send_modify(|reading| reading.name = text);
        clock.sleep(POLL_PERIOD).await;
        match client.tiers().list().await {
            Err(error) if error.kind().is_passing() => console.failure(&error.into()),
            answer => tiers = answer?,
        }
    }
}

/// The table of `dbfs tier status` and `dbfs status`.
pub(super) fn status_lines(console: &Console, tiers: &[TierStatus], indent: &str) -> Vec<String> {
    let row = |tier: &TierStatus| {
        let state = match tier {
            _ if !tier.problems.is_empty() => "failing".to_owned(),
            _ if tier.damaged_chunks > 0 => format!("{} lost", human::count(tier.damaged_chunks, "chunk")),
            _ if tier.read_only => "read-only".to_owned(),
            _ if tier.removing => "removing".to_owned(),
            _ => if tier.settled { "up to date" } else { "busy" }.to_owned(),
        };
        let [size, moved, waiting] =
            [tier.bytes, tier.moved_bytes, tier.waiting_bytes].map(|it| ByteCount::new(it).to_string());
        vec![format!("{indent}{}", tier.name), state, tier.objects.to_string(), size, moved, waiting]
    };
    let header = [&format!("{indent}TIER"), "STATE", "OBJECTS", "SIZE", "MOVED", "WAITING"];
    console.format_table(&header, &Vec::from_iter(tiers.iter().map(row)), &[false, false, true, true, true, true])
}
