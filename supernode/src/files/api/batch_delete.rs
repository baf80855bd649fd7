//! Deletes several paths, each with its own command and idempotency key. The commands share log entries.

use futures::future::try_join_all;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;

use super::delete;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::request_key::RequestKey;
use crate::context::{batch, convert, retries};
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::error::split_refusal;

pub(crate) async fn handle(call: Call, request: wire::BatchDeleteRequest) -> Result<wire::BatchDeleteReply, RpcError> {
    let (call, context) = (&call, &call.context);
    let session = LoginSession::authenticate(call).await?;
    context.require_leader()?;
    batch::check_count(&request.items)?;
    let mut items = Vec::new();
    for item in request.items {
        items.push((item.request.unwrap_or_default(), RequestKey::new(&item.idempotency_key, item.key_born_millis)?));
    }
    let totals = match count(call, session, items.iter().map(|(request, _)| request.clone()).collect()).await {
        Ok(totals) => totals,
        // The login may have ended after the first attempt. Only a batch that was applied in full is then answered.
        Err(error) if error.code == ErrorCode::TokenRevoked => vec![Err(error); items.len()],
        Err(error) => return Err(error),
    };
    let deletions = items.into_iter().zip(totals).map(|((request, key), total)| async move {
        let commit = |call, request| delete::commit(call, session, request, total);
        match retries::replayed(call.clone().with_key(Some(key)), request, commit).await {
            Err(error) if error.code == ErrorCode::TokenRevoked => Err(error),
            result => batch::split_outcome(result).map(|(reply, refusal)| wire::DeleteOutcome { reply, refusal }),
        }
    });
    Ok(wire::BatchDeleteReply { outcomes: context.group.together(try_join_all(deletions)).await? })
}

async fn count(
    call: &Call,
    session: LoginSession,
    requests: Vec<wire::DeleteRequest>,
) -> Result<Vec<Result<wire::DeleteReply, RpcError>>, RpcError> {
    let query = session.query_each(requests, |tables, caller, request| {
        let total = delete::count(tables, caller, request)?;
        // Recall before the first deletion, so that the totals include the changes that a mount has deferred.
        check_read(tables, caller, &convert::parse_path(&request.path)?, Extent::Deletion).map(|()| total)
    });
    let counted = call.context.read_local(|tables| Ok(split_refusal(query(tables))?)).await?;
    Ok(counted.map_err(|refusal| call.trail.refuse(refusal))?.into_iter().map(|(_, total)| Ok(total?)).collect())
}
