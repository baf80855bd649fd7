//! The state of the whole installation, and the messages between its parts.

use std::collections::{BTreeMap, BTreeSet};

use common::lifecycle::{Chunk, Replica, Session, Upload, Version};

use crate::shared::Shared;

/// The idempotency key of a client. It also identifies the client in this model.
pub(crate) type Key = u8;

/// The key of the one client that uploads.
pub(crate) const CLIENT_KEY: Key = 1;

/// The number of an upload. It comes from the committed counter of the names log, or from a block of numbers reserved
/// in that log. The session, the upload and its version share this number.
pub(crate) type Number = usize;

/// Identifies a chunk by the upload that wrote it, and by its index (slot) in that upload. The chunk of a small file
/// has one slot per epoch, because each cluster leader may assign the upload a different internal number
/// ([`ChunkId::for_small_file`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ChunkId {
    pub(crate) upload: Number,
    pub(crate) slot: u8,
}

/// The first slot of the chunks of small files.
const LONE: u8 = 2;

impl ChunkId {
    /// The only chunk of a small file, written under the upload number that the leader of `epoch` assigned.
    pub(crate) const fn for_small_file(upload: Number, epoch: u8) -> Self {
        Self { upload, slot: LONE + epoch }
    }

    /// The epoch whose leader assigned the upload number of this chunk, or `None` if the chunk does not belong to a
    /// small file.
    pub(crate) const fn numbered_by(self) -> Option<u8> {
        self.slot.checked_sub(LONE)
    }
}

/// The chunks of a version: at most two in this model.
pub(crate) type Manifest = [Option<ChunkId>; 2];

/// The whole state. Logs and disks survive a crash; the leader's memory does not.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    pub(crate) names: NamesLog,
    pub(crate) cluster: Shared<ClusterLog>,
    pub(crate) disks: Shared<Vec<Disk>>,
    pub(crate) leader: Leader,
    pub(crate) clients: Vec<Client>,
    /// Every message ever sent. Messages are never removed: each may arrive at any later time, again, or never.
    pub(crate) net: Shared<BTreeSet<Message>>,
}

/// The state machine of the supernodes' Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct NamesLog {
    /// Indexed by upload number. The length is the value of the committed counter.
    pub(crate) sessions: Vec<SessionRow>,
    /// The version at the model's only path. No other version is visible to readers.
    pub(crate) path: Option<Number>,
    /// The number of restores from the trash, which the model limits.
    pub(crate) restores: u8,
    /// The number of crashes of its leader.
    pub(crate) crashes: u8,
}

/// Where a session is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SessionStorage {
    /// In the log, as a row.
    InLog,
    /// Only in the memory of the names leader, which took the session's upload number from a reserved block.
    InMemory,
    /// In the log, as lost: it can never be published.
    Lost,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SessionRow {
    pub(crate) held: SessionStorage,
    pub(crate) key: Key,
    pub(crate) session: Session,
    pub(crate) version: Option<Version>,
    /// The cluster has not yet acknowledged the outcome of the session.
    pub(crate) outcome_owed: bool,
    /// The outbox row: the cluster has not yet acknowledged the release.
    pub(crate) release_owed: bool,
    /// The dedupe window is over and the session is deleted. Only the property checks still read the other fields.
    pub(crate) forgotten: bool,
}

/// The state machine of the cluster's Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ClusterLog {
    pub(crate) uploads: BTreeMap<Number, UploadRow>,
    pub(crate) chunks: BTreeMap<ChunkId, Chunk>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct UploadRow {
    pub(crate) upload: Upload,
    pub(crate) version: Option<Version>,
    pub(crate) manifest: Manifest,
    /// For a small file, the epoch whose leader assigned the recorded upload number.
    pub(crate) numbered_by: Option<u8>,
}

/// One node's disk. A chunk that was never written has no entry.
pub(crate) type Disk = BTreeMap<ChunkId, Replica>;

/// The memory of the cluster's leader. A crash clears it, and the next leader has the next epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    pub(crate) epoch: u8,
    /// Decisions made from an earlier state of the log and not yet committed. A crash clears them, because a proposal
    /// of an earlier epoch is never committed.
    pub(crate) proposals: Shared<BTreeSet<Proposal>>,
    /// Small files to which this leader assigned an upload number. They enter the log only when they are recorded or
    /// sealed.
    pub(crate) opened: Shared<BTreeSet<Number>>,
}

/// An entry that the leader proposes on its own initiative. `Seal` entries and most `Open` entries are not of this
/// kind, because a client's message triggers them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Proposal {
    /// Records a slow upload of a small file in the log.
    Open(Number),
    Abandon(Number),
    Outcome(Number, Outcome),
    Release(Number),
    Reclaim(Number),
    Mark(ChunkId),
    Doom(ChunkId),
    Dropped(ChunkId),
}

/// How an upload ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Outcome {
    Published,
    Refused,
}

/// The reply of the names group to a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum PublishReply {
    Ended(Outcome),
    /// The upload number was assigned earlier, but its session is deleted. This means that the cluster has already
    /// acknowledged the outcome, and has it in its own log. This reply does not say what the outcome was.
    Forgotten,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Client {
    pub(crate) key: Key,
    /// For an update: the version whose chunk the client names in its seal.
    pub(crate) base: Option<Number>,
    /// The session that the names group returned.
    pub(crate) upload: Option<Number>,
    /// Writes a small file, which may be only in the leader's memory until it is sealed.
    pub(crate) small: bool,
    /// The base version's chunk is doomed, so the client sends that chunk itself.
    pub(crate) sends_base_again: bool,
    /// The result that the client reported to its user; `None` means "outcome unknown".
    pub(crate) told: Option<ReportedOutcome>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum ReportedOutcome {
    Success,
    Failure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Message {
    // Client to names group, and back.
    OpenUpload(Key),
    Opened(Key, Number),
    AbortUpload(Number),
    SessionEnded(Number, Session),
    // Client to leader, and back; client to node.
    Plan(ChunkId),
    Bytes(ChunkId),
    Seal(Number, Manifest),
    SendAgain(Number),
    Report(Number, Outcome),
    // Leader to names group, and back.
    Publish(Number),
    Published(Number, PublishReply),
    UploadAbandoned(Number),
    Settled(Number),
    ReleaseAcknowledged(Number),
    // Names group to leader, from its outbox.
    SessionAborted(Number),
    Release(Number),
    // Leader to node, and back.
    Drop(usize, ChunkId),
    Tombstoned(usize, ChunkId),
    // From the names group's expiry loop to its own log. The decision is based on an earlier state of the log.
    Expire(Number),
}
