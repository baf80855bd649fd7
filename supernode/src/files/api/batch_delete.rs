//! Deletes several paths, each with its own command and idempotency key. The commands share log entries.

use futures::future::try_join_all;
use proto::error::RpcError;
use proto::names::v1 as wire;

use super::delete;
use crate::context::call::{Call, RequestKey};
use crate::context::login_session::LoginSession;
use crate::context::{batch, convert};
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
    let query = session.query_each(items, |tables, caller, (request, _)| {
        let total = delete::count(tables, caller, request)?;
        // Recall before the first deletion, because a repeated batch could not count the items that are gone.
        check_read(tables, caller, &convert::parse_path(&request.path)?, Extent::Deletion).map(|()| total)
    });
    let counted = context.read_local(|tables| Ok(split_refusal(query(tables))?)).await?;
    let deletions =
        counted.map_err(|refusal| call.trail.refuse(refusal))?.into_iter().map(|((request, key), total)| async move {
            let (reply, refusal) = batch::split_outcome(
                delete::commit(call, session, &request, Some(key), total.map_err(RpcError::from)).await,
            )?;
            Ok::<_, RpcError>(wire::DeleteOutcome { reply, refusal })
        });
    Ok(wire::BatchDeleteReply { outcomes: context.group.together(try_join_all(deletions)).await? })
}
