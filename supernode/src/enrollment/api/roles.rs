//! Changes a machine on an administrator's command.

use std::sync::Arc;

use common::error::Kind;
use consensus::VotePolicy;
use proto::error::{ErrorCode, RpcError};
use proto::machines::v1::{SetMachineReply, SetMachineRequest};
use proto::names::v1::ServerKind;
use proto::names_log::v1::change_machines::Change;
use rusqlite::Connection;

use super::request::command;
use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::enrollment::apply::ACTION;
use crate::enrollment::{revoked_keys, roles, tables};

pub(crate) async fn set(call: Call, request: SetMachineRequest) -> Result<SetMachineReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    session.require_admin(&call.context, ACTION).await?;
    call.context.require_leader()?;
    let wanted = request.clone();
    let query = move |db: &Connection| {
        let earlier = tables::require_machine(db, &wanted.name)?;
        let keeps_role = roles::plan_change(db, &wanted)?.has_role(ServerKind::Supernode);
        Ok((earlier.has_role(ServerKind::Supernode) && !keeps_role).then_some(earlier.name))
    };
    let dismissed = call.context.read(query).await?;
    if request.dry_run {
        return Ok(SetMachineReply {});
    }
    if let Some(machine) = dismissed {
        check_retired(&call.context, &machine)?;
    }
    let call = call.with_reply(&SetMachineReply {});
    session.propose(&call, command(&call.context, Some(session), Change::SetMachine(request))).await?;
    revoked_keys::refresh(Arc::clone(&call.context)).await?;
    Ok(SetMachineReply {})
}

/// Fails while the group relies on a supernode of `machine`, which deletes its supernodes once it has lost the role.
fn check_retired(context: &Context, machine: &str) -> Result<(), RpcError> {
    for member in context.group.status().members.iter().filter(|member| member.host == machine) {
        let name = &member.name;
        if !matches!(member.vote_policy, VotePolicy::Retired | VotePolicy::Revoked) {
            let message = format!("supernode {name} is still a member of its group");
            let hint = format!("retire it first: `dbfs node decommission {name}`");
            return Err(RpcError::new(Kind::Conflict, ErrorCode::NodeNeeded, message).hint(hint));
        }
        if member.voter {
            let message = format!("supernode {name} has not handed its vote over yet");
            return Err(RpcError::new(Kind::Retry, ErrorCode::NodeNeeded, message).hint("repeat the command"));
        }
    }
    Ok(())
}
