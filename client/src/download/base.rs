//! Reads the chunk digests of the version that an update replaces.
//!
//! Invariant (P3): below patches, the digests describe only the stored content. A caller either compares them with the
//! new content, or keeps only the chunks that [`BaseVersion::unchanged_digest`] returns.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{ClusterId, Digest, VersionId};
use common::path::RemotePath;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::files::v1 as files;
use proto::mounts::WINDOW_BYTES_MAX;

use super::manifest::{self, FIRST_WINDOW_BYTES, PAGE_CHUNKS_MAX, Version};
use super::outdated;
use super::range::Extent;
use super::reader::Reader;
use super::window::Origin;
use crate::error::Error;
use crate::routing::Router;

/// How long an update waits for the old version's manifest. After this time, the update sends the whole file, possibly
/// to another cluster.
const MANIFEST_WAIT_MAX: Duration = Duration::from_secs(5);
/// Replaces [`MANIFEST_WAIT_MAX`] if the cluster has just been unreachable.
const RECHECK_WAIT_MAX: Duration = Duration::from_secs(1);

/// The version whose unchanged chunks an update keeps.
pub(crate) struct BaseVersion {
    /// The stored part. It may belong to a longer version, if the replaced one is gone.
    version: Version,
    /// The id and the size of the replaced version.
    id: Option<VersionId>,
    size: u64,
    pub(crate) cluster: ClusterId,
    pub(crate) chunk_bytes: u64,
    /// By chunk index.
    pub(crate) digests: Vec<Digest>,
    /// The indices of the chunks that patches have changed; `None` if the patches were not read.
    patched: Option<BTreeSet<u64>>,
}

impl Reader {
    /// Whether a cluster that stores the version answers within a few seconds. If none does, only a patch can change
    /// the file without replacing it.
    pub fn is_reachable(&self) -> BoxFuture<'_, bool> {
        let router = &self.version().router;
        let unreachable = router.cluster_failures.unreachable(router.settings.seams.clock.now());
        let has_failed = self.version().direct().holders.best(&[]).is_some_and(|best| unreachable.contains(&best.id));
        self.answers_within(if has_failed { RECHECK_WAIT_MAX } else { MANIFEST_WAIT_MAX })
    }

    /// Like [`Reader::is_reachable`], but waits long enough to get past a silent member of a cluster.
    pub fn becomes_reachable(&self) -> BoxFuture<'_, bool> {
        self.answers_within(2 * self.version().router.settings.limits.call_timeout)
    }

    fn answers_within(&self, wait: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let version = self.version().direct();
            let Some(best) = version.holders.best(&[]) else { return true };
            let clock = &version.router.settings.seams.clock;
            let failures = &version.router.cluster_failures;
            match clock.timeout(wait, version.page(0, 1)).await {
                Some(Ok(page)) => failures.record_recovery(page.cluster.id),
                Some(Err(error)) if !error.kind().is_passing() => {}
                Some(Err(_)) | None => {
                    failures.record_unreachable(best.id, clock.now());
                    return false;
                }
            }
            true
        })
    }
}

impl BaseVersion {
    /// Returns the current version of `path` if its chunks can be kept. Returns `None` on any error, because the update
    /// can still send the whole file.
    pub(crate) async fn find(router: &Arc<Router>, path: &RemotePath) -> Option<Arc<Self>> {
        Self::or_none(async { Self::read(manifest::find(router, path, None).await?).await }.await)
    }

    /// Like [`BaseVersion::find`], for the version of `reader`.
    pub(crate) fn of_reader(reader: &Reader) -> BoxFuture<'_, Option<Arc<Self>>> {
        outdated::retry(|| Self::read_with_patches(reader.version()).boxed()).map(Self::or_none).boxed()
    }

    async fn read_with_patches(opened: &Version) -> Result<Option<Self>, Error> {
        // A fold may have released the part that the reader knows.
        let version = match opened.has_patches || opened.is_outdated() {
            true => opened.resolve_at(0, FIRST_WINDOW_BYTES).await?,
            false => opened.direct(),
        };
        let Some(mut base) = Self::read(version).await? else { return Ok(None) };
        base.id = opened.entry.version();
        base.size = opened.entry.size().get();
        base.patched = Some(base.find_patched_chunks().await?);
        Ok(Some(base))
    }

    async fn find_patched_chunks(&mut self) -> Result<BTreeSet<u64>, Error> {
        let mut rest = Extent::whole(self.size.min(self.version.size));
        let mut window = self.version.take_window();
        let mut patched = BTreeSet::new();
        while rest.length() > 0 {
            if !window.extent.contains(rest.start) {
                let mut next = self.version.resolve_at(rest.start, WINDOW_BYTES_MAX).await?;
                window = next.take_window();
                if !next.is_same_part(&self.version) || !window.extent.contains(rest.start) {
                    return Err(outdated::error(&self.version.path));
                }
            }
            for segment in window.segments(rest).filter(|segment| segment.origin != Origin::Stored) {
                patched.extend(segment.extent.start / self.chunk_bytes..segment.extent.end.div_ceil(self.chunk_bytes));
            }
            rest.start = window.extent.end;
        }
        Ok(patched)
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
        let size = version.entry.size().get();
        let is_usable = version.offset() == 0 && (version.has_patches || version.size == size);
        let Some(best) = best.filter(|_| is_usable) else { return Ok(None) };
        let Some(first) = clock.timeout(MANIFEST_WAIT_MAX, version.page(0, PAGE_CHUNKS_MAX)).await else {
            version.router.cluster_failures.record_unreachable(best.id, clock.now());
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
        Ok(Some(Self {
            id: version.entry.version(),
            size,
            version,
            cluster: first.cluster.id,
            chunk_bytes: first.chunk_bytes,
            digests,
            patched: None,
        }))
    }

    pub(crate) const fn size(&self) -> u64 {
        self.size
    }

    /// The digest of chunk `index`, if that chunk has `length` bytes and the replaced version has all of them.
    pub(crate) fn unchanged_digest(&self, index: u32, length: u64) -> Option<Digest> {
        let chunk = Extent::clamped(u64::from(index) * self.chunk_bytes, self.chunk_bytes, self.version.size);
        let is_unchanged = chunk.end <= self.size && !self.patched.as_ref()?.contains(&index.into());
        self.digests.get(index as usize).copied().filter(|_| is_unchanged && chunk.length() == length)
    }

    /// Asks the supernodes whether other stored content has taken the place of these chunks.
    pub(crate) async fn is_outdated(&self) -> bool {
        !self.version.resolve_again().await && self.version.is_outdated()
    }

    pub(crate) fn is_read_by(&self, reader: &Reader) -> bool {
        self.id == reader.entry().version()
    }

    /// Lists the unchanged chunks at `indices` for the seal request. If the read ticket cannot be renewed, the cluster
    /// asks the client to send these chunks.
    pub(crate) async fn kept_chunks(&self, indices: Vec<u32>) -> files::KeptChunks {
        files::KeptChunks { ticket: self.version.fresh_ticket().await, version: self.version.version.get(), indices }
    }
}
