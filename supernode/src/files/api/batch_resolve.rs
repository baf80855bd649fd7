//! Resolves several paths with one linearizable read.

use futures::future::join_all;
use proto::error::RpcError;
use proto::mounts::WINDOW_BYTES_MAX;
use proto::names::v1 as wire;

use super::resolve;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::{batch, content_reply};

pub(crate) async fn handle(
    call: Call,
    request: wire::BatchResolveRequest,
) -> Result<wire::BatchResolveReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    batch::check_count(&request.items)?;
    let mut outcomes = Vec::new();
    let share = WINDOW_BYTES_MAX / request.items.len() as u32;
    let items = request.items.into_iter().map(|item| {
        resolve::Lookup::new(
            &call,
            session,
            wire::ResolveRequest { patch_bytes_max: item.patch_bytes_max.min(share), ..item },
        )
    });
    let all = call.read(session.query_each(items.collect(), resolve::find)).await?;
    let reads = all.iter().filter_map(|(item, found)| Some((&item.attempt, &found.as_ref().ok()?.content)));
    content_reply::require_folded(&call, reads)?;
    let call = &call;
    // The audit records of all items share one commit.
    let replies = all.into_iter().map(|(item, found)| async move {
        let found = found.map_err(|refusal| call.trail.refuse(refusal))?;
        resolve::reply(call, session, found, item.attempt.request.takes_content).await
    });
    for reply in join_all(replies).await {
        let (reply, refusal) = batch::split_outcome(reply)?;
        outcomes.push(wire::ResolveOutcome { reply, refusal });
    }
    Ok(wire::BatchResolveReply { outcomes })
}
