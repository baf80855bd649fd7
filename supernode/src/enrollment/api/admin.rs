//! Invites and removes machines.

use proto::error::RpcError;
use proto::machines::v1 as wire;
use proto::names_log::v1::change_machines::Change;

use super::authority;
use super::request::command;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::enrollment::apply::{ACTION, check_terms};

pub(crate) async fn invite(call: Call, request: wire::InviteRequest) -> Result<wire::InviteReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(&call.context, ACTION).await?;
    check_terms(&request)?;
    let authority = authority::load(&call.context).await?;
    let ca_pin = common::tls::ca_pin(authority.certificate_pem()).map_err(authority::invalid)?;
    let reply = wire::InviteReply { ca_pin: ca_pin.to_vec().into() };
    let call = call.with_reply(&reply);
    session.propose(&call, command(&call.context, Some(session), Change::Invite(request))).await?;
    Ok(reply)
}

pub(crate) async fn remove(
    call: Call,
    request: wire::RemoveMachineRequest,
) -> Result<wire::RemoveMachineReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(&call.context, ACTION).await?;
    let call = call.with_reply(&wire::RemoveMachineReply {});
    session.propose(&call, command(&call.context, Some(session), Change::Remove(request.name))).await?;
    Ok(wire::RemoveMachineReply {})
}
