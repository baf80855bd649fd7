//! Returns the entries at several paths with one linearizable read.

use proto::error::RpcError;
use proto::names::v1 as wire;

use crate::access::api::session::LoginSession;
use crate::api::serve::Call;
use crate::api::{batch, convert};
use crate::files::read::entry;

pub(crate) async fn handle(call: Call, request: wire::BatchStatRequest) -> Result<wire::BatchStatReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    batch::check_count(&request.items)?;
    let query = session.query_each(request.items, |tables, caller, item| {
        entry::stat(tables, caller, &convert::parse_path(&item.path)?)
    });
    let mut outcomes = Vec::new();
    for (_, found) in call.context.read(query).await? {
        let (reply, refusal) =
            batch::split_outcome(found.map(|entry| session.show(entry)).map_err(|refusal| call.trail.refuse(refusal)))?;
        outcomes.push(wire::StatOutcome { reply, refusal });
    }
    Ok(wire::BatchStatReply { outcomes })
}
