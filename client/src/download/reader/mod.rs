//! Random access to one version. [`ranges`] fetches any range, [`layout`] caches its lookups, and [`read_ahead`]
//! fetches the ranges that [`runs`] of reads will need next. [`cached`] keeps fetched blocks on the local disk.
//!
//! Invariant (P3): a reader returns only bytes of the version that it was opened with, verified block by block.

mod cached;
mod holes;
mod layout;
pub(super) mod ranges;
mod read_ahead;
mod runs;

use std::sync::Arc;

use bytes::Bytes;
use common::ids::VersionId;
use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::names::v1::{ResolveReply, ResolveRequest};

use super::manifest::{self, Version};
use super::range::Extent;
use crate::disk_cache::DiskCache;
use crate::error::Error;
use crate::model::Entry;
use crate::routing::Router;
pub use cached::CachedFile;
use cached::CachedReads;
use holes::Holes;
use ranges::RangeReader;
use read_ahead::ReadAhead;

/// Reads any ranges of one version, also concurrently. Clones share the manifest and the bytes that were read ahead.
///
/// If appends have superseded the version, the reader takes the same bytes from the current version at its path.
#[derive(Clone)]
pub struct Reader {
    ranges: Arc<RangeReader>,
    ahead: ReadAhead,
    holes: Arc<Holes>,
}

impl Reader {
    pub(crate) async fn open(
        router: &Arc<Router>,
        path: &RemotePath,
        version: Option<VersionId>,
    ) -> Result<Self, Error> {
        let request =
            ResolveRequest { may_have_moved: version.is_some(), ..manifest::resolve_request(path, version, 0) };
        manifest::resolve(router, path, request).await.map(Self::new)
    }

    fn new(version: Version) -> Self {
        Self { ranges: Arc::new(RangeReader::new(version)), ahead: ReadAhead::default(), holes: Arc::default() }
    }

    /// Opens a version that a lookup has already resolved.
    pub(crate) fn from_content(router: &Arc<Router>, content: &ResolveReply) -> Result<Self, Error> {
        let path = content.entry.as_ref().and_then(|entry| entry.path.parse::<RemotePath>().ok());
        let path = path.ok_or_else(|| Error::protocol("a file without a path"))?;
        Version::from_reply(router, &path, content).map(Self::new)
    }

    /// Makes a new reader and its clones read through `cache`. A reader keeps the first cache that it gets.
    #[must_use]
    pub fn with_cache(self, cache: &DiskCache) -> Self {
        if cache.is_enabled() {
            let now = self.version().router.settings.seams.clock.now();
            self.ranges.cache.get_or_init(|| CachedReads::new(cache.clone(), now));
        }
        self
    }

    pub(super) fn version(&self) -> &Version {
        self.ranges.version()
    }

    /// The version, as it was when the reader was opened.
    pub fn entry(&self) -> &Entry {
        &self.version().entry
    }

    /// Returns `length` bytes from `offset`, or fewer at the end of the file. Reads ahead if the calls are sequential.
    ///
    /// # Errors
    /// The same as for [`crate::Client::download`] of a range.
    pub fn read_at(&self, offset: u64, length: usize) -> BoxFuture<'_, Result<Bytes, Error>> {
        Box::pin(async move {
            let parts = self.ahead.read(&self.ranges, self.extent(offset, length as u64)).await?;
            Ok(match parts.as_slice() {
                [only] => only.clone(),
                several => several.concat().into(),
            })
        })
    }

    /// Like [`Reader::read_at`], but does not join the bytes and does not read ahead.
    ///
    /// # Errors
    /// The same as for [`Reader::read_at`].
    pub fn read_parts(&self, offset: u64, length: u64) -> BoxFuture<'_, Result<Vec<Bytes>, Error>> {
        self.ranges.read(self.extent(offset, length))
    }

    /// Returns the start of the first hole within `length` bytes from `offset`. A hole reads as zeros, but not every
    /// range of zeros is reported as a hole.
    ///
    /// # Errors
    /// The same as for [`Reader::read_at`].
    pub fn find_hole(&self, offset: u64, length: u64) -> BoxFuture<'_, Result<Option<u64>, Error>> {
        Box::pin(self.holes.find_hole(&self.ranges, self.extent(offset, length)))
    }

    /// Returns the first position within `length` bytes from `offset` that is not in a hole.
    ///
    /// # Errors
    /// The same as for [`Reader::read_at`].
    pub fn find_data(&self, offset: u64, length: u64) -> BoxFuture<'_, Result<Option<u64>, Error>> {
        Box::pin(self.holes.find_data(&self.ranges, self.extent(offset, length)))
    }

    fn extent(&self, offset: u64, length: u64) -> Extent {
        Extent::clamped(offset, length, self.entry().size().get())
    }
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let entry = self.entry();
        f.debug_struct("Reader").field("path", &entry.path).field("version", &entry.version()).finish_non_exhaustive()
    }
}
