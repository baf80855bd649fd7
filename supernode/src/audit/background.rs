//! Commits the queued audit records through the leader, and keeps the audit log within its size limit.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::Epoch;
use common::tls::Role;
use proto::audit::v1::{AppendRequest, BatchId};
use proto::control::{CallSpec, Patience, RemoteGroup};
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use server::background::Step;

use crate::context::Context;
use crate::context::memory::audit_queue::Batch;
use crate::model::audit::eviction;

/// The time limit for retries. It is short, because the loop's next step looks up the leader again anyway.
const PATIENCE: Patience = Patience::of(Duration::from_secs(3));

pub(crate) async fn commit(context: Arc<Context>) -> Result<Step, RpcError> {
    let Some(Batch { number, records }) = context.audit.next_batch() else { return Ok(Step::Idle) };
    let batch = Some(BatchId { node_id: context.group.watch().borrow().node_id.get(), number });
    let outcome = if context.group.epoch().is_some() {
        context.propose(Command::AppendAudit(log::AppendAudit { records, batch }), None).await.map(drop)
    } else if let Some(leader) = context.group.other_leader() {
        forward(&context, leader.record.control, &AppendRequest { records, batch }).await
    } else {
        return Ok(Step::NotYet);
    };
    match outcome {
        Ok(()) => context.audit.confirm_batch(),
        // Users must still be able to log in and delete files without delay (P11). The next record tries again.
        Err(error) if error.kind == Kind::Full => {
            context.audit.refuse_batch(&error);
            return Ok(Step::Idle);
        }
        Err(error) => return Err(error),
    }
    Ok(Step::More)
}

async fn forward(context: &Context, leader: String, request: &AppendRequest) -> Result<(), RpcError> {
    let status = context.group.status();
    let others = status.members.iter().filter(|member| member.node_id != status.node_id);
    let addresses = std::iter::once(leader).chain(others.map(|member| member.control.clone())).collect();
    let group = RemoteGroup::new("supernodes", Role::Supernode, addresses);
    context.peers.ask(CallSpec::leader("append audit records", &group), PATIENCE, request).await?;
    Ok(())
}

pub(crate) async fn trim(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let bytes_max = context.config.limits.audit_bytes_max.get();
    if !context.read_local(move |tables| Ok(eviction::needs_trim(tables, bytes_max)?)).await? {
        return Ok(Step::Idle);
    }
    context.propose_in(epoch, Command::TrimAudit(log::TrimAudit { bytes_max })).await?;
    Ok(Step::More)
}
