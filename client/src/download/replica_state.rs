//! The public form of the state of a replica.

use proto::files::v1 as files;
use serde::Serialize;

/// The state of one copy of a chunk, as its cluster reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplicaState {
    /// The server sent no state, or one that this build does not know.
    Unknown,
    /// The copy is good.
    Stored,
    /// The copy's node is silent, or the copy failed a check.
    Suspect,
    /// The copy is being removed.
    Leaving,
}

impl From<files::ReplicaState> for ReplicaState {
    fn from(wire: files::ReplicaState) -> Self {
        match wire {
            files::ReplicaState::Unspecified => ReplicaState::Unknown,
            files::ReplicaState::Stored => ReplicaState::Stored,
            files::ReplicaState::Suspect => ReplicaState::Suspect,
            files::ReplicaState::Leaving => ReplicaState::Leaving,
        }
    }
}
