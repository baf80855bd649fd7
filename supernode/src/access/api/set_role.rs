//! Sets the role of a user.

use common::error::Kind;
use common::ids::UserId;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use super::account;
use super::create_user::read_user;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(call: Call, request: wire::SetRoleRequest) -> Result<wire::User, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let role = request.role();
    let admin = role == wire::UserRole::Admin;
    let command = move |user: UserId| {
        let caller = Some(session.to_log_caller());
        Command::SetRole(log::SetRole { caller, user_id: user.get(), admin })
    };
    let account = account::find(&call, session, request.user, Some("set roles"), command).await?;
    if role == wire::UserRole::Unspecified {
        return Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, "this build does not know the role"));
    }
    session.propose(&call, command(account.id)).await?;
    tracing::info!(user = account.name, admin, "role set");
    read_user(&call, account.name).await
}
