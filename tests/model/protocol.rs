//! The steps of the model, as actions on the [`State`].
//!
//! In one step, a message arrives, a proposed entry is committed, the leader crashes, or a user acts. Any message that
//! was ever sent can arrive, any number of times. After each step, every role acts on the new state (`roles.rs`). The
//! effects of messages are in `arrivals.rs`, and the effects of entries are in `names.rs` and `cluster.rs`.

use std::collections::BTreeMap;

use common::lifecycle::{Chunk, Replica, Session, Upload, Version};
use stateright::{Model, Property};

use crate::arrivals::report_to_user;
use crate::properties;
use crate::repair::QuiescenceCache;
use crate::rules::Broken;
use crate::shared::Shared;
use crate::state::{
    CLIENT_KEY, ChunkId, Client, ClusterLog, Key, Leader, Message, NamesLog, Number, Outcome, Proposal, PublishReply,
    ReportedOutcome, SessionRow, SessionStorage, State, UploadRow,
};

/// Maximum number of sessions per key, lost ones included.
const SESSIONS_MAX: usize = 2;

/// The kind of upload that the client makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UploadKind {
    NewFile,
    /// A small file. Its row is created by the seal, or by an earlier commit if the upload is slow.
    SmallFile,
    /// An update of an existing file. The seal lists the update's own chunk and the only chunk of version 0.
    Update,
}

/// One scenario: the installation, and the limits on faults.
pub(crate) struct Protocol {
    pub(crate) writes: UploadKind,
    pub(crate) nodes: usize,
    pub(crate) crashes_max: u8,
    /// The number of crashes of the names leader. If it is not 0, a new session exists only in that leader's memory at
    /// first.
    pub(crate) names_crashes_max: u8,
    pub(crate) restores_max: u8,
    pub(crate) broken: Option<Broken>,
    pub(crate) settled: QuiescenceCache,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// A message arrives, for the first time or again. A message that never arrives was lost.
    Receive(Message),
    /// A publish arrives and its conditions fail.
    ReceivePublishInVain(Number),
    /// An entry that the leader proposed earlier is committed and applied.
    Commit(Proposal),
    /// The cluster's leader crashes; another one takes over.
    LeaderCrash,
    /// The names leader crashes; another one takes over.
    NamesLeaderCrash,
    /// The names leader opens a second session for a key, because it does not see the first one yet.
    OpenLagging(Key),
    /// A long-running session is recorded in the log.
    RecordSession(Number),
    /// A publish that an earlier names leader proposed is committed.
    CommitLatePublish(Number),
    /// The names group aborts a session that was silent for too long.
    AbortSilentSession(Number),
    /// The dedupe window of a session is over.
    Forget(Number),
    /// Someone deletes the file.
    Delete,
    /// Someone restores a version from the trash.
    Restore(Number),
    /// A client reports a failure without a committed abort. Only a broken rule permits this.
    GiveUp(Number),
}

impl Model for Protocol {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State {
            names: NamesLog::default(),
            cluster: Shared::default(),
            disks: Shared::new(vec![BTreeMap::new(); self.nodes]),
            leader: Leader::default(),
            clients: vec![],
            net: Shared::new([Message::OpenUpload(CLIENT_KEY)].into()),
        };
        if self.writes == UploadKind::Update {
            publish_base(&mut state);
        }
        let base = (self.writes == UploadKind::Update).then_some(0);
        state.clients.push(Client {
            key: CLIENT_KEY,
            base,
            upload: None,
            small: self.writes == UploadKind::SmallFile,
            sends_base_again: false,
            told: None,
        });
        self.act(&mut state);
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.add_progress_actions(state, actions);
        self.add_faults_and_user_actions(state, actions);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        self.step(&mut state, action);
        if state == *last {
            return None;
        }
        self.act(&mut state);
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all(self)
    }
}

/// Creates version 0, published before the scenario starts. Its old messages may still arrive.
fn publish_base(state: &mut State) {
    let chunk = ChunkId { upload: 0, slot: 0 };
    state.names.sessions.push(SessionRow {
        held: SessionStorage::InLog,
        key: 0,
        session: Session::Published,
        version: Some(Version::Published),
        outcome_owed: false,
        release_owed: false,
        forgotten: true,
    });
    state.names.path = Some(0);
    let (upload, version) = (Upload::Sealed, Some(Version::Published));
    state.cluster.uploads.insert(0, UploadRow { upload, version, manifest: [Some(chunk), None], numbered_by: None });
    state.cluster.chunks.insert(chunk, Chunk::Live);
    for disk in state.disks.iter_mut() {
        disk.insert(chunk, Replica::Stored);
    }
    let published = Message::Published(0, PublishReply::Ended(Outcome::Published));
    let report = Message::Report(0, Outcome::Published);
    state.net.extend([Message::Publish(0), published, Message::Settled(0), report, Message::Bytes(chunk)]);
}

/// The possible next actions.
impl Protocol {
    /// Actions without a new fault: messages arrive, proposals are committed, silent sessions are aborted.
    pub(crate) fn add_progress_actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(state.net.iter().copied().map(Action::Receive));
        actions.extend(state.leader.proposals.iter().copied().map(Action::Commit));
        for (number, row) in state.names.sessions.iter().enumerate() {
            if row.held == SessionStorage::InMemory {
                actions.push(Action::RecordSession(number));
            } else if !row.forgotten && row.session == Session::Open {
                actions.push(Action::AbortSilentSession(number));
            }
        }
    }

    /// Returns whether new sessions start in the log or only in the leader's memory.
    pub(crate) fn initial_session_storage(&self) -> SessionStorage {
        match self.names_crashes_max {
            0 => SessionStorage::InLog,
            _ => SessionStorage::InMemory,
        }
    }

    /// Adds faults and user actions: crashes, failed conditions, deletions, restores, and expiry of dedupe windows.
    fn add_faults_and_user_actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.leader.epoch < self.crashes_max {
            actions.push(Action::LeaderCrash);
        }
        if state.names.crashes < self.names_crashes_max {
            actions.push(Action::NamesLeaderCrash);
        }
        if self.names_crashes_max > 0 && state.names.sessions.len() < SESSIONS_MAX {
            actions.push(Action::OpenLagging(CLIENT_KEY));
        }
        if state.names.path.is_some() {
            actions.push(Action::Delete);
        }
        for (number, row) in state.names.sessions.iter().enumerate() {
            let asked = state.net.contains(&Message::Publish(number));
            if asked && row.session == Session::Open {
                actions.push(Action::ReceivePublishInVain(number));
            }
            if asked && row.held == SessionStorage::Lost {
                actions.push(Action::CommitLatePublish(number));
            }
            if row.version == Some(Version::Trashed) && state.names.restores < self.restores_max {
                actions.push(Action::Restore(number));
            }
            if state.names.may_forget(number, self.broken) {
                actions.push(Action::Forget(number));
            }
        }
        if self.broken == Some(Broken::FailureWithoutAbort) {
            actions.extend(state.clients.iter().filter_map(|client| client.upload).map(Action::GiveUp));
        }
    }
}

impl Protocol {
    fn step(&self, state: &mut State, action: Action) {
        match action {
            Action::Receive(message) => self.receive(state, message),
            Action::ReceivePublishInVain(number) => {
                let answer = state.names.publish(number, false, self.broken);
                state.net.insert(Message::Published(number, answer));
            }
            Action::Commit(proposal) => {
                state.leader.proposals.remove(&proposal);
                let epoch = state.leader.epoch;
                self.apply(&mut state.cluster, proposal, epoch);
            }
            Action::LeaderCrash => {
                state.leader = Leader { epoch: state.leader.epoch + 1, ..Leader::default() };
            }
            Action::NamesLeaderCrash => state.names.change_leader(),
            Action::OpenLagging(key) => {
                if let Some(number) = state.names.open_lagging(key) {
                    state.net.insert(Message::Opened(key, number));
                }
            }
            Action::RecordSession(number) => state.names.record(number, self.broken),
            Action::CommitLatePublish(number) => {
                let answer = state.names.publish_late(number, self.broken);
                state.net.insert(Message::Published(number, answer));
            }
            Action::AbortSilentSession(number) => {
                state.names.abort(number, self.broken);
            }
            Action::Forget(number) => state.names.forget(number),
            Action::Delete => state.names.trash(),
            Action::Restore(number) => state.names.restore(number),
            Action::GiveUp(number) => report_to_user(state, number, ReportedOutcome::Failure),
        }
    }

    fn apply(&self, cluster: &mut ClusterLog, proposal: Proposal, epoch: u8) {
        match proposal {
            Proposal::Open(number) => cluster.record(number, epoch),
            Proposal::Abandon(number) => cluster.abandon(number, self.broken),
            Proposal::Outcome(number, outcome) => cluster.record_outcome(number, outcome),
            Proposal::Release(number) => cluster.release(number),
            Proposal::Reclaim(number) => cluster.reclaim(number),
            Proposal::Mark(chunk) => cluster.mark(chunk),
            Proposal::Doom(chunk) => cluster.doom(chunk, self.broken),
            Proposal::Dropped(chunk) => cluster.record_dropped(chunk),
        }
    }
}
