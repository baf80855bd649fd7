//! Compares a tier's S3 bucket with the cluster's tables, one page at a time.
//!
//! A periodic audit lists the bucket, and reads an object only if the listing omits it or shows an unexpected size. An
//! audit that an administrator has ordered reads all objects. Both also handle objects that the tables do not list
//! ([`StrayReason`]), find archived objects, and end with a [`Sweep`].

use std::collections::BTreeMap;

use common::time::Instant;
use futures::{StreamExt, TryStreamExt, future, stream};
use proto::error::RpcError;
use proto::tier::v1::{Location, Verification};
use proto::tier_log::v1::{EndVerification, step::Step};
use rusqlite::Connection;
use s3_client::listing::ListedObject;
use s3_client::object::{file_name, object_number};

use super::node::Tier;
use super::sweep::Sweep;
use super::verify::{Condition, Round};
use super::{recovery, replica_bucket};
use crate::cluster::Cluster;
use crate::cluster::store::tiering::objects::{self, ObjectRow, StrayReason};

/// Limits on the objects per step: `LISTED_MAX` for a periodic audit, and `READ_MAX` for an audit that reads all
/// objects.
const LISTED_MAX: u32 = 1000;
const READ_MAX: u32 = 64;
/// How long an S3 server may keep working on a request that its client has abandoned, as a multiple of the request
/// timeout.
const LATE_WRITE_TIMEOUTS: u32 = 2;

/// The audit state of one tier. In the default state an audit is due at once, so each new leader begins with an audit.
#[derive(Default)]
pub(super) struct Audit {
    pass: Option<Pass>,
    sweep: Option<Sweep>,
    next_due: Instant,
    /// The tier's location in the last step, and whether its bucket was known to be versioned.
    bucket: (Option<Location>, bool),
    /// The time after which the S3 server is no longer expected to complete an abandoned upload.
    late_write: Option<Instant>,
    /// The number of [unexamined](recovery) objects in the last complete pass.
    pub(super) unexamined: u64,
}

#[derive(Clone, Copy, Default)]
struct Pass {
    began: Instant,
    /// The last object that was compared.
    after: u64,
    unexamined: u64,
    /// Present if the audit was ordered by an administrator.
    result: Option<Verification>,
}

impl Audit {
    /// Schedules an audit, because S3 may complete an abandoned upload after the object was deleted.
    pub(super) fn expect_late_write(&mut self, cluster: &Cluster) {
        self.late_write = Some(cluster.clock.now() + LATE_WRITE_TIMEOUTS * cluster.config.tier.timeout.get());
    }

    /// Makes an audit due if the location or the credentials have changed, or the bucket turns out to be versioned.
    fn observe_bucket(&mut self, tier: &Tier) {
        let (location, is_versioned) = (&tier.definition.location, tier.buckets.primary.has_seen_versions());
        if self.bucket.0 != *location || is_versioned && !self.bucket.1 {
            (self.bucket, self.next_due) = ((location.clone(), is_versioned), Instant::default());
        }
    }

    /// Compares the next page, if an audit is due. Returns whether there are more pages.
    pub(super) async fn step(&mut self, round: &Round<'_>) -> Result<bool, RpcError> {
        let (cluster, tier_id, order) = (round.cluster(), round.tier.definition.id, round.tier.definition.verify_order);
        let finished = cluster.overview.current().await?.tiering.tier(tier_id).map(|tier| tier.verification.0.order);
        let running = self.pass.and_then(|pass| pass.result).map(|result| result.order);
        let now = cluster.clock.now();
        if self.pass.is_none() {
            self.observe_bucket(&round.tier);
        }
        let is_due = self.next_due <= now || !round.leadership.tiers.lock().audited.contains(&tier_id);
        if finished != Some(order) && running != Some(order) {
            let result = Some(Verification { order, ..Verification::default() });
            self.pass = Some(Pass { began: now, result, ..Pass::default() });
        } else if self.pass.is_none() && (self.late_write.take_if(|at| *at <= now).is_some() || is_due) {
            self.pass = Some(Pass { began: now, ..Pass::default() });
        }
        let Some(mut pass) = self.pass else {
            let Some(sweep) = &mut self.sweep else { return Ok(false) };
            let has_more = Box::pin(sweep.step(round)).await?;
            self.sweep.take_if(|_| !has_more);
            return Ok(has_more);
        };
        if compare_page(round, &mut pass).await? {
            self.pass = Some(pass);
            return Ok(true);
        }
        if pass.result.is_some() {
            round.commit(Step::EndVerification(EndVerification { tier_id, result: pass.result })).await?;
        }
        self.unexamined = pass.unexamined;
        round.leadership.tiers.lock().audited.insert(tier_id);
        (self.pass, self.next_due) = (None, now + cluster.config.tier.audit_period.get());
        self.sweep = Some(Sweep::new(pass.began));
        Ok(true)
    }
}

/// Advances `pass`. Returns whether there are more pages.
async fn compare_page(round: &Round<'_>, pass: &mut Pass) -> Result<bool, RpcError> {
    let (tier, after) = (&round.tier, pass.after);
    let (id, limit) = (tier.definition.id, if pass.result.is_some() { READ_MAX } else { LISTED_MAX });
    let own = |object: ListedObject| {
        future::ok(object_number(&object.name).filter(|number| *number > after).map(|number| (number, object)))
    };
    let listing = tier.buckets.primary.list_with_classes(&tier.directory, &file_name(after)).try_filter_map(own);
    let mut listed: BTreeMap<u64, ListedObject> = listing.take(limit as usize).try_collect().await?;
    let mut rows = round.cluster().scan_local(move |tables| objects::page(tables, id, after, limit)).await?;
    // The bucket's listing and the rows may each have been cut off at `limit`. Compare them only up to the lowest
    // object number at which either was cut off.
    let ends = [(listed.len(), listed.keys().last().copied()), (rows.len(), rows.last().map(|row| row.number))];
    let end = ends.into_iter().filter_map(|(count, last)| last.filter(|_| count == limit as usize)).min();
    listed.retain(|number, _| end.is_none_or(|end| *number <= end));
    rows.retain(|row| row.chunks > 0 && end.is_none_or(|end| row.number <= end));
    Box::pin(replica_bucket::compare(round, &rows, after)).await;

    let (listed_objects, reads_all) = (&listed, pass.result.is_some());
    let checks = stream::iter(rows).map(|row| check(round, row, listed_objects.get(&row.number), reads_all));
    let found: Vec<Condition> = checks.buffer_unordered(round.transfers_max()).try_collect().await?;
    handle_strays(round, listed.iter().map(|(number, object)| (*number, object.size)).collect()).await?;
    pass.unexamined += Box::pin(recovery::search(round, listed.into_keys().collect())).await?;
    if let Some(result) = &mut pass.result {
        let count = |condition| found.iter().filter(|it| **it == condition).count() as u64;
        result.objects += found.len() as u64;
        result.missing += count(Condition::Missing);
        result.damaged += count(Condition::Damaged);
    }
    pass.after = end.unwrap_or(after);
    Ok(end.is_some())
}

/// Compares the object of `row` with its entry in the listing, and reads it if necessary.
async fn check(
    round: &Round<'_>,
    row: ObjectRow,
    listed: Option<&ListedObject>,
    reads_all: bool,
) -> Result<Condition, RpcError> {
    let (tier, name) = (&round.tier, round.tier.object_name(row.number));
    if let Some(listed) = listed
        && Box::pin(tier.buckets.primary.is_archived(&name, listed.class)).await?
    {
        round.set_archived(row.number, true);
        return Ok(Condition::Archived);
    }
    let was_archived = round.leadership.tiers.lock().is_archived(tier.definition.id, row.number);
    if reads_all || was_archived || listed.is_none_or(|listed| listed.size != row.bytes) {
        return round.verify_stored(row.number).await;
    }
    Ok(Condition::Intact)
}

/// `listed` maps the numbers of objects to their sizes.
async fn handle_strays(round: &Round<'_>, listed: BTreeMap<u64, u64>) -> Result<(), RpcError> {
    let query = move |tables: &Connection| {
        let classify = |(number, size)| Ok(objects::classify_stray(tables, number)?.map(|stray| (number, size, stray)));
        listed.into_iter().filter_map(|object| classify(object).transpose()).collect::<rusqlite::Result<Vec<_>>>()
    };
    for (number, size, stray) in round.cluster().scan_local(query).await? {
        match stray {
            StrayReason::Lost => round.adopt(number, size).await?,
            StrayReason::Deleted if round.may_destroy().await? => round.delete(number).await?,
            StrayReason::Deleted | StrayReason::Foreign => {}
        }
    }
    Ok(())
}
