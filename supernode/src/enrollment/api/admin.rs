//! Invites and removes machines, and lists and withdraws invitations.

use std::sync::Arc;

use proto::error::{ErrorCode, RpcError};
use proto::machines::{invitation_id, v1 as wire};
use proto::names_log::v1::change_machines::Change;

use super::authority;
use super::request::command;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;
use crate::enrollment::apply::{ACTION, check_terms};
use crate::enrollment::{revoked_keys, tables};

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

pub(crate) async fn list_invitations(
    call: Call,
    _: wire::ListInvitationsRequest,
) -> Result<wire::ListInvitationsReply, RpcError> {
    let context = &call.context;
    LoginSession::authenticate(&call).await?.require_admin(context, ACTION).await?;
    let mut invitations = Vec::new();
    for invitation in context.read(|db| Ok(tables::invitations(db)?)).await? {
        let expires_in_millis = invitation.millis_left(context.now(), context.clock.wall().as_millis());
        if expires_in_millis > 0 && invitation.used_by.is_none() {
            let id = invitation_id(&invitation.secret_digest);
            let wire::InviteRequest { roles, cluster, .. } = invitation.terms.0;
            invitations.push(wire::OpenInvitation { id, roles, cluster, expires_in_millis });
        }
    }
    Ok(wire::ListInvitationsReply { invitations })
}

pub(crate) async fn withdraw(
    call: Call,
    request: wire::WithdrawInvitationRequest,
) -> Result<wire::WithdrawInvitationReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(&call.context, ACTION).await?;
    let id = request.id.to_ascii_lowercase();
    if id.len() != 8 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        let refusal = Refusal::invalid(ErrorCode::Invalid, "the id of an invitation has 8 hexadecimal digits");
        return Err(refusal.hint("`dbfs invite --list` shows the ids").into());
    }
    let call = call.with_reply(&wire::WithdrawInvitationReply {});
    session.propose(&call, command(&call.context, Some(session), Change::Withdraw(id))).await?;
    Ok(wire::WithdrawInvitationReply {})
}

pub(crate) async fn remove(
    call: Call,
    request: wire::RemoveMachineRequest,
) -> Result<wire::RemoveMachineReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(&call.context, ACTION).await?;
    let call = call.with_reply(&wire::RemoveMachineReply {});
    session.propose(&call, command(&call.context, Some(session), Change::Remove(request.name))).await?;
    revoked_keys::refresh(Arc::clone(&call.context)).await?;
    Ok(wire::RemoveMachineReply {})
}
