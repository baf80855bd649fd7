//! Commits the queued audit records through the leader, and keeps the audit log within its size limit.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::Epoch;
use common::tls::Role;
use proto::audit::v1::{AppendRequest, Record};
use proto::control::{CallSpec, Patience, RemoteGroup};
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use server::background::Step;

use crate::context::Context;
use crate::model::audit::audit_log;

/// The time limit for retries. It is short, because the loop's next step looks up the leader again anyway.
const PATIENCE: Patience = Patience::of(Duration::from_secs(3));

pub(crate) async fn commit(context: Arc<Context>) -> Result<Step, RpcError> {
    let records = context.audit.next_batch();
    let count = records.len();
    if count == 0 {
        return Ok(Step::Idle);
    }
    let outcome = if context.group.epoch().is_some() {
        context.propose(Command::AppendAudit(log::AppendAudit { records }), None).await.map(drop)
    } else if let Some(leader) = context.group.other_leader() {
        forward(&context, leader.record.control, records).await
    } else {
        return Ok(Step::NotYet);
    };
    match outcome {
        // Drop the records if the disk is full. Users must still be able to log in and delete files without delay
        // (P11).
        Err(error) if error.kind == Kind::Full => context.metrics.audit_dropped.inc_by(count as u64),
        outcome => outcome?,
    }
    context.audit.remove_batch(count);
    Ok(Step::More)
}

async fn forward(context: &Context, leader: String, records: Vec<Record>) -> Result<(), RpcError> {
    let status = context.group.status();
    let others = status.members.iter().filter(|member| member.node_id != status.node_id);
    let addresses = std::iter::once(leader).chain(others.map(|member| member.control.clone())).collect();
    let group = RemoteGroup::new("supernodes", Role::Supernode, addresses);
    context.peers.ask(CallSpec::leader("append audit records", &group), PATIENCE, &AppendRequest { records }).await?;
    Ok(())
}

pub(crate) async fn trim(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let bytes_max = context.config.limits.audit_bytes_max.get();
    if !context.read_local(move |tables| Ok(audit_log::needs_trim(tables, bytes_max)?)).await? {
        return Ok(Step::Idle);
    }
    context.propose_in(epoch, Command::TrimAudit(log::TrimAudit { bytes_max })).await?;
    Ok(Step::More)
}
