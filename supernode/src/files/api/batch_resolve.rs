//! Resolves several paths with one linearizable read.

use proto::error::RpcError;
use proto::names::v1 as wire;

use super::resolve;
use crate::context::batch;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(
    call: Call,
    request: wire::BatchResolveRequest,
) -> Result<wire::BatchResolveReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    batch::check_count(&request.items)?;
    let mut outcomes = Vec::new();
    let items = request.items.into_iter().map(|item| resolve::Lookup::new(&call, session, item)).collect();
    for (item, found) in call.read(session.query_each(items, resolve::find)).await? {
        let reply = found
            .map_err(|refusal| call.trail.refuse(refusal))
            .and_then(|found| resolve::reply(&call, session, found, item.request.takes_content));
        let (reply, refusal) = batch::split_outcome(reply)?;
        outcomes.push(wire::ResolveOutcome { reply, refusal });
    }
    Ok(wire::BatchResolveReply { outcomes })
}
