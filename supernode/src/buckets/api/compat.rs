//! The RPCs that `ListBucketConfigs` and `ConfigureBucket` supersede, and that release 0.4.0 still sends.

use proto::access::v1 as access;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use crate::context::access_change::commit;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::buckets::{bucket, config};
use crate::model::error::ApplyError;

const BUCKETS_MAX: u32 = 100_000;

pub(crate) async fn list(call: Call, _: wire::ListBucketsRequest) -> Result<wire::ListBucketsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let buckets = call.scan(move |tables| config::list(tables, session.caller(tables)?, "", BUCKETS_MAX)).await?;
    Ok(wire::ListBucketsReply { buckets: buckets.into_iter().map(Into::into).collect() })
}

pub(crate) async fn create(call: Call, request: access::CreateBucketRequest) -> Result<wire::Bucket, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let access::CreateBucketRequest { name, owner, quota_bytes } = request;
    commit(&call, session, Change::CreateBucket(log::CreateBucket { name: name.clone(), owner, quota_bytes })).await?;
    read_bucket(&call, session, name).await
}

pub(crate) async fn set_copies(call: Call, request: wire::SetBucketRequest) -> Result<wire::Bucket, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(&call.context, "change buckets").await?;
    let (name, copies) = (request.name, request.copies);
    let command = log::SetBucket { caller: Some(session.to_log_caller()), name: name.clone(), copies };
    session.propose(&call, Command::SetBucket(command)).await?;
    tracing::info!(bucket = name, copies, "bucket replication factor set");
    // Opening an upload reads a snapshot that may be stale (`read_lagging`). As a side effect, the read below ensures
    // that the snapshot includes the new replication factor.
    read_bucket(&call, session, name).await
}

/// Reads the bucket from this leader's tables.
async fn read_bucket(call: &Call, session: LoginSession, name: String) -> Result<wire::Bucket, RpcError> {
    call.context.read_local(move |tables| describe(tables, session.caller(tables)?, &name)).await
}

pub(crate) fn describe(tables: &Connection, caller: Caller, name: &str) -> Result<wire::Bucket, ApplyError> {
    let bucket = bucket::by_name(tables, name)?.ok_or_else(|| Refusal::no_bucket(name))?;
    config::read(tables, caller, &bucket).map(Into::into)
}
