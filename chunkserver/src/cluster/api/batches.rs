//! `BatchPlanChunks`, `BatchSeal` and `BatchGetManifest`: the calls for several small files in one request.
//!
//! Invariants: each item is authorized by its own ticket (P9), and runs to completion even if another item fails. A
//! batch is charged to the user of its first ticket, so it may contain only that user's calls for small files (P10).

use std::sync::Arc;

use common::error::Kind;
use futures::future::join_all;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::load::Amounts;
use proto::names::v1::Refusal;
use proto::ticket::{Body, Purpose};
use proto::{BATCHED_FILE_BYTES_MAX, ITEMS_PER_REQUEST_MAX};

use super::{get_manifest, plan_chunks, seal};
use crate::cluster::Cluster;

/// A request that may be part of a batch.
pub(super) trait Item {
    fn ticket(&self) -> &[u8];
    fn is_small(&self, ticket: &Body) -> bool;
}

pub(super) fn first_ticket(items: &[impl Item]) -> &[u8] {
    items.first().map(Item::ticket).unwrap_or_default()
}

pub(super) async fn plan_chunks(
    cluster: Arc<Cluster>,
    request: wire::BatchPlanChunksRequest,
    first: Body,
) -> Result<wire::BatchPlanChunksReply, RpcError> {
    cluster.require_leadership()?;
    let outcome = |reply, refusal| wire::PlanChunksOutcome { reply, refusal };
    let outcomes = answer_each(&cluster, request.items, &first, plan_chunks::plan_chunks, outcome).await?;
    Ok(wire::BatchPlanChunksReply { outcomes })
}

pub(super) async fn seal(
    cluster: Arc<Cluster>,
    request: wire::BatchSealRequest,
    first: Body,
) -> Result<wire::BatchSealReply, RpcError> {
    cluster.require_leadership()?;
    let outcome = |reply, refusal| wire::SealOutcome { reply, refusal };
    let outcomes = cluster.group.together(answer_each(&cluster, request.items, &first, seal::seal, outcome)).await?;
    Ok(wire::BatchSealReply { outcomes })
}

pub(super) async fn get_manifest(
    cluster: Arc<Cluster>,
    request: wire::BatchGetManifestRequest,
    first: Body,
) -> Result<wire::BatchGetManifestReply, RpcError> {
    let outcome = |reply, refusal| wire::GetManifestOutcome { reply, refusal };
    let outcomes = answer_each(&cluster, request.items, &first, get_manifest::get_manifest, outcome).await?;
    Ok(wire::BatchGetManifestReply { outcomes })
}

async fn answer_each<Q: Item, R, O, F: Future<Output = Result<R, RpcError>>>(
    cluster: &Arc<Cluster>,
    items: Vec<Q>,
    first: &Body,
    handler: fn(Arc<Cluster>, Q, Body) -> F,
    outcome: fn(Option<R>, Option<Refusal>) -> O,
) -> Result<Vec<O>, RpcError> {
    let invalid = |message: &str| RpcError::new(Kind::Invalid, ErrorCode::Invalid, message);
    if items.len() > ITEMS_PER_REQUEST_MAX {
        return Err(invalid(&format!("a request may have at most {ITEMS_PER_REQUEST_MAX} items")));
    }
    let answer = |position: usize, item: Q| async move {
        let ticket = cluster.verify_ticket(item.ticket())?;
        // The call has counted for the first item. A gateway batches the items of all clients that share a login.
        if position > 0 {
            cluster.dispatcher.load.count(ticket.charged_key(), Amounts::REQUEST);
        }
        if ticket.user_id != first.user_id || !item.is_small(&ticket) {
            return Err(invalid("a batch may contain only small files of one user"));
        }
        handler(Arc::clone(cluster), item, ticket).await
    };
    let answers = items.into_iter().enumerate().map(|(position, item)| answer(position, item));
    let outcomes = join_all(answers).await.into_iter().map(|result| match result {
        Ok(reply) => outcome(Some(reply), None),
        Err(error) => outcome(None, Some(error.into())),
    });
    Ok(outcomes.collect())
}

impl Item for wire::PlanChunksRequest {
    fn ticket(&self) -> &[u8] {
        &self.ticket
    }

    fn is_small(&self, _: &Body) -> bool {
        self.chunks.len() <= 1
    }
}

impl Item for wire::SealRequest {
    fn ticket(&self) -> &[u8] {
        &self.ticket
    }

    fn is_small(&self, _: &Body) -> bool {
        self.receipts.len() <= 1 && self.kept.is_none()
    }
}

impl Item for wire::GetManifestRequest {
    fn ticket(&self) -> &[u8] {
        &self.ticket
    }

    fn is_small(&self, ticket: &Body) -> bool {
        // The handler denies a ticket that is not for reading.
        let Some(Purpose::Read(read)) = &ticket.purpose else { return true };
        (1..=BATCHED_FILE_BYTES_MAX).contains(&read.size)
    }
}
