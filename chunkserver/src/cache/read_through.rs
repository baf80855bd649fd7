//! Serves a get from the cache. On a miss, a separate task (a *fill*) copies the chunk from its origin into the cache.
//! The get reads the cache file while the fill is still writing it.
//!
//! Invariant (P11): a problem of the cache never fails a read. If the cache has no room, or an entry cannot be filled
//! or read, the get relays the remaining bytes from the origin.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use chunkstore::reader::Part;
use common::error::Kind;
use common::ids::AttemptId;
use common::task;
use common::units::BLOCK_BYTES;
use prometheus::IntCounterVec;
use proto::bulk::blocks;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::error::{ErrorCode, RpcError};
use tokio::sync::Semaphore;

use super::entry::{ChunkInfo, Entry};
use super::transfer::{CacheReader, CacheWriter};
use super::{AdmitOutcome, ReadCache, blocking};
use crate::node::NamesView;

/// The limit on concurrent fills from one kind of origin. Each holds two frames of 1 MiB (P10).
const FILLS_MAX: usize = 32;

/// The place from which one chunk is fetched: another cluster, or a tier.
pub(crate) trait Origin: Send + Sync + 'static {
    /// The state that `find` returns and `reader` needs to fetch the chunk.
    type Found: Send + Sync;
    type Reader: FrameReader;

    /// The chunk's cache key, and its index in its file.
    fn key(&self) -> (AttemptId, u32);

    fn find(&self) -> impl Future<Output = Result<(ChunkInfo, Self::Found), RpcError>> + Send;

    /// The key under which all versions that contain the found chunk share one entry. [`Origin::key`] then becomes an
    /// alias of that entry.
    fn shared_key(&self, _found: &Self::Found) -> impl Future<Output = Option<AttemptId>> + Send {
        std::future::ready(None)
    }

    /// `range` consists of whole blocks.
    fn reader(&self, found: Self::Found, range: Range<u64>) -> Box<Self::Reader>;

    /// Whether a get of `range` should bring the whole chunk into the cache.
    fn is_worth_caching(&self, chunk: ChunkInfo, range: &Range<u64>) -> bool;

    /// The revision of the buckets' places at which this cluster may cache the chunk.
    fn place_revision(&self) -> u64;
}

pub(crate) trait FrameReader: Send + 'static {
    /// Fills `frame` with the next verified blocks, at most [`DATA_BYTES_MAX`] bytes. Leaves it empty only at the end
    /// of the range.
    fn read_frame(&mut self, frame: &mut Vec<u8>) -> impl Future<Output = Result<(), RpcError>> + Send;
}

/// A handle to the cache for one kind of origin. Each kind has its own limit on concurrent fills, so that a hung tier
/// cannot block reads from other clusters.
#[derive(Clone)]
pub(crate) struct CacheAccess {
    cache: Arc<ReadCache>,
    fills: Arc<Semaphore>,
    /// Counts the gets by outcome.
    gets: IntCounterVec,
    /// Set if the cache does not encrypt. It then stores nothing while the installation is encrypted.
    rule: Option<NamesView>,
}

impl CacheAccess {
    pub(crate) fn new(cache: Arc<ReadCache>, gets: IntCounterVec, rule: Option<NamesView>) -> Self {
        for outcome in ["hit", "miss", "relayed"] {
            gets.with_label_values(&[outcome]);
        }
        Self { cache, fills: Arc::new(Semaphore::new(FILLS_MAX)), gets, rule }
    }

    pub(crate) fn get<O: Origin>(&self, origin: O) -> ReadThrough<O> {
        ReadThrough { access: self.clone(), origin, source: None }
    }

    /// Chooses the source from which a get reads its remaining range, `left`. On a miss, starts a fill if the cache has
    /// room.
    async fn open<O: Origin>(&self, origin: &O, left: &Range<u64>) -> Result<(ChunkInfo, Source<O>), RpcError> {
        let ((key, index), cache) = (origin.key(), Arc::clone(&self.cache));
        let cached = |entry: Arc<Entry>| {
            (ChunkInfo { key, ..entry.chunk }, Source::Cache(CacheReader::new(Arc::clone(&self.cache), entry, key)))
        };
        if let Some(entry) = cache.get(key) {
            self.gets.with_label_values(&["hit"]).inc();
            return Ok(cached(entry));
        }
        let permit = Arc::clone(&self.fills).acquire_owned().await;
        let (chunk, found) = origin.find().await?;
        let is_forbidden = self.rule.as_ref().is_some_and(|names| names.requires_encryption() == Some(true));
        let is_wanted = !is_forbidden && origin.is_worth_caching(chunk, left);
        let may_share = is_wanted && cache.bytes_max() > 0 && chunk.aliases_max() > 0;
        let shared_key = if may_share { origin.shared_key(&found).await } else { None };
        let stored = ChunkInfo { key: shared_key.unwrap_or(key), ..chunk };
        let place_revision = origin.place_revision();
        // Create the writer in the same blocking task as the entry. If this get is cancelled meanwhile, the writer is
        // dropped, which discards the empty entry.
        let admitted = blocking(move || {
            let outcome = if is_wanted { cache.admit(stored, place_revision)? } else { AdmitOutcome::Refused };
            if let (Some(_), AdmitOutcome::New(entry) | AdmitOutcome::Existing(entry)) = (shared_key, &outcome) {
                cache.add_alias(entry, key);
            }
            Ok(match outcome {
                AdmitOutcome::New(entry) => Some((Arc::clone(&entry), Some(CacheWriter::new(cache, entry, index)))),
                AdmitOutcome::Existing(entry) => Some((entry, None)),
                AdmitOutcome::Refused => None,
            })
        });
        let admitted = admitted.await.inspect_err(|error| tracing::warn!(%error, "cannot use the read cache"));
        let (outcome, opened) = match admitted.ok().flatten() {
            None => ("relayed", (chunk, Source::Relay(origin.reader(found, whole_blocks(left, chunk))))),
            Some((entry, None)) => ("hit", cached(entry)),
            Some((entry, Some(writer))) => {
                let reader = origin.reader(found, 0..chunk.length);
                // The fill continues even if this get ends, because other gets may be reading the same entry.
                task::spawn(async move {
                    if let Err(error) = fill(reader, writer).await {
                        tracing::warn!(%key, %error, "cannot cache a chunk");
                    }
                    drop(permit);
                });
                ("miss", cached(entry))
            }
        };
        self.gets.with_label_values(&[outcome]).inc();
        Ok(opened)
    }
}

/// The state of one get request that reads through the cache.
pub(crate) struct ReadThrough<O: Origin> {
    access: CacheAccess,
    pub(crate) origin: O,
    source: Option<(ChunkInfo, Source<O>)>,
}

enum Source<O: Origin> {
    Cache(CacheReader),
    Relay(Box<O::Reader>),
}

impl<O: Origin> ReadThrough<O> {
    /// Whether the get will have to wait for its origin.
    pub(crate) fn is_miss(&self) -> bool {
        self.access.cache.peek(self.origin.key().0).is_none()
    }

    /// Returns the blocks at the start of `left`, at most 1 MiB, and the length of the chunk.
    pub(crate) async fn read(&mut self, left: Range<u64>) -> Result<(Part, u64), RpcError> {
        let (chunk, mut source) = match self.source.take() {
            Some(open) => open,
            None => Box::pin(self.access.open(&self.origin, &left)).await?,
        };
        if left.end > chunk.length {
            let message = "the requested range extends beyond the end of the chunk";
            return Err(RpcError::new(Kind::Invalid, ErrorCode::PutShape, message));
        }
        let left = whole_blocks(&left, chunk);
        let length = (left.end - left.start).min(DATA_BYTES_MAX as u64) as usize;
        let part = loop {
            match &mut source {
                Source::Cache(reader) => match reader.read(left.start, length).await {
                    Ok(part) => break part,
                    Err(_) => source = Source::Relay(self.origin.reader(self.origin.find().await?.1, left.clone())),
                },
                Source::Relay(reader) => {
                    let (first_block, mut frame) = ((left.start / BLOCK_BYTES as u64) as u32, Vec::new());
                    reader.read_frame(&mut frame).await?;
                    let checksums = blocks::checksums(chunk.key, first_block, &frame);
                    break Part { first_block, checksums, bytes: frame.into() };
                }
            }
        };
        self.source = Some((chunk, source));
        Ok((part, chunk.length))
    }
}

/// Extends the end of `range` to a block boundary, or to the end of `chunk`.
fn whole_blocks(range: &Range<u64>, chunk: ChunkInfo) -> Range<u64> {
    range.start..range.end.min(chunk.length).next_multiple_of(BLOCK_BYTES as u64).min(chunk.length)
}

/// Copies a chunk into the cache. Each frame is written while the next one is received.
async fn fill(mut reader: Box<impl FrameReader>, mut writer: CacheWriter) -> io::Result<()> {
    let (mut frame, mut next) = (Vec::new(), Vec::new());
    reader.read_frame(&mut frame).await.map_err(io::Error::other)?;
    while !frame.is_empty() {
        let write = blocking(move || writer.append(&frame).map(|()| (writer, frame)));
        let (written, read) = tokio::join!(write, reader.read_frame(&mut next));
        (writer, frame) = written?;
        read.map_err(io::Error::other)?;
        std::mem::swap(&mut frame, &mut next);
    }
    Ok(())
}
