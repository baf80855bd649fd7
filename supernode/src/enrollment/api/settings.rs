//! Reads and changes the installation's settings.

use proto::error::RpcError;
use proto::machines::v1 as wire;
use proto::names_log::v1::change_machines::Change;
use rusqlite::Connection;

use super::request::command;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::permission::{Action, check};
use crate::enrollment::{settings, tables};

const ACTION: &str = "read or change the settings";

pub(crate) async fn get(call: Call, _: wire::GetSettingsRequest) -> Result<wire::GetSettingsReply, RpcError> {
    LoginSession::authenticate(&call).await?.require_admin(&call.context, ACTION).await?;
    let query = |db: &Connection| {
        let all = settings::all(db)?;
        Ok(wire::GetSettingsReply {
            settings: all.iter().map(|it| wire::Setting::without_secret(&it.key, &it.value)).collect(),
            machines: tables::machines(db)?.iter().map(|machine| settings::describe(machine, &all)).collect(),
        })
    };
    call.context.read(query).await
}

pub(crate) async fn change(
    call: Call,
    request: wire::ChangeSettingRequest,
) -> Result<wire::ChangeSettingReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(&call.context, ACTION).await?;
    settings::check_form(&request)?;
    let call = call.with_reply(&wire::ChangeSettingReply {});
    session.propose(&call, command(&call.context, Some(session), Change::ChangeSetting(request))).await?;
    Ok(wire::ChangeSettingReply {})
}

pub(crate) async fn get_own(call: Call, _: wire::GetOwnSettingsRequest) -> Result<wire::GetOwnSettingsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    call.context.read_lagging(move |db| Ok(check(session.caller(db)?, Action::Administer(ACTION))?)).await?;
    let own = call.context.config.policy_settings();
    let settings = own.iter().map(|(key, value)| wire::Setting::without_secret(key, value)).collect();
    Ok(wire::GetOwnSettingsReply { settings })
}
