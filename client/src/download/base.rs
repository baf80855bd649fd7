//! Reads the chunk digests of the version that an update replaces.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{ClusterId, Digest};
use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::files::v1 as files;

use super::manifest::{self, PAGE_CHUNKS_MAX, Version};
use super::reader::Reader;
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
        Self::or_none(async { Self::read(manifest::find(router, path, None).await?).await }.await)
    }

    /// Like [`BaseVersion::find`], for the version of `reader`.
    pub(crate) fn of_reader(reader: &Reader) -> BoxFuture<'_, Option<Arc<Self>>> {
        Box::pin(async move { Self::or_none(Self::read(reader.version().direct()).await) })
    }

    fn or_none(found: Result<Option<Self>, Error>) -> Option<Arc<Self>> {
        let found = found.inspect_err(|error| {
            if error.kind() != Kind::NotFound {
                tracing::info!(%error, "cannot read the manifest of the current version; sending the whole file");
            }
        });
        found.ok()?.map(Arc::new)
    }

    async fn read(version: Version) -> Result<Option<Self>, Error> {
        let clock = version.router.settings.seams.clock.clone();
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

    pub(crate) const fn size(&self) -> u64 {
        self.version.size
    }

    pub(crate) fn is_read_by(&self, reader: &Reader) -> bool {
        self.version.entry.version() == reader.entry().version()
    }

    /// Lists the unchanged chunks at `indices` for the seal request. If the read ticket cannot be renewed, the cluster
    /// asks the client to send these chunks.
    pub(crate) async fn kept_chunks(&self, indices: Vec<u32>) -> files::KeptChunks {
        files::KeptChunks { ticket: self.version.fresh_ticket().await, version: self.version.version.get(), indices }
    }
}
