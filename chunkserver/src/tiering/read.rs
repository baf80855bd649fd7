//! Fetches chunks from a tier for the read cache.
//!
//! Invariant (P3, P5): only verified blocks are returned. After a failure, the read continues from the same block in
//! the replica bucket.

use std::ops::Range;
use std::sync::Arc;

use chunkstore::reader::Part;
use common::error::Kind;
use common::ids::AttemptId;
use futures::future::BoxFuture;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::grant::Grant;
use proto::bulk::message::Failure;
use proto::error::{ErrorCode, RpcError};
use proto::ticket::Principal;
use proto::tier::v1::Definition;
use rusqlite::Connection;
use s3_client::body::Body;
use s3_client::object::{Record, RecordReader};

use super::node::{ChunkDescriptor, Tier, Tiering};
use crate::cache::entry::ChunkInfo;
use crate::cache::read_through::{FrameReader, Origin, ReadThrough};
use crate::cluster::store::tiering::{chunks, objects, summary};
use crate::data_plane::read::cached::{CachedChunk, Remote, TieredChunks};

/// How long reads avoid an unavailable primary bucket, as a multiple of `tier.timeout`.
const AVOID_TIMEOUTS: u32 = 3;

impl TieredChunks for Tiering {
    fn open_granted(self: Arc<Self>, grant: Grant, place_revision: u64) -> Box<dyn CachedChunk> {
        Box::new(self.cache.get(TierOrigin { tiering: Arc::clone(&self), grant, place_revision }))
    }
}

impl CachedChunk for ReadThrough<TierOrigin> {
    fn remote(&self) -> Option<Remote> {
        self.is_miss().then_some(Remote::Tier)
    }

    fn next(&mut self, left: Range<u64>) -> BoxFuture<'_, Result<(Part, u64), Failure>> {
        let me = self.origin.tiering.cluster.node_id();
        Box::pin(async move {
            self.read(left).await.map_err(|error| Failure::new(me, error.kind, error.error_code(), error.message))
        })
    }
}

/// One chunk in a tier.
struct TierOrigin {
    tiering: Arc<Tiering>,
    grant: Grant,
    place_revision: u64,
}

/// Where a chunk's record is.
struct RecordLocation {
    tier: Arc<Tier>,
    object: objects::ObjectRow,
    record: Record,
}

type Rows = (ChunkDescriptor, Definition, objects::ObjectRow, u64);

fn find_rows(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<Option<Rows>> {
    let Some(row) = chunks::find_with_record(tables, attempt)? else { return Ok(None) };
    let found =
        (ChunkDescriptor::find(tables, attempt)?, summary::find(tables, row.tier)?, objects::find(tables, row.object)?);
    let (Some(chunk), Some(tier), Some(object)) = found else { return Ok(None) };
    Ok(Some((chunk, tier.definition.0, object, row.position)))
}

impl Origin for TierOrigin {
    type Found = RecordLocation;
    type Reader = TierReader;

    fn key(&self) -> (AttemptId, u32) {
        (self.grant.attempt, self.grant.index)
    }

    async fn find(&self) -> Result<(ChunkInfo, RecordLocation), RpcError> {
        let (cluster, attempt) = (&self.tiering.cluster, self.grant.attempt);
        let query = move |tables: &Connection| find_rows(tables, attempt);
        // This member may lag behind the one that issued the grant, and so may not have the rows yet.
        let rows = match cluster.read_local(query).await? {
            None => cluster.read(query).await?,
            rows => rows,
        };
        let (ChunkDescriptor { chunk, chunk_bytes }, definition, object, position) =
            rows.ok_or_else(|| RpcError::new(Kind::NotFound, ErrorCode::ChunkNotHere, "the chunk is not in a tier"))?;
        let record = Record { attempt, length: chunk.length, position };
        let info = ChunkInfo { key: attempt, chunk_bytes, length: chunk.length, digest: chunk.digest };
        Ok((info, RecordLocation { tier: self.tiering.open(&definition)?, object, record }))
    }

    fn reader(&self, found: RecordLocation, left: Range<u64>) -> Box<TierReader> {
        let is_avoided = self.tiering.cluster.clock.now() < *found.tier.avoid_primary_until.lock();
        let bucket = usize::from(is_avoided && found.tier.buckets.replica.is_some());
        Box::new(TierReader { tiering: Arc::clone(&self.tiering), found, left, bucket, stream: None })
    }

    /// Only a user's read of at least half the chunk is cached. A repair or a tier upload needs the chunk just once,
    /// and a short read does not justify fetching the whole chunk.
    fn is_worth_caching(&self, chunk: ChunkInfo, range: &Range<u64>) -> bool {
        self.grant.principal != Principal::NOBODY && 2 * (range.end - range.start) >= chunk.length
    }

    fn place_revision(&self) -> u64 {
        self.place_revision
    }
}

struct TierReader {
    tiering: Arc<Tiering>,
    found: RecordLocation,
    left: Range<u64>,
    /// The index of the bucket in use.
    bucket: usize,
    stream: Option<(RecordReader, Body)>,
}

impl FrameReader for TierReader {
    async fn read_frame(&mut self, frame: &mut Vec<u8>) -> Result<(), RpcError> {
        frame.clear();
        let (buckets, mut failures) = (self.found.tier.buckets.all().count(), Vec::new());
        while frame.len() < DATA_BYTES_MAX && !self.left.is_empty() {
            let Err(error) = self.read_block(frame).await else {
                failures.clear();
                continue;
            };
            self.report_failure(&error);
            (self.bucket, self.stream) = ((self.bucket + 1) % buckets, None);
            failures.push(error);
            if failures.len() == buckets {
                // Return the verified blocks first. The next call tries the failed block again.
                if !frame.is_empty() {
                    break;
                }
                // If any bucket was unavailable, report that error rather than corruption, because that bucket may
                // still hold an intact record.
                failures.sort_by_key(s3_client::Error::is_loss);
                return Err(failures.swap_remove(0).into());
            }
        }
        self.tiering.cluster.metrics.tier_read_bytes.inc_by(frame.len() as u64);
        Ok(())
    }
}

impl TierReader {
    /// Records a failed read from the bucket in use. For the primary bucket, asks the leader to verify the object.
    fn report_failure(&self, error: &s3_client::Error) {
        let (cluster, RecordLocation { tier, object, .. }) = (&self.tiering.cluster, &self.found);
        tracing::warn!(tier = tier.definition.name, bucket = self.bucket, %error, "cannot read a chunk");
        cluster.metrics.tier_read_failures.inc();
        if self.bucket == 0 {
            cluster.unreadable_objects.lock().add(&[object.number]);
            if !error.is_loss() {
                *tier.avoid_primary_until.lock() =
                    cluster.clock.now() + AVOID_TIMEOUTS * cluster.config.tier.timeout.get();
            }
        }
    }

    async fn read_block(&mut self, frame: &mut Vec<u8>) -> Result<(), s3_client::Error> {
        let RecordLocation { tier, object, record } = &self.found;
        let (reader, body) = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let bucket = tier.buckets.all().nth(self.bucket).unwrap_or(&tier.buckets.primary);
                let (name, key) = (tier.object_name(object.number), tier.key(object.encrypted));
                self.stream.insert(Box::pin(RecordReader::open(bucket, &name, *record, key, self.left.clone())).await?)
            }
        };
        let before = frame.len();
        reader.read_block(body, frame).await?;
        self.left.start += (frame.len() - before) as u64;
        Ok(())
    }
}
