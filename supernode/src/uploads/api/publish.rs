//! Publishes the sealed versions of a cluster: one commit for the batch, one outcome for each version.

use std::collections::BTreeSet;

use common::error::Kind;
use common::ids::{AttemptId, Epoch, UploadId};
use common::lifecycle::{SessionEvent, VersionEvent};
use prost::Message;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::registry::v1 as wire;
use proto::trace::TraceParent;
use proto::trace_span;
use raft_server::transition::{after, before};
use rusqlite::Connection;
use tracing::Span;

use super::mount_targets::MountTargets;
use crate::context::Context;
use crate::context::call::Call;
use crate::context::names_group::unexpected_reply;
use crate::model::backups::origin;
use crate::model::clusters::{backlog, policy};
use crate::model::error::ApplyError;
use crate::uploads::read::is_synchronous;

/// Maximum number of uploads in one request.
const ITEMS_MAX: usize = 1000;
/// Maximum number of recorded outcomes in one request.
const RECORDED_MAX: usize = 10_000;

pub(crate) async fn handle(call: Call, request: wire::PublishRequest) -> Result<wire::PublishReply, RpcError> {
    let context = &call.context;
    let (cluster, ours) =
        call.require_cluster_leader(request.affiliation.as_ref(), &request.cluster_id, request.epoch).await?;
    if request.items.len() > ITEMS_MAX || request.outcomes_recorded.len() > RECORDED_MAX {
        return Err(RpcError::new(
            Kind::Invalid,
            ErrorCode::TooMany,
            format!("at most {ITEMS_MAX} uploads and {RECORDED_MAX} recorded outcomes in one request"),
        ));
    }
    context.reports.record_mark(ours, cluster, request.cluster_mark);
    context.sessions.begin_epoch(context, ours).await?;
    let steps = item_spans(context, &request.items);
    let command = log::Publish {
        cluster_id: request.cluster_id.clone(),
        generation: request.generation,
        items: to_log_items(context, ours, request.items, &request.cluster_id),
        outcomes_recorded: request.outcomes_recorded,
        trash_keep_millis: context.config.timings.trash_keep.as_millis(),
    };
    let targets = MountTargets::read(context, &command.items).await?;
    let decides = !command.items.is_empty();
    if decides {
        trigger_fail_points(before, true, true);
    }
    let Reply::Outcomes(mut all) = context.propose(Command::Publish(command), None).await? else {
        return Err(unexpected_reply());
    };
    for (step, outcome) in steps.iter().zip(&all.outcomes) {
        let (upload, published, code) = (outcome.upload_id, outcome.published, &outcome.refused_code);
        step.in_scope(|| tracing::debug!(upload, published, code, "decided whether to publish"));
    }
    let with_row = all.outcomes.iter().filter(|it| !it.undecided || it.refused_code == ErrorCode::Replicating);
    context.sessions.mark_recorded(ours, with_row.map(|outcome| UploadId::new(outcome.upload_id)));
    if !decides {
        return Ok(wire::PublishReply::default());
    }
    let published = all.outcomes.iter().any(|outcome| outcome.published);
    let refused = all.outcomes.iter().any(|outcome| !outcome.published && !outcome.undecided);
    trigger_fail_points(after, published, refused);
    if published && context.group.spans_sites() {
        withhold_unconfirmed(context, &mut all.outcomes).await?;
    }
    let convert = move |tables: &Connection| {
        let outcomes: rusqlite::Result<_> =
            all.outcomes.into_iter().map(|it| outcome_to_wire(tables, it, &targets)).collect();
        Ok((outcomes?, !backlog::totals(tables)?.is_empty()))
    };
    let (outcomes, has_backlog) = context.read_local(convert).await?;
    // Each cluster that is woken costs a query.
    if has_backlog {
        context.copies.backlog_changed.notify_waiters();
    }
    Ok(wire::PublishReply { outcomes, names_mark: context.group.mark() })
}

/// Reports the published uploads of synchronous buckets as undecided, unless a second site has their publication. The
/// cluster soon asks again, and the other uploads of the batch are acknowledged meanwhile.
async fn withhold_unconfirmed(context: &Context, outcomes: &mut [log::PublishOutcome]) -> Result<(), RpcError> {
    let published = Vec::from_iter(outcomes.iter().filter(|it| it.published).map(|it| it.upload_id));
    let query = move |tables: &Connection| -> Result<BTreeSet<u64>, ApplyError> {
        let mut synchronous = BTreeSet::new();
        if !policy::any_synchronous(tables)? {
            return Ok(synchronous);
        }
        for id in published {
            if is_synchronous(tables, UploadId::new(id))? {
                synchronous.insert(id);
            }
        }
        Ok(synchronous)
    };
    let synchronous = context.read_local(query).await?;
    if synchronous.is_empty() || context.wait_for_other_site().await.is_ok() {
        return Ok(());
    }
    for outcome in outcomes.iter_mut().filter(|it| synchronous.contains(&it.upload_id)) {
        outcome.published = false;
        outcome.undecided = true;
        outcome.refused_code = ErrorCode::Replicating.into();
        outcome.refused_message = "the upload waits for a supernode in another site".to_owned();
    }
    Ok(())
}

/// Creates a span for each item, in the trace of the client's seal request.
fn item_spans(context: &Context, items: &[wire::PublishItem]) -> Vec<Span> {
    let step = |item: &wire::PublishItem| {
        let trace = TraceParent::parse(&item.trace_parent).map(|sealing| sealing.child(&context.random));
        trace.map_or_else(Span::none, |trace| trace_span!(DEBUG, "publish", trace))
    };
    items.iter().map(step).collect()
}

/// Triggers the fail points of the state transitions that a publication may cause.
fn trigger_fail_points(side: fn(&str), published: bool, refused: bool) {
    if published {
        side(SessionEvent::Publish.transition());
        side(VersionEvent::Publish.transition());
    }
    if refused {
        side(SessionEvent::Refuse.transition());
        side(VersionEvent::Refuse.transition());
    }
}

/// Converts the items for the log. If a session exists only in this leader's memory, its item includes the `Opening`
/// from which the row is created.
fn to_log_items(
    context: &Context,
    ours: Epoch,
    items: Vec<wire::PublishItem>,
    cluster_id: &[u8],
) -> Vec<log::PublishItem> {
    let item = |item: wire::PublishItem| {
        let session = context.sessions.find(ours, UploadId::new(item.upload_id));
        let session = session.filter(|session| session.cluster_id() == cluster_id);
        log::PublishItem {
            upload_id: item.upload_id,
            size: item.size,
            digest: item.digest,
            modified_wall_millis: item.modified_wall_millis,
            opening: session.map(|session| session.opening.clone()),
            replica: item.replica.filter(|hint| AttemptId::try_from(hint.attempt.as_ref()).is_ok()),
            kept: item.kept,
        }
    };
    items.into_iter().map(item).collect()
}

fn outcome_to_wire(
    tables: &Connection,
    outcome: log::PublishOutcome,
    targets: &MountTargets,
) -> rusqlite::Result<wire::PublishOutcome> {
    let id = UploadId::new(outcome.upload_id);
    let origin = outcome.published.then(|| origin::of_upload(tables, id)).transpose()?;
    Ok(wire::PublishOutcome {
        origin: origin.unwrap_or_default().encode_to_vec().into(),
        upload_id: outcome.upload_id,
        published: outcome.published,
        refused_code: outcome.refused_code,
        refused_message: outcome.refused_message,
        undecided: outcome.undecided,
        is_at_target: outcome.published && targets.is_at_target(tables, id)?,
    })
}
