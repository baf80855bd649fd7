//! Reads the chunk digests of the version that an update replaces.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{ClusterId, Digest};
use common::path::RemotePath;
use proto::files::v1 as files;

use super::manifest::{self, PAGE_CHUNKS_MAX, Version};
use crate::error::Error;
use crate::routing::Router;

/// How long an update waits for the old version's manifest. After this time, the update sends the whole file, possibly
/// to another cluster.
const MANIFEST_WAIT_MAX: Duration = Duration::from_secs(10);

/// The version whose unchanged chunks an update keeps.
pub(crate) struct BaseVersion {
    version: Version,
    pub(crate) cluster: ClusterId,
    pub(crate) chunk_bytes: u64,
    /// By chunk index.
    pub(crate) digests: Vec<Digest>,
}

impl BaseVersion {
    /// Returns the current version of `path` if its chunks can be kept. Returns `None` on any error, because the update
    /// can still send the whole file.
    pub(crate) async fn find(router: &Arc<Router>, path: &RemotePath) -> Option<Arc<Self>> {
        let found = Self::read(router, path).await.inspect_err(|error| {
            if error.kind() != Kind::NotFound {
                tracing::info!(%error, "cannot read the manifest of the current version; sending the whole file");
            }
        });
        found.ok()?.map(Arc::new)
    }

    async fn read(router: &Arc<Router>, path: &RemotePath) -> Result<Option<Self>, Error> {
        let (version, clock) = (manifest::find(router, path, None).await?, &router.settings.seams.clock);
        if version.entry.is_lost() {
            return Ok(None);
        }
        // An inline file cannot be a base, because it has no cluster. Nor can a multipart object, because its chunk
        // digests are relative to its parts.
        let best = version.holders.best(&[]).filter(|cluster| cluster.recent_failure(clock.now()).is_none());
        let Some(best) = best.filter(|_| version.size == version.entry.size().get()) else { return Ok(None) };
        let Some(first) = clock.timeout(MANIFEST_WAIT_MAX, version.page(0, PAGE_CHUNKS_MAX)).await else {
            best.record_failure(clock.now());
            return Ok(None);
        };
        let first = first?;
        if !first.shares_chunks {
            return Ok(None);
        }
        let mut digests: Vec<Digest> = first.chunks.iter().map(|chunk| chunk.digest).collect();
        while digests.len() < first.chunk_count as usize {
            let page = version.page(digests.len() as u32, PAGE_CHUNKS_MAX).await?;
            if page.chunk_bytes != first.chunk_bytes {
                return Ok(None);
            }
            digests.extend(page.chunks.iter().map(|chunk| chunk.digest));
        }
        Ok(Some(Self { version, cluster: first.cluster.id, chunk_bytes: first.chunk_bytes, digests }))
    }

    /// Lists the unchanged chunks at `indices` for the seal request. If the read ticket cannot be renewed, the cluster
    /// asks the client to send these chunks.
    pub(crate) async fn kept_chunks(&self, indices: Vec<u32>) -> files::KeptChunks {
        files::KeptChunks { ticket: self.version.fresh_ticket().await, version: self.version.version.get(), indices }
    }
}
