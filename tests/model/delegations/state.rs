//! The state of the log, the leader, the holder and the calls between them.

/// A delegation's id is the index of its row.
pub(super) const ROWS: usize = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Kind {
    #[default]
    None,
    Read,
    Create,
    WriteBack,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Content {
    #[default]
    Absent,
    Old,
    /// The result of the holder's change, which stands for a store, a removal or a rename onto the name.
    Own,
    Foreign,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Row {
    pub(super) kind: Kind,
    pub(super) allowed: Kind,
    /// In the leader's memory: a period has passed since it saw the latest recall.
    pub(super) is_overdue: bool,
    /// A return or a revocation that keeps `Read` is in flight.
    pub(super) may_lower: bool,
    /// A return or a revocation that keeps nothing is in flight.
    pub(super) may_end: bool,
}

impl Row {
    pub(super) fn is_recalled(&self) -> bool {
        self.allowed < self.kind
    }

    pub(super) fn send_lowering(&mut self, kept: Kind) {
        if kept < self.kind {
            self.may_lower |= kept == Kind::Read;
            self.may_end |= kept == Kind::None;
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Stage<Reply> {
    #[default]
    Idle,
    Sent,
    Accepted,
    Answered(Reply),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Call<Reply> {
    pub(super) stage: Stage<Reply>,
    /// The holder sent it in the current period of its clock.
    pub(super) is_recent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Held {
    pub(super) id: usize,
    pub(super) kind: Kind,
    pub(super) is_trusted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Change {
    #[default]
    NotMade,
    /// The program's call has returned. `is_late` means that the holder has not stored the change within a period.
    Queued {
        expected: Content,
        is_late: bool,
    },
    /// The reply is in flight. The idempotency key keeps a duplicate from applying.
    Committed {
        is_conflict: bool,
    },
    Acknowledged,
}

impl Change {
    pub(super) fn is_pending(self) -> bool {
        matches!(self, Self::Queued { .. } | Self::Committed { .. })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Holder {
    pub(super) held: Option<Held>,
    pub(super) cache: Option<Content>,
    pub(super) change: Change,
    /// The request for a delegation.
    pub(super) ask: Call<usize>,
    pub(super) poll: Call<[Kind; ROWS]>,
    /// The reply to a lookup, in flight.
    pub(super) lookup: Option<Content>,
}

impl Holder {
    pub(super) fn trusted_kind(&self) -> Kind {
        self.held.filter(|held| held.is_trusted).map_or(Kind::None, |held| held.kind)
    }

    pub(super) fn pass_period(&mut self) {
        self.ask.is_recent = false;
        self.poll.is_recent = false;
        if let Some(held) = &mut self.held {
            held.is_trusted = false;
        }
    }
}

/// A request of another client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Read,
    Write,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) content: Content,
    pub(super) rows: [Row; ROWS],
    pub(super) grants: usize,
    /// In the leader's memory: it was elected, or has noted a call of the holder, in the current period.
    pub(super) has_heard: bool,
    /// In the leader's memory, for each `Request`.
    pub(super) is_parked: [bool; 2],
    pub(super) holder: Holder,
    /// The holder's change has replaced content that the holder had not seen.
    pub(super) has_destroyed: bool,
}

impl State {
    pub(super) fn pass_period(&mut self) {
        self.has_heard = false;
        for row in &mut self.rows {
            row.is_overdue = row.is_recalled();
        }
        if let Change::Queued { is_late, .. } = &mut self.holder.change {
            *is_late = true;
        }
    }
}
