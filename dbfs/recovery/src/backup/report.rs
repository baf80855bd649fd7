//! `dbfs backup report` and `dbfs backup confirm`: compare the groups with each other after one was rolled back.
//!
//! Invariant (P14): without `--force` or `--discard`, a confirmation deletes no file that `dbfs salvage` could return.

use cli::commands::{losses, next_step};
use cli::context::Context;
use cli::output::console::Console;
use cli::output::failure::Failure;
use client::Client;
use client::backup::Divergence;
use common::human::count;
use common::units::ByteCount;
use proto::backup::v1::{ConfirmRecoveryRequest, ListBackupsRequest, ReconcileRequest};
use serde::Serialize;
use serde_json::json;

use super::affected::Affected;
use super::recoverable::{self, File, SALVAGE, Tally, print_names};
use super::timers::Timers;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct ConfirmArgs {
    /// Recover nothing: permanently delete the files that were written after the backup
    #[arg(long)]
    discard: bool,
    /// Confirm although disks are absent, and delete chunks from which only `dbfs salvage` might recover a file
    #[arg(long)]
    force: bool,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Findings {
    #[serde(flatten)]
    affected: Affected,
    /// The number of versions that no file refers to.
    unreferenced_versions: u64,
    unreferenced_bytes: u64,
    #[serde(flatten)]
    stores: super::stores::StoreFindings,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    recoverable: Vec<File>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unrecoverable: Option<Unrecoverable>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    absent_disks: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    divergences: Vec<Divergence>,
    #[serde(flatten)]
    timers: Timers,
    /// Why a confirmation needs `--force`.
    #[serde(skip)]
    obstacle: Option<Failure>,
}

#[derive(Serialize)]
struct Unrecoverable {
    versions: u64,
    bytes: u64,
    files: Vec<File>,
}

impl Findings {
    fn summary(&self) -> String {
        let (files, versions) = (self.affected.count(), count(self.unreferenced_versions, "version"));
        format!("{files} without content; {versions} without a name ({})", ByteCount::new(self.unreferenced_bytes))
    }

    /// Says what a confirmation recovers and deletes.
    fn preview(&self, console: &Console, discard: bool) {
        if console.is_json() {
            return;
        }
        for divergence in &self.divergences {
            console.warn(&divergence.to_string());
        }
        if !self.divergences.is_empty() {
            console.message(
                "the confirmation accepts the state of the majority, and gives up the lost changes that are not listed \
                 here, such as small files and keys. A diverged member rejoins, and keeps its database in a \
                 `superseded-*` directory. To read that database first, see \"Diverged metadata\" in \
                 docs/operate/recovery.md",
            );
        }
        let amount = recoverable::amount(&self.recoverable);
        match (self.recoverable.is_empty(), discard) {
            (true, _) => {}
            (false, false) => console.message(&format!("the confirmation recovers {amount}:")),
            (false, true) => console.warn(&format!("--discard permanently deletes {amount} that can be recovered:")),
        }
        print_names(console, self.recoverable.iter().map(File::name));
        if let Some(Unrecoverable { versions, bytes, files }) = &self.unrecoverable {
            console.message(&format!(
                "the confirmation permanently deletes {} ({}) of deleted or incomplete files; to examine the disks \
                 first, {SALVAGE}",
                count(*versions, "version"),
                ByteCount::new(*bytes)
            ));
            print_names(console, files.iter().map(File::name));
        }
        self.timers.preview(console);
    }
}

pub(super) async fn show(context: &Context) -> Result<(), Failure> {
    let console = &context.console;
    let findings = examine(context, &context.connection(None).await?.client).await?;
    if console.is_json() {
        console.document(&findings)?;
    } else {
        findings.affected.paths.iter().try_for_each(|path| console.line(&console.name_out(path)))?;
        findings.affected.others.iter().try_for_each(|other| console.line(&losses::describe(console, other)))?;
        console.flush()?;
        console.message(&findings.summary());
        findings.preview(console, false);
    }
    if let Some(obstacle) = &findings.obstacle {
        console.warn(&format!("{}; {}", obstacle.message, obstacle.hint));
    }
    Ok(())
}

pub(super) async fn confirm(context: &Context, args: ConfirmArgs) -> Result<(), Failure> {
    let ConfirmArgs { discard, force, dry_run } = args;
    let (console, client) = (&context.console, &context.connection(None).await?.client);
    let findings = examine(context, client).await?;
    cli::commands::tier::note_read_only(console, &client.tiers().list().await.unwrap_or_default());
    findings.preview(console, discard);
    match findings.obstacle.clone() {
        Some(obstacle) if force || discard => console.warn(&obstacle.message),
        Some(obstacle) => return Err(obstacle),
        None => {}
    }
    let mut adopted = Vec::new();
    if !dry_run {
        let recovers = !discard && !findings.recoverable.is_empty();
        let action = match recovers {
            true => format!("Recover {}, and permanently delete", recoverable::amount(&findings.recoverable)),
            false => "Permanently delete".to_owned(),
        };
        context
            .confirm(format!("Found {}. {action} all data that belongs to no readable file?", findings.summary()))
            .await?;
        adopted = apply(console, client, args).await?;
    }
    let verb = if dry_run { "would confirm" } else { "confirmed" };
    let json = json!({ "report": findings, "adopted": adopted, "dry_run": dry_run });
    console.answer(&json, || match (findings.recoverable.is_empty() || discard, dry_run) {
        (false, false) => format!("{verb}: recovered {}", recoverable::amount(&findings.recoverable)),
        _ => format!("{verb}: {}", findings.summary()),
    })?;
    if !dry_run {
        console.flush()?;
        Box::pin(next_step::print_after_confirmation(console, client)).await;
    }
    Ok(())
}

/// Runs the steps of a confirmation. Returns the files that got their names back.
async fn apply(console: &Console, client: &Client, args: ConfirmArgs) -> Result<Vec<File>, Failure> {
    let ConfirmArgs { discard, force, .. } = args;
    let (mut tally, mut adopted) = (Tally::default(), Vec::new());
    if !discard {
        reconcile(client, ReconcileRequest { strays: true, rebuild: true, ..Default::default() }, &mut tally).await?;
        // Disks may have left or arrived since the preview.
        if let Some(obstacle) =
            tally.obstacle().filter(|_| !force && (tally.deleted_named > 0 || !tally.absent.is_empty()))
        {
            return Err(obstacle);
        }
        // A rebuilt version may be a copy, which must be recorded before the locations are checked.
        reconcile(client, ReconcileRequest::default(), &mut tally).await?;
    }
    reconcile(client, ReconcileRequest { apply: true, discard, ..Default::default() }, &mut tally).await?;
    loop {
        let page = client.backups().confirm_recovery(ConfirmRecoveryRequest { paged: true }).await?;
        for file in page.adopted {
            if !console.is_json() {
                let note = if file.superseded { " (as an earlier version)" } else { "" };
                console.line(&format!("adopted {}{note}", console.name_out(&file.path)))?;
            }
            adopted.push(file.into());
        }
        if !page.more {
            return Ok(adopted);
        }
    }
}

/// Every cluster must answer, so this names those that the command will wait for.
async fn examine(context: &Context, client: &Client) -> Result<Findings, Failure> {
    let advice = next_step::advise_on_silent_clusters(&client.monitoring().status().await?);
    let Some(advice) = advice else { return Box::pin(collect_findings(context, client)).await };
    context.console.message(&format!("waiting: {advice}"));
    let findings = Box::pin(collect_findings(context, client)).await;
    findings.map_err(|failure| if failure.retryable { failure.hint(advice) } else { failure })
}

async fn collect_findings(context: &Context, client: &Client) -> Result<Findings, Failure> {
    let mut tally = Tally::default();
    reconcile(client, ReconcileRequest::default(), &mut tally).await?;
    reconcile(client, ReconcileRequest { strays: true, ..Default::default() }, &mut tally).await?;
    let affected = Affected::find(client).await?;
    let obstacle = tally.obstacle();
    let Tally { unreferenced_versions, unreferenced_bytes, deleted_versions: versions, deleted_bytes: bytes, .. } =
        tally;
    let recoverable = tally.files();
    let unrecoverable = (versions > 0).then_some(Unrecoverable { versions, bytes, files: tally.deleted });
    let stores = super::stores::examine(context, client).await?;
    Ok(Findings {
        affected,
        stores,
        unreferenced_versions,
        unreferenced_bytes,
        recoverable,
        unrecoverable,
        absent_disks: tally.absent.into_iter().collect(),
        divergences: client.monitoring().report().await?.divergences,
        timers: Timers::find(client).await?,
        obstacle,
    })
}

/// Sends `first` and the following pages for every cluster.
async fn reconcile(client: &Client, first: ReconcileRequest, tally: &mut Tally) -> Result<(), Failure> {
    for cluster in client.backups().list(ListBackupsRequest {}).await?.clusters {
        let mut next = Some(ReconcileRequest { cluster, ..first.clone() });
        while let Some(request) = next {
            let mut page = client.backups().reconcile(request).await?;
            next = page.next.take();
            tally.add(page);
        }
    }
    Ok(())
}
