//! Deletes a bucket.

use common::error::Kind;
use proto::access::v1 as wire;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1::change_access::Change;

use crate::buckets::apply::delete::is_releasing;
use crate::context::access_change::authenticate_and_commit;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;

pub(crate) async fn handle(call: Call, request: wire::DeleteBucketRequest) -> Result<wire::Changed, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    context.require_leader()?;
    let (name, now) = (request.name.clone(), context.now());
    let query = move |tables: &rusqlite::Connection| is_releasing(tables, session.caller(tables)?, &name, now);
    // If the bucket's files are still being released, return `Busy` without proposing the command. A refusal by the
    // state machine would be stored for deduplication, and every retry would get that refusal.
    if context.scan_local(query).await == Ok(true) {
        context.trash_due.notify_one();
        let message = format!("the deleted files of bucket '{}' are still being released", request.name);
        return Err(Refusal::new(Kind::Busy, ErrorCode::Busy, message).into());
    }
    authenticate_and_commit(call, Change::DeleteBucket(request.name)).await
}
