//! Lists users. An administrator sees all users; other callers see only themselves.

use proto::error::RpcError;
use proto::names::v1 as wire;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::permission::{Action, check};
use crate::model::access::user;

const USERS_MAX: u32 = 10_000;

pub(crate) async fn handle(call: Call, _: wire::ListUsersRequest) -> Result<wire::ListUsersReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let users = call
        .scan(move |tables| {
            let (own, caller) = session.user(tables)?;
            if check(caller, Action::Administer("list all users")).is_err() {
                return Ok(vec![convert::own_user(&own, caller.key)]);
            }
            Ok(user::all(tables, USERS_MAX)?.iter().map(convert::user).collect())
        })
        .await?;
    Ok(wire::ListUsersReply { users })
}
