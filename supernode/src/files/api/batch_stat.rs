//! Returns the entries at several paths with one linearizable read.

use proto::error::RpcError;
use proto::names::v1 as wire;

use super::stat;
use crate::context::batch;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(call: Call, request: wire::BatchStatRequest) -> Result<wire::BatchStatReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    batch::check_count(&request.items)?;
    let now = call.context.now();
    let query = session.query_each(request.items.into_iter().map(|item| (item, now)).collect(), stat::find);
    let mut outcomes = Vec::new();
    for (_, found) in call.read(query).await? {
        let (reply, refusal) =
            batch::split_outcome(found.map(|entry| session.show(entry)).map_err(|refusal| call.trail.refuse(refusal)))?;
        outcomes.push(wire::StatOutcome { reply, refusal });
    }
    Ok(wire::BatchStatReply { outcomes })
}
