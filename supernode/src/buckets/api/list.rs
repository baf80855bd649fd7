//! Lists the buckets in which the caller has a right, with their configurations.

use proto::buckets::v1 as wire;
use proto::error::RpcError;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::config;
use crate::model::quotas::room;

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
    let with_room = request.with_room;
    let now = call.context.now();
    let list = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        let mut buckets = config::list(tables, caller, &after, PAGE_BUCKETS_MAX)?;
        for bucket in buckets.iter_mut().filter(|bucket| with_room && bucket.usage.is_none()) {
            let room = room::in_bucket(ApplyContext::new(tables, now, u64::MAX), caller, &bucket.name)?;
            bucket.room = room.map(|room| wire::Limit { max: room.bytes.map(|it| it.left) });
        }
        Ok(buckets)
    };
    let buckets = call.scan(list).await?;
    let last = buckets.get(PAGE_BUCKETS_MAX as usize - 1);
    let next_page_token = last.map(|last| page::token(&last.name)).unwrap_or_default();
    Ok(wire::ListBucketConfigsReply { buckets, next_page_token })
}
