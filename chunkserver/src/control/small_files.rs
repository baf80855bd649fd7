//! Moves inline files from the supernodes to this cluster when the supernodes hold too many
//! (`docs/internals/decisions.md#inline-files`). Runs only on the leader.
//!
//! The leader acts as the client of an upload that the supernodes have opened: it plans the one chunk, sends it to the
//! primary and seals it. Invariant (P1): the supernodes keep the content until they publish the upload, so a failure at
//! any step loses nothing.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::digest::ChunkHasher;
use common::error::{Kind, chain};
use common::ids::{AttemptId, Digest, NodeId};
use common::units::CHUNK_BYTES_MAX;
use futures::future::join_all;
use proto::bulk::blocks;
use proto::bulk::dial::Target;
use proto::bulk::message::PutBegin;
use proto::bulk::pipeline::SmallPut;
use proto::bulk::receipt::Receipt;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::files::v1::seal_reply::Outcome;
use proto::registry::v1 as registry;
use proto::ticket::{self, Body, Purpose};
use server::background::Step;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::Cluster;
use crate::cluster::api::{abandon::abandon, plan_chunks::plan_chunks, seal::seal};
use crate::data_plane::server::DataPlane;

const PERIOD: Duration = Duration::from_millis(500);
/// How long to wait for a batch to be published before the next batch begins.
const OUTCOME_WAIT_MILLIS: u32 = 5000;

pub(crate) struct SmallFileMover {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) plane: DataPlane,
    /// The runtime of the data plane.
    pub(crate) data: Handle,
}

pub(crate) async fn run(mover: SmallFileMover) {
    mover.cluster.periodic_loop("small_files", PERIOD).run(|| mover.move_batch()).await;
}

impl SmallFileMover {
    async fn move_batch(&self) -> Result<Step, RpcError> {
        let cluster = &self.cluster;
        // Do not move files to a cluster that accepts writes with only one replica. Such a move would weaken the
        // durability that the supernodes acknowledged.
        let is_durable = cluster.config.durability.copies_min() >= 2;
        let leadership =
            cluster.require_leadership().ok().filter(|ours| is_durable && ours.moves_wait.load(Ordering::Relaxed));
        let Some(leadership) = leadership else {
            return Ok(Step::Idle);
        };
        let affiliation = Some(cluster.affiliation().await?);
        let request =
            registry::BeginMovesRequest { cluster_id: self.cluster_id(), epoch: leadership.epoch.get(), affiliation };
        let moves = cluster.supernodes.begin_moves(&request).await?.moves;
        let step = if moves.is_empty() { Step::Idle } else { Step::More };
        let outcomes = join_all(moves.iter().map(|file| self.move_file(file))).await;
        outcomes.into_iter().collect::<Result<(), _>>().map(|()| step)
    }

    async fn move_file(&self, file: &registry::Move) -> Result<(), RpcError> {
        let stored = self.store(file).await;
        if stored.is_err() {
            let request = files::AbandonRequest { ticket: Bytes::new(), upload_id: file.upload_id };
            // If this fails too, the supernodes abort the upload when its lease has ended.
            let _ = abandon(Arc::clone(&self.cluster), request, self.ticket(file)).await;
        }
        stored
    }

    async fn store(&self, file: &registry::Move) -> Result<(), RpcError> {
        let (upload_id, size) = (file.upload_id, file.content.len() as u64);
        let chunk = files::ChunkRequest { index: 0, length_hint: Some(size), avoid_nodes: Vec::new() };
        let request = files::PlanChunksRequest { ticket: Bytes::new(), upload_id, chunks: vec![chunk], hold: false };
        let plan = plan_chunks(Arc::clone(&self.cluster), request, self.ticket(file)).await?.plans.pop();
        let mut hasher = ChunkHasher::new(0);
        hasher.update(&file.content);
        let receipt = self.put(plan.unwrap_or_default(), file.content.clone(), hasher.finish()).await?;
        common::fail::point("move.stored");
        let request = files::SealRequest {
            ticket: Bytes::new(),
            upload_id,
            receipts: vec![(&receipt).into()],
            size,
            digest: hasher.finish_single().bytes().to_vec().into(),
            wait_millis: OUTCOME_WAIT_MILLIS,
            kept: None,
        };
        match seal(Arc::clone(&self.cluster), request, self.ticket(file)).await?.outcome {
            Some(Outcome::Need(_)) => {
                Err(failed(ErrorCode::NotEnoughNodes, "a node that stored the file stopped sending heartbeats"))
            }
            Some(Outcome::Refused(refused)) if refused.code == ErrorCode::Digest => {
                Err(RpcError::new(Kind::Corrupt, refused.code, refused.message))
            }
            Some(Outcome::Refused(refused)) if refused.code == ErrorCode::NotEnoughClusters => {
                Err(failed(ErrorCode::NotEnoughClusters, refused.message))
            }
            _ => Ok(()),
        }
    }

    async fn put(&self, plan: files::ChunkPlan, data: Bytes, digest: Digest) -> Result<Receipt, RpcError> {
        let (Ok(attempt), Some(primary)) = (AttemptId::try_from(plan.attempt.as_ref()), plan.primary) else {
            return Err(failed(ErrorCode::NotEnoughNodes, "no chunk was planned"));
        };
        let begin = PutBegin {
            grant: plan.grant.to_vec(),
            delegate_grant: plan.delegate_grant.to_vec(),
            attempt,
            length_hint: Some(data.len() as u64),
            path_hint: String::new(),
            trace: None,
        };
        let put = SmallPut { begin, checksums: blocks::checksums(attempt, 0, &data), data, digest };
        let (plane, target) =
            (self.plane.clone(), Target { node: NodeId::new(primary.node_id), address: primary.data });
        let sending = self.data.spawn(async move { plane.peers().pipeline(&target).await?.put(put).await });
        let sent = AbortOnDropHandle::new(sending).await.map_err(|error| failed(ErrorCode::Panic, error))?;
        sent.map_err(|error| failed(ErrorCode::Store, chain(&error)))
    }

    /// Builds the equivalent of a client's ticket. It needs no signature, because the data came directly from the
    /// supernodes.
    fn ticket(&self, file: &registry::Move) -> Body {
        let upload = ticket::v1::Upload {
            upload_id: file.upload_id,
            cluster_id: self.cluster_id(),
            chunk_bytes: CHUNK_BYTES_MAX,
            copies: file.copies,
            ..ticket::v1::Upload::default()
        };
        Body { purpose: Some(Purpose::Upload(upload)), ..Body::default() }
    }

    fn cluster_id(&self) -> Bytes {
        self.cluster.cluster_id().bytes().to_vec().into()
    }
}

fn failed(code: ErrorCode, why: impl std::fmt::Display) -> RpcError {
    RpcError::new(Kind::Retry, code, format!("cannot move an inline file to this cluster: {why}"))
}
