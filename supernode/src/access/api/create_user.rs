//! Creates a user, and the bucket of the same name.

use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use zeroize::Zeroizing;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::context::memory::passwords::check_imported_hash;
use crate::core::user_name::{check_name, check_password, is_identity};
use crate::model::access::{user, user_defaults};

pub(crate) async fn handle(call: Call, request: wire::CreateUserRequest) -> Result<wire::User, RpcError> {
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    // Checked before the password is hashed, so that only administrators can cause that work.
    session.require_admin(context, "create users").await?;
    let admin = request.role() == wire::UserRole::Admin;
    let password = Zeroizing::new(request.password);
    check_name(&request.name)?;
    let password_hash = if password.is_empty() && !request.password_hash.is_empty() {
        if !is_identity(&request.password_hash) {
            check_imported_hash(&request.password_hash)?;
        }
        request.password_hash
    } else {
        check_password(&password)?;
        context.passwords.hash(password, Some(session.user_id())).await?
    };
    // A retry is recognized by its request, so the default may differ between attempts.
    let quota_bytes = match request.quota_bytes {
        None if !request.unlimited => call.read(|tables| Ok(user_defaults::quota_bytes(tables)?)).await?,
        given => given,
    };
    let command = log::CreateUser {
        caller: Some(session.to_log_caller()),
        name: request.name.clone(),
        password_hash,
        admin,
        quota_bytes,
        wall_millis: context.clock.wall().as_millis(),
        bootstrap: false,
    };
    session.propose(&call, Command::CreateUser(command)).await?;
    tracing::info!(user = request.name, admin, "user created");
    read_user(&call, request.name).await
}

/// Reads the user from this leader's tables.
pub(super) async fn read_user(call: &Call, name: String) -> Result<wire::User, RpcError> {
    let user = call.context.read_local(move |tables| user::require_by_name(tables, &name)).await?;
    Ok(convert::user(&user))
}
