//! Reads chunks through a disk cache.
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

use std::time::Duration;

use bytes::Bytes;
use common::cache::derive_key;
use common::ids::AttemptId;
use common::time::Instant;
use common::units::BLOCK_BYTES;
use futures::future::BoxFuture;
use proto::ticket::v1::Location;

use crate::disk_cache::{Blocks, DiskCache, PIECE_BYTES_MAX};
use crate::download::manifest::{Chunk, Version};
use crate::download::range::Extent;
use crate::error::Error;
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
        self.look_up(part, &version_keys(part, 0, read.piece), &read).await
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
            if let Some(key) = keys.first() {
                self.cache.write(*key, read.blocks(), fetched).await;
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

/// The keys under which `piece` may be cached. New blocks are stored under the first.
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
