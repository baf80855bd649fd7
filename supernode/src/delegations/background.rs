//! Follows the open recalls, and ends the delegations that their holders do not return.
//!
//! A delegation is always recalled first, and revoked in a later command. In a single step, a poll could renew it
//! between the decision and the commit.

use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use proto::error::RpcError;
use proto::mounts::v1::{Delegation, DelegationKind};
use proto::names_log::v1::change_delegations::Change;
use server::background::Step;

use crate::context::Context;
use crate::context::recalls::OpenRecalls;
use crate::model::delegations::table;

const PERIOD_MAX: Duration = Duration::from_secs(1);

/// The period of [`follow_recalls`], by which a revocation may be late.
pub(crate) fn period(context: &Context) -> Duration {
    if context.recalls.trust.is_zero() { PERIOD_MAX } else { PERIOD_MAX.min(context.recalls.trust / 5) }
}

/// Tells polls and parked requests about the open recalls, and revokes the overdue delegations.
pub(crate) async fn follow_recalls(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let recalls = &context.recalls;
    let as_of = context.clock.now();
    let by_id = context.read_local(|tables| Ok(table::recalled(tables)?)).await?;
    let overdue = recalls.timer.lock().review(epoch, &by_id, context.clock.now());
    let begun = by_id.keys().filter(|id| !recalls.open.borrow().by_id.contains_key(id)).count();
    context.metrics.delegation_events.with_label_values(&["recalled"]).inc_by(begun as u64);
    recalls.open.send_replace(OpenRecalls { as_of, by_id });
    if !overdue.is_empty() {
        context.lower_delegations(epoch, Change::Revoke, &overdue).await?;
        context.metrics.delegation_events.with_label_values(&["revoked"]).inc_by(overdue.len() as u64);
        tracing::info!(count = overdue.len(), "revoked delegations that their mounts have not returned");
    }
    Ok(Step::Idle)
}

/// Recalls the delegations of silent mounts and barred readers, and all of them if delegations are turned off. A silent
/// mount with a queue keeps its delegation until another client needs it.
pub(crate) async fn recall_unused(context: Arc<Context>, epoch: Epoch) -> Result<Step, RpcError> {
    let recalls = &context.recalls;
    let is_off = recalls.trust.is_zero();
    let mut ended = Vec::new();
    for holder in context.scan_local(|tables| Ok(table::holders(tables)?)).await? {
        let is_silent = recalls.timer.lock().is_silent(epoch, holder, context.clock.now());
        let is_barred = recalls.timer.lock().is_barred(holder.user, context.clock.now());
        if !is_off && !is_silent && !is_barred {
            continue;
        }
        for row in context.read_lagging(move |tables| Ok(table::of_mount(tables, holder.mount)?)).await? {
            let ends = is_off || (is_silent && row.kind.0 < DelegationKind::WriteBack) || (is_barred && !row.may_write);
            if ends && row.allowed.0 > DelegationKind::None {
                ended.push(Delegation { id: row.id, kind: DelegationKind::None.into() });
            }
        }
    }
    context.lower_delegations(epoch, Change::Recall, &ended).await.map(|()| Step::Idle)
}
