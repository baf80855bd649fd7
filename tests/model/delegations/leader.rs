//! The rules of the supernodes. Both kinds in a row only ever fall, so a revocation that was safe when the leader
//! decided on it is safe whenever it commits.

use super::state::{Change, Content, Kind, ROWS, Request, Row, Stage, State};
use super::{Broken, Delegations};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderStep {
    AcceptAsk,
    Grant,
    /// Grants a duplicate, or a request that the holder has given up.
    GrantUnanswered,
    AcceptPoll,
    AcceptPollWhenDeposed,
    AnswerPoll,
    /// Runs a request, or recalls and parks it.
    Try(Request),
    Revoke(usize),
    CommitLowering(usize, Kind),
    CommitChange,
    Elect,
}

impl LeaderStep {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let steps = [
            Self::AcceptAsk,
            Self::Grant,
            Self::GrantUnanswered,
            Self::AcceptPoll,
            Self::AcceptPollWhenDeposed,
            Self::AnswerPoll,
            Self::Try(Request::Read),
            Self::Try(Request::Write),
            Self::CommitChange,
            Self::Elect,
        ];
        steps.into_iter().chain((0..ROWS).map(Self::Revoke)).chain(Self::lowerings())
    }

    pub(super) fn lowerings() -> impl Iterator<Item = Self> {
        (0..ROWS).flat_map(|id| [Self::CommitLowering(id, Kind::Read), Self::CommitLowering(id, Kind::None)])
    }
}

impl Delegations {
    pub(super) fn step_leader(&self, state: &mut State, step: LeaderStep) {
        let ask = state.holder.ask.stage;
        let poll = state.holder.poll.stage;
        match step {
            LeaderStep::AcceptAsk if ask == Stage::Sent => {
                state.has_heard |= !self.breaks(Broken::CallNotNoted);
                state.holder.ask.stage = Stage::Accepted;
            }
            LeaderStep::Grant if ask == Stage::Accepted => {
                if let Some(id) = self.grant(state) {
                    state.holder.ask.stage = Stage::Answered(id);
                }
            }
            LeaderStep::GrantUnanswered => {
                self.grant(state);
            }
            LeaderStep::AcceptPoll if poll == Stage::Sent => {
                let is_missed = self.breaks(Broken::PollNotedPerDelegation) && state.grants == 0;
                state.has_heard |= !is_missed && !self.breaks(Broken::CallNotNoted);
                state.holder.poll.stage = Stage::Accepted;
            }
            // No majority confirms the deposed leader, so the call normally fails.
            LeaderStep::AcceptPollWhenDeposed if poll == Stage::Sent && self.breaks(Broken::DeposedLeaderAnswers) => {
                state.holder.poll.stage = Stage::Accepted;
            }
            LeaderStep::AnswerPoll if poll == Stage::Accepted => {
                let ignores_recalls = self.breaks(Broken::PollPromisesRecalledKind);
                let kinds = state.rows.map(|row| if ignores_recalls { row.kind } else { row.allowed });
                state.holder.poll.stage = Stage::Answered(kinds);
            }
            LeaderStep::Try(request) => self.try_request(state, request),
            LeaderStep::Revoke(id) => self.revoke(state, id),
            LeaderStep::CommitLowering(id, kept) => self.commit_lowering(&mut state.rows[id], kept),
            LeaderStep::CommitChange => self.commit_change(state),
            LeaderStep::Elect => {
                state.has_heard = !self.breaks(Broken::NewLeaderDoesNotWait);
                state.is_parked = [false; 2];
                state.rows.iter_mut().for_each(|row| row.is_overdue = false);
            }
            _ => {}
        }
    }

    fn grant(&self, state: &mut State) -> Option<usize> {
        let is_contended = state.is_parked.contains(&true) && !self.breaks(Broken::GrantsWhileParked);
        if is_contended || state.grants == self.grants_max {
            return None;
        }
        let id = state.grants;
        state.rows[id] = Row { kind: self.kind, allowed: self.kind, ..Row::default() };
        state.grants += 1;
        Some(id)
    }

    /// The highest kind beside which a request may run.
    fn tolerated_kind(&self, state: &State, request: Request) -> Kind {
        match request {
            Request::Write => Kind::None,
            Request::Read if state.content == Content::Absent && !self.breaks(Broken::MissDoesNotRecall) => Kind::Read,
            Request::Read => Kind::Create,
        }
    }

    pub(super) fn admits(&self, state: &State, request: Request) -> bool {
        let tolerated = self.tolerated_kind(state, request);
        let is_hasty = self.breaks(Broken::RequestRunsOnceRecalled);
        state.rows.iter().all(|row| tolerated >= if is_hasty { row.allowed } else { row.kind })
    }

    /// The check and the request see the same tables: a write is checked as it applies, and a read in its snapshot.
    fn try_request(&self, state: &mut State, request: Request) {
        let is_admitted = self.admits(state, request);
        state.is_parked[request as usize] = !is_admitted;
        if is_admitted && request == Request::Write {
            state.content = Content::Foreign;
        }
        let tolerated = self.tolerated_kind(state, request);
        for row in state.rows.iter_mut().filter(|row| row.allowed > tolerated) {
            row.allowed = tolerated.min(Kind::Read);
            row.is_overdue &= self.breaks(Broken::SecondRecallKeepsTimer);
        }
    }

    fn revoke(&self, state: &mut State, id: usize) {
        let row = &mut state.rows[id];
        let is_overdue = row.is_overdue && !self.breaks(Broken::PollsDelayRevocationForever);
        if row.is_recalled() && (is_overdue || !state.has_heard) {
            row.send_lowering(row.allowed);
        } else if !state.has_heard && self.breaks(Broken::RevokesWithoutRecall) {
            row.send_lowering(Kind::None);
        }
    }

    fn commit_lowering(&self, row: &mut Row, kept: Kind) {
        let is_in_flight = if kept == Kind::Read { row.may_lower } else { row.may_end };
        if !is_in_flight {
            return;
        }
        row.allowed = row.allowed.min(kept);
        row.kind = if self.breaks(Broken::LoweringNamesNoKind) { row.allowed } else { row.kind.min(kept) };
        row.is_overdue &= row.is_recalled();
        // Forget the messages whose duplicates can have no effect.
        row.may_lower = false;
        row.may_end &= row.kind > Kind::None;
    }

    /// A change needs no delegation. Only its condition protects the work of others.
    fn commit_change(&self, state: &mut State) {
        let Change::Queued { expected, .. } = state.holder.change else { return };
        let is_unseen = state.content != expected;
        let is_conflict = is_unseen && !self.breaks(Broken::ChangeHasNoCondition);
        if !is_conflict {
            state.has_destroyed |= is_unseen;
            state.content = Content::Own;
        }
        state.holder.change = Change::Committed { is_conflict };
    }
}
