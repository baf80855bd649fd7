//! Starts, pauses or stops a background task of the clusters: repair, rebalancing or scrubbing.

use client::names::ClusterState;
use client::{Client, Error};
use proto::names::v1::SetRepairRequest;
use serde_json::json;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::batch::BatchResult;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Start,
    Pause,
    Stop,
}

/// The background task to control.
#[derive(Clone, Copy)]
pub(crate) enum BackgroundTask {
    Repair { force: bool, accept_unplanned: bool },
    Rebalancing,
    Verification,
}

impl BackgroundTask {
    /// The task's JSON key and its display name.
    const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Repair { .. } => ("repair", "repair"),
            Self::Rebalancing => ("rebalance", "rebalancing"),
            Self::Verification => ("scrub", "verification"),
        }
    }

    async fn set(self, client: &Client, cluster: &str, action: Action) -> Result<(), Error> {
        let empty = || SetRepairRequest { cluster: cluster.to_owned(), ..SetRepairRequest::default() };
        let paused = Some(action != Action::Start);
        let stops = action == Action::Stop;
        let request = match self {
            Self::Repair { force, .. } => {
                SetRepairRequest { paused, accept_losses: force, cancel_copies: stops, ..empty() }
            }
            Self::Rebalancing => SetRepairRequest { rebalance_paused: paused, cancel_copies: stops, ..empty() },
            Self::Verification if stops => SetRepairRequest { scrub_cancel: true, ..empty() },
            Self::Verification => {
                SetRepairRequest { scrub_paused: paused, scrub_now: action == Action::Start, ..empty() }
            }
        };
        client.clusters().set_repair(request).await?;
        if matches!(self, Self::Repair { accept_unplanned: true, .. }) {
            client.clusters().set_repair(SetRepairRequest { accept_unplanned: true, ..empty() }).await?;
        }
        Ok(())
    }
}

/// Applies `action` to `work` in each of `clusters`, and prints what was done. If `only` names a cluster, applies the
/// action to that cluster alone.
pub(crate) async fn apply_action(
    context: &Context,
    client: &Client,
    clusters: Vec<ClusterState>,
    only: Option<String>,
    work: BackgroundTask,
    action: Action,
) -> Result<(), Failure> {
    let console = &context.console;
    let names = match only {
        Some(name) => vec![name],
        None => clusters.into_iter().map(|cluster| cluster.name).collect(),
    };
    let (key, what) = work.names();
    let what = if matches!((work, action), (BackgroundTask::Verification, Action::Stop)) {
        "ordered verification"
    } else {
        what
    };
    let done = match action {
        Action::Start => "started",
        Action::Pause => "paused",
        Action::Stop => "stopped",
    };
    let mut parts = BatchResult::new(context, done);
    for name in names {
        let set = work.set(client, &name, action).await;
        parts.add(&name, set, |()| {
            console.item(&json!({ "cluster": name, key: done }), || {
                format!("cluster {}  {what} {done}", console.name_out(&name))
            })
        })?;
    }
    parts.finish(None)
}
