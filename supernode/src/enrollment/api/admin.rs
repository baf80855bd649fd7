//! Invites and removes machines, and lists and withdraws invitations.

use std::sync::Arc;

use common::time::ClusterTime;
use proto::error::{ErrorCode, RpcError};
use proto::machines::{invitation_id, v1 as wire};
use proto::names_log::v1::change_machines::Change;
use rusqlite::Connection;

use super::authority;
use super::request::command;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;
use crate::enrollment::apply::{ACTION, check_terms};
use crate::enrollment::{revoked_keys, sites, tables};
use crate::model::clusters::{founding, site};

pub(crate) async fn invite(call: Call, request: wire::InviteRequest) -> Result<wire::InviteReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(&call.context, ACTION).await?;
    check_terms(&request)?;
    let authority = authority::load(&call.context).await?;
    let ca_pin = common::tls::ca_pin(authority.certificate_pem()).map_err(authority::invalid)?;
    let terms = request.clone();
    let site = call.context.read(move |db| sites::check_invitation(db, &terms)).await?;
    let reply = wire::InviteReply { ca_pin: ca_pin.to_vec().into(), site };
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
    let now = context.now();
    let wall_millis = context.clock.wall().as_millis();
    context.read(move |db| Ok(read_invitations(db, now, wall_millis)?)).await
}

fn read_invitations(
    db: &Connection,
    now: ClusterTime,
    wall_millis: u64,
) -> rusqlite::Result<wire::ListInvitationsReply> {
    let of_clusters = site::all(db)?;
    let mut invitations = Vec::new();
    for invitation in tables::invitations(db)? {
        let expires_in_millis = invitation.millis_left(now, wall_millis);
        if expires_in_millis > 0 && invitation.used_by.is_none() {
            let id = invitation_id(&invitation.secret_digest);
            let wire::InviteRequest { roles, cluster, site, .. } = invitation.terms.0;
            let site = of_clusters.get(&cluster).cloned().unwrap_or(site);
            invitations.push(wire::OpenInvitation { id, roles, cluster, expires_in_millis, site });
        }
    }
    let machines = tables::machines(db)?;
    let mut planned_clusters = Vec::new();
    for founding::Founding { name, site, .. } in founding::all(db)? {
        let is_abandoned =
            invitations.iter().all(|it| it.cluster != name) && machines.iter().all(|it| it.record.0.cluster != name);
        planned_clusters.push(wire::PlannedCluster { name, site, is_abandoned });
    }
    Ok(wire::ListInvitationsReply { invitations, planned_clusters })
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
