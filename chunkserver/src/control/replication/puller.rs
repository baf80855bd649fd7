//! A node's end of a pull: reads a chunk from another cluster, and puts it as a client would. The node is usually the
//! chunk's primary, so the bytes reach its disk and the delegate without passing another machine.
//!
//! Invariants: a put completes only if the bytes match the digest in the source's manifest (P3). The pulls and their
//! memory are bounded, and a pull ends when its leader stops asking about it (P10).
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use chunkstore::Store;
use chunkstore::record::Stored;
use common::digest::ChunkHasher;
use common::error::Kind;
use common::ids::{AttemptId, NodeId, ReplicaId};
use common::task;
use common::time::Instant;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use proto::bulk::grant::DataPlaneKey;
use proto::bulk::receipt::{Copy, Receipt, Statement};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::nodes::v1 as wire;
use server::admission::busy;
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::api::ticket::is_chunk_size;
use crate::control::upload::allowance::Allowance;
use crate::control::upload::blob::{Blob, BlobReader};
use crate::control::upload::budget::{Budget, STREAMS_PER_NODE};
use crate::control::upload::chunk::{ChunkFailure, ChunkPut, Frames, StoredChunk};
use crate::control::upload::links::Links;
use crate::peers::transfer_error;

/// How long a call of the leader waits or works before it is answered.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(1);
/// A pull is cancelled if no call has named it for this time.
const UNASKED_MAX: Duration = Duration::from_secs(10);
/// Limit on the pulls that run or wait.
const PULLS_MAX: usize = 2048;
/// Limit on the streams that run. The leader limits only the cluster's total, of which a node can get a larger share.
const OWN_STREAMS_MAX: usize = 4 * STREAMS_PER_NODE;
/// Limit on the records that one call examines.
const RECORDS_PER_PAGE_MAX: usize = 16_384;

type Outcome = Result<StoredChunk, ChunkFailure>;

pub(crate) struct Puller {
    pub(crate) links: Arc<Links>,
    budget: Arc<Budget>,
    /// Set once the disks are open.
    store: OnceLock<Store>,
    /// Guards the pulls whose outcomes the leader has yet to receive.
    pulls: Mutex<BTreeMap<AttemptId, Pull>>,
}

/// Dropping the last clone cancels the pull.
#[derive(Clone)]
struct Pull {
    allowance: Arc<Allowance>,
    outcome: Shared<BoxFuture<'static, Outcome>>,
    asked: Instant,
}

impl Puller {
    pub(crate) fn new(links: Arc<Links>) -> Self {
        let budget = Arc::new(Budget::new(OWN_STREAMS_MAX));
        Self { links, budget, store: OnceLock::new(), pulls: Mutex::default() }
    }

    /// Only the first call has an effect.
    pub(crate) fn attach(&self, store: Store) {
        let _ = self.store.set(store);
    }

    /// Answers `PullChunk`.
    pub(super) async fn pull(&self, request: wire::PullChunkRequest) -> Result<wire::PullChunkReply, RpcError> {
        let order = request.order.unwrap_or_default();
        let attempt = order.plan.as_ref().and_then(|plan| AttemptId::try_from(plan.attempt.as_ref()).ok());
        let attempt = attempt.ok_or_else(|| invalid("the order names no attempt"))?;
        let pull = self.renew_or_start(attempt, order, request.admitted_bytes)?;
        let outcome = tokio::select! {
            biased;
            outcome = pull.outcome.clone() => Some(outcome),
            () = pull.allowance.wait_until_exceeded() => None,
            () = self.links.cluster.clock.sleep(WAIT_MAX) => None,
        };
        let mut reply = wire::PullChunkReply { received_bytes: pull.allowance.received_bytes(), ..Default::default() };
        let Some(outcome) = outcome else { return Ok(reply) };
        self.pulls.lock().remove(&attempt);
        match outcome {
            Ok(stored) => reply.receipt = Some(files::ChunkReceipt::from(&stored.receipt)),
            Err(ChunkFailure { error, node }) => {
                reply.failure = Some(error.into());
                reply.failed_node_id = node.map(NodeId::get);
            }
        }
        Ok(reply)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pulls.lock().is_empty()
    }

    /// Cancels the pulls about which the leader has stopped asking.
    pub(super) fn cancel_forgotten(&self) {
        let now = self.links.cluster.clock.now();
        self.pulls.lock().retain(|_, pull| now.since(pull.asked) < UNASKED_MAX);
    }

    fn renew_or_start(
        &self,
        attempt: AttemptId,
        order: wire::PullOrder,
        admitted_bytes: Option<u64>,
    ) -> Result<Pull, RpcError> {
        let asked = self.links.cluster.clock.now();
        let mut pulls = self.pulls.lock();
        if let Some(pull) = pulls.get_mut(&attempt) {
            pull.asked = asked;
            pull.allowance.admit(admitted_bytes);
            return Ok(pull.clone());
        }
        if pulls.len() >= PULLS_MAX {
            return Err(busy("this node has too many chunks to pull"));
        }
        let allowance = Arc::new(Allowance::default());
        allowance.admit(admitted_bytes);
        let task = AbortOnDropHandle::new(self.start(order, Arc::clone(&allowance))?);
        let pull = Pull { allowance, outcome: join(task).boxed().shared(), asked };
        pulls.insert(attempt, pull.clone());
        Ok(pull)
    }

    fn start(&self, order: wire::PullOrder, allowance: Arc<Allowance>) -> Result<JoinHandle<Outcome>, RpcError> {
        let wire::PullOrder { version, size, digest, ticket, chunk_bytes, .. } = order;
        let plan = order.plan.unwrap_or_default();
        let offset = u64::from(plan.index).saturating_mul(chunk_bytes);
        if !is_chunk_size(chunk_bytes) || offset >= size {
            return Err(invalid("the order names neither a running pull nor a chunk of its version"));
        }
        let length = (size - offset).min(chunk_bytes);
        let links = &self.links;
        let sources = order.sources.iter().map(|location| links.peers.update_location(location));
        let sources = sources.collect::<Result<_, _>>()?;
        let own = links.own_cluster()?;
        let peer =
            if order.located_in.as_ref() == own.id.bytes() { Some(own) } else { links.peers.get(&order.located_in) };
        let blob =
            Blob { links: Arc::clone(links), version, size, digest, ticket, sources, allowance: Some(allowance) };
        let chunk = PulledChunk { reader: blob.read(plan.index, 0..length, peer.zip(order.location)), blob, length };
        let put = ChunkPut { range: offset..offset + length, plan, path_hint: order.path_hint };
        Ok(task::spawn(transfer(Arc::clone(&self.budget), order.urgent, chunk, put)))
    }

    /// Answers `FindPulled`. A record exists only if its put has completed, so it is verified and durable (P1, P3).
    pub(super) async fn find(&self, request: &wire::FindPulledRequest) -> Result<wire::FindPulledReply, RpcError> {
        let cluster = &self.links.cluster;
        let keys = cluster.context.keys();
        let Some((store, key)) = self.store.get().zip(keys.current()) else {
            return Err(RpcError::new(Kind::Retry, ErrorCode::Starting, "this node is still starting"));
        };
        let mut uploads = request.upload_ids.clone();
        uploads.sort_unstable();
        let deadline = cluster.clock.now() + WAIT_MAX;
        let mut receipts = Vec::new();
        let mut last = None;
        for item in store.inventory(None, ReplicaId::try_from(request.after.as_ref()).ok(), RECORDS_PER_PAGE_MAX) {
            last = Some(item.replica);
            if item.suspect || uploads.binary_search(&item.version.upload().get()).is_err() {
                continue;
            }
            if let Ok((stored, _)) = store.describe(item.replica).await {
                receipts.push(sign(&stored, cluster.node_id(), key));
            }
            if cluster.clock.now() >= deadline {
                break;
            }
        }
        let next = last.map(|replica| Bytes::copy_from_slice(&replica.to_bytes())).unwrap_or_default();
        Ok(wire::FindPulledReply { receipts, next })
    }
}

fn invalid(message: &str) -> RpcError {
    RpcError::new(Kind::Invalid, ErrorCode::Invalid, message)
}

fn sign(stored: &Stored, node: NodeId, key: &DataPlaneKey) -> files::ChunkReceipt {
    let Stored { replica, upload, version, index, disk, length, digest } = *stored;
    let statement = Statement { upload, version, index, attempt: replica.attempt(), length, digest };
    files::ChunkReceipt::from(&Receipt { statement, copies: vec![Copy::sign(&statement, node, disk, key)] })
}

async fn transfer(budget: Arc<Budget>, urgent: bool, chunk: PulledChunk, put: ChunkPut) -> Outcome {
    let _room = budget.admit(chunk.length, urgent).await?;
    let links = Arc::clone(&chunk.blob.links);
    put.send(&links, chunk).await
}

async fn join(task: AbortOnDropHandle<Outcome>) -> Outcome {
    task.await.map_err(transfer_error)?
}

struct PulledChunk {
    blob: Blob,
    reader: BlobReader,
    length: u64,
}

impl Frames for PulledChunk {
    async fn read(&mut self, frame: &mut Vec<u8>) -> Result<(), RpcError> {
        self.reader.read_frame(frame).await
    }

    fn verify(&self, hasher: &ChunkHasher) -> Result<(), RpcError> {
        self.blob.verify(&self.reader, self.length, hasher)
    }
}
