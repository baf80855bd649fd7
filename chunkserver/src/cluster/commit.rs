//! Commits commands under the leader's epoch. Each state transition that a command causes has a fail point before and
//! after the commit.

use common::ids::Epoch;
use common::lifecycle::NodeEvent;
use proto::cluster_log::v1::{self as wire, command::Command as C, reply::Reply};
use proto::error::RpcError;
use raft_server::group_error::group_error;
use raft_server::transition;

use super::handle::Cluster;
use super::store::apply::event_of;

impl Cluster {
    /// Commits `command` under `epoch` and returns its result. The commit continues if the caller is cancelled.
    /// Errors: the epoch is over, there is no quorum, or too many proposals are waiting. An unknown outcome is also
    /// reported as `Retry`, because every command is idempotent.
    pub(crate) async fn commit(&self, epoch: Epoch, command: C) -> Result<Reply, RpcError> {
        let (transitions, changes_topology) = (transitions(&command), changes_topology(&command));
        transitions.iter().copied().for_each(transition::before);
        let command = wire::Command { command: Some(command) };
        let proposed = self.group.propose_in(epoch, command).await;
        if changes_topology {
            self.topology.invalidate();
        }
        let reply = proposed.map_err(|error| group_error(&error))?;
        transitions.iter().copied().for_each(transition::after);
        Ok(reply.reply.unwrap_or(Reply::Done(wire::Done {})))
    }
}

/// Whether `command` can change rows of nodes, disks or key-value stores.
const fn changes_topology(command: &C) -> bool {
    matches!(
        command,
        C::NodeSeen(_)
            | C::MoveNodes(_)
            | C::DrainDisk(_)
            | C::HoldReclaim(_)
            | C::SetRepair(_)
            | C::ForgetReplicas(_)
            | C::PlaceStore(_)
    )
}

/// The state transitions that `command` causes if it succeeds.
fn transitions(command: &C) -> Vec<&'static str> {
    match command {
        C::OpenUpload(_) => vec!["upload.opened"],
        C::Seal(_) => vec!["upload.sealed", "replica.stored"],
        C::PublishOutcomes(it) => {
            let has = |published| it.outcomes.iter().any(|outcome| outcome.published == published);
            let published = has(true).then_some("version.published");
            published.into_iter().chain(has(false).then_some("version.refused")).collect()
        }
        C::AbandonUploads(_) => vec!["upload.abandoned"],
        C::ReleaseVersions(_) => vec!["version.released"],
        C::MarkVersions(_) => vec!["chunk.marked"],
        C::DoomChunks(_) => vec!["chunk.doomed", "chunk.spared", "replica.leaving"],
        C::ChunksDropped(_) => vec!["replica.tombstoned", "chunk.dropped", "version.gone"],
        C::NodeSeen(_) => vec!["node.admitted", "node.returned", "node.cleared"],
        C::MoveNodes(it) => {
            it.moves.iter().filter_map(|one| event_of(one.r#move())).map(NodeEvent::transition).collect()
        }
        C::SuspectReplicas(_) => vec!["replica.suspected"],
        C::EndCopies(it) => {
            let stored = (!it.stored.is_empty()).then_some("replica.stored");
            stored.into_iter().chain((!it.failed.is_empty()).then_some("replica.leaving")).collect()
        }
        C::DropSurplus(_) => vec!["replica.leaving"],
        C::ConvertChunks(it) => {
            let steps = [
                (&it.begin, "stripe.begun"),
                (&it.finish, "stripe.coded"),
                (&it.revert, "stripe.reverted"),
                (&it.release, "stripe.released"),
            ];
            steps.into_iter().filter(|(chunks, _)| !chunks.is_empty()).map(|(_, name)| name).collect()
        }
        C::ForgetReplicas(_) => vec!["chunk.dropped", "version.gone"],
        C::TouchUploads(_)
        | C::AbandonsReported(_)
        | C::BeginCopies(_)
        | C::SetRepair(_)
        | C::DrainDisk(_)
        | C::RotateKeys(_)
        | C::BindNamesGroup(_)
        | C::FollowNames(_)
        | C::AdoptReplicas(_)
        | C::ConfirmRecovery(_)
        | C::ReopenRecovery(_)
        | C::RebuildVersion(_)
        | C::PlaceStore(_)
        | C::Tier(_)
        | C::ForgetUploads(_)
        | C::ReserveNumbers(_)
        | C::HoldReclaim(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use common::lifecycle::TRANSITIONS;

    use super::*;

    #[test]
    fn fail_points_are_named_after_the_table() {
        let commands = [
            C::Seal(wire::Seal::default()),
            C::AbandonUploads(wire::AbandonUploads::default()),
            C::ReleaseVersions(wire::ReleaseVersions::default()),
            C::MarkVersions(wire::MarkVersions::default()),
            C::DoomChunks(wire::DoomChunks::default()),
            C::ChunksDropped(wire::ChunksDropped::default()),
            C::NodeSeen(wire::NodeSeen::default()),
            C::SuspectReplicas(wire::SuspectReplicas::default()),
        ];
        for command in &commands {
            for arrow in transitions(command) {
                assert!(TRANSITIONS.concat().contains(&arrow), "{arrow}");
            }
        }
    }
}
