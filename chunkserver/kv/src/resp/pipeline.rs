//! The commands of one connection that have arrived but are not answered yet.
//!
//! Invariant: the commands apply in order within each shard. As in Redis Cluster, shards proceed independently.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use common::time::Instant;
use futures::future::join_all;
use proto::kv::OPERATIONS_MAX;
use proto::load::Amounts;
use server::slots::HeldBytes;

use super::job::{Job, Part};
use super::reply::Reply;
use crate::merging::Caller;
use crate::node::Node;

/// A pipeline runs once its arguments have this size, so that it leaves memory for its replies.
const ARGUMENT_BYTES_MAX: usize = 1 << 20;

/// What the metrics and the log need to know of a command.
pub(super) struct Pending {
    pub(super) name: &'static str,
    pub(super) key: Option<Bytes>,
    pub(super) begun: Instant,
    pub(super) _memory: Option<HeldBytes>,
}

#[derive(Default)]
pub(super) struct Pipeline {
    /// Set before the first command that needs a shard.
    pub(super) caller: Option<Caller>,
    commands: VecDeque<(Pending, Job)>,
    bytes: usize,
}

impl Pipeline {
    pub(super) fn push(&mut self, pending: Pending, bytes: usize, job: Job) {
        self.bytes += bytes;
        self.commands.push_back((pending, job));
    }

    /// The number of commands, and the size of their arguments.
    pub(super) fn amounts(&self) -> Amounts {
        Amounts { requests: self.commands.len() as u64, read_bytes: 0, written_bytes: self.bytes as u64 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.commands.len() >= OPERATIONS_MAX || self.bytes >= ARGUMENT_BYTES_MAX
    }

    /// Answers the first command. Later commands run with it, as far as they fit into its requests.
    pub(super) async fn next_reply(&mut self, node: &Arc<Node>) -> Option<Reply> {
        while self.commands.front_mut()?.1.open_parts().next().is_some() {
            self.run_batches(node).await?;
        }
        let (Pending { name, key, begun, _memory }, job) = self.commands.pop_front()?;
        let (Ok(reply) | Err(reply)) = match job {
            Job::Done(outcome) => outcome,
            Job::Batches(parts, finish) => finish(parts.into_iter().filter_map(|part| part.outcome).collect()),
            Job::Scripts(request, finish) => finish(Box::pin(node.run_scripts(*request)).await),
        };
        let outcome = if reply.is_error() { "error" } else { "ok" };
        node.metrics.resp_commands.with_label_values(&[name, outcome]).inc();
        if let Some(caller) = self.caller.as_ref().filter(|_| node.config.log_requests) {
            caller.access.log_request(name, key.as_deref(), outcome, node.seams.clock.now().since(begun));
        }
        Some(reply)
    }

    /// Sends one request to each shard that has work before the next script. A shard whose earlier replies are still
    /// unsent waits, which bounds their memory.
    async fn run_batches(&mut self, node: &Arc<Node>) -> Option<()> {
        let (caller, mut by_shard) = (self.caller.as_ref()?, BTreeMap::<u32, Option<Vec<&mut Part>>>::new());
        for (_, job) in &mut self.commands {
            let parts = match job {
                Job::Done(_) => continue,
                Job::Batches(parts, _) => parts,
                Job::Scripts(..) => break,
            };
            for part in parts {
                if let Some(open) = by_shard.entry(part.shard).or_insert_with(|| part.outcome.is_none().then(Vec::new))
                {
                    open.push(part);
                }
            }
        }
        let requests = by_shard.into_iter().filter_map(|(shard, parts)| Some((shard, parts?)));
        join_all(requests.map(|(shard, parts)| run_shard(node, caller, shard, parts))).await;
        Some(())
    }
}

async fn run_shard(node: &Arc<Node>, caller: &Caller, shard: u32, parts: Vec<&mut Part>) {
    let batches = Vec::from_iter(parts.iter().map(|part| &part.batch));
    let outcomes = node.execute_some(caller, shard, &batches).await;
    parts.into_iter().zip(outcomes).for_each(|(part, outcome)| part.outcome = Some(outcome));
}
