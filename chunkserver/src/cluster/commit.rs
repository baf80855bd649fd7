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
        let Effects { transitions, changes_topology } = effects(&command);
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

    /// Like [`Cluster::commit`], for a step of reclamation. Adds its result to the metrics.
    pub(crate) async fn commit_reclaim(&self, epoch: Epoch, command: C) -> Result<wire::ReclaimedReply, RpcError> {
        let Reply::Reclaimed(done) = self.commit(epoch, command).await? else { return Ok(Default::default()) };
        for (step, count) in [
            ("marked", done.marked),
            ("spared", done.spared),
            ("doomed", done.doomed),
            ("dropped", done.dropped),
            ("versions_gone", done.versions_gone),
        ] {
            self.metrics.reclaimed.with_label_values(&[step]).inc_by(count.into());
        }
        Ok(done)
    }
}

struct Effects {
    /// The state transitions that the command causes if it succeeds.
    transitions: Vec<&'static str>,
    /// Whether it can change rows of nodes, disks or key-value stores.
    changes_topology: bool,
}

fn effects(command: &C) -> Effects {
    let of_data = |transitions| Effects { transitions, changes_topology: false };
    let of_topology = |transitions| Effects { transitions, changes_topology: true };
    match command {
        C::OpenUpload(_) => of_data(vec!["upload.opened"]),
        C::Seal(_) => of_data(vec!["upload.sealed", "replica.stored"]),
        C::PublishOutcomes(it) => {
            let has = |published| it.outcomes.iter().any(|outcome| outcome.published == published);
            let published = has(true).then_some("version.published");
            of_data(published.into_iter().chain(has(false).then_some("version.refused")).collect())
        }
        C::AbandonUploads(_) => of_data(vec!["upload.abandoned"]),
        C::ReleaseVersions(_) => of_data(vec!["version.released"]),
        C::MarkVersions(_) => of_data(vec!["chunk.marked"]),
        C::DoomChunks(_) => of_data(vec!["chunk.doomed", "chunk.spared", "replica.leaving"]),
        C::ChunksDropped(_) => of_data(vec!["replica.tombstoned", "chunk.dropped", "version.gone"]),
        C::NodeSeen(_) => of_topology(vec!["node.admitted", "node.returned", "node.cleared"]),
        C::MoveNodes(it) => {
            of_topology(it.moves.iter().filter_map(|one| event_of(one.r#move())).map(NodeEvent::transition).collect())
        }
        C::SuspectReplicas(_) => of_data(vec!["replica.suspected"]),
        C::EndCopies(it) => {
            let stored = (!it.stored.is_empty()).then_some("replica.stored");
            of_data(stored.into_iter().chain((!it.failed.is_empty()).then_some("replica.leaving")).collect())
        }
        C::DropSurplus(_) => of_data(vec!["replica.leaving"]),
        C::ConvertChunks(it) => {
            let steps = [
                (&it.begin, "stripe.begun"),
                (&it.finish, "stripe.coded"),
                (&it.revert, "stripe.reverted"),
                (&it.release, "stripe.released"),
            ];
            of_data(steps.into_iter().filter(|(chunks, _)| !chunks.is_empty()).map(|(_, name)| name).collect())
        }
        C::ForgetReplicas(_) => of_topology(vec!["chunk.dropped", "version.gone"]),
        C::DrainDisk(_) | C::HoldReclaim(_) | C::SetRepair(_) | C::PlaceStore(_) => of_topology(Vec::new()),
        C::TouchUploads(_)
        | C::AbandonsReported(_)
        | C::BeginCopies(_)
        | C::RotateKeys(_)
        | C::BindNamesGroup(_)
        | C::FollowNames(_)
        | C::AdoptReplicas(_)
        | C::ConfirmRecovery(_)
        | C::ReopenRecovery(_)
        | C::RebuildVersion(_)
        | C::Tier(_)
        | C::ForgetUploads(_)
        | C::ReserveNumbers(_) => of_data(Vec::new()),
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
            for arrow in effects(command).transitions {
                assert!(TRANSITIONS.concat().contains(&arrow), "{arrow}");
            }
        }
    }
}
