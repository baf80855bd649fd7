//! Uploads a batch as a blob without a name. A patch then appends it, wherever the file ends by that time, so
//! concurrent appends send every byte once.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::error::Kind;
use common::path::RemotePath;
use futures::{StreamExt, TryStreamExt, stream};
use proto::error::{ErrorCode, RpcError};
use proto::mounts::v1::AppendedBlob;
use proto::objects::Purpose;
use proto::objects::v1::Unit;

use super::batches::Batch;
use super::by_upload::{PUBLISH_TRIES_MAX, chunks_at_once};
use super::destination::refusal;
use crate::download::Extent;
use crate::error::Error;
use crate::progress::Progress;
use crate::routing::Router;
use crate::upload::draft::{Draft, DraftOptions, DraftOutcome};

/// Stores `batch` for an append to `path`. No outcome of this call changes a file.
pub(super) async fn upload_blob(
    router: &Arc<Router>,
    path: &RemotePath,
    batch: &Batch,
    progress: &Progress,
) -> Result<AppendedBlob, Error> {
    let purpose = Some(Box::new(Purpose::Blob(Unit {})));
    let options = DraftOptions { size: Some(batch.length()), purpose, ..DraftOptions::default() };
    let draft = &Draft::open(router, path, options).await?;
    let store = |index: u32| async move {
        let extent = Extent::clamped(u64::from(index) * draft.chunk_bytes(), draft.chunk_bytes(), batch.length());
        let stored = draft.store(index, batch.read(extent, &router.buffers).await?).await?;
        progress.record_transferred(extent.length());
        Ok::<_, Error>((index, stored))
    };
    let mut chunks = BTreeMap::new();
    let mut needed: Vec<u32> = (0..batch.length().div_ceil(draft.chunk_bytes()) as u32).collect();
    for _ in 0..PUBLISH_TRIES_MAX {
        let storing = stream::iter(needed).map(store).buffer_unordered(chunks_at_once(router, draft));
        chunks.extend(storing.boxed().try_collect::<Vec<_>>().await?);
        match draft.finish(batch.length(), &chunks, None).await? {
            DraftOutcome::Published(receipt) => {
                let digest = receipt.digest.bytes().to_vec().into();
                return Ok(AppendedBlob { version: receipt.version.get(), digest });
            }
            DraftOutcome::Need(indices) => needed = indices,
        }
    }
    let message = format!("the chunks for {path} keep losing their copies");
    Err(refusal(RpcError::new(Kind::Retry, ErrorCode::ChunkNotStored, message)))
}
