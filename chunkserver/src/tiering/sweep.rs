//! The last part of an audit: deletes the versions that a versioned S3 bucket still keeps of deleted objects. They
//! remain if Object Lock or a missing permission prevented their deletion.
//!
//! Invariant (P6): a version is deleted only if this cluster has committed the deletion of its object. If someone else
//! has deleted the object, the version may be the last copy of its chunks.

use common::time::Instant;
use futures::{StreamExt, TryStreamExt, stream};
use proto::error::RpcError;
use rusqlite::Connection;
use s3_client::object::object_number;

use super::verify::Round;
use crate::cluster::store::tiering::objects::{self, StrayReason};

pub(super) struct Sweep {
    /// When the audit began.
    since: Instant,
    /// Where the listing continues.
    after: String,
}

impl Sweep {
    pub(super) const fn new(since: Instant) -> Self {
        Self { since, after: String::new() }
    }

    /// Handles the next page. Returns whether there are more pages.
    pub(super) async fn step(&mut self, round: &Round<'_>) -> Result<bool, RpcError> {
        let (cluster, tier) = (round.cluster(), &round.tier);
        if !round.may_destroy().await? {
            return Ok(false);
        }
        let page = tier.buckets.primary.list_hidden(&tier.directory, &self.after).await?;
        round.record_retained(page.retained);
        let hidden = Vec::from_iter(page.names.iter().filter_map(|name| object_number(name)));
        let query = move |tables: &Connection| {
            let mut deleted = Vec::new();
            for number in hidden {
                let is_deleted = objects::classify_stray(tables, number)? == Some(StrayReason::Deleted);
                deleted.extend(is_deleted.then_some(number));
            }
            Ok(deleted)
        };
        let delete = |number: u64| async move {
            let outcome = tier.buckets.primary.delete_versions(&tier.object_name(number)).await;
            outcome.map(|retained| round.record_retained(retained))
        };
        let deletions = stream::iter(cluster.scan_local(query).await?).map(delete);
        deletions.buffer_unordered(round.transfers_max()).try_collect::<()>().await?;
        let Some(next) = page.next else {
            // The audit has retried every deletion, so a warning from before the audit is outdated.
            let is_current = |id: u64, at: Instant| id != tier.definition.id || at >= self.since;
            round.leadership.tiers.lock().retained.retain(|id, (at, _)| is_current(*id, *at));
            return Ok(false);
        };
        self.after = next;
        Ok(true)
    }
}
