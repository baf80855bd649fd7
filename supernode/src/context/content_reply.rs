//! The steps that all replies with the location of content share: the wait for a fold, and the conversion.

use std::time::Duration;

use common::error::Kind;
use common::site::domain;
use prost::Message;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::trace::TraceParent;

use crate::context::call::Call;
use crate::context::memory::fold_waits::ReadId;
use crate::context::{Context, convert};
use crate::model::clusters::overview::Source;
use crate::model::patches::chain::Position;
use crate::model::versions::locate::{ContentLocation, Located};

const RETRY_AFTER: Duration = Duration::from_millis(100);

/// A request for content, with the position for whose fold an earlier attempt of it has waited.
pub(crate) struct Attempt<Q> {
    pub(crate) request: Q,
    pub(crate) awaited: Option<Position>,
}

impl<Q: Message> Attempt<Q> {
    pub(crate) fn new(call: &Call, request: Q) -> Self {
        let waits = &call.context.fold_waits;
        let awaited =
            if waits.is_empty() { None } else { waits.find(read_id(call, &request), call.context.clock.now()) };
        Self { request, awaited }
    }
}

fn read_id(call: &Call, request: &impl Message) -> ReadId {
    let trace = TraceParent::handled().map(|trace| trace.id().to_string()).unwrap_or_default();
    let client = format!("{} {} {trace} ", call.token, call.peer_address());
    *blake3::Hasher::new().update(client.as_bytes()).update(&request.encode_to_vec()).finalize().as_bytes()
}

/// Refuses the call with "busy" if one of its `reads` must wait for a fold, and asks for those folds.
pub(crate) fn require_folded<'a, Q: Message + 'a>(
    call: &Call,
    reads: impl Iterator<Item = (&'a Attempt<Q>, &'a Located)> + Clone,
) -> Result<(), RpcError> {
    let context = &call.context;
    if reads.clone().all(|(_, content)| content.unfolded().is_none()) {
        for (attempt, _) in reads.filter(|(attempt, _)| attempt.awaited.is_some()) {
            context.fold_waits.remove(read_id(call, &attempt.request));
        }
        return Ok(());
    }
    context.require_leader()?;
    for (attempt, content) in reads {
        if let Some(position) = content.unfolded().or(attempt.awaited) {
            context.fold_waits.record(read_id(call, &attempt.request), position, context.clock.now());
        }
    }
    let mut busy = RpcError::new(Kind::Busy, ErrorCode::Busy, "a cluster is still storing the file's latest changes")
        .hint("try again; a client of the servers' release usually need not wait");
    busy.retry_after = RETRY_AFTER;
    Err(busy)
}

/// The reply without the entry and the ticket.
pub(crate) fn to_wire(context: &Context, content: Located) -> wire::ResolveReply {
    let part = content.part.map(|part| wire::ResolvedPart {
        version: part.blob.get(),
        offset: part.offset,
        size: part.size_bytes,
        digest: part.digest.bytes().to_vec().into(),
    });
    let mut reply = wire::ResolveReply { part, patches: content.patches, gone: content.is_gone, ..Default::default() };
    match content.holder {
        ContentLocation::Clusters(sources) => {
            for Source { cluster, is_impaired, .. } in &sources {
                let site = if sources.len() > 1 { domain(&cluster.name, &cluster.site) } else { "" };
                let location = convert::cluster(cluster, &context.reports);
                reply.clusters.push(wire::ClusterLocation { site: site.into(), is_impaired: *is_impaired, ..location });
            }
        }
        ContentLocation::Names(bytes) => reply.content = Some(bytes.into()),
        ContentLocation::Unfolded(_) => {}
    }
    reply
}
