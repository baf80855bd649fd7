//! Removes a user, and gives their buckets and files to an heir.

use proto::access::v1 as wire;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use rusqlite::Connection;

use crate::access::apply::hand_over::HandOver;
use crate::context::access_change::authenticate_and_commit;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::model::apply_context::ApplyContext;

pub(crate) async fn handle(call: Call, request: wire::HandOverUserRequest) -> Result<wire::Changed, RpcError> {
    let wire::HandOverUserRequest { name, heir, dry_run } = request;
    let command = log::HandOverUser { name, heir };
    if !dry_run {
        return authenticate_and_commit(call, Change::HandOverUser(command)).await;
    }
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    // The leader's limits are the ones that the command would carry.
    context.require_leader()?;
    let now = context.now();
    let entries_max = context.entries_per_user_max;
    let buckets_max = context.buckets_per_user_max;
    let check = move |tables: &Connection| {
        let at = ApplyContext { buckets_max, ..ApplyContext::new(tables, now, entries_max) };
        let hand_over = HandOver::validate(at, session.caller(tables)?, &command)?;
        Ok(wire::Changed { changed: hand_over.is_change() })
    };
    call.read(check).await
}
