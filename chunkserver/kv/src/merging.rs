//! Merges the batches of a pipeline, and of a user's connections to this node, into shared requests. A request costs
//! far more than a batch does.
//!
//! Invariants: a batch never joins a request that has already started, so batches stay linearizable. A batch never
//! fails because of another one: after a refusal of the whole request, it is sent alone.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::task;
use prost::Message;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::{Batch, BatchReply, ExecuteBatchesRequest, ExecuteReply, Refusal, Target};
use tokio::sync::oneshot;

use crate::access::Access;
use crate::lanes::{Lane, Sequence, Size};
use crate::node::Node;
use crate::shard::requests::refusal_error;

/// After a request for this many connections, a lane waits for their next commands. Those would otherwise just miss
/// the next request, and the clients would take turns in two halves.
const BUSY_SEQUENCES: usize = 4;
const BUSY_PAUSE_MAX: Duration = Duration::from_micros(500);

/// A ticket, and what it allows.
pub(crate) struct Caller {
    pub(crate) target: Target,
    pub(crate) access: Access,
}

/// The replies to the steps of a batch.
pub(crate) type Executed = Result<Vec<ExecuteReply>, RpcError>;

fn size_of(batch: &Batch) -> Size {
    Size { count: batch.keys().count().max(batch.steps.len()).max(1), bytes: batch.encoded_len() }
}

impl Node {
    /// Executes the first of `batches`, and as many more as one request allows, in order. The caller has checked each
    /// batch against the limits and its rights.
    pub(crate) async fn execute_some(
        self: &Arc<Self>,
        caller: &Caller,
        shard: u32,
        batches: &[&Batch],
    ) -> Vec<Executed> {
        let mut size = Size::default();
        let fitting = batches.iter().take_while(|batch| size.try_add(size_of(batch))).enumerate();
        let (first, batches): (_, Vec<_>) =
            (batches.first(), fitting.map(|(at, it)| Batch { follows: at > 0, ..Batch::clone(it) }).collect());
        let Some(first) = first else { return Vec::new() };
        let Access { store, user, rights, .. } = &caller.access;
        let is_write = batches.iter().any(Batch::is_write);
        let lane = Lane { store: store.definition.id, shard, user: *user, rights: *rights, is_write };
        let (count, (reply, replied)) = (batches.len(), oneshot::channel());
        if self.lanes.push(lane, Sequence { target: caller.target.clone(), batches, size, reply }) {
            task::spawn(Arc::clone(self).serve_lane(lane));
        }
        let done = match replied.await.unwrap_or_else(|_| Err(RpcError::outcome_unknown(Kind::Conflict))) {
            Ok(replies) => {
                replies.into_iter().take_while(|it| it.refusal() != Refusal::Deferred).map(executed).collect()
            }
            Err(error) if error.kind.is_passing() || may_be_applied(&error) => vec![Err(error); count],
            Err(_) => Vec::new(),
        };
        if done.is_empty() {
            vec![Box::pin(self.execute_alone(&caller.target, shard, Batch::clone(first))).await]
        } else {
            done
        }
    }

    async fn serve_lane(self: Arc<Self>, lane: Lane) {
        while let Some(mut sequences) = self.lanes.take(lane) {
            let counts: Vec<usize> = sequences.iter().map(|sequence| sequence.batches.len()).collect();
            let is_busy = counts.len() >= BUSY_SEQUENCES;
            let batches = sequences.iter_mut().flat_map(|sequence| std::mem::take(&mut sequence.batches)).collect();
            let target = sequences.last().map(|sequence| sequence.target.clone());
            let request = ExecuteBatchesRequest { target, shard: lane.shard, write_id: None, batches };
            let mut outcome = self.execute_batches(request).await.map(|reply| reply.batches.into_iter());
            let returned = self.lanes.expect(counts.len());
            for (sequence, count) in sequences.into_iter().zip(counts) {
                let own = outcome.as_mut().map(|replies| replies.take(count).collect()).map_err(|error| error.clone());
                // The connection may have closed.
                let _ = sequence.reply.send(own);
            }
            if is_busy {
                self.seams.clock.timeout(BUSY_PAUSE_MAX, returned).await;
            }
        }
    }

    async fn execute_alone(&self, target: &Target, shard: u32, batch: Batch) -> Executed {
        let request =
            ExecuteBatchesRequest { target: Some(target.clone()), shard, write_id: None, batches: vec![batch] };
        let mut reply = self.execute_batches(request).await?;
        executed(reply.batches.pop().ok_or_else(|| RpcError::outcome_unknown(Kind::Conflict))?)
    }
}

fn executed(reply: BatchReply) -> Executed {
    if reply.refusal() == Refusal::None { Ok(reply.steps) } else { Err(refusal_error(reply.refusal())) }
}

fn may_be_applied(error: &RpcError) -> bool {
    matches!(error.error_code(), ErrorCode::OutcomeUnknown | ErrorCode::KeyExpired)
}
