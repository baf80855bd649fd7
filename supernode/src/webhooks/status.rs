//! The status of the webhooks. Only `problem` comes from the leader's memory, so the rest survives elections.

use common::time::ClusterTime;
use proto::error::RpcError;
use proto::webhooks::v1::WebhookStatus;
use rusqlite::Connection;

use super::core::target::shown_url;
use crate::context::Context;
use crate::model::buckets::bucket;
use crate::model::changes::feed;
use crate::model::webhooks::subscription;
use crate::model::webhooks::webhook::{self, Webhook};

/// Reads the local tables.
pub(crate) async fn read(context: &Context) -> Result<Vec<WebhookStatus>, RpcError> {
    let now = context.now();
    let mut all = context.read_local(move |tables| Ok(of_tables(tables, now)?)).await?;
    let published = context.webhooks.lock();
    // A delivery notices a discarded backlog only at its next attempt.
    for status in all.iter_mut().filter(|status| status.lag_millis > 0) {
        if let Some(known) = published.iter().find(|known| known.name == status.name && known.url == status.url) {
            status.problem.clone_from(&known.problem);
        }
    }
    Ok(all)
}

pub(super) fn of_tables(tables: &Connection, now: ClusterTime) -> rusqlite::Result<Vec<WebhookStatus>> {
    webhook::all(tables)?.iter().map(|webhook| describe(tables, webhook, now)).collect()
}

fn describe(tables: &Connection, webhook: &Webhook, now: ClusterTime) -> rusqlite::Result<WebhookStatus> {
    let target = &webhook.target.0;
    let mut status = WebhookStatus {
        name: webhook.name.clone(),
        url: shown_url(&target.url),
        has_auth_token: !target.auth_token.is_empty(),
        has_ca: !target.ca_pem.is_empty(),
        batch_records: target.batch_records,
        timeout_millis: target.timeout_millis,
        paused: webhook.is_paused(tables)?,
        ..WebhookStatus::default()
    };
    for subscription in subscription::of_webhook(tables, &webhook.name)? {
        let Some(bucket) = bucket::by_id(tables, subscription.bucket)? else { continue };
        let Some(feed) = feed::of_bucket(tables, bucket.id)? else { continue };
        if subscription.position < feed.head
            && let Some(oldest) = feed::read_after(tables, &feed, subscription.position, 1)?.first()
        {
            status.lag_millis = status.lag_millis.max(now.as_millis().saturating_sub(oldest.at.as_millis())).max(1);
        }
        // Unless the webhook is paused, a running delivery may have read the dropped changes in time.
        if subscription.missed || (status.paused && subscription.position < feed.floor) {
            status.missed_buckets.push(bucket.name.clone());
        }
        status.buckets.push(bucket.name);
    }
    status.buckets.sort();
    status.missed_buckets.sort();
    Ok(status)
}
