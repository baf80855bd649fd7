//! Finds the objects that a tier's replica bucket lacks, and verifies them once the provider has copied them.
//!
//! Invariant (P6): a chunk is moved only by a verification that has read it from both buckets (`verify.rs`).

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use proto::error::RpcError;
use s3_client::bucket::Bucket;
use s3_client::object::{file_name, object_number};

use super::verify::{Condition, Round};
use crate::cluster::store::tiering::objects::ObjectRow;

/// Limit on the objects of one step.
const CHECKS_MAX: usize = 64;

/// Checks the objects that are expected in the replica bucket. Returns whether more checks are due.
pub(super) async fn check_arrivals(round: &Round<'_>) -> Result<bool, RpcError> {
    let id = round.tier.definition.id;
    if round.tier.buckets.replica.is_none() {
        round.leadership.tiers.lock().unreplicated.remove(&id);
    }
    let Some(replica) = round.reachable_replica() else { return Ok(false) };
    let now = round.cluster().clock.now();
    let due = round.leadership.tiers.lock().unreplicated.entry(id).or_default().due(now, CHECKS_MAX);
    let has_more = due.len() == CHECKS_MAX;
    let checks = stream::iter(due).map(|number| check(round, replica, number));
    checks.buffer_unordered(round.transfers_max()).try_collect::<()>().await?;
    Ok(has_more)
}

async fn check(round: &Round<'_>, replica: &Bucket, number: u64) -> Result<(), RpcError> {
    let has_arrived = matches!(replica.modified(&round.tier.object_name(number)).await, Ok(Some(_)));
    // The verification of an archived object stops before it reads the replica bucket.
    if !has_arrived || round.verify_stored(number).await? == Condition::Archived {
        round.record_replica(number, Condition::Missing);
    }
    Ok(())
}

/// Schedules a check of each of `rows` that the replica bucket does not list with the right size. `rows` are in order,
/// and follow the number `after`.
pub(super) async fn compare(round: &Round<'_>, rows: &[ObjectRow], after: u64) {
    let Some((replica, last)) = round.reachable_replica().zip(rows.last()) else { return };
    let mut unseen: BTreeMap<u64, u64> = rows.iter().map(|row| (row.number, row.bytes)).collect();
    let mut listing = replica.list(&round.tier.directory, &file_name(after));
    while let Some(listed) = listing.next().await {
        // The probe reports a bucket that cannot be listed.
        let Ok((name, size)) = listed else { return };
        let Some(number) = object_number(&name) else { continue };
        if unseen.get(&number) == Some(&size) {
            unseen.remove(&number);
        }
        if number >= last.number {
            break;
        }
    }
    unseen.into_keys().for_each(|number| round.expect_in_replica(number));
}
