//! Starts a delivery for each bucket in which a webhook is behind, and publishes the status for the metrics.
//!
//! Invariants: at most one delivery runs for a bucket and a webhook. It is cancelled when the epoch ends or the webhook
//! changes. Writes never wait for any of this, and webhooks share no slot.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{BucketId, Epoch};
use common::task;
use common::time::Instant;
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;
use tokio::task::{AbortHandle, JoinSet};

use super::delivery::Delivery;
use super::endpoint::Endpoint;
use crate::context::Context;
use crate::model::webhooks::subscription;
use crate::model::webhooks::webhook::{self, Webhook};
use crate::webhooks::status;

/// Also limits the commits for a receiver that keeps up.
const PERIOD: Duration = Duration::from_millis(100);
const PERIOD_WITHOUT_WEBHOOKS: Duration = Duration::from_secs(1);
const STATUS_PERIOD: Duration = Duration::from_millis(500);

pub(crate) async fn run(context: Arc<Context>) {
    let mut pace = context.periodic_loop("webhooks", PERIOD_WITHOUT_WEBHOOKS);
    loop {
        let Ok(Some(epoch)) = context.group.watch().wait_for(|it| it.epoch.is_some()).await.map(|it| it.epoch) else {
            return;
        };
        let mut scheduler = Scheduler { epoch, workers: Vec::new(), status_due: context.clock.now() };
        let mut examined = None;
        loop {
            let revision = Some(context.group.revision());
            let outcome = scheduler.step(&context, examined != revision).await;
            examined = revision.filter(|_| outcome.is_ok());
            pace.set_period(if scheduler.workers.is_empty() { PERIOD_WITHOUT_WEBHOOKS } else { PERIOD });
            pace.pause(outcome, pending()).await;
            if context.group.epoch() != Some(epoch) {
                break;
            }
        }
        context.webhooks.lock().clear();
    }
}

struct Scheduler {
    epoch: Epoch,
    workers: Vec<Worker>,
    status_due: Instant,
}

impl Scheduler {
    async fn step(&mut self, context: &Arc<Context>, have_tables_changed: bool) -> Result<Step, RpcError> {
        let finished: usize = self.workers.iter_mut().map(Worker::reap).sum();
        if have_tables_changed || finished > 0 {
            let backlogs = context.read_local(|tables| Ok(find_backlogs(tables)?)).await?;
            let mut earlier = std::mem::take(&mut self.workers);
            for Backlog { webhook, buckets } in backlogs {
                let known = earlier.iter().position(|worker| *worker.webhook == webhook);
                let mut worker = known.map_or_else(|| Worker::new(context, webhook), |at| earlier.swap_remove(at));
                worker.start(context, self.epoch, buckets);
                self.workers.push(worker);
            }
        }
        if context.clock.now() >= self.status_due {
            self.publish_status(context).await?;
            self.status_due = context.clock.now() + STATUS_PERIOD;
        }
        Ok(Step::Idle)
    }

    async fn publish_status(&self, context: &Context) -> Result<(), RpcError> {
        let mut all = if self.workers.is_empty() { Vec::new() } else { status::read(context).await? };
        for status in all.iter_mut().filter(|status| status.lag_millis > 0) {
            let worker = self.workers.iter().find(|worker| worker.webhook.name == status.name);
            status.problem = worker.and_then(Worker::problem).unwrap_or_default();
        }
        *context.webhooks.lock() = all;
        Ok(())
    }
}

/// The deliveries of one webhook. Dropping it cancels them.
struct Worker {
    webhook: Arc<Webhook>,
    /// An error if this build refuses settings that another one has accepted.
    endpoint: Result<Arc<Endpoint>, RpcError>,
    tasks: JoinSet<()>,
    running: BTreeMap<BucketId, AbortHandle>,
}

impl Worker {
    fn new(context: &Context, webhook: Webhook) -> Self {
        // Prometheus sees the first event as an increase only if the series has existed before.
        context.metrics.webhook_events.with_label_values(&[&webhook.name]);
        context.metrics.webhook_failures.with_label_values(&[&webhook.name]);
        let endpoint = Endpoint::open(&webhook.target.0, &context.clock).map(Arc::new);
        Self { webhook: Arc::new(webhook), endpoint, tasks: JoinSet::new(), running: BTreeMap::new() }
    }

    fn start(&mut self, context: &Arc<Context>, epoch: Epoch, buckets: Vec<BucketId>) {
        let Ok(endpoint) = &self.endpoint else { return };
        for bucket in buckets {
            self.running.entry(bucket).or_insert_with(|| {
                let webhook = Arc::clone(&self.webhook);
                self.tasks.spawn(task::boxed(
                    Delivery::new(Arc::clone(context), epoch, webhook, Arc::clone(endpoint), bucket).run(),
                ))
            });
        }
    }

    /// Forgets the finished deliveries, and returns their number.
    fn reap(&mut self) -> usize {
        while self.tasks.try_join_next().is_some() {}
        self.running.extract_if(.., |_, task| task.is_finished()).count()
    }

    fn problem(&self) -> Option<String> {
        match &self.endpoint {
            Ok(endpoint) => endpoint.problems.lock().values().next().cloned(),
            Err(error) => Some(error.message.clone()),
        }
    }
}

struct Backlog {
    webhook: Webhook,
    buckets: Vec<BucketId>,
}

fn find_backlogs(tables: &Connection) -> rusqlite::Result<Vec<Backlog>> {
    let mut backlogs = Vec::new();
    for webhook in webhook::all(tables)? {
        let buckets =
            if webhook.is_paused(tables)? { Vec::new() } else { subscription::behind(tables, &webhook.name)? };
        backlogs.push(Backlog { webhook, buckets });
    }
    Ok(backlogs)
}
