//! Decides which writers must purge trash for the disks.
//!
//! Invariant (P6): nothing is purged unless every node has reported its disks or is declared dead. Otherwise the room
//! is only a guess. For a bucket with a place, only the clusters of that place count, and nothing is purged while its
//! trash may still be in others.

use common::ids::ClusterId;
use common::time::{ClusterTime, Instant};
use parking_lot::Mutex;
use rusqlite::Connection;

use super::claims::{self, Claim, Reported};
use crate::context::Context;
use crate::context::memory::cluster_reports::ClusterReports;
use crate::context::memory::refused_writes::RefusedWrites;
use crate::core::placement::{FILE_BYTES_MIN, Policy};
use crate::core::pressure::{Pressure, Refused, Verdict};
use crate::core::quota::Usage;
use crate::core::room::{self, Room};
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::usage;
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::{arrival, cluster};
use crate::model::trash::purger::{Purger, Scope};

/// The leader's state at one moment.
pub(crate) struct Debts<'a> {
    pub(crate) tables: &'a Connection,
    pub(crate) reports: &'a ClusterReports,
    pub(crate) pressure: &'a Mutex<Pressure>,
    pub(crate) refused_writes: &'a RefusedWrites,
    pub(crate) policy: Policy,
    pub(crate) now: Instant,
    pub(crate) cluster_time: ClusterTime,
}

impl<'a> Debts<'a> {
    pub(super) fn of(context: &'a Context, tables: &'a Connection) -> Self {
        Self {
            tables,
            reports: &context.reports,
            pressure: &context.pressure,
            refused_writes: &context.refused_writes,
            policy: context.policy(),
            now: context.clock.now(),
            cluster_time: context.now(),
        }
    }

    /// Records what the clusters have reported about uploads.
    pub(crate) fn record_uploads(&self, uploads: Vec<Reported>) -> rusqlite::Result<()> {
        for Claim { bucket, scope, redundancy, report, ended } in claims::find(self.tables, uploads)? {
            if report.stored_bytes > 0 {
                let allowed = AllowedClusters::of(self.tables, bucket.id)?;
                let clusters = self.clusters(&allowed)?;
                let room = self
                    .reports
                    .measure(&allowed, &clusters, self.policy, |all| Room::of(all, redundancy, self.policy));
                let writers = claims::writers(&bucket, &scope);
                let debt = self.pressure.lock().record_write(writers.clone(), report.stored_bytes, room, self.now);
                if debt > 0 && !arrival::is_complete(self.tables, bucket.id, &allowed)? {
                    self.pressure.lock().cancel_debt(&writers, debt);
                } else if let Some(ended) = ended {
                    // Reports are late, and a write must not purge what was deleted after it.
                    let purger =
                        Purger { tables: self.tables, now: self.cluster_time, bucket: bucket.id, scope: &scope };
                    let payable = purger.bytes_trashed_by(ended, debt)?;
                    self.pressure.lock().cancel_debt(&writers, debt.saturating_sub(payable));
                }
            }
            if report.is_refused {
                self.record_refusal(&bucket, &scope, FILE_BYTES_MIN)?;
            }
        }
        Ok(())
    }

    /// Orders a purge if that makes a refused write of `size_bytes` fit. Also returns the bucket's usage for this
    /// writer. Returns `None` if no cluster has reported its disks.
    pub(crate) fn record_refusal(
        &self,
        bucket: &Bucket,
        scope: &Scope,
        size_bytes: u64,
    ) -> rusqlite::Result<Option<(Verdict, Usage)>> {
        let Self { tables, policy, .. } = *self;
        let allowed = AllowedClusters::of(tables, bucket.id)?;
        let measure = |required| {
            self.reports.measure(&allowed, required, policy, |all| {
                (Room::for_one_file(all, policy), room::shortfall(all, size_bytes, policy))
            })
        };
        let clusters = self.clusters(&allowed)?;
        let known = measure(&clusters);
        let Some((room, shortfall_bytes)) = known.or_else(|| measure(&[])) else { return Ok(None) };
        let purger = Purger { tables, now: self.cluster_time, bucket: bucket.id, scope };
        let usage = purger.narrow(usage::of_bucket(tables, bucket)?, shortfall_bytes.unwrap_or(0))?;
        let may_purge = known.is_some() && arrival::is_complete(tables, bucket.id, &allowed)?;
        let purgeable_bytes = if may_purge { usage.purgeable } else { 0 };
        let write = Refused { size_bytes, shortfall_bytes, purgeable_bytes };
        let verdict = self.pressure.lock().record_refusal(claims::writers(bucket, scope), write, room, self.now);
        if verdict == Verdict::Full && *scope != Scope::Bucket {
            self.refused_writes.record(bucket.id, self.cluster_time);
        }
        Ok(Some((verdict, usage)))
    }

    fn clusters(&self, allowed: &AllowedClusters) -> rusqlite::Result<Vec<ClusterId>> {
        let active = cluster::all(self.tables)?.into_iter().filter(|cluster| !cluster.retired);
        Ok(active.map(|cluster| cluster.id).filter(|id| allowed.contains(*id)).collect())
    }
}
