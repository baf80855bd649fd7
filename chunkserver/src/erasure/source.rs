//! Reads a chunk of this cluster from its replicas, its fragments or its tier.
//!
//! Invariant (P3, P5): every block is verified against its checksum. After a corrupt block, the next MiB is read
//! block by block, so more than M fragments may be damaged if the damage is in different places.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{AttemptId, NodeId};
use common::units::BLOCK_BYTES;
use futures::future::join_all;
use prost::bytes::Bytes;
use proto::bulk::grant::{self, Grant, Operation};
use proto::bulk::message::{Failure, GetRequest};
use proto::erasure::{CELL_BYTES_MAX, Fragment, Layout, StripeReader, chunk_of};
use proto::error::{ErrorCode, RpcError};
use proto::overlay::v1::CacheRead;
use proto::ticket::Principal;
use rusqlite::Connection;

use crate::cluster::Cluster;
use crate::cluster::core::redundancy::{Copy, ReplicaAvailability};
use crate::cluster::store::stripe::Stripe;
use crate::cluster::store::{replica, tiering};
use crate::data_plane::server::{DataPlane, failure};
use crate::tiering::node::ChunkDescriptor;

pub(super) const BLOCK: u64 = BLOCK_BYTES as u64;
/// How long a read waits for a fragment before it also asks for others.
const USER_PATIENCE: Duration = Duration::from_millis(500);
/// The same for background work, which its sources throttle.
const BACKGROUND_PATIENCE: Duration = Duration::from_secs(5);
/// How long a read of a damaged record waits for the checksums of another node.
const CHECKSUMS_TIMEOUT: Duration = Duration::from_secs(2);

/// The stored forms of one chunk.
pub(super) struct Sources {
    cluster: Arc<Cluster>,
    plane: DataPlane,
    principal: Principal,
    pub(super) described: ChunkDescriptor,
    /// `None` if the chunk has no fragments.
    pub(super) layout: Option<Layout>,
    /// These lists of copies begin with the most reliable.
    whole: Vec<Copy>,
    fragments: Vec<Vec<Copy>>,
    is_in_tier: bool,
}

pub(super) fn to_failure(cluster: &Cluster, error: RpcError) -> Failure {
    Failure::new(cluster.node_id(), Kind::Retry, error.error_code(), error.message)
}

fn is_reliable(copy: &Copy) -> bool {
    copy.is_good() && copy.availability != ReplicaAvailability::Silent
}

impl Sources {
    /// Looks the chunk up in the locally applied state. The nodes throttle the reads of [`Principal::NOBODY`].
    pub(super) async fn find(
        cluster: &Arc<Cluster>,
        plane: &DataPlane,
        attempt: AttemptId,
        principal: Principal,
    ) -> Result<Self, Failure> {
        let query = move |tables: &Connection| {
            let (whole, record) =
                (replica::of_attempt(tables, attempt)?, tiering::chunks::find_with_record(tables, attempt)?);
            Ok((ChunkDescriptor::find(tables, attempt)?, whole, Stripe::read(tables, attempt)?, record.is_some()))
        };
        let failed = |error| to_failure(cluster, error);
        let (described, whole, stripe, is_in_tier) = cluster.read_local(query).await.map_err(failed)?;
        let (described, topology) =
            (described.ok_or_else(|| no_source(plane))?, cluster.topology.view().await.map_err(failed)?);
        let rank = |rows: &Vec<_>| {
            let mut copies = topology.copies(rows);
            copies.retain(Copy::is_source);
            for copy in &mut copies {
                let is_stalled = topology.disks.get(&copy.disk).is_some_and(|disk| cluster.context.is_stalled(disk.id));
                if is_stalled || plane.is_cut_off_from(copy.node) {
                    copy.availability = ReplicaAvailability::Silent;
                }
            }
            copies.sort_by_cached_key(|copy| (!is_reliable(copy), copy.node != plane.me(), cluster.random.number()));
            copies
        };
        Ok(Self {
            layout: stripe.as_ref().map(|stripe| Layout { code: stripe.code, length: described.chunk.length }),
            whole: rank(&whole),
            fragments: stripe.iter().flat_map(|stripe| &stripe.fragments).map(rank).collect(),
            cluster: Arc::clone(cluster),
            plane: plane.clone(),
            principal,
            described,
            is_in_tier,
        })
    }

    /// Rules out the damaged and leaving copies of fragments.
    pub(super) fn with_good_fragments_only(mut self) -> Self {
        self.fragments.iter_mut().for_each(|copies| copies.retain(Copy::is_good));
        self
    }

    /// Reads a range of at most 1 MiB of one fragment.
    pub(super) async fn read_fragment(&self, number: u32, range: Range<u64>) -> Result<Bytes, Failure> {
        let found = self.layout.zip(self.fragments.get(number as usize));
        let (layout, copies) = found.ok_or_else(|| no_source(&self.plane))?;
        let fragment = Fragment { chunk: self.described.chunk.attempt, code: layout.code, number };
        self.read_any(fragment.id(), copies, range).await
    }

    async fn read_any(&self, attempt: AttemptId, copies: &[Copy], range: Range<u64>) -> Result<Bytes, Failure> {
        let mut failures = Vec::new();
        for copy in copies {
            match Box::pin(self.get(copy.node, attempt, range.clone(), std::convert::identity)).await {
                Ok(bytes) => return Ok(bytes),
                Err(failure) => failures.push(failure),
            }
        }
        Err(self.summarize(failures))
    }

    /// Every get has a new grant, which `wrap` may redirect to a tier or to the checksums.
    async fn get(
        &self,
        node: NodeId,
        attempt: AttemptId,
        range: Range<u64>,
        wrap: fn(Vec<u8>) -> Vec<u8>,
    ) -> Result<Bytes, Failure> {
        let (me, context, chunk) = (self.plane.me(), &self.cluster.context, &self.described.chunk);
        let grant = Grant {
            operation: Operation::Copy { peer: me },
            node,
            attempt,
            upload: chunk.upload,
            version: chunk.version,
            index: chunk.index,
            length_max: range.end,
            epoch: context.epoch(),
            expires: context.now() + self.cluster.config.timings.grant_lifetime.get() + BACKGROUND_PATIENCE,
            principal: self.principal,
            load_key: None,
        };
        let sealed = context.keys().current().map(|key| wrap(grant.seal(key)));
        let grant = sealed.ok_or_else(|| failure::from_grant_error(me, grant::Error::UnknownKey))?;
        let offset = range.start / BLOCK * BLOCK;
        let request = GetRequest { grant, attempt, offset, length: range.end - offset, trace: None };

        let of_peer = |error| failure::from_delegate_error(me, error);
        let mut connection = self.plane.peers().connection(&self.plane.target(node)?).await.map_err(of_peer)?;
        let mut get = connection.get(&request).await.map_err(of_peer)?;
        let mut blocks = vec![0; request.length.next_multiple_of(BLOCK) as usize];
        let filled = get.read_to_end(&mut blocks).await.map_err(of_peer)?;
        if (filled as u64) < request.length {
            return Err(failure::malformed(node, "the chunk is shorter than its recorded length"));
        }
        Ok(Bytes::from(blocks).slice((range.start - offset) as usize..request.length as usize))
    }

    /// Returns the failure that says most about the chances of another try.
    fn summarize(&self, failures: Vec<Failure>) -> Failure {
        // Readers wait for a node that is busy or has just started.
        let passes = |it: &Failure| it.kind == Kind::Busy || it.code == ErrorCode::GrantKeyUnknown;
        let rank = |it: &Failure| (!passes(it), it.kind != Kind::Corrupt, it.kind == Kind::NotFound);
        failures.into_iter().min_by_key(rank).unwrap_or_else(|| no_source(&self.plane))
    }

    pub(super) fn mismatch(&self) -> Failure {
        Failure::new(self.plane.me(), Kind::Corrupt, ErrorCode::BlockCorrupt, "the chunk does not match its digest")
    }
}

/// Collects the block checksums of a chunk or a fragment from all of its copies that respond.
pub(crate) async fn fetch_checksums(cluster: Arc<Cluster>, plane: DataPlane, attempt: AttemptId) -> Vec<u64> {
    let Ok(sources) = Sources::find(&cluster, &plane, chunk_of(attempt), Principal::NOBODY).await else {
        return Vec::new();
    };
    let copies = match Fragment::from_id(attempt) {
        Some(fragment) => sources.fragments.get(fragment.number as usize),
        None => Some(&sources.whole),
    };
    let nodes: BTreeSet<NodeId> = copies.into_iter().flatten().map(|copy| copy.node).collect();
    let ask = |node| {
        let getting = Box::pin(sources.get(node, attempt, 0..BLOCK, CacheRead::checksums_grant));
        cluster.clock.timeout(CHECKSUMS_TIMEOUT, getting)
    };
    let blocks = join_all(nodes.into_iter().map(ask)).await;
    let encoded = blocks.iter().flatten().flatten().flat_map(|block| block.as_chunks().0);
    encoded.copied().map(u64::from_be_bytes).collect()
}

fn no_source(plane: &DataPlane) -> Failure {
    Failure::new(plane.me(), Kind::NotFound, ErrorCode::NoSource, "the chunk has no replica and too few fragments")
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Replicas,
    Fragments,
    Tier,
}

/// Reads a range of a chunk in order. Buffers at most one row (P10).
pub(super) struct ChunkStream {
    pub(super) sources: Sources,
    /// In the order in which they are tried.
    forms: Vec<Form>,
    stripe: Option<StripeReader>,
    buffered: VecDeque<Bytes>,
    /// The bytes that follow the buffered ones. It may be replaced while nothing is buffered.
    pub(super) unread: Range<u64>,
    /// Up to this offset, the chunk is read block by block.
    damaged_until: u64,
}

impl ChunkStream {
    pub(super) fn new(sources: Sources) -> Self {
        let doubtful = (0..).zip(&sources.fragments).filter(|(_, copies)| !copies.iter().any(is_reliable));
        let stripe = sources.layout.map(|layout| StripeReader {
            layout,
            avoided: doubtful.map(|(number, _)| number).collect(),
            patience: if sources.principal == Principal::NOBODY { BACKGROUND_PATIENCE } else { USER_PATIENCE },
            clock: sources.cluster.clock.clone(),
        });
        let mut forms = vec![Form::Fragments, Form::Replicas];
        if sources.whole.iter().any(is_reliable) {
            forms.reverse();
        }
        forms.extend(sources.is_in_tier.then_some(Form::Tier));
        let unread = 0..sources.described.chunk.length;
        Self { sources, forms, stripe, buffered: VecDeque::new(), unread, damaged_until: 0 }
    }

    /// Rules out decoding, if the chunk has a reliable replica. Returns whether it has.
    pub(super) fn restrict_to_replicas(&mut self) -> bool {
        let has_replica = self.forms.first() == Some(&Form::Replicas);
        self.forms.retain(|form| !has_replica || *form == Form::Replicas);
        has_replica
    }

    pub(super) fn buffered_bytes(&self) -> u64 {
        self.buffered.iter().map(|piece| piece.len() as u64).sum()
    }

    /// Returns the next `length` bytes, or the rest of the range. After an error, the bytes before it stay buffered.
    pub(super) async fn take(&mut self, length: u64) -> Result<Bytes, Failure> {
        while self.buffered_bytes() < length && !self.unread.is_empty() {
            match Box::pin(self.read_more()).await {
                Err(failure) if failure.kind == Kind::Corrupt && self.damaged_until <= self.unread.start => {
                    self.damaged_until = self.unread.start + CELL_BYTES_MAX;
                }
                outcome => outcome?,
            }
        }
        let (mut pieces, mut left) = (Vec::new(), length as usize);
        while let Some(front) = self.buffered.front_mut().filter(|_| left > 0) {
            let piece = front.split_to(left.min(front.len()));
            left -= piece.len();
            pieces.push(piece);
            self.buffered.pop_front_if(|front| front.is_empty());
        }
        Ok(if pieces.len() == 1 { pieces.swap_remove(0) } else { pieces.concat().into() })
    }

    async fn read_more(&mut self) -> Result<(), Failure> {
        let (range, sources, mut failures) = (self.next_range(), &self.sources, Vec::new());
        let (attempt, frame) =
            (sources.described.chunk.attempt, range.start..range.end.min(range.start + CELL_BYTES_MAX));
        let listed = |read: Result<Bytes, Failure>| read.map(|bytes| vec![bytes]).map_err(|failure| vec![failure]);
        for form in &self.forms {
            let read = match (form, &mut self.stripe) {
                (Form::Replicas, _) => listed(sources.read_any(attempt, &sources.whole, frame.clone()).await),
                (Form::Fragments, None) => continue,
                (Form::Fragments, Some(stripe)) => {
                    stripe.read(range.clone(), |number, part| sources.read_fragment(number, part)).await
                }
                (Form::Tier, _) => {
                    listed(sources.get(sources.plane.me(), attempt, frame.clone(), CacheRead::tier_grant).await)
                }
            };
            match read {
                Ok(pieces) => {
                    self.unread.start += pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
                    self.buffered.extend(pieces);
                    return Ok(());
                }
                Err(more) => failures.extend(more),
            }
        }
        Err(sources.summarize(failures))
    }

    /// Near damage, the range lies within one block of a replica and within one block of a fragment.
    fn next_range(&self) -> Range<u64> {
        let Range { start, end } = self.unread;
        if start >= self.damaged_until {
            return start..end;
        }
        let in_fragment = self.sources.layout.map_or(BLOCK, |layout| {
            let row = layout.row_at(start);
            let in_cell = (start - row.in_chunk.start) % row.cell_bytes();
            (row.cell_bytes() - in_cell).min(BLOCK - in_cell % BLOCK)
        });
        start..end.min(start + in_fragment.min(BLOCK - start % BLOCK))
    }
}
