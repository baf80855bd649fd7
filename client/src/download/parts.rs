//! Reads a version as a sequence of parts. Only an S3 multipart upload creates more than one part.
//!
//! Invariant (P3): each part is verified like a file, or like a range. If all parts are read, their combined digest
//! must also match the version's digest, which verifies their order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use common::ids::Digest;
use common::units::ByteCount;
use futures::future::join_all;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use proto::objects::digest_of_parts;
use tokio::sync::mpsc;

use super::by_span::SpanDownload;
use super::cached::CacheCollector;
use super::fetch::Fetcher;
use super::in_order;
use super::job::{DeliveryResult, Job};
use super::manifest::Version;
use super::options::DownloadOptions;
use super::outdated;
use super::part::PartFile;
use super::pieces::Selection;
use super::range::Extent;
use super::sink::Output;
use crate::error::Error;

/// How many chunks the first manifest request asks for. Most files need no second request.
const FIRST_PAGE_CHUNKS: u32 = 16;
/// How many parts are written to a file at the same time.
const PARTS_AT_ONCE: usize = 4;
/// How many parts are resolved together.
const PARTS_AHEAD_MAX: u64 = 16;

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
    /// Resolves the part in which the range begins, and reads the first page of its manifest. Returns `None` if the
    /// version must be read by spans.
    pub(super) async fn first_job(&self) -> Result<Option<Job>, Error> {
        if self.known.has_patches {
            return Ok(None);
        }
        let job = self.prepare_first().await;
        if outdated::is_cause_of(&job) { Ok(None) } else { job.map(Some) }
    }

    async fn prepare_first(&self) -> Result<Job, Error> {
        let (known, start) = (&self.known, self.extent.start);
        if known.part.is_none() || known.contains(start) || self.extent.length() == 0 {
            return self.prepare(Arc::clone(known)).await;
        }
        let mut part = Box::pin(known.part_at(start)).await?;
        part.prefer_home(&self.options);
        self.prepare(Arc::new(part)).await
    }

    /// Writes the range to `output`.
    pub(super) async fn deliver_in_order(
        &self,
        first: Option<Job>,
        mut output: Output,
        window: Option<ByteCount>,
    ) -> Result<DeliveryResult, Error> {
        let window = window.unwrap_or(self.known.router.settings.limits.download_window_bytes_max);
        let mut written = 0;
        if let Some(first) = first {
            let delivered = self.write_jobs(first, &mut output, window, &mut written).await;
            if !outdated::is_cause_of(&delivered) {
                return delivered;
            }
        }
        let rest = SpanDownload::new(&self.known, self.extent, written, &self.options);
        rest.write_in_order(&mut output, window).boxed().await
    }

    async fn write_jobs(
        &self,
        first: Job,
        output: &mut Output,
        window: ByteCount,
        written: &mut u64,
    ) -> Result<DeliveryResult, Error> {
        // The jobs pass through a channel, so that their calls continue while the output is blocked.
        let (sender, mut receiver) = mpsc::channel(1);
        let prepare = async move {
            let mut jobs = self.jobs(first).boxed();
            while let Some(job) = jobs.next().await
                && sender.send(job).await.is_ok()
            {}
            Ok(())
        };
        let jobs = stream::poll_fn(move |context| receiver.poll_recv(context));
        let is_whole = self.extent == Extent::whole(self.known.entry.size().get());
        let write = in_order::write_all(jobs, output, window, is_whole, written).boxed();
        self.combine(tokio::try_join!(prepare, write)?.1)
    }

    /// Writes the range to `file`, or only verifies it.
    pub(super) async fn deliver_by_chunk(
        &self,
        first: Option<Job>,
        file: Option<Arc<PartFile>>,
    ) -> Result<DeliveryResult, Error> {
        let resume = self.options.resume && self.options.range.is_none();
        let skip_damaged = self.options.skip_damaged && file.is_some();
        let deliver = |job: Job| {
            let file = file.clone();
            async move { job.deliver_by_chunk(file, resume, skip_damaged).await }
        };
        if let Some(first) = first {
            let delivered = self.jobs(first).map_ok(deliver).try_buffered(PARTS_AT_ONCE).boxed().try_collect().await;
            if !outdated::is_cause_of(&delivered) {
                return self.combine(delivered?);
            }
        }
        SpanDownload::new(&self.known, self.extent, 0, &self.options).write_to_file(file).boxed().await
    }

    fn jobs(&self, first: Job) -> impl Stream<Item = Result<Job, Error>> + Send {
        let start = (first.file_extent().end, self.known.size, 1);
        let rest = stream::try_unfold(start, move |(offset, size, count)| async move {
            if offset >= self.extent.end {
                return Ok::<_, Error>(None);
            }
            let parts = self.resolve_from(offset, size, count).await?;
            let (end, last_size) = parts.last().map_or((offset, size), |last| (last.offset() + last.size, last.size));
            let count = if last_size == size { PARTS_AHEAD_MAX.min(count * 4) } else { 1 };
            let jobs = join_all(parts.into_iter().map(|part| self.prepare(Arc::new(part)))).await;
            Ok(Some((stream::iter(jobs), (end, last_size, count))))
        });
        stream::iter([Ok(first)]).chain(rest.try_flatten())
    }

    /// Resolves from 1 to `count` consecutive parts, starting at `offset`. Parts usually have the same `size`, so their
    /// offsets can be guessed, and their lookups share one call.
    async fn resolve_from(&self, offset: u64, size: u64, count: u64) -> Result<Vec<Version>, Error> {
        let guesses = (0..count).map(|index| offset + index * size).take_while(|guess| *guess < self.extent.end);
        let (mut parts, mut next) = (Vec::new(), offset);
        for found in join_all(guesses.map(|guess| self.known.part_at(guess))).await {
            match found {
                Ok(mut part) if part.contains(next) => {
                    next = part.offset() + part.size;
                    part.prefer_home(&self.options);
                    parts.push(part);
                }
                Err(error) if parts.is_empty() => return Err(error),
                _ => break,
            }
        }
        Ok(parts)
    }

    async fn prepare(&self, version: Arc<Version>) -> Result<Job, Error> {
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
