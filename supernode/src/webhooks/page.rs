//! Reads the next changes that wait for a webhook in one bucket.

use common::ids::BucketId;
use proto::changes::v1::change::Cause;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use super::core::event::{self, Event};
use super::core::message::BucketNames;
use crate::model::access::user;
use crate::model::buckets::bucket;
use crate::model::changes::feed::{self, Recorded};
use crate::model::webhooks::subscription::{self, Subscription};
use crate::model::webhooks::webhook::{self, Webhook};

/// The changes in one page, unless a batch is larger.
const PAGE_CHANGES: u32 = 256;

pub(super) struct Page {
    pub(super) bucket: BucketNames,
    subscription: Subscription,
    changes: Vec<Recorded>,
    /// The feed has dropped changes between the position and this page.
    follows_gap: bool,
    /// The position after this page.
    pub(super) end: u64,
    pub(super) is_last: bool,
}

impl Page {
    /// `None` if nothing waits, or if `webhook` is paused or no longer the stored row.
    pub(super) fn read(tables: &Connection, webhook: &Webhook, id: BucketId) -> rusqlite::Result<Option<Self>> {
        if webhook::by_name(tables, &webhook.name)?.as_ref() != Some(webhook) || webhook.is_paused(tables)? {
            return Ok(None);
        }
        let Some(subscription) = subscription::find(tables, &webhook.name, id)? else { return Ok(None) };
        let position = subscription.position;
        let Some(feed) = feed::of_bucket(tables, id)?.filter(|feed| feed.head > position) else { return Ok(None) };
        let Some(bucket) = bucket::by_id(tables, id)? else { return Ok(None) };
        let owner = user::by_id(tables, bucket.owner)?.map(|owner| owner.name).unwrap_or_default();
        let limit = PAGE_CHANGES.max(webhook.target.0.batch_records);
        let changes = feed::read_after(tables, &feed, position, limit)?;
        let end = changes.last().map_or(feed.head, |last| last.sequence);
        Ok(Some(Self {
            bucket: BucketNames { name: bucket.name, owner },
            subscription,
            changes,
            follows_gap: position < feed.floor,
            end,
            is_last: end >= feed.head,
        }))
    }

    pub(super) fn events(&self) -> Vec<Event<'_>> {
        let changes = self.changes.iter();
        changes.flat_map(|it| event::select(it.sequence, &it.change, self.subscription.rules_at(it.sequence))).collect()
    }

    pub(super) fn has_edits(&self) -> bool {
        self.changes.iter().any(|recorded| recorded.change.cause() == Cause::Edit)
    }

    /// The command that moves the position to `to`; `None` if it is there already.
    pub(super) fn advance(&self, to: u64) -> Option<log::AdvanceWebhook> {
        (to > self.subscription.position).then(|| log::AdvanceWebhook {
            webhook: self.subscription.webhook.clone(),
            bucket_id: self.subscription.bucket.get(),
            from: self.subscription.position,
            to,
            missed: self.follows_gap,
        })
    }
}
