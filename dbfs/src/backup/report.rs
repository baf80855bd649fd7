//! `dbfs backup report` and `dbfs backup confirm`: compare the groups with each other after one was rolled back.

use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use common::human::count;
use common::units::ByteCount;
use proto::backup::v1::{ConfirmRecoveryRequest, ListAffectedRequest, ListBackupsRequest, ReconcileRequest};
use serde::Serialize;
use serde_json::json;

#[derive(Default, Serialize)]
struct Findings {
    /// Files that have a name but no readable content.
    affected: Vec<String>,
    /// The number of versions that no file refers to.
    unreferenced_versions: u64,
    unreferenced_bytes: u64,
    #[serde(flatten)]
    stores: super::stores::StoreFindings,
}

impl Findings {
    fn summary(&self) -> String {
        let (files, versions) =
            (count(self.affected.len() as u64, "file"), count(self.unreferenced_versions, "version"));
        format!("{files} without content; {versions} without a name ({})", ByteCount::new(self.unreferenced_bytes))
    }
}

pub(super) async fn show(context: &Context) -> Result<(), Failure> {
    let console = &context.console;
    let findings = examine(context, &context.connection(None).await?.client).await?;
    if console.is_json() {
        return console.document(&findings);
    }
    findings.affected.iter().try_for_each(|path| console.line(&console.name_out(path)))?;
    console.flush()?;
    console.message(&findings.summary());
    Ok(())
}

pub(super) async fn confirm(context: &Context, dry_run: bool) -> Result<(), Failure> {
    let client = &context.connection(None).await?.client;
    let findings = examine(context, client).await?;
    cli::commands::tier::note_read_only(&context.console, &client.list_tiers().await.unwrap_or_default());
    if !dry_run {
        let question =
            format!("Found {}. Permanently delete all data that belongs to no readable file?", findings.summary());
        context.confirm(question).await?;
        reconcile(client, true).await?;
        client.confirm_recovery(ConfirmRecoveryRequest {}).await?;
    }
    let verb = if dry_run { "would confirm" } else { "confirmed" };
    let json = json!({ "report": findings, "dry_run": dry_run });
    context.console.answer(&json, || format!("{verb}: {}", findings.summary()))
}

async fn examine(context: &Context, client: &Client) -> Result<Findings, Failure> {
    let mut findings = reconcile(client, false).await?;
    let mut next = Some(ListAffectedRequest::default());
    while let Some(request) = next {
        let page = client.list_affected(request).await?;
        findings.affected.extend(page.paths);
        next = page.next;
    }
    findings.affected.sort();
    findings.stores = super::stores::examine(context, client).await?;
    Ok(findings)
}

/// Counts the unreferenced versions of all clusters, and releases them if `apply` is set.
async fn reconcile(client: &Client, apply: bool) -> Result<Findings, Failure> {
    let mut findings = Findings::default();
    for cluster in client.list_backups(ListBackupsRequest {}).await?.clusters {
        let mut next = Some(ReconcileRequest { cluster, apply, ..ReconcileRequest::default() });
        while let Some(request) = next {
            let page = client.reconcile(request).await?;
            findings.unreferenced_versions += page.unreferenced_versions;
            findings.unreferenced_bytes = findings.unreferenced_bytes.saturating_add(page.unreferenced_bytes);
            next = page.next;
        }
    }
    Ok(findings)
}
