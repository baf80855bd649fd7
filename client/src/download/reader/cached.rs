//! Reads chunks and small files through a disk cache.
//!
//! Invariant (P3): a key names immutable bytes by a cluster's random id and an id that the servers have assigned, so a
//! piece is never stale, and never belongs to another file or installation. A digest alone would not do, because the
//! uploader claims it. Keys include it only because a restore from a backup could reuse an id.
//!
//! Invariant (P9): the cache answers only while the supernodes have recently confirmed the right to read. Otherwise the
//! read goes to the cluster, which decides as it does without a cache.
//!
//! A piece has two kinds of keys. Its *chunk key* stays the same if an update keeps the chunk, but depends on the
//! cluster that sent the manifest. Its *version keys*, one for each cluster that stores it, come from the ticket.
//!
//! A small file that was fetched as a whole and matches its digest has a *file key* instead. That needs only the file's
//! entry, so a [`CachedFile`] is found without any request. It has the version, because an uploader who claims the
//! digest of another file must not get that file's content.

use std::time::Duration;

use bytes::Bytes;
use common::cache::derive_key;
use common::digest::ChunkHasher;
use common::ids::{AttemptId, VersionId};
use common::time::Instant;
use common::units::BLOCK_BYTES;
use futures::future::BoxFuture;
use proto::ticket::v1::Location;

use crate::buffer::BufferPool;
use crate::disk_cache::{Blocks, DiskCache, PIECE_BYTES_MAX};
use crate::download::in_order::hash;
use crate::download::manifest::{Chunk, Version};
use crate::download::range::Extent;
use crate::error::Error;
use crate::routing::Router;
use crate::ticket::locations;

/// How long a confirmation lasts if the ticket lasts longer. Only the servers know whether its login has ended.
const CONFIRMED_FOR: Duration = Duration::from_secs(60);
const CONFIRMATION_WAIT: Duration = Duration::from_secs(3);
/// The time between two attempts to get a confirmation.
const UNCONFIRMED_FOR: Duration = Duration::from_secs(10);

/// One reader's use of a cache.
pub(super) struct CachedReads {
    cache: DiskCache,
    /// Held during a confirmation, so that concurrent reads share it.
    right: tokio::sync::Mutex<Right>,
}

enum Right {
    Confirmed { until: Instant },
    Unconfirmed { until: Instant },
}

/// A small file that a disk cache probably has. Its user must know that the file may be read.
pub struct CachedFile {
    cache: DiskCache,
    buffers: BufferPool,
    key: AttemptId,
    size: u64,
}

/// A read within one piece. All ranges are relative to the chunk.
struct PieceRead {
    piece: Extent,
    /// `wanted`, extended to whole blocks. Nodes send those anyway.
    aligned: Extent,
    wanted: Extent,
}

impl PieceRead {
    fn new(wanted: Extent, chunk_length: u64) -> Self {
        let align = |unit| Extent {
            start: wanted.start / unit * unit,
            end: wanted.end.next_multiple_of(unit).min(chunk_length),
        };
        Self { piece: align(PIECE_BYTES_MAX), aligned: align(BLOCK_BYTES as u64), wanted }
    }

    const fn blocks(&self) -> Blocks {
        Blocks {
            offset: self.aligned.start - self.piece.start,
            length: self.aligned.length() as u32,
            wanted_bytes: self.wanted.length() as u32,
        }
    }

    fn trim(&self, aligned: &[Bytes]) -> Vec<Bytes> {
        self.wanted.relative_to(self.aligned.start).slice(aligned)
    }
}

impl CachedFile {
    pub(crate) fn find(
        router: &Router,
        cache: &DiskCache,
        version: VersionId,
        digest: &[u8],
        size: u64,
    ) -> Option<Self> {
        let key = cache.is_enabled().then(|| file_key(router, version, digest, size))??;
        cache.may_contain(key).then(|| Self { cache: cache.clone(), buffers: router.buffers.clone(), key, size })
    }

    /// Returns `length` bytes from `offset`, or fewer at the end of the file. Returns `None` if they are not cached.
    pub fn read(&self, offset: u64, length: u64) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            let wanted = Some(Extent::clamped(offset, length, self.size)).filter(|wanted| wanted.length() > 0)?;
            let read = PieceRead::new(wanted, self.size);
            let frames = self.cache.read(self.key, read.blocks(), self.buffers.clone()).await?;
            Some(read.trim(&frames).concat().into())
        })
    }
}

impl CachedReads {
    /// `resolved` is the time at which the reader was opened.
    pub(super) fn new(cache: DiskCache, resolved: Instant) -> Self {
        Self { cache, right: Right::Confirmed { until: resolved + CONFIRMED_FOR }.into() }
    }

    /// Returns the range `wanted` of a part that is cached as a single piece. This needs no manifest.
    pub(super) async fn read_small_part(&self, part: &Version, wanted: Extent) -> Option<Vec<Bytes>> {
        if part.size > PIECE_BYTES_MAX {
            return None;
        }
        let read = PieceRead::new(wanted, part.size);
        let keys = Vec::from_iter(file_key_of(part).into_iter().chain(version_keys(part, 0, read.piece)));
        self.look_up(part, &keys, &read).await
    }

    /// Stores a file that the supernodes have sent, and that was verified on arrival.
    pub(super) async fn keep_inline(&self, file: &Version) {
        if let Some(content) = &file.content
            && let Some(key) = file_key_of(file)
            && !self.cache.may_contain(key)
        {
            let read = PieceRead::new(Extent::whole(file.size), file.size);
            self.cache.write(key, read.blocks(), vec![content.clone()]).await;
        }
    }

    /// Returns the range `wanted` of `chunk`. Calls `fetch` for the ranges that are not cached.
    pub(super) async fn read_chunk<'a>(
        &self,
        part: &Version,
        chunk: &Chunk,
        wanted: Extent,
        fetch: impl Fn(Extent) -> BoxFuture<'a, Result<Vec<Bytes>, Error>>,
    ) -> Result<Vec<Bytes>, Error> {
        let mut frames = Vec::new();
        for wanted in wanted.pieces(PIECE_BYTES_MAX) {
            let read = PieceRead::new(wanted, chunk.length);
            let keys = keys(part, chunk, read.piece);
            if let Some(cached) = self.look_up(part, &keys, &read).await {
                frames.extend(cached);
                continue;
            }
            let fetched = fetch(read.aligned).await?;
            frames.extend(read.trim(&fetched));
            if let Some(key) = Box::pin(verified_file_key(part, read.aligned, &fetched)).await.or(keys.first().copied())
            {
                self.cache.write(key, read.blocks(), fetched).await;
            }
        }
        Ok(frames)
    }

    async fn look_up(&self, part: &Version, keys: &[AttemptId], read: &PieceRead) -> Option<Vec<Bytes>> {
        for &key in keys {
            if self.cache.may_contain(key)
                && self.confirm_right(part).await
                && let Some(frames) = self.cache.read(key, read.blocks(), part.router.buffers.clone()).await
            {
                return Some(read.trim(&frames));
            }
        }
        None
    }

    async fn confirm_right(&self, part: &Version) -> bool {
        let clock = &part.router.settings.seams.clock;
        let mut right = self.right.lock().await;
        match *right {
            Right::Confirmed { until } if clock.now() < until && !part.ticket.needs_renewal(clock) => return true,
            Right::Unconfirmed { until } if clock.now() < until => return false,
            Right::Confirmed { .. } | Right::Unconfirmed { .. } => {}
        }
        let is_confirmed = clock.timeout(CONFIRMATION_WAIT, part.resolve_again()).await == Some(true);
        if is_confirmed {
            *right = Right::Confirmed { until: clock.now() + CONFIRMED_FOR };
        } else if !part.is_outdated() {
            *right = Right::Unconfirmed { until: clock.now() + UNCONFIRMED_FOR };
        }
        is_confirmed
    }
}

/// The CA stands for the installation, whose version ids mean nothing in another one.
fn file_key(router: &Router, version: VersionId, digest: &[u8], size: u64) -> Option<AttemptId> {
    let ca = router.settings.ca_pem.as_bytes();
    let fields: [&[u8]; 4] = [&version.get().to_be_bytes(), &size.to_be_bytes(), digest, ca];
    (1..=PIECE_BYTES_MAX).contains(&size).then(|| derive_key("dbfs disk cache file key 1", &fields))
}

/// `None` for a part of a file, and for the content below patches.
fn file_key_of(file: &Version) -> Option<AttemptId> {
    let digest = file.entry.stable_digest().filter(|_| file.part.is_none())?;
    file_key(&file.router, file.version, digest.bytes(), file.size)
}

/// The file key, if `frames`, which are the range `fetched` of a chunk, are the whole file.
async fn verified_file_key(file: &Version, fetched: Extent, frames: &[Bytes]) -> Option<AttemptId> {
    let key = (fetched == Extent::whole(file.size)).then(|| file_key_of(file))??;
    let hasher = hash(ChunkHasher::new(0), frames).await.ok()?;
    (hasher.finish_single() == file.digest).then_some(key)
}

/// The keys under which `piece` may be cached. New blocks are stored under the first, unless they have a file key.
fn keys(part: &Version, chunk: &Chunk, piece: Extent) -> Vec<AttemptId> {
    let mut keys = version_keys(part, chunk.offset, piece);
    if piece.length() < part.size && !chunk.is_routed {
        // With several clusters, the next reader may get its manifest from another one.
        let position = if keys.len() > 1 { keys.len() } else { 0 };
        keys.insert(position, chunk_key(chunk, piece));
    }
    keys
}

fn chunk_key(chunk: &Chunk, piece: Extent) -> AttemptId {
    let fields: [&[u8]; 5] = [
        chunk.cluster.id.bytes(),
        &chunk.attempt.to_bytes(),
        chunk.digest.bytes(),
        &piece.start.to_be_bytes(),
        &piece.length().to_be_bytes(),
    ];
    derive_key("dbfs disk cache chunk key 1", &fields)
}

/// The order of the keys does not depend on that of the clusters in the ticket.
fn version_keys(part: &Version, chunk_offset: u64, piece: Extent) -> Vec<AttemptId> {
    let key_at = |location: &Location| {
        let fields: [&[u8]; 5] = [
            &location.cluster_id,
            &location.stored_as.to_be_bytes(),
            part.digest.bytes(),
            &(chunk_offset + piece.start).to_be_bytes(),
            &piece.length().to_be_bytes(),
        ];
        derive_key("dbfs disk cache version key 1", &fields)
    };
    let mut keys: Vec<AttemptId> = locations(&part.ticket.latest()).unwrap_or_default().iter().map(key_at).collect();
    keys.sort_unstable();
    keys
}
