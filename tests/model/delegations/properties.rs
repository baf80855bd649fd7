//! The properties of delegations. Those about progress run a fixed continuation from every state.

use stateright::Property;

use super::holder::HolderStep;
use super::leader::LeaderStep;
use super::state::{Change, Content, Kind, ROWS, Request, State};
use super::{Action, Delegations};

pub(super) const CURRENT: &str = "a holder with a running clock gives no stale answer";
pub(super) const VISIBLE: &str = "no read misses a change of a holder that stores it within a period";
pub(super) const NOTHING_DESTROYED: &str = "a delayed change replaces only content that its holder has seen";
pub(super) const ENDS: &str = "a parked request runs after one period, even if the holder only polls and asks again";
pub(super) const ENDS_AT_ONCE: &str = "a parked request waits for no timer if the holder responds";

pub(super) fn all(model: &Delegations) -> Vec<Property<Delegations>> {
    let mut properties: Vec<Property<Delegations>> = vec![
        Property::always(NOTHING_DESTROYED, |_, state: &State| !state.has_destroyed),
        Property::always(ENDS, |model, state| parked_requests_end(model, state, outwait_holder)),
        Property::always(ENDS_AT_ONCE, |model, state| parked_requests_end(model, state, let_holder_respond)),
        Property::sometimes("the holder answers with another's content", |_, state| {
            cached_answer(state) == Some(Content::Foreign)
        }),
    ];
    if model.has_clock {
        properties.push(Property::always(CURRENT, |_, state| !is_stale(state)));
        properties.push(Property::always(VISIBLE, |model: &Delegations, state: &State| {
            !matches!(state.holder.change, Change::Queued { is_late: false, .. }) || !model.admits(state, Request::Read)
        }));
    } else {
        properties.push(Property::sometimes("the exception of P7 is needed", |_, state| is_stale(state)));
    }
    if model.kind > Kind::Read {
        properties.push(Property::sometimes("a change ends in a conflict", |_, state: &State| {
            state.holder.change == Change::Committed { is_conflict: true }
        }));
    }
    properties
}

/// The stored content, as far as the holder would rely on it without asking.
fn cached_answer(state: &State) -> Option<Content> {
    let cached = state.holder.cache.filter(|_| state.holder.trusted_kind() >= Kind::Read)?;
    Some(if matches!(state.holder.change, Change::Committed { .. }) { Content::Own } else { cached })
}

fn is_stale(state: &State) -> bool {
    cached_answer(state).is_some_and(|answer| answer != state.content)
}

fn parked_requests_end(model: &Delegations, state: &State, continuation: fn(&Delegations, &mut State)) -> bool {
    let mut parked = [Request::Read, Request::Write].into_iter().filter(|request| state.is_parked[*request as usize]);
    parked.all(|request| {
        let mut state = *state;
        continuation(model, &mut state);
        LeaderStep::lowerings().for_each(|step| model.step_leader(&mut state, step));
        model.step_leader(&mut state, LeaderStep::GrantUnanswered);
        model.admits(&state, request)
    })
}

fn outwait_holder(model: &Delegations, state: &mut State) {
    model.apply(state, Action::PassPeriod);
    model.step_holder(state, HolderStep::Poll);
    model.step_leader(state, LeaderStep::AcceptPoll);
    (0..ROWS).for_each(|id| model.step_leader(state, LeaderStep::Revoke(id)));
}

fn let_holder_respond(model: &Delegations, state: &mut State) {
    for action in [
        Action::Holder(HolderStep::ReceiveGrant),
        Action::Holder(HolderStep::GiveUpAsk),
        Action::Holder(HolderStep::Poll),
        Action::Leader(LeaderStep::AcceptPoll),
        Action::Leader(LeaderStep::AnswerPoll),
        Action::Holder(HolderStep::ReceivePoll),
        Action::Leader(LeaderStep::CommitChange),
        Action::Holder(HolderStep::ReceiveOutcome),
        Action::Holder(HolderStep::Return),
    ] {
        model.apply(state, action);
    }
}
