//! Reads objects back, and compares their records with the digests of the chunks.
//!
//! Invariant (P6): a record counts as damaged only if the S3 server has answered. A failed request changes nothing.
//! An archived object is neither intact nor damaged.

use std::sync::Arc;
use std::time::Duration;

use common::ids::AttemptId;
use proto::cluster_log::v1::reply::Reply;
use proto::error::RpcError;
use proto::tier_log::v1::{self as log, step::Step};
use rusqlite::Connection;
use s3_client::Error;
use s3_client::body::Body;
use s3_client::bucket::Bucket;
use s3_client::contents::Labels;
use s3_client::deletion::Retained;
use s3_client::object::{Header, Record, RecordReader};

use super::node::{ChunkDescriptor, Tier, Tiering};
use super::ownership;
use crate::cluster::store::tiering::chunks;
use crate::cluster::store::tiering::objects::{self, ObjectRow};
use crate::cluster::tier_health::Activity;
use crate::cluster::{Cluster, Leadership};

/// How long the provider may take to copy an object to the replica bucket, as a multiple of `tier.period`.
const REPLICA_LAG_PERIODS: u32 = 720;

/// The context of one round of a tier's worker.
pub(super) struct Round<'a> {
    pub(super) tiering: &'a Tiering,
    pub(super) leadership: &'a Leadership,
    pub(super) tier: Arc<Tier>,
    /// Whether the tier must not be changed, because nobody has taken it over since a rebuild, or because another
    /// installation has.
    pub(super) is_read_only: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Condition {
    Intact,
    Missing,
    Damaged,
    Archived,
}

/// A chunk, and the position of its record.
pub(super) type ExpectedRecord = (ChunkDescriptor, u64);

impl Round<'_> {
    pub(super) fn cluster(&self) -> &Cluster {
        &self.tiering.cluster
    }

    pub(super) fn transfers_max(&self) -> usize {
        self.cluster().config.tier.transfers_max as usize
    }

    /// A verification drops replicas only if this installation still owns the tier, whose owner may delete the object.
    pub(super) async fn commit(&self, mut step: Step) -> Result<Reply, RpcError> {
        if let Step::Verified(verified) | Step::EndObject(log::EndObject { verified: Some(verified), .. }) = &mut step {
            verified.keeps_replicas |= self.is_owner().await != Ok(true);
        }
        self.cluster().commit_tier_step(self.leadership, step).await
    }

    /// Whether objects may be deleted, and replicas given up (P6).
    pub(super) async fn may_destroy(&self) -> Result<bool, RpcError> {
        Ok(!self.is_read_only && !self.cluster().overview.current().await?.tiering.is_held && self.is_owner().await?)
    }

    async fn is_owner(&self) -> Result<bool, Error> {
        Box::pin(ownership::check(self.cluster(), self.leadership, &self.tier)).await
    }

    /// The replica bucket, if there is one and it has passed its last probe.
    pub(super) fn reachable_replica(&self) -> Option<&Bucket> {
        let probe = (self.tier.definition.id, Activity::ReplicaProbe);
        self.tier.buckets.replica.as_ref().filter(|_| !self.leadership.tiers.lock().problems.contains_key(&probe))
    }

    /// Schedules a check of the object `number` in the replica bucket, if there is one.
    pub(super) fn expect_in_replica(&self, number: u64) {
        if self.tier.buckets.replica.is_some() {
            let now = self.cluster().clock.now();
            self.leadership.tiers.lock().unreplicated.entry(self.tier.definition.id).or_default().add(number, now);
        }
    }

    /// Records the condition of the object `number` in the replica bucket.
    pub(super) fn record_replica(&self, number: u64, condition: Condition) {
        let mut health = self.leadership.tiers.lock();
        let unreplicated = health.unreplicated.entry(self.tier.definition.id).or_default();
        let lag_max = match condition {
            Condition::Intact => return unreplicated.remove(number),
            Condition::Missing => REPLICA_LAG_PERIODS * self.cluster().config.tier.period.get(),
            Condition::Damaged | Condition::Archived => Duration::ZERO,
        };
        if unreplicated.record_failure(number, self.cluster().clock.now(), lag_max) {
            let object = self.tier.object_name(number);
            tracing::error!(
                tier = self.tier.definition.name,
                object,
                ?condition,
                "the replica bucket has no intact copy"
            );
        }
    }

    /// Deletes the object `number` from the S3 bucket, unless the tier was taken over since [`Round::may_destroy`].
    pub(super) async fn delete(&self, number: u64) -> Result<(), Error> {
        if !self.is_owner().await? {
            return Err(ownership::taken_over_error());
        }
        let retained = Box::pin(self.tier.buckets.primary.delete(&self.tier.object_name(number))).await?;
        self.record_retained(retained);
        self.leadership.tiers.lock().forget_object(self.tier.definition.id, number);
        Ok(())
    }

    pub(super) fn record_retained(&self, retained: Option<Retained>) {
        let Some(retained) = retained else { return };
        let (definition, now) = (&self.tier.definition, self.cluster().clock.now());
        if self.leadership.tiers.lock().retained.insert(definition.id, (now, retained)).is_none() {
            tracing::warn!(tier = definition.name, "{retained}");
        }
    }

    pub(super) fn set_archived(&self, number: u64, is_archived: bool) {
        self.leadership.tiers.lock().set_archived(self.tier.definition.id, number, is_archived);
    }

    /// Reads the object `number` and verifies the records in `expected`, which must be sorted by position. If the
    /// tier has a replica bucket, the result does not allow a move, because it covers only one bucket.
    pub(super) async fn read_back(
        &self,
        bucket: &Bucket,
        number: u64,
        is_encrypted: bool,
        expected: &[ExpectedRecord],
    ) -> Result<(Condition, log::Verified), Error> {
        let mut body = match bucket.get(&self.tier.object_name(number), None).await {
            // An S3 server also answers 404 if the whole bucket is missing, which may be only a configuration mistake.
            // Probe the bucket before treating the object as lost.
            Err(Error::Missing(_)) => bucket.probe().await.map(|()| None)?,
            body => Some(body?),
        };
        // A restored copy expires, so it must not replace any replica.
        if body.as_ref().is_some_and(|body| body.is_archived) {
            return Err(Error::Archived(self.tier.object_name(number)));
        }
        let mut records = Vec::new();
        for (described, position) in expected {
            let outcome = match &mut body {
                Some(body) => self.matches(body, is_encrypted, described, *position).await,
                None => Ok(false),
            };
            let damaged = matches!(outcome, Err(Error::Damaged(_))) || !outcome?;
            let attempt = described.chunk.attempt.to_bytes().to_vec().into();
            records.push(log::Record { attempt, position: *position, damaged });
        }
        let condition = match body {
            None => Condition::Missing,
            Some(_) if records.iter().any(|record| record.damaged) => Condition::Damaged,
            Some(_) => Condition::Intact,
        };
        let drop_delay_millis = self.cluster().config.timings.drop_delay.as_millis();
        let keeps_replicas = self.tier.buckets.replica.is_some();
        Ok((condition, log::Verified { object: number, records, drop_delay_millis, keeps_replicas }))
    }

    /// Whether the header and the labels of an object are intact. Only a recovery needs them.
    pub(super) async fn is_described(&self, bucket: &Bucket, number: u64, bytes: u64) -> Result<bool, Error> {
        Ok(self.tier.contents(bucket, number, bytes).await?.is_some_and(|it| it.labels != Labels::Unreadable))
    }

    /// Verifies an object in the replica bucket, if there is one. An unreadable object counts as missing, so that a
    /// failure of that bucket does not stop the work on the primary bucket.
    async fn verify_replica(&self, object: ObjectRow, expected: &[ExpectedRecord]) -> Condition {
        if self.tier.buckets.replica.is_none() {
            return Condition::Intact;
        }
        let name = self.tier.object_name(object.number);
        let read = async {
            let Some(bucket) = self.reachable_replica() else { return Ok(Condition::Missing) };
            match self.read_back(bucket, object.number, object.encrypted, expected).await?.0 {
                Condition::Intact if self.is_described(bucket, object.number, object.bytes).await? => {
                    Ok(Condition::Intact)
                }
                Condition::Missing => Err(Error::Missing(name)),
                _ => Ok(Condition::Damaged),
            }
        };
        let condition = Box::pin(read).await.unwrap_or_else(|error| {
            tracing::warn!(tier = self.tier.definition.name, %error, "cannot verify an object in the replica bucket");
            Condition::Missing
        });
        self.record_replica(object.number, condition);
        condition
    }

    async fn matches(
        &self,
        body: &mut Body,
        is_encrypted: bool,
        expected: &ChunkDescriptor,
        position: u64,
    ) -> Result<bool, Error> {
        let record = Record { attempt: expected.chunk.attempt, length: expected.chunk.length, position };
        let mut reader = RecordReader::begin(body, record, self.tier.key(is_encrypted)).await?;
        let (mut hasher, mut block) = (expected.hasher(), Vec::new());
        while reader.read_block(body, &mut block).await? {
            hasher.update(&block);
            block.clear();
        }
        Ok(hasher.finish() == expected.chunk.digest)
    }

    /// Verifies an object that the cluster's tables list, and commits the result if it changes anything. Returns its
    /// condition in the primary bucket or, if it is intact there, in the replica bucket.
    pub(super) async fn verify_stored(&self, number: u64) -> Result<Condition, RpcError> {
        let query = move |tables: &Connection| {
            let rows = chunks::in_object(tables, number)?;
            let expected = describe(tables, rows.iter().map(|row| (row.attempt, row.position)))?;
            Ok((objects::find(tables, number)?.filter(|object| object.chunks > 0), rows, expected))
        };
        let (Some(object), rows, expected) = self.cluster().scan_local(query).await? else {
            self.leadership.tiers.lock().forget_object(self.tier.definition.id, number);
            return Ok(Condition::Intact);
        };
        let primary = &self.tier.buckets.primary;
        let (mut condition, mut verified) =
            match Box::pin(self.read_back(primary, number, object.encrypted, &expected)).await {
                Err(Error::Archived(_)) => {
                    self.set_archived(number, true);
                    return Ok(Condition::Archived);
                }
                outcome => outcome?,
            };
        self.set_archived(number, false);
        if condition == Condition::Intact && !self.is_described(primary, number, object.bytes).await? {
            self.leadership.tiers.lock().rewrites.entry(object.tier).or_default().add(&[number]);
            condition = Condition::Damaged;
        }
        let in_replica = self.verify_replica(object, &expected).await;
        verified.keeps_replicas &= in_replica != Condition::Intact;
        let now = self.cluster().group.now();
        let changes = |row: &chunks::TierChunk| row.damaged || !row.moved && row.move_at.is_some_and(|at| at <= now);
        if condition != Condition::Intact || rows.iter().any(changes) {
            common::fail::point("tier.reverified");
            self.commit(Step::Verified(verified)).await?;
        }
        if condition != Condition::Intact {
            let object = self.tier.object_name(number);
            tracing::error!(tier = self.tier.definition.name, object, ?condition, "an object has failed verification");
            self.leadership.repairs.request_survey();
        }
        Ok(if condition == Condition::Intact { in_replica } else { condition })
    }

    /// Restores an object's row that was lost when the cluster was rebuilt. Records only those chunks of the object
    /// that still exist in the tables.
    pub(super) async fn adopt(&self, number: u64, bytes: u64) -> Result<(), RpcError> {
        let name = self.tier.object_name(number);
        let header = match async { Header::read(&mut self.tier.buckets.primary.get(&name, None).await?).await }.await {
            Err(error @ (Error::Missing(_) | Error::Damaged(_))) => {
                tracing::warn!(tier = self.tier.definition.name, %error, "ignoring an unknown object");
                return Ok(());
            }
            header => header?,
        };
        let (encrypted, records) = (header.is_encrypted, header.records);
        let query = move |tables: &Connection| describe(tables, records.iter().map(|it| (it.attempt, it.position)));
        let expected = self.cluster().scan_local(query).await?;
        let verified =
            Some(Box::pin(self.read_back(&self.tier.buckets.primary, number, encrypted, &expected)).await?.1);
        self.commit(Step::EndObject(log::EndObject { tier_id: self.tier.definition.id, bytes, encrypted, verified }))
            .await?;
        self.leadership.repairs.request_survey();
        Ok(())
    }
}

/// Looks up the chunk of each record, skipping chunks that no longer exist.
fn describe(
    tables: &Connection,
    records: impl Iterator<Item = (AttemptId, u64)>,
) -> rusqlite::Result<Vec<ExpectedRecord>> {
    let find = |(attempt, position)| Ok(ChunkDescriptor::find(tables, attempt)?.map(|chunk| (chunk, position)));
    records.filter_map(|record| find(record).transpose()).collect()
}
