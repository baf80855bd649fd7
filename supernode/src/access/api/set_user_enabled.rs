//! Enables or disables a user. A disabled user can neither log in nor use tokens.

use common::ids::UserId;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use super::account;
use super::create_user::read_user;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(call: Call, request: wire::SetUserEnabledRequest) -> Result<wire::User, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let enabled = request.enabled;
    let command = move |user: UserId| {
        let caller = Some(session.to_log_caller());
        Command::SetUserEnabled(log::SetUserEnabled { caller, user_id: user.get(), enabled })
    };
    let action = Some("enable or disable users");
    let account = account::find(&call, session, request.user, action, command).await?;
    session.propose(&call, command(account.id)).await?;
    tracing::info!(user = account.name, enabled, "user enabled or disabled");
    read_user(&call, account.name).await
}
