//! Searches the cluster graph breadth-first for the nearest copy of each chunk.
//!
//! The searching node knows the whole graph and asks each cluster itself. Forwarding the search from neighbour to
//! neighbour would need duplicate suppression for cycles, and would miss the clusters that are reachable only through a
//! dead cluster.
//!
//! No metadata records cached chunks. Rendezvous hashing assigns each chunk to one node per cluster, and the search
//! asks the nodes. Registering cached copies with the supernodes would cost a commit for each miss and each eviction.
//! Relaying data from neighbour to neighbour would multiply the traffic.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{AttemptId, ClusterId};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;

use super::file::{File, shared_key};
use super::node::Overlay;
use crate::cache::entry::ChunkInfo;
use crate::peers::Peer;

/// How long a miss waits for a manifest that it needs only to find the chunk under another version.
const SHARED_KEY_WAIT_MAX: Duration = Duration::from_secs(2);

/// The nearest copy of one chunk.
pub(super) struct FoundChunk {
    pub(super) peer: Arc<Peer>,
    pub(super) hops: u32,
    pub(super) cached: bool,
    pub(super) chunk: ChunkInfo,
    /// The nodes that have it, with grants.
    pub(super) location: files::ChunkLocation,
}

struct Search<'a> {
    overlay: &'a Overlay,
    file: &'a File,
    wanted: Range<u32>,
    found: BTreeMap<u32, FoundChunk>,
    /// The latest error from a cluster that stores the file.
    failure: Option<RpcError>,
}

impl Overlay {
    /// Finds the chunks in `wanted`, which must all exist, in clusters outside `skipped`. Returns them in order.
    pub(super) fn search<'a>(
        &'a self,
        file: &'a File,
        wanted: Range<u32>,
        skipped: &'a [ClusterId],
    ) -> BoxFuture<'a, Result<Vec<FoundChunk>, RpcError>> {
        Box::pin(Search { overlay: self, file, wanted, found: BTreeMap::new(), failure: None }.run(skipped))
    }

    /// Returns the shared key of a found chunk, or `None` if no holder answers.
    ///
    /// The key comes from the first available holder in the ticket, even if another copy is nearer. The other holders
    /// have copied each version in full, and a cache is not trusted to say which chunks a version contains (P9).
    pub(super) async fn find_shared_key(&self, file: &File, found: &FoundChunk) -> Option<AttemptId> {
        let rings = self.peers_by_distance(false).await.ok()?;
        let holder = file
            .holders
            .iter()
            .find_map(|id| rings.iter().flatten().find(|peer| peer.id == *id && !self.has_failed_recently(*id)))?;
        if holder.id == found.peer.id && !found.cached {
            return shared_key(holder.id, &found.location, found.chunk);
        }
        let index = found.location.index;
        let asking = self.peers.manifest(holder, &file.ticket, file.version, index..index + 1);
        let reply = self.cluster.clock.timeout(SHARED_KEY_WAIT_MAX, asking).await;
        let has_answered = reply.as_ref().is_some_and(|reply| !reply.as_ref().is_err_and(|it| it.kind.is_passing()));
        self.record_outcome(holder.id, has_answered);
        shared_key(holder.id, reply?.ok()?.chunks.first()?, found.chunk)
    }
}

impl Search<'_> {
    async fn run(mut self, skipped: &[ClusterId]) -> Result<Vec<FoundChunk>, RpcError> {
        let (rings, mut postponed) = (self.overlay.peers_by_distance(false).await?, Vec::new());
        for (hops, ring) in (0..).zip(rings.iter()) {
            let mut caches = Vec::new();
            for peer in ring.iter().filter(|peer| !skipped.contains(&peer.id)) {
                match (self.file.holders.contains(&peer.id), self.overlay.has_failed_recently(peer.id)) {
                    (true, false) => self.ask_holder(peer, hops).await,
                    (true, true) => postponed.push((peer, hops)),
                    (false, false) => caches.push(peer),
                    (false, true) => {}
                }
            }
            self.ask_caches(caches, hops).await;
        }
        for (peer, hops) in postponed {
            self.ask_holder(peer, hops).await;
        }
        if self.is_done() {
            return Ok(self.found.into_values().collect());
        }
        Err(self.failure.unwrap_or_else(|| {
            let config = &self.overlay.cluster.config;
            let message = format!("no copy is within {} hops of cluster {}", config.cache.hops_max, config.cluster);
            RpcError::new(Kind::Conflict, ErrorCode::NoRoute, message)
        }))
    }

    fn is_done(&self) -> bool {
        self.found.len() == self.wanted.len()
    }

    async fn ask_holder(&mut self, peer: &Arc<Peer>, hops: u32) {
        if self.is_done() {
            return;
        }
        let reply = self.overlay.peers.manifest(peer, &self.file.ticket, self.file.version, self.wanted.clone()).await;
        self.overlay.record_outcome(peer.id, !reply.as_ref().is_err_and(|error| error.kind.is_passing()));
        match reply {
            Ok(page) if page.digest.as_ref() == self.file.digest.bytes() => {
                self.add(peer, hops, false, page.chunk_bytes, page.chunks);
            }
            Ok(_) => self.failure = Some(peer.read_error("its manifest describes other content")),
            Err(error) if error.kind.is_passing() => self.failure = Some(peer.read_error(error)),
            // Pass the error on unchanged, so that the client can react to it, for example by renewing its ticket.
            Err(error) => self.failure = Some(error),
        }
    }

    /// Asks the caches of `peers` concurrently. Stops waiting for replies once all chunks are found.
    async fn ask_caches(&mut self, peers: Vec<&Arc<Peer>>, hops: u32) {
        let (overlay, file) = (self.overlay, self.file);
        let missing: Vec<u32> = self.wanted.clone().filter(|index| !self.found.contains_key(index)).collect();
        let mut replies = FuturesUnordered::new();
        for peer in peers {
            let missing = missing.clone();
            replies.push(async move {
                if hops == 0 {
                    return (peer, overlay.find_in_cluster(file, &missing).await);
                }
                let reply = overlay.call_find_cached(&peer.group, file, missing, false).await;
                overlay.record_outcome(peer.id, !reply.as_ref().is_err_and(|error| error.kind.is_passing()));
                (peer, reply)
            });
        }
        while !self.is_done()
            && let Some((peer, reply)) = replies.next().await
        {
            match reply {
                Ok(reply) => self.add(peer, hops, true, reply.chunk_bytes, reply.chunks),
                Err(error) => tracing::debug!(cluster = peer.name, %error, "skipping the cache of a cluster"),
            }
        }
    }

    fn add(&mut self, peer: &Arc<Peer>, hops: u32, cached: bool, chunk_bytes: u64, chunks: Vec<files::ChunkLocation>) {
        for location in chunks.into_iter().filter(|location| self.wanted.contains(&location.index)) {
            if let Some(chunk) = self.file.check(chunk_bytes, &location) {
                let peer = Arc::clone(peer);
                self.found.entry(location.index).or_insert(FoundChunk { peer, hops, cached, chunk, location });
            }
        }
    }
}
