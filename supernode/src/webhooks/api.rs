//! The requests of administrators about webhooks.

use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::webhooks::v1 as wire;
use proto::webhooks::v1::change::Action;

use super::background::endpoint::Endpoint;
use super::core::target::fill_defaults;
use super::{apply, original, status};
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;

pub(crate) async fn change(
    call: Call,
    request: wire::ChangeWebhookRequest,
) -> Result<wire::ChangeWebhookReply, RpcError> {
    let session = authorize(&call).await?;
    let mut change = request.change.unwrap_or_default();
    apply::check_name(&change.name)?;
    if let Some(Action::Add(add)) = &mut change.action {
        // Not checked when the command is applied, because the parsers may differ between builds.
        let target = add.target.get_or_insert_default();
        fill_defaults(target);
        Endpoint::open(target, &call.context.clock)?;
    }
    if matches!(change.action, Some(Action::Resume(_))) {
        Box::pin(original::require_stopped(&call.context, change.name.clone())).await?;
    }
    if request.dry_run {
        return call.read(move |tables| apply::validate(tables, &change)).await;
    }
    let command = log::ChangeWebhook { caller: Some(session.to_log_caller()), change: Some(change) };
    match session.propose(&call, Command::ChangeWebhook(command)).await? {
        Reply::WebhookChanged(reply) => Ok(reply),
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn list(call: Call, _: wire::ListWebhooksRequest) -> Result<wire::ListWebhooksReply, RpcError> {
    authorize(&call).await?;
    Ok(wire::ListWebhooksReply { webhooks: status::read(&call.context).await? })
}

async fn authorize(call: &Call) -> Result<LoginSession, RpcError> {
    let session = LoginSession::authenticate(call).await?;
    session.require_admin(&call.context, "manage webhooks").await.map(|()| session)
}
