//! Moves inline files from the supernodes to this cluster when the supernodes hold too many
//! (`docs/internals/decisions.md#inline-files`). Runs only on the leader.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::UploadId;
use common::units::CHUNK_BYTES_MAX;
use futures::future::join_all;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1::ChunkLocation;
use proto::registry::v1 as registry;
use server::background::Step;

use super::upload::Upload;
use super::upload::budget::Budget;
use super::upload::chunk::{ChunkFailure, ChunkPut, Frames, StoredChunk};
use super::upload::content::Content;
use super::upload::links::Links;
use crate::cluster::api::kept_chunks::Sealer;

const PERIOD: Duration = Duration::from_millis(500);

pub(crate) async fn run(links: Arc<Links>) {
    let budget = Budget::default();
    links.cluster.periodic_loop("small_files", PERIOD).run(|| move_batch(&links, &budget)).await;
}

async fn move_batch(links: &Arc<Links>, budget: &Budget) -> Result<Step, RpcError> {
    let cluster = &links.cluster;
    let leadership = cluster.require_leadership().ok().filter(|ours| ours.moves_wait.load(Ordering::Relaxed));
    let Some(leadership) = leadership else {
        return Ok(Step::Idle);
    };
    // Do not move files to a cluster that accepts writes with only one replica. Such a move would weaken the
    // durability that the supernodes acknowledged.
    if cluster.copies_min(&*cluster.topology.view().await?) < 2 {
        return Ok(Step::Idle);
    }
    let affiliation = Some(cluster.affiliation().await?);
    let request = registry::BeginMovesRequest {
        cluster_id: cluster.cluster_id().bytes().to_vec().into(),
        epoch: leadership.epoch.get(),
        affiliation,
    };
    let moves = cluster.supernodes.begin_moves(&request).await?.moves;
    let step = if moves.is_empty() { Step::Idle } else { Step::More };
    let outcomes = join_all(moves.iter().map(|file| move_file(links, budget, file))).await;
    outcomes.into_iter().collect::<Result<(), _>>().map(|()| step)
}

async fn move_file(links: &Arc<Links>, budget: &Budget, file: &registry::Move) -> Result<(), RpcError> {
    let upload = Upload {
        links,
        budget,
        id: UploadId::new(file.upload_id),
        size: file.content.len() as u64,
        chunk_bytes: CHUNK_BYTES_MAX,
        copies: file.copies,
        path_hint: "",
        digest: None,
        kept: None,
        recovered: Vec::new(),
    };
    match upload.run(&InlineFile(file.content.clone()), pending()).await? {
        Some(refused) if refused.code == ErrorCode::Digest => {
            Err(RpcError::new(Kind::Corrupt, refused.code, refused.message))
        }
        Some(refused) if refused.code == ErrorCode::NotEnoughClusters => {
            let message = format!("cannot move an inline file to this cluster: {}", refused.message);
            Err(RpcError::new(Kind::Retry, refused.code, message))
        }
        _ => Ok(()),
    }
}

/// Content that fits into one frame.
#[derive(Clone)]
struct InlineFile(Bytes);

impl Content for InlineFile {
    const SEALER: Sealer = Sealer::Copy;
    const STORED: &'static str = "move.stored";
    /// A publication that waits for another cluster must not delay the next batch.
    const AWAITS_OUTCOME: bool = false;

    async fn store(&self, links: &Links, put: ChunkPut, _: Option<ChunkLocation>) -> Result<StoredChunk, ChunkFailure> {
        put.send(links, self.clone()).await
    }

    fn is_urgent(&self) -> bool {
        false
    }
}

impl Frames for InlineFile {
    async fn read(&mut self, frame: &mut Vec<u8>) -> Result<(), RpcError> {
        *frame = std::mem::take(&mut self.0).into();
        Ok(())
    }
}
