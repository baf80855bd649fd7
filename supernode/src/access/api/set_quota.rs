//! Sets how much a user may store, and the default for new users.

use common::ids::UserId;
use proto::access::v1::{Changed, SetUserDefaultsRequest};
use proto::error::RpcError;
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;

use super::account;
use super::create_user::read_user;
use crate::context::access_change::authenticate_and_commit;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;

pub(crate) async fn handle(call: Call, request: wire::SetQuotaRequest) -> Result<wire::User, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let quota_bytes = request.quota_bytes;
    let command = move |user: UserId| {
        let caller = Some(session.to_log_caller());
        Command::SetQuota(log::SetQuota { caller, user_id: user.get(), quota_bytes })
    };
    let account = account::find(&call, session, request.user, Some("set quotas"), command).await?;
    session.propose(&call, command(account.id)).await?;
    tracing::info!(user = account.name, quota_bytes, "quota set");
    read_user(&call, account.name).await
}

pub(crate) async fn set_default(call: Call, request: SetUserDefaultsRequest) -> Result<Changed, RpcError> {
    authenticate_and_commit(call, Change::UserDefaults(log::UserDefaults { quota_bytes: request.quota_bytes })).await
}
