//! Marks the chunks of refused and released versions for deletion. Later, each marked chunk is either doomed (its
//! deletion becomes final) or spared (the mark is removed). Heartbeat replies carry the drop orders to the nodes. This
//! loop also deletes the rows of replicas on nodes that are gone.

use common::ids::AttemptId;
use proto::cluster_log::v1::{DoomChunks, ForgetReplicas, MarkVersions, command::Command as C};
use proto::error::RpcError;
use server::background::Step;

use crate::cluster::Leader;
use crate::cluster::store::safeguard::{self, Target};
use crate::cluster::store::{chunk, node, version};
use crate::id_list;

/// Limit on versions in one command.
const VERSIONS_PER_COMMAND_MAX: u32 = 1000;
/// Limit on chunks in one command.
const CHUNKS_PER_COMMAND_MAX: u32 = 1000;

/// Limit on replicas of a gone node in one command.
const REPLICAS_PER_COMMAND_MAX: u32 = 1000;

/// Runs one batch of each step: marking, dooming or sparing, and deleting the replica rows of gone nodes.
pub(super) async fn run_batch(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    let now = cluster.group.now();
    let topology = cluster.topology.view().await?;
    if leadership.nodes.awaits_state_loss_confirmation(&topology) {
        return Ok(Step::Idle);
    }
    let (is_held, to_mark, marked_past_deadline, gone) = cluster
        .scan_local(move |connection| {
            Ok((
                !safeguard::allows(connection, Target::Versions)?,
                version::to_mark(connection, VERSIONS_PER_COMMAND_MAX)?,
                chunk::marked_past_deadline(connection, now, CHUNKS_PER_COMMAND_MAX)?,
                node::find_gone_with_disks(connection)?,
            ))
        })
        .await?;
    if is_held {
        return Ok(Step::Idle);
    }
    // If the batch is full, the next round handles the remaining chunks.
    let is_full = marked_past_deadline.len() == CHUNKS_PER_COMMAND_MAX as usize;
    let more = !to_mark.is_empty() || is_full || gone.is_some();
    if !to_mark.is_empty() {
        let command = MarkVersions {
            versions: to_mark.iter().map(|version| version.get()).collect(),
            chunks_max: CHUNKS_PER_COMMAND_MAX,
            undo_window_millis: cluster.config.timings.mark_undo_window.as_millis(),
        };
        cluster.commit_reclaim(leadership.epoch, C::MarkVersions(command)).await?;
    }
    if !marked_past_deadline.is_empty() {
        let command = DoomChunks {
            attempts: id_list::encode(marked_past_deadline.into_iter().map(AttemptId::to_bytes)),
            drop_delay_millis: cluster.config.timings.drop_delay.as_millis(),
        };
        let done = cluster.commit_reclaim(leadership.epoch, C::DoomChunks(command)).await?;
        tracing::info!(
            doomed = done.doomed,
            spared = done.spared,
            "confirmed or cancelled the deletion of marked chunks"
        );
    }
    if let Some(node) = gone {
        let command =
            ForgetReplicas { node_id: node.get(), replicas_max: REPLICAS_PER_COMMAND_MAX, replicas: Vec::new() };
        cluster.commit_reclaim(leadership.epoch, C::ForgetReplicas(command)).await?;
        // This may reveal under-replicated chunks.
        leadership.repairs.request_survey();
    }
    Ok(if more { Step::More } else { Step::Idle })
}
