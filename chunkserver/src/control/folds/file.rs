//! Folds one file: chooses the chunk size, finds the chunks that no patch touches, and stores the others.
use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{UploadId, VersionId};
use proto::error::RpcError;
use proto::files::v1::ChunkLocation;
use proto::patches::FoldClass;
use proto::registry::v1::Fold;
use proto::{CHUNKS_PER_VERSION_MAX, chunk_size};
use tokio::sync::watch;

use super::chunk::FoldedChunk;
use super::source::FoldSource;
use crate::cluster::api::kept_chunks::Sealer;
use crate::cluster::store::manifest::ChunkList;
use crate::control::upload::budget::Budget;
use crate::control::upload::chunk::{ChunkFailure, ChunkPut, StoredChunk};
use crate::control::upload::content::Content;
use crate::control::upload::jobs::cancellation;
use crate::control::upload::links::Links;
use crate::control::upload::{Kept, Upload};
use crate::peers::transfer_error;

/// Gives each [`FoldClass`] its own streams. Small folds take the urgent ones of `ordinary`.
#[derive(Default)]
pub(super) struct Budgets {
    ordinary: Budget,
    huge: Budget,
}

struct FoldedFile {
    source: Arc<FoldSource>,
    class: FoldClass,
}

/// Runs until the fold is published or fails, or the sender of `order` is dropped.
pub(super) async fn fold(
    links: Arc<Links>,
    budgets: Arc<Budgets>,
    order: watch::Receiver<Fold>,
) -> Result<(), RpcError> {
    let fold = order.borrow().clone();
    let id = UploadId::new(fold.upload_id);
    let source = Arc::new(FoldSource::new(Arc::clone(&links), id));
    let base = links.local_manifest(VersionId::new(fold.base_version)).await?;
    let of_base = base.as_ref().and_then(|it| chunk_size::of_base(fold.size, it.version.chunk_bytes, it.chunks.len()));
    let chunk_bytes = of_base.unwrap_or_else(|| new_chunk_bytes(&fold));
    let kept = match base.filter(|base| base.version.chunk_bytes == chunk_bytes) {
        Some(base) => Some(find_unchanged(&source, &base, fold.size).await?),
        None => None,
    };
    let kept_bytes = kept.as_ref().map_or(0, |kept| kept.digests.len() as u64 * chunk_bytes);
    let file = FoldedFile { source, class: FoldClass::of(fold.size.saturating_sub(kept_bytes)) };
    let upload = Upload {
        links: &links,
        budget: if file.class == FoldClass::Huge { &budgets.huge } else { &budgets.ordinary },
        id,
        size: fold.size,
        chunk_bytes,
        copies: fold.copies,
        path_hint: &fold.path,
        digest: None,
        kept,
        recovered: Vec::new(),
    };
    let refusal = upload.run(&file, cancellation(order)).await?;
    refusal.map_or(Ok(()), |refused| Err(transfer_error(refused.message)))
}

/// Exceeds the configured maximum if the file would have too many chunks, because its patches are already acknowledged.
fn new_chunk_bytes(fold: &Fold) -> u64 {
    let needed = fold.size.div_ceil(CHUNKS_PER_VERSION_MAX.into()).next_power_of_two();
    chunk_size::for_new_file(fold.size, fold.chunk_bytes_min).min(fold.chunk_bytes_max).max(needed)
}

/// Finds the chunks of `base` that are also chunks of the patched file of `size` bytes.
async fn find_unchanged(source: &FoldSource, base: &ChunkList, size: u64) -> Result<Kept, RpcError> {
    let chunk_bytes = base.version.chunk_bytes;
    let mut digests = BTreeMap::new();
    for (index, (length, digest)) in (0_u32..).zip(&base.chunks) {
        let start = u64::from(index) * chunk_bytes;
        let mut unchecked = start..size.min(start + chunk_bytes);
        let mut is_unchanged = unchecked.end == start + length;
        while is_unchanged && !unchecked.is_empty() {
            let window = source.window_at(unchecked.start).await?;
            is_unchanged = window.part.offset == 0
                && base.version.matches_content(window.part.size, &window.part.digest)
                && window.patched_bytes(&unchecked) == 0;
            unchecked.start = window.range.end;
        }
        if is_unchanged {
            digests.insert(index, *digest);
        }
    }
    Ok(Kept { version: base.version.version, digests })
}

impl Content for FoldedFile {
    const SEALER: Sealer = Sealer::Fold;
    const STORED: &'static str = "fold.stored";

    async fn store(&self, links: &Links, put: ChunkPut, _: Option<ChunkLocation>) -> Result<StoredChunk, ChunkFailure> {
        let frames = FoldedChunk::new(Arc::clone(&self.source), put.range.clone());
        put.send(links, frames).await
    }

    fn is_urgent(&self) -> bool {
        self.class == FoldClass::Small
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_size_exceeds_the_configured_range_only_for_too_many_chunks() {
        let fold = |size| Fold { size, chunk_bytes_min: 2 << 20, chunk_bytes_max: 4 << 20, ..Fold::default() };
        let sizes = [1, 1 << 30, 256 << 30, (256 << 30) + 1];
        assert_eq!(sizes.map(|size| new_chunk_bytes(&fold(size)) >> 20), [2, 4, 4, 8]);
    }
}
