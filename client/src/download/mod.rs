//! Download: reads one version from any intact copies, and verifies every byte.
//!
//! The steps: [`manifest`] finds the version and the locations of its chunks, [`pieces`] splits the requested
//! range, [`fetch`] reads each piece from a copy, [`by_chunk`] or [`in_order`] checks digests and delivers the bytes.
//!
//! Invariant (P3): bytes are delivered only if they match the checksums computed when they were written. A file gets
//! its final name only after its whole content has matched the digest of the version.

mod by_chunk;
mod cached;
mod digests;
mod direct;
mod fetch;
mod holders;
mod in_order;
mod location;
mod manifest;
mod options;
mod output_kind;
mod part;
mod pieces;
mod placement;
mod race;
mod range;
mod sink;
mod sparse;

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use common::path::RemotePath;
use common::units::ByteCount;

#[allow(deprecated, reason = "kept for existing callers")]
pub use crate::deprecated::leftover_parts;
pub(crate) use fetch::CopyReader;
pub(crate) use location::locate;
pub use location::{Location, Source};
pub use manifest::ReplicaState;
pub(crate) use manifest::{Chunk, chunk as located_chunk};
pub use options::{DamagedFile, DownloadOptions, DownloadReport, MissingRange};
pub use output_kind::is_stdout;
pub(crate) use part::stem as part_stem;
pub(crate) use placement::placement;
pub use placement::{PlacedChunk, PlacedCopy, Placement};
pub(crate) use range::Extent;
pub use range::{ByteRange, ParseRangeError};
pub use sink::Sink;

use crate::durable;
use crate::error::Error;
use crate::routing::Router;
use crate::task::blocking;
use by_chunk::Fetched;
use digests::ChunkDigests;
use fetch::Fetcher;
use manifest::Version;
use output_kind::OutputKind;
use part::{Part, PartGuard};
use pieces::Selection;
use sink::{Output, Target};

/// Runs one download from beginning to end.
pub(crate) async fn run(
    router: &Arc<Router>,
    path: &RemotePath,
    sink: Sink,
    options: DownloadOptions,
) -> Result<DownloadReport, Error> {
    let shutdown = options.shutdown.clone();
    let work = Box::pin(read_version(router, path, sink, options));
    shutdown.guard(work).await.unwrap_or(Err(Error::Interrupted))
}

async fn read_version(
    router: &Arc<Router>,
    path: &RemotePath,
    sink: Sink,
    options: DownloadOptions,
) -> Result<DownloadReport, Error> {
    let mut version = manifest::find(router, path, options.version).await?;
    // Only a cluster that stores a chunk can confirm that the chunk is damaged.
    if !options.skip_damaged {
        version.holders.read_through_home();
    }
    let collector = if options.range.is_none() { cached::look_up(&mut version).await } else { None };
    let version = Arc::new(version);
    let extent = match options.range {
        None => Extent::whole(version.size),
        Some(range) => range.of(version.size).ok_or_else(|| {
            let size = ByteCount::new(version.size);
            Error::Invalid(format!("the range begins beyond the end of {path}, which has {size}"))
        })?,
    };
    // All chunks except the last have the same length. Every manifest page includes that length.
    let (chunk_bytes, first_chunks) = match version.size {
        0 => (1, Vec::new()),
        size if version.content.is_some() => (size, Vec::new()),
        _ => version.page(0, FIRST_PAGE_CHUNKS).await.map(|page| (page.chunk_bytes, page.chunks))?,
    };
    let touched = extent.end.div_ceil(chunk_bytes).saturating_sub(extent.start / chunk_bytes);
    options.progress.set_total(extent.length(), touched);
    let fetcher = Fetcher::new(Arc::clone(&version), options.progress.clone(), collector.clone());
    let resume = options.resume && options.range.is_none();
    let job = Job {
        fetcher,
        selection: Selection { extent, chunk_bytes, first_chunks },
        resume,
        restart: !options.resume,
        skip_damaged: options.skip_damaged,
    };
    let Delivered { digest_verified, resumed, damaged } = job.deliver(sink).await?;
    if let Some(collector) = collector {
        collector.store(&version);
    }
    Ok(DownloadReport {
        entry: version.entry.clone(),
        delivered: ByteCount::new(extent.length()),
        resumed: ByteCount::new(resumed),
        digest_verified,
        bad: job.fetcher.bad_copies(),
        damaged,
    })
}

/// How many chunks the first manifest request asks for. Most files need no second request.
const FIRST_PAGE_CHUNKS: u32 = 16;

/// The tag in the name of every part file that a later process may resume. A target has at most one resumable part
/// file. If that file holds data of another version or file, chunks with matching digests are reused and the other
/// chunks are overwritten.
const RESUMABLE: &str = "download";

struct Job {
    fetcher: Fetcher,
    selection: Selection,
    resume: bool,
    /// Whether to delete the part file of an earlier download.
    restart: bool,
    skip_damaged: bool,
}

#[derive(Default)]
struct Delivered {
    /// Whether the digest of the whole file was compared.
    digest_verified: bool,
    /// How many bytes came from an earlier part file.
    resumed: u64,
    damaged: Option<DamagedFile>,
}

impl Job {
    fn version(&self) -> &Version {
        &self.fetcher.version
    }

    /// The bytes to deliver and the result, if the names layer or the shared cache already supplied the content. That
    /// content was verified on arrival.
    fn prefetched(&self) -> Option<(Bytes, Delivered)> {
        let content = self.version().content.as_ref()?;
        let place = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(content.len());
        let wanted = content.slice(place(self.selection.extent.start)..place(self.selection.extent.end));
        self.fetcher.progress.moved(wanted.len() as u64);
        let digest_verified = self.selection.extent == Extent::whole(self.version().size);
        Some((wanted, Delivered { digest_verified, ..Delivered::default() }))
    }

    async fn deliver(&self, sink: Sink) -> Result<Delivered, Error> {
        match sink.0 {
            Target::Writer(output, window) => self.in_order(output, window).await,
            Target::Discard => self.by_chunk(None, false).await.map(|(delivered, _)| delivered),
            Target::File(path) => {
                let clock = &self.version().router.settings.seams.clock;
                match output_kind::find(path, clock).await? {
                    OutputKind::File(path) => self.to_file(path).await,
                    OutputKind::Direct { output, path, disk } => {
                        let outcome = self.in_order(output, None).await?;
                        if let Some(disk) = disk {
                            let sync = move || {
                                durable::sync(&disk, &path).map_err(|error| Error::local("write", &path, error))
                            };
                            blocking(sync).await?;
                        }
                        Ok(outcome)
                    }
                }
            }
        }
    }

    async fn in_order(&self, mut output: Output, window: Option<ByteCount>) -> Result<Delivered, Error> {
        if self.skip_damaged {
            let message = "damaged chunks can be skipped only when the target is a regular file";
            return Err(Error::Invalid(message.to_owned()));
        }
        if let Some((bytes, delivered)) = self.prefetched() {
            in_order::write(&mut output, &bytes).await?;
            return Ok(delivered);
        }
        let digests = in_order::write_all(&self.fetcher, &self.selection, output, window).await?;
        Ok(Delivered { digest_verified: self.verify(&digests)?, ..Delivered::default() })
    }

    async fn to_file(&self, path: PathBuf) -> Result<Delivered, Error> {
        let guard = self.open_part(path).await?;
        match self.by_chunk(Some(guard.part()), self.skip_damaged).await {
            Ok((delivered, missing)) if missing.is_empty() => {
                blocking(move || guard.finish()).await?;
                Ok(delivered)
            }
            Ok((delivered, missing)) => {
                let stored = blocking(move || guard.finish_damaged()).await?;
                Ok(Delivered { damaged: Some(DamagedFile { stored, missing }), ..delivered })
            }
            Err(error) => {
                guard.failed(&error);
                Err(error)
            }
        }
    }

    /// Returns the result and the ranges that are missing.
    async fn by_chunk(
        &self,
        part: Option<Arc<Part>>,
        skip_damaged: bool,
    ) -> Result<(Delivered, Vec<MissingRange>), Error> {
        if let Some((bytes, delivered)) = self.prefetched() {
            if let Some(part) = part {
                blocking(move || part.write(0, &bytes)).await?;
            }
            return Ok((delivered, Vec::new()));
        }
        let Fetched { digests, resumed, missing } =
            by_chunk::fetch_all(&self.fetcher, &self.selection, part, (self.resume, skip_damaged)).await?;
        let digest_verified = missing.is_empty() && self.verify(&digests)?;
        Ok((Delivered { digest_verified, resumed, damaged: None }, missing))
    }

    /// Compares the digest of the downloaded content with the version's digest. Returns `false` if only a range was
    /// read, because a range has no digest.
    fn verify(&self, digests: &ChunkDigests) -> Result<bool, Error> {
        let version = self.version();
        if self.selection.extent != Extent::whole(version.size) {
            return Ok(false);
        }
        if digests.of_file(version.size.div_ceil(self.selection.chunk_bytes)) != Some(version.digest) {
            return Err(Error::WrongDigest { path: version.path.clone() });
        }
        Ok(true)
    }

    async fn open_part(&self, target: PathBuf) -> Result<PartGuard, Error> {
        let tag = if self.resume {
            RESUMABLE.to_owned()
        } else {
            let random: [u8; 4] = self.version().router.settings.seams.random.bytes();
            format!("{:08x}", u32::from_be_bytes(random))
        };
        let (keep, restart, length) = (self.resume, self.restart, self.selection.extent.length());
        let clock = self.version().router.settings.seams.clock.clone();
        blocking(move || {
            if restart {
                Part::discard(&target, RESUMABLE);
            }
            Part::open(&target, &tag, keep, length, &clock)
        })
        .await
    }
}
