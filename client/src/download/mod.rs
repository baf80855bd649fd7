//! Download: reads one version from any intact copies, and verifies every byte.
//!
//! The steps: [`manifest`] finds the version and the locations of its chunks, [`parts`] starts a [`job`] for each part
//! of the version, [`pieces`] splits the requested range, [`fetch`] reads each piece from a copy or a [`stripe`], and
//! [`by_chunk`] or [`in_order`] checks digests and delivers the bytes. [`by_span`] reads a version that has patches,
//! one [`window`] after the other. [`by_ticket`] is a shortcut for a small version.
//!
//! Invariant (P3): bytes are delivered only if they match the checksums computed when they were written. A file gets
//! its final name only after its whole content has matched the digest of the version, if it has one yet.

mod base;
mod by_chunk;
mod by_span;
mod by_ticket;
mod cached;
mod digests;
mod direct;
mod fetch;
mod holders;
mod in_order;
mod job;
pub mod local_access;
mod location;
mod manifest;
mod options;
mod outdated;
mod output_kind;
mod part;
mod parts;
mod pieces;
mod placement;
mod race;
mod range;
mod reader;
mod replica_state;
mod sink;
mod sparse;
mod stripe;
pub(crate) mod window;

use std::path::PathBuf;
use std::sync::Arc;

use common::path::RemotePath;
use common::units::ByteCount;
use proto::access_rule::local::new_file_mode;
use proto::names::v1::ResolveReply;

pub(crate) use base::BaseVersion;
pub(crate) use fetch::{CopyReader, collect_frames};
pub(crate) use location::locate;
pub use location::{Location, Source};
pub use manifest::FIRST_WINDOW_BYTES;
pub(crate) use manifest::{Chunk, parse_chunk as located_chunk};
pub use options::{DamagedFile, DownloadOptions, DownloadReport, MissingRange};
pub use output_kind::is_stdout;
pub(crate) use placement::placement;
pub use placement::{PlacedChunk, PlacedCopy, PlacedFragment, Placement};
pub(crate) use range::Extent;
pub use range::{ByteRange, ParseRangeError};
pub use reader::{CachedFile, Reader};
pub use replica_state::ReplicaState;
pub use sink::{FileOptions, Sink};

use crate::durable;
use crate::error::Error;
use crate::pinned::PinnedPath;
use crate::routing::Router;
use crate::task::run_blocking;
use job::{DeliveryResult, Job};
use manifest::Version;
use output_kind::OutputKind;
use part::{OWNER_ONLY, PartFile, PartGuard};
use parts::Parts;
use sink::{Output, Target};

/// The tag in the name of every part file (a download's temporary file) that a later process may resume. A target has
/// at most one resumable part file. If that file holds data of another version or file, chunks with matching digests
/// are reused and the other chunks are overwritten.
const RESUMABLE: &str = "download";

/// Runs one download from beginning to end. With `resolved`, reads that version instead of resolving `path`.
pub(crate) async fn run(
    router: &Arc<Router>,
    path: &RemotePath,
    resolved: Option<ResolveReply>,
    sink: Sink,
    options: DownloadOptions,
) -> Result<DownloadReport, Error> {
    let _transfer = router.begin_transfer();
    let shutdown = options.shutdown.clone();
    let work = Box::pin(async {
        let version = match resolved {
            Some(reply) => Version::from_first_reply(router, path, &reply).await?,
            None => manifest::find(router, path, options.version).await?,
        };
        read_version(version, sink, options).await
    });
    shutdown.guard(work).await.unwrap_or(Err(Error::Interrupted))
}

async fn read_version(mut version: Version, sink: Sink, options: DownloadOptions) -> Result<DownloadReport, Error> {
    version.prefer_home(&options);
    let is_cacheable = options.range.is_none() && version.part.is_none();
    let collector = if is_cacheable { cached::look_up(&mut version).await } else { None };
    let size = version.entry.size();
    let extent = match options.range {
        None => Extent::whole(size.get()),
        Some(range) => range.to_extent(size.get()).ok_or_else(|| {
            Error::Invalid(format!("the range begins beyond the end of {}, which has {size}", version.path))
        })?,
    };
    // A range of a lost file may be intact, and `skip_damaged` saves whatever is.
    if (extent == Extent::whole(size.get()) && !options.skip_damaged) || (version.is_gone && version.part.is_none()) {
        version.entry.require_content()?;
    }
    if version.part.is_none()
        && extent == Extent::whole(size.get())
        && let Some(content) = by_ticket::read(&version).await
    {
        collector.iter().for_each(|collector| collector.add(0, &content));
        version.content = Some(content);
    }
    let parts = Parts { known: Arc::new(version), extent, options, collector, chunks: 0.into() };
    let delivered = deliver(&parts, parts.first_job().await?, sink).await;
    if let Err(Error::ChunkNotReadable { .. }) = delivered {
        parts.known.entry.require_content()?;
    }
    let (DeliveryResult { verified, resumed, missing, bad }, stored) = delivered?;
    if let Some(collector) = parts.collector {
        collector.store(&parts.known);
    }
    Ok(DownloadReport {
        entry: parts.known.entry.clone(),
        delivered: ByteCount::new(extent.length()),
        resumed: ByteCount::new(resumed),
        digest_verified: verified.is_some(),
        bad,
        damaged: stored.map(|stored| DamagedFile { stored, missing }),
    })
}

/// Writes the bytes to `sink`. If ranges are missing, also returns the path of the `.damaged` file.
async fn deliver(parts: &Parts, first: Option<Job>, sink: Sink) -> Result<(DeliveryResult, Option<PathBuf>), Error> {
    let clock = &parts.known.router.settings.seams.clock;
    let delivered = match sink.0 {
        Target::Writer(output, window) => deliver_to_stream(parts, first, output, window).await?,
        Target::Stdout => deliver_to_stream(parts, first, Output::stdout()?, None).await?,
        Target::Discard => parts.deliver_by_chunk(first, None).await?,
        Target::File(path, file) if !file.follow || path.is_pinned() => {
            return deliver_to_file(parts, first, path, file).await;
        }
        Target::File(path, file) => match output_kind::open_target(path.path().to_owned(), clock).await? {
            OutputKind::File(path) => return deliver_to_file(parts, first, PinnedPath::named(path), file).await,
            OutputKind::Direct { output, path, disk } => {
                let delivered = deliver_to_stream(parts, first, output, None).await?;
                if let Some(disk) = disk.filter(|_| file.fsync) {
                    let sync = move || durable::sync(&disk, &path).map_err(|error| Error::local("write", &path, error));
                    run_blocking(sync).await?;
                }
                delivered
            }
        },
    };
    Ok((delivered, None))
}

async fn deliver_to_stream(
    parts: &Parts,
    first: Option<Job>,
    output: Output,
    window: Option<ByteCount>,
) -> Result<DeliveryResult, Error> {
    if parts.options.skip_damaged {
        let message = "damaged chunks can be skipped only when the target is a regular file";
        return Err(Error::Invalid(message.to_owned()));
    }
    parts.deliver_in_order(first, output, window).await
}

async fn deliver_to_file(
    parts: &Parts,
    first: Option<Job>,
    path: PinnedPath,
    file: FileOptions,
) -> Result<(DeliveryResult, Option<PathBuf>), Error> {
    let guard = open_part(parts, path, file).await?;
    match parts.deliver_by_chunk(first, Some(guard.part())).await {
        Ok(delivered) if delivered.missing.is_empty() => {
            run_blocking(move || guard.finish()).await?;
            Ok((delivered, None))
        }
        Ok(delivered) => Ok((delivered, Some(run_blocking(move || guard.finish_damaged()).await?))),
        Err(error) => {
            guard.record_failure(&error);
            Err(error)
        }
    }
}

async fn open_part(
    Parts { known, extent, options, .. }: &Parts,
    target: PinnedPath,
    file: FileOptions,
) -> Result<PartGuard, Error> {
    let (keep, restart, length) = (options.resume && options.range.is_none(), !options.resume, extent.length());
    let seams = &known.router.settings.seams;
    let own_tag = format!("{:08x}", u32::from_be_bytes(seams.random.bytes()));
    let clock = seams.clock.clone();
    let file = FileOptions { mode: new_file_mode(&known.entry.metadata, file.mode | OWNER_ONLY), ..file };
    run_blocking(move || {
        if restart {
            PartFile::discard(&target, RESUMABLE);
        }
        if keep && let Some(guard) = PartFile::open(&target, RESUMABLE, true, length, file, &clock)?.if_locked() {
            return Ok(guard);
        }
        PartFile::open(&target, &own_tag, false, length, file, &clock)
    })
    .await
}
