//! Reads a version as a sequence of parts. Only an S3 multipart upload creates more than one part.
//!
//! Invariant (P3): each part is verified like a file. If all parts are read, their combined digest must also match the
//! version's digest, which verifies their order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use common::ids::Digest;
use common::units::ByteCount;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use proto::objects::digest_of_parts;

use super::cached::CacheCollector;
use super::fetch::Fetcher;
use super::job::{DeliveryResult, Job};
use super::manifest::Version;
use super::options::DownloadOptions;
use super::part::PartFile;
use super::pieces::Selection;
use super::range::Extent;
use super::sink::Output;
use crate::error::Error;

/// How many chunks the first manifest request asks for. Most files need no second request.
const FIRST_PAGE_CHUNKS: u32 = 16;
/// How many parts are written to a file at the same time.
const PARTS_AT_ONCE: usize = 4;

/// The parts of a version that overlap a range.
pub(super) struct Parts {
    /// Any part of the version.
    pub(super) known: Arc<Version>,
    /// The byte range of the file to read.
    pub(super) extent: Extent,
    pub(super) options: DownloadOptions,
    pub(super) collector: Option<CacheCollector>,
    /// The number of chunks in the parts that were prepared so far.
    pub(super) chunks: AtomicU64,
}

impl Parts {
    /// Resolves the part in which the range begins, and reads the first page of its manifest.
    pub(super) async fn first_job(&self) -> Result<Job, Error> {
        self.prepare(self.extent.start).await
    }

    /// Writes the range to `output`. Resolves the next part while writing the current one.
    pub(super) async fn deliver_in_order(
        &self,
        first: Job,
        mut output: Output,
        window: Option<ByteCount>,
    ) -> Result<DeliveryResult, Error> {
        let (mut all, mut next) = (Vec::new(), Some(first));
        while let Some(job) = next {
            let delivered;
            (delivered, next) = tokio::try_join!(job.deliver_in_order(&mut output, window), self.next_job(&job))?;
            all.push(delivered);
        }
        self.combine(all)
    }

    /// Writes the range to `file`, or only verifies it.
    pub(super) async fn deliver_by_chunk(
        &self,
        first: Job,
        file: Option<Arc<PartFile>>,
    ) -> Result<DeliveryResult, Error> {
        let resume = self.options.resume && self.options.range.is_none();
        let skip_damaged = self.options.skip_damaged && file.is_some();
        let deliver = |job: Job| {
            let file = file.clone();
            async move { job.deliver_by_chunk(file, resume, skip_damaged).await }
        };
        self.combine(self.jobs(first).map_ok(deliver).try_buffered(PARTS_AT_ONCE).boxed().try_collect().await?)
    }

    fn jobs(&self, first: Job) -> impl Stream<Item = Result<Job, Error>> + Send {
        let rest = stream::try_unfold(first.file_extent().end, move |offset| async move {
            if offset >= self.extent.end {
                return Ok(None);
            }
            let job = self.prepare(offset).await?;
            let end = job.file_extent().end;
            Ok(Some((job, end)))
        });
        stream::iter([Ok(first)]).chain(rest)
    }

    async fn next_job(&self, job: &Job) -> Result<Option<Job>, Error> {
        match job.file_extent().end {
            offset if offset < self.extent.end => self.prepare(offset).await.map(Some),
            _ => Ok(None),
        }
    }

    async fn prepare(&self, offset: u64) -> Result<Job, Error> {
        let version = if self.known.part.is_none() || self.known.contains(offset) || self.extent.length() == 0 {
            Arc::clone(&self.known)
        } else {
            let mut part = Box::pin(self.known.part_at(offset)).await?;
            part.prefer_home(&self.options);
            Arc::new(part)
        };
        let start = version.offset();
        let extent = self.extent.within(start, start + version.size).unwrap_or(Extent::whole(0));
        // All chunks except the last have the same length. Every manifest page includes that length.
        let (chunk_bytes, first_chunks) = match version.size {
            0 => (1, Vec::new()),
            size if version.content.is_some() || (version.is_gone && self.options.skip_damaged) => (size, Vec::new()),
            _ => version.page(0, FIRST_PAGE_CHUNKS).await.map(|page| (page.chunk_bytes, page.chunks))?,
        };
        let touched = extent.end.div_ceil(chunk_bytes).saturating_sub(extent.start / chunk_bytes);
        let chunks = self.chunks.fetch_add(touched, Ordering::Relaxed) + touched;
        self.options.progress.set_total(self.extent.length(), chunks);
        let output_offset = (start + extent.start).saturating_sub(self.extent.start);
        Ok(Job {
            fetcher: Fetcher::new(version, self.options.progress.clone(), self.collector.clone()),
            selection: Selection { extent, chunk_bytes, first_chunks, output_offset },
        })
    }

    fn combine(&self, all: Vec<DeliveryResult>) -> Result<DeliveryResult, Error> {
        let mut total = DeliveryResult::default();
        let verified: Option<Vec<(u64, Digest)>> = all.iter().map(|one| one.verified).collect();
        for one in all {
            total.resumed += one.resumed;
            total.missing.extend(one.missing);
            total.bad.extend(one.bad);
        }
        let (size, digest) = (self.known.entry.size().get(), self.known.entry.digest());
        let Some(parts) = verified.filter(|_| self.extent == Extent::whole(size)) else { return Ok(total) };
        if self.known.part.is_some() && Some(digest_of_parts(parts)) != digest {
            return Err(Error::WrongDigest { path: self.known.path.clone() });
        }
        Ok(DeliveryResult { verified: digest.map(|digest| (size, digest)), ..total })
    }
}
