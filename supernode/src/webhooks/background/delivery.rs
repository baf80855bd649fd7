//! Posts the waiting events of one bucket to one webhook, in order.
//!
//! Invariant: the committed position passes an event only after the receiver has accepted it, or with a report that it
//! was missed. The next leader therefore repeats at most one round, and skips nothing.

use std::sync::Arc;
use std::time::Duration;

use common::ids::{BucketId, Epoch};
use common::retry::{Backoff, Schedule};
use common::time::Instant;
use proto::error::RpcError;
use proto::names_log::v1::command::Body as Command;

use super::endpoint::Endpoint;
use crate::context::Context;
use crate::model::webhooks::webhook::Webhook;
use crate::webhooks::core::event::{Event, Place};
use crate::webhooks::core::message;
use crate::webhooks::page::Page;

const RETRIES: Schedule =
    Schedule { first: Duration::from_millis(250), longest: Duration::from_secs(10), tries_max: u32::MAX };
/// A round starts no request after this time. It then commits, and releases its slot for other buckets.
const ROUND_TIME: Duration = Duration::from_secs(1);
/// The wait after an append or a write in place. Meanwhile, further edits of the file replace each other in the feed.
const EDIT_PAUSE: Duration = Duration::from_secs(1);
/// Shorter failures are not reported. A receiver may have closed an idle connection, for example.
const FAILURE_GRACE: Duration = Duration::from_secs(1);

enum Outcome {
    More,
    CaughtUp { pause: Duration },
    Failed,
}

pub(super) struct Delivery {
    context: Arc<Context>,
    epoch: Epoch,
    webhook: Arc<Webhook>,
    endpoint: Arc<Endpoint>,
    bucket: BucketId,
    /// The last accepted event. Unlike the position, it can lie between the two events of a move.
    accepted: Place,
    backoff: Backoff,
    failing_since: Option<Instant>,
}

impl Delivery {
    pub(super) fn new(
        context: Arc<Context>,
        epoch: Epoch,
        webhook: Arc<Webhook>,
        endpoint: Arc<Endpoint>,
        bucket: BucketId,
    ) -> Self {
        let backoff = RETRIES.start();
        Self { context, epoch, webhook, endpoint, bucket, accepted: Place::default(), backoff, failing_since: None }
    }

    /// Returns when the webhook has caught up.
    pub(super) async fn run(mut self) {
        loop {
            match self.round().await {
                Ok(Outcome::More) => continue,
                Ok(Outcome::CaughtUp { pause }) => {
                    self.clear_failure();
                    return self.context.clock.sleep(pause).await;
                }
                Ok(Outcome::Failed) => {}
                Err(error) => tracing::debug!(webhook = self.webhook.name, %error, "a delivery waits for the group"),
            }
            let wait = self.backoff.next(&self.context.random, Duration::ZERO).unwrap_or(RETRIES.longest);
            self.context.clock.sleep(wait).await;
        }
    }

    async fn round(&mut self) -> Result<Outcome, RpcError> {
        let endpoint = Arc::clone(&self.endpoint);
        let _slot = endpoint.slots.acquire().await;
        let webhook = Arc::clone(&self.webhook);
        let bucket = self.bucket;
        // Linearizable, so that a leader without a quorum starts no round (P7).
        let Some(page) = self.context.read(move |tables| Ok(Page::read(tables, &webhook, bucket)?)).await? else {
            return Ok(Outcome::CaughtUp { pause: Duration::ZERO });
        };
        let mut events = page.events();
        events.retain(|event| event.place > self.accepted);
        let outcome = self.post_events(&page, &events).await;
        let waiting = events.iter().find(|event| event.place > self.accepted);
        if let Some(command) = page.advance(waiting.map_or(page.end, |event| event.place.sequence - 1)) {
            if command.missed {
                tracing::warn!(webhook = command.webhook, bucket = page.bucket.name, "a webhook has missed events");
            }
            self.context.propose_in(self.epoch, Command::AdvanceWebhook(command)).await?;
        }
        Ok(outcome)
    }

    async fn post_events(&mut self, page: &Page, events: &[Event<'_>]) -> Outcome {
        let clock = self.context.clock.clone();
        let begun = clock.now();
        for batch in events.chunks(self.endpoint.target.batch_records as usize) {
            let sent = clock.now();
            if sent.since(begun) > ROUND_TIME {
                return Outcome::More;
            }
            if let Err(reason) = self.endpoint.post(message::encode(&page.bucket, batch), clock.wall()).await {
                self.record_failure(sent, format!("{reason} (bucket {})", page.bucket.name));
                return Outcome::Failed;
            }
            self.accepted = batch.last().map_or(self.accepted, |event| event.place);
            self.context.metrics.webhook_events.with_label_values(&[&self.webhook.name]).inc_by(batch.len() as u64);
            self.clear_failure();
        }
        let pause = if page.has_edits() { EDIT_PAUSE } else { Duration::ZERO };
        if page.is_last { Outcome::CaughtUp { pause } } else { Outcome::More }
    }

    fn record_failure(&mut self, sent: Instant, problem: String) {
        self.context.metrics.webhook_failures.with_label_values(&[&self.webhook.name]).inc();
        if self.context.clock.now().since(*self.failing_since.get_or_insert(sent)) < FAILURE_GRACE {
            return;
        }
        let mut problems = self.endpoint.problems.lock();
        if problems.is_empty() {
            tracing::warn!(webhook = self.webhook.name, problem, "deliveries to a webhook fail");
        }
        problems.insert(self.bucket, problem);
    }

    fn clear_failure(&mut self) {
        self.backoff.reset();
        self.failing_since = None;
        let mut problems = self.endpoint.problems.lock();
        if problems.remove(&self.bucket).is_some() && problems.is_empty() {
            tracing::info!(webhook = self.webhook.name, "deliveries to a webhook no longer fail");
        }
    }
}
