//! The rules of the mount. It stops using a kind before it returns that kind, and no reply makes it use the kind again.

use super::state::{Call, Change, Content, Held, Holder, Kind, Stage, State};
use super::{Broken, Delegations};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HolderStep {
    Ask,
    GiveUpAsk,
    ReceiveGrant,
    Poll,
    GiveUpPoll,
    ReceivePoll,
    Lookup,
    ReceiveLookup,
    Queue,
    ReceiveOutcome,
    /// Stops using the delegation without a recall.
    Retire,
    Return,
}

impl HolderStep {
    pub(super) const ALL: [Self; 12] = [
        Self::Ask,
        Self::GiveUpAsk,
        Self::ReceiveGrant,
        Self::Poll,
        Self::GiveUpPoll,
        Self::ReceivePoll,
        Self::Lookup,
        Self::ReceiveLookup,
        Self::Queue,
        Self::ReceiveOutcome,
        Self::Retire,
        Self::Return,
    ];
}

impl Delegations {
    pub(super) fn step_holder(&self, state: &mut State, step: HolderStep) {
        let holder = &mut state.holder;
        match step {
            HolderStep::Ask if holder.held.is_none() && state.grants < self.grants_max => {
                holder.ask = Call { stage: Stage::Sent, is_recent: true };
            }
            HolderStep::GiveUpAsk => holder.ask = Call::default(),
            HolderStep::ReceiveGrant => self.receive_grant(holder),
            HolderStep::Poll => holder.poll = Call { stage: Stage::Sent, is_recent: true },
            HolderStep::GiveUpPoll => holder.poll = Call::default(),
            HolderStep::ReceivePoll => self.receive_poll(state),
            HolderStep::Lookup if holder.cache.is_none() && !holder.change.is_pending() => {
                holder.lookup = Some(state.content);
            }
            HolderStep::ReceiveLookup if holder.lookup.is_some() => holder.cache = holder.lookup.take(),
            HolderStep::Queue if holder.change == Change::NotMade => self.queue(holder),
            HolderStep::ReceiveOutcome => {
                if let Change::Committed { is_conflict } = holder.change {
                    holder.cache = (holder.cache.is_some() && !is_conflict).then_some(Content::Own);
                    holder.change = Change::Acknowledged;
                }
            }
            HolderStep::Retire => holder.held = holder.held.map(|held| Held { kind: Kind::None, ..held }),
            HolderStep::Return if !holder.change.is_pending() || self.breaks(Broken::ReturnsBeforeStoring) => {
                if let Some(held) = holder.held {
                    state.rows[held.id].send_lowering(held.kind);
                }
                // After a lost return, the holder learns of the delegation again from a poll.
                if !self.breaks(Broken::PollRaisesKind) {
                    holder.held.take_if(|held| held.kind == Kind::None);
                }
            }
            _ => {}
        }
    }

    /// A delegation covers only the replies to requests that the holder sends from now on.
    fn receive_grant(&self, holder: &mut Holder) {
        let Stage::Answered(id) = holder.ask.stage else { return };
        let is_trusted = holder.ask.is_recent || self.breaks(Broken::TrustCountsFromReply);
        holder.held = Some(Held { id, kind: self.kind, is_trusted });
        holder.ask = Call::default();
        if !self.breaks(Broken::CacheSurvivesGrant) {
            holder.cache = None;
        }
        if !self.breaks(Broken::LookupSurvivesGrant) {
            holder.lookup = None;
        }
    }

    /// The cache outlives a gap in the trust: if the delegation is still there, nobody else has written.
    fn receive_poll(&self, state: &mut State) {
        let holder = &mut state.holder;
        let Stage::Answered(kinds) = holder.poll.stage else { return };
        if let Some(held) = &mut holder.held {
            let allowed = kinds[held.id];
            held.kind = if self.breaks(Broken::PollRaisesKind) { allowed } else { held.kind.min(allowed) };
            held.is_trusted |= holder.poll.is_recent || self.breaks(Broken::TrustCountsFromReply);
        }
        holder.poll = Call::default();

        // An unknown delegation may be the one whose grant is still in flight.
        let is_asking = holder.ask.stage != Stage::Idle && !self.breaks(Broken::ReturnsUnknownWhileAsking);
        if is_asking || self.breaks(Broken::KeepsUnknown) {
            return;
        }
        for (id, row) in state.rows.iter_mut().enumerate() {
            if holder.held.is_none_or(|held| held.id != id) {
                row.send_lowering(Kind::None);
            }
        }
    }

    fn queue(&self, holder: &mut Holder) {
        let (Some(held), Some(expected)) = (holder.held, holder.cache) else { return };
        let needed = if expected == Content::Absent { Kind::Create } else { Kind::WriteBack };
        if held.kind >= needed && (held.is_trusted || self.breaks(Broken::QueuesWithoutTrust)) {
            holder.change = Change::Queued { expected, is_late: false };
        }
    }
}
