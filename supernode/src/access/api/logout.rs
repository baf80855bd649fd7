//! Ends the login of the caller's token, or all logins of a user.

use common::ids::UserId;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use super::account;
use super::create_user::read_user;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(call: Call, request: wire::LogoutRequest) -> Result<wire::User, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let only_this = request.user.is_empty();
    let timings = &call.context.config.timings;
    // Tickets that were issued to the login may outlive its token.
    let tickets = timings.upload_ticket_lifetime.max(timings.read_ticket_lifetime).get();
    let expires_millis = (session.expires + tickets).as_millis();
    let command = move |user: UserId| {
        Command::Logout(log::Logout {
            caller: Some(session.to_log_caller()),
            user_id: user.get(),
            login_id: only_this.then_some(session.principal.login),
            expires_millis,
        })
    };
    let account = account::find(&call, session, request.user, None, command).await?;
    session.propose(&call, command(account.id)).await?;
    tracing::info!(user = account.name, only_this, "logged out");
    read_user(&call, account.name).await
}
