//! Delivers a range of one version, or of one part of a version, and checks its digest.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::Digest;

use super::by_chunk::{self, FetchResult};
use super::digests::ChunkDigests;
use super::fetch::Fetcher;
use super::manifest::Version;
use super::options::MissingRange;
use super::part::PartFile;
use super::pieces::Selection;
use super::range::Extent;
use crate::error::{BadCopy, Error};
use crate::task::run_blocking;

pub(super) struct Job {
    pub(super) fetcher: Fetcher,
    pub(super) selection: Selection,
}

#[derive(Default)]
pub(super) struct DeliveryResult {
    /// The size and the digest of the content, if all of it was read and compared.
    pub(super) verified: Option<(u64, Digest)>,
    /// How many bytes came from an earlier part file.
    pub(super) resumed: u64,
    pub(super) missing: Vec<MissingRange>,
    pub(super) bad: Vec<BadCopy>,
}

impl Job {
    fn version(&self) -> &Version {
        &self.fetcher.version
    }

    /// The bytes of the file that this job delivers.
    pub(super) fn file_extent(&self) -> Extent {
        let (offset, Extent { start, end }) = (self.version().offset(), self.selection.extent);
        Extent { start: offset + start, end: offset + end }
    }

    /// The result of a job that has delivered all its bytes.
    pub(super) fn finish(&self, digests: Option<&ChunkDigests>) -> Result<DeliveryResult, Error> {
        let verified = digests.map_or(Ok(None), |digests| self.verify(digests))?;
        Ok(DeliveryResult { verified, bad: self.fetcher.bad_copies(), ..DeliveryResult::default() })
    }

    pub(super) async fn deliver_by_chunk(
        &self,
        file: Option<Arc<PartFile>>,
        resume: bool,
        skip_damaged: bool,
    ) -> Result<DeliveryResult, Error> {
        if let Some((bytes, delivered)) = self.prefetched() {
            if let Some((file, offset)) = file.zip(Some(self.selection.output_offset)) {
                run_blocking(move || file.write(offset, &bytes)).await?;
            }
            return Ok(delivered);
        }
        if self.version().is_gone {
            return self.skip(file.filter(|_| skip_damaged)).await;
        }
        let FetchResult { digests, resumed, missing } =
            by_chunk::fetch_all(&self.fetcher, &self.selection, file, (resume, skip_damaged)).await?;
        let verified = if missing.is_empty() { self.verify(&digests)? } else { None };
        let offset = self.version().offset();
        let missing =
            missing.into_iter().map(|gap| MissingRange { first: offset + gap.first, last: offset + gap.last });
        Ok(DeliveryResult { verified, resumed, missing: missing.collect(), bad: self.fetcher.bad_copies() })
    }

    /// Writes zeros in place of a part that no cluster has.
    async fn skip(&self, file: Option<Arc<PartFile>>) -> Result<DeliveryResult, Error> {
        let file = file.ok_or_else(|| Error::content_lost(&self.version().path))?;
        let (Extent { start, end }, at) = (self.file_extent(), self.selection.output_offset);
        run_blocking(move || file.write_zeros(at, end - start)).await?;
        let missing = (start < end).then(|| MissingRange { first: start, last: end - 1 });
        Ok(DeliveryResult { missing: Vec::from_iter(missing), ..DeliveryResult::default() })
    }

    /// If the content is already in memory, returns the selected bytes and the job's result. That content was verified
    /// on arrival.
    pub(super) fn prefetched(&self) -> Option<(Bytes, DeliveryResult)> {
        let content = self.version().content.as_ref()?;
        let place = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(content.len());
        let wanted = content.slice(place(self.selection.extent.start)..place(self.selection.extent.end));
        self.fetcher.progress.record_transferred(wanted.len() as u64);
        Some((wanted, DeliveryResult { verified: self.expected_size_and_digest(), ..DeliveryResult::default() }))
    }

    /// The size and the digest of the content; `None` if only a range is read, because a range has no digest.
    fn expected_size_and_digest(&self) -> Option<(u64, Digest)> {
        let Version { size, digest, .. } = *self.version();
        (self.selection.extent == Extent::whole(size)).then_some((size, digest))
    }

    fn verify(&self, digests: &ChunkDigests) -> Result<Option<(u64, Digest)>, Error> {
        match self.expected_size_and_digest() {
            Some((size, digest)) if digests.file_digest(size.div_ceil(self.selection.chunk_bytes)) != Some(digest) => {
                Err(Error::WrongDigest { path: self.version().path.clone() })
            }
            whole => Ok(whole),
        }
    }
}
