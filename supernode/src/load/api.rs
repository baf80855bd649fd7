//! `GetLoad`. Any supernode answers from its own tables, so the call works without a quorum.

use proto::error::{ErrorCode, RpcError};
use proto::load::v1 as wire;

use super::{rows, survey};
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;

pub(crate) async fn handle(call: Call, request: wire::GetLoadRequest) -> Result<wire::GetLoadReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let admit = move |tables: &rusqlite::Connection| rows::check_caller(tables, session.caller(tables)?);
    if context.read_local(admit).await.is_err() {
        // A follower may not have applied a new login yet.
        call.read(admit).await?;
    }
    if wire::Grouping::try_from(request.by).is_err() || wire::Measure::try_from(request.sort).is_err() {
        return Err(Refusal::invalid(ErrorCode::Invalid, "the request has an unknown grouping or order").into());
    }
    if request.limit == 0 {
        return Err(Refusal::invalid(ErrorCode::Limit, "the limit must be at least 1").into());
    }
    let survey = survey::take(context).await?;
    let reply = call.scan_local(move |tables| Ok(rows::read(tables, session.caller(tables)?, &survey, request)?));
    reply.await?.map_err(|refusal| call.trail.refuse(refusal))
}
