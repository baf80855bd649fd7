//! Changes a user's password and ends all their logins. Only an administrator may change another user's password.

use common::ids::UserId;
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use zeroize::Zeroizing;

use super::account;
use super::create_user::read_user;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::user_name::check_password;

pub(crate) async fn handle(call: Call, request: wire::SetPasswordRequest) -> Result<wire::User, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    let command = move |user: UserId, password_hash: String| {
        Command::SetPassword(log::SetPassword {
            caller: Some(session.to_log_caller()),
            user_id: user.get(),
            password_hash,
        })
    };
    // A retry can be recognized without hashing the password, because the request digest excludes the hash.
    let without_hash = move |user| command(user, String::new());
    let account = account::find(&call, session, request.user, None, without_hash).await?;
    let password = Zeroizing::new(request.password);
    check_password(&password)?;
    // Skip hashing for a retry that was already applied.
    let hash = match account.is_answered {
        true => String::new(),
        false => context.passwords.hash(password, Some(session.user_id())).await?,
    };
    session.propose(&call, command(account.id, hash)).await?;
    tracing::info!(user = account.name, "password changed");
    read_user(&call, account.name).await
}
