//! The calls with which a mount gets, renews and returns delegations.
//!
//! Invariant (P7): a reply that promises something comes from a commit or a linearizable read that follows the record
//! of the call, within one epoch. `core/delegation/timer.rs` relies on that.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::Epoch;
use proto::error::{ErrorCode, RpcError};
use proto::mounts::v1 as wire;
use proto::mounts::v1::DelegationKind;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_delegations::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use rusqlite::Connection;
use server::admission::busy;

use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::{DELEGATIONS_PER_COMMAND_MAX, unexpected_reply};
use crate::context::recalls::OpenRecalls;
use crate::core::delegation::demand::prefix_of;
use crate::core::delegation::timer::Holder;
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::delegations::table::{self, Delegation, StoredKind};
use crate::model::delegations::terms::{self, Offer};
use crate::model::delegations::unsent;
use crate::model::error::ApplyError;

pub(crate) async fn grant(call: Call, request: wire::DelegateRequest) -> Result<wire::DelegateReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let holder = Holder { user: session.user_id(), mount: request.mount_id };
    let epoch = record_call(context, holder)?;
    if request.kind() == DelegationKind::None {
        return Err(Refusal::invalid(ErrorCode::Invalid, "the request has no known kind of delegation").into());
    }
    let now = context.now();
    let find_offer = move |tables: &Connection| {
        Ok(terms::offer(ApplyContext::new(tables, now, u64::MAX), session.caller(tables)?, &request)?)
    };
    let trust_millis = context.config.timings.delegation_trust.as_millis();
    let offer = context.read_local(find_offer).await?;
    let Some(kind) = offer.and_then(|offer| choose_kind(context, holder, &offer, request.accepts_read)) else {
        context.metrics.delegation_events.with_label_values(&["refused"]).inc();
        return Ok(wire::DelegateReply { delegation: None, trust_millis });
    };
    let change = Some(Change::Grant(wire::DelegateRequest { kind: kind.into(), ..request }));
    let command = log::ChangeDelegations { caller: Some(session.to_log_caller()), trust_millis, change };
    let Reply::Delegated(mut reply) = context.propose_in(epoch, Command::ChangeDelegations(command)).await? else {
        return Err(unexpected_reply());
    };
    // The holder has not learned of the delegation, so it can end at once.
    if let Some(granted) = reply.delegation
        && is_contended(context, holder, granted.id).await?
    {
        let ended = wire::Delegation { kind: DelegationKind::None.into(), ..granted };
        context.lower_delegations(epoch, Change::Revoke, &[ended]).await?;
        reply.delegation = None;
    }
    let event = if reply.delegation.is_some() { "granted" } else { "refused" };
    context.metrics.delegation_events.with_label_values(&[event]).inc();
    Ok(reply)
}

/// Applies the conditions that only the leader knows.
fn choose_kind(context: &Context, holder: Holder, offer: &Offer, accepts_read: bool) -> Option<DelegationKind> {
    let recalls = &context.recalls;
    let now = context.clock.now();
    let is_barred = !offer.may_write && recalls.timer.lock().is_barred(holder.user, now);
    if is_barred || recalls.trust.is_zero() || context.group.check_space().is_err() {
        return None;
    }
    let limit = recalls.contention.lock().limit(holder, &prefix_of(offer.path.as_str()), now);
    [offer.kind].into_iter().chain(accepts_read.then_some(DelegationKind::Read)).find(|kind| *kind <= limit)
}

/// Whether a new delegation obstructs a parked request after all. Its directory may have moved before the commit, and a
/// holder could repeat that to put off a revocation.
async fn is_contended(context: &Context, holder: Holder, id: u64) -> Result<bool, RpcError> {
    let row = context.read_local(move |tables| Ok(table::by_id(tables, id)?)).await?;
    let contention = context.recalls.contention.lock();
    Ok(row.is_some_and(|row| row.kind.0 > contention.limit(holder, &row.prefix, context.clock.now())))
}

pub(crate) async fn poll(
    call: Call,
    request: wire::PollDelegationsRequest,
) -> Result<wire::PollDelegationsReply, RpcError> {
    let context = &call.context;
    let permit = call.acquire_permit(&context.clients).await?;
    let session = LoginSession::authenticate(&call).await?;
    let holder = Holder { user: session.user_id(), mount: request.mount_id };
    let epoch = record_call(context, holder)?;
    let known = parse_kinds(&request.known)?;
    let begun = context.clock.now();
    let query = move |tables: &Connection| read_own(tables, session, holder.mount);
    let mut rows = context.read(query).await?;
    // Another leader would not know of this call.
    context.confirm_epoch(epoch)?;
    drop(permit);

    let is_news = |id: &u64, allowed| known.get(id).is_none_or(|kind| *kind > allowed);
    let allowed = |id| rows.iter().find(|row| row.id == id).map_or(DelegationKind::None, |row| row.allowed.0);
    let is_outdated = known.iter().any(|(id, kind)| *kind > allowed(*id))
        || rows.iter().any(|row| row.is_recalled() && is_news(&row.id, row.allowed.0));
    if !is_outdated {
        let has_news = |open: &OpenRecalls| {
            open.as_of >= begun && open.by_id.iter().any(|(id, row)| row.holder == holder && is_news(id, row.allowed))
        };
        let period = Duration::from_millis(trust_millis(context, &rows) / 3);
        let limit = period.min(context.config.limits.request_time_max.get() / 2);
        let left = limit.saturating_sub(context.clock.now().since(begun));
        tokio::select! {
            _ = context.clock.timeout(left, context.recalls.wait_until(has_news)) => {}
            error = context.leadership_lost() => return Err(error),
        }
        let _permit = call.acquire_permit(&context.clients).await?;
        rows = context.read_local(query).await?;
    }
    let delegations = rows.iter().map(|row| wire::Delegation { id: row.id, kind: row.allowed.0.into() }).collect();
    Ok(wire::PollDelegationsReply { delegations, trust_millis: trust_millis(context, &rows) })
}

/// The delegations of an earlier login appear as recalled, because the end of this login would not recall them.
fn read_own(tables: &Connection, session: LoginSession, mount: u64) -> Result<Vec<Delegation>, ApplyError> {
    let caller = session.caller(tables)?;
    let mut rows = table::of_mount(tables, mount)?;
    rows.retain(|row| row.belongs_to(caller));
    for earlier in rows.iter_mut().filter(|row| row.login.0.login_id != session.principal.login) {
        earlier.allowed = StoredKind(DelegationKind::None);
    }
    Ok(rows)
}

fn trust_millis(context: &Context, rows: &[Delegation]) -> u64 {
    rows.iter().map(|row| row.trust_millis.into()).fold(context.config.timings.delegation_trust.as_millis(), u64::min)
}

pub(crate) async fn give_back(
    call: Call,
    mut request: wire::ReturnDelegationsRequest,
) -> Result<wire::ReturnDelegationsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let context = &call.context;
    let epoch = context.require_leader()?;
    let kept = parse_kinds(&request.delegations)?;
    let mount = request.mount_id;
    // This call bypasses the lane of changes, so it commits only if it has an effect.
    let rows = context.read(move |tables| read_own(tables, session, mount)).await?;
    if let Some(report) = request.unsent.take()
        && let Some(row) = rows.iter().find(|row| row.id == report.delegation_id)
    {
        commit_report(context, epoch, row.clone(), report).await?;
    }
    if rows.iter().any(|row| kept.get(&row.id).is_some_and(|kind| *kind < row.kind.0)) {
        // A change that was dated while the mount still trusted its cache must meet the delegation, and be dated again.
        context.wait_for_dated_changes(epoch, mount).await?;
        let change = Some(Change::GiveBack(request));
        let command = log::ChangeDelegations { caller: Some(session.to_log_caller()), trust_millis: 0, change };
        context.propose_in(epoch, Command::ChangeDelegations(command)).await?;
        context.recalls.changed.notify_one();
    }
    Ok(wire::ReturnDelegationsReply {})
}

async fn commit_report(
    context: &Context,
    epoch: Epoch,
    row: Delegation,
    report: wire::UnsentChanges,
) -> Result<(), RpcError> {
    let resolved = context.scan_local(move |tables| unsent::resolve(tables, &row, &report)).await?;
    let Some(resolved) = resolved.filter(|_| context.group.check_space().is_ok()) else { return Ok(()) };
    let command = log::ChangeDelegations { change: Some(Change::Unsent(resolved)), ..Default::default() };
    context.propose_in(epoch, Command::ChangeDelegations(command)).await?;
    context.recalls.changed.notify_one();
    Ok(())
}

/// Returns the epoch in which the call must be answered.
fn record_call(context: &Context, holder: Holder) -> Result<Epoch, RpcError> {
    let epoch = context.require_leader()?;
    let is_recorded = context.recalls.timer.lock().record_call(holder, context.clock.now());
    if is_recorded { Ok(epoch) } else { Err(busy("too many of your mounts use delegations")) }
}

fn parse_kinds(delegations: &[wire::Delegation]) -> Result<BTreeMap<u64, DelegationKind>, Refusal> {
    if delegations.len() > DELEGATIONS_PER_COMMAND_MAX {
        let message = format!("a request can name at most {DELEGATIONS_PER_COMMAND_MAX} delegations");
        return Err(Refusal::invalid(ErrorCode::Invalid, message));
    }
    let parse = |named: &wire::Delegation| DelegationKind::try_from(named.kind).map(|kind| (named.id, kind));
    delegations.iter().map(parse).collect::<Result<_, _>>().map_err(|error| Refusal::invalid(ErrorCode::Invalid, error))
}
