//! Reads objects back, and compares their records with the digests of the chunks.
//!
//! Invariant (P6): a record counts as damaged only if the S3 server has answered. A failed request changes nothing.
//! An archived object is neither intact nor damaged.

use std::sync::Arc;

use common::ids::AttemptId;
use proto::cluster_log::v1::reply::Reply;
use proto::error::RpcError;
use proto::tier_log::v1::{self as log, step::Step};
use rusqlite::Connection;
use tier::Error;
use tier::body::Body;
use tier::deletion::Retained;
use tier::object::{Header, Record, RecordReader};

use super::node::{ChunkDescriptor, Tier, Tiering};
use crate::cluster::store::tiering::{chunks, objects};
use crate::cluster::{Cluster, Leadership};

/// The context of one round of a tier's worker.
pub(super) struct Round<'a> {
    pub(super) tiering: &'a Tiering,
    pub(super) leadership: &'a Leadership,
    pub(super) tier: Arc<Tier>,
    /// Whether the tier must not be changed, because nobody has taken it over since a rebuild.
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

    pub(super) async fn commit(&self, step: Step) -> Result<Reply, RpcError> {
        self.cluster().commit_tier_step(self.leadership, step).await
    }

    /// Deletes the object `number` from the S3 bucket.
    pub(super) async fn delete(&self, number: u64) -> Result<(), Error> {
        let retained = Box::pin(self.tier.buckets.primary.delete(&self.tier.object_name(number))).await?;
        self.record_retained(retained);
        self.set_archived(number, false);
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

    /// Reads the object `number` and verifies the records in `expected`, which must be sorted by position.
    pub(super) async fn read_back(
        &self,
        number: u64,
        is_encrypted: bool,
        expected: &[ExpectedRecord],
    ) -> Result<(Condition, log::Verified), Error> {
        let bucket = &self.tier.buckets.primary;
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
        Ok((condition, log::Verified { object: number, records, drop_delay_millis }))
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

    /// Verifies an object that the cluster's tables list, and commits the result if it changes anything.
    pub(super) async fn verify_stored(&self, number: u64) -> Result<Condition, RpcError> {
        let query = move |tables: &Connection| {
            let rows = chunks::in_object(tables, number)?;
            let expected = describe(tables, rows.iter().map(|row| (row.attempt, row.position)))?;
            Ok((objects::find(tables, number)?, rows, expected))
        };
        let (Some(object), rows, expected) = self.cluster().scan_local(query).await? else {
            return Ok(Condition::Intact);
        };
        let (condition, verified) = match Box::pin(self.read_back(number, object.encrypted, &expected)).await {
            Err(Error::Archived(_)) => {
                self.set_archived(number, true);
                return Ok(Condition::Archived);
            }
            outcome => outcome?,
        };
        self.set_archived(number, false);
        let now = self.cluster().group.now();
        let changes = |row: &chunks::TierChunk| row.damaged || !row.moved && row.move_at.is_some_and(|at| at <= now);
        if condition != Condition::Intact || rows.iter().any(changes) {
            common::fail::point("tier.reverified");
            self.commit(Step::Verified(verified)).await?;
        }
        if condition != Condition::Intact {
            let object = self.tier.object_name(number);
            tracing::error!(tier = self.tier.definition.name, object, ?condition, "an object has failed verification");
            self.leadership.repairs.changed.notify_one();
        }
        Ok(condition)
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
        let verified = Some(Box::pin(self.read_back(number, encrypted, &expected)).await?.1);
        self.commit(Step::EndObject(log::EndObject { tier_id: self.tier.definition.id, bytes, encrypted, verified }))
            .await?;
        self.leadership.repairs.changed.notify_one();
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
