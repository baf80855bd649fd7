//! Lists the buckets in which the caller has a right, with their configurations.

use proto::buckets::v1 as wire;
use proto::error::RpcError;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::model::buckets::config;

const PAGE_BUCKETS_MAX: u32 = 1000;

pub(crate) async fn handle(
    call: Call,
    request: wire::ListBucketConfigsRequest,
) -> Result<wire::ListBucketConfigsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    if let Some(name) = request.name {
        let found = call.read(move |tables| config::find(tables, session.caller(tables)?, &name)).await?;
        return Ok(wire::ListBucketConfigsReply { buckets: Vec::from_iter(found), next_page_token: String::new() });
    }
    let after = page::position(&request.page_token)?.unwrap_or_default();
    let buckets =
        call.scan(move |tables| config::list(tables, session.caller(tables)?, &after, PAGE_BUCKETS_MAX)).await?;
    let last = buckets.get(PAGE_BUCKETS_MAX as usize - 1);
    let next_page_token = last.map(|last| page::token(&last.name)).unwrap_or_default();
    Ok(wire::ListBucketConfigsReply { buckets, next_page_token })
}
