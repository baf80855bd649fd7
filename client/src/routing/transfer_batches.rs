//! Batches four control calls (open, plan, seal and manifest) when small files are transferred concurrently.
//!
//! A batch is only a first attempt. All four calls are idempotent, so an item without a reply is repeated as a single
//! call, which retries, renews tickets and reports errors. This fallback also covers servers that do not support batch
//! calls.

use std::sync::Arc;
use std::time::Duration;

use common::task;
use futures::future::BoxFuture;
use prost::Message;
use proto::files::v1 as files;
use proto::names::v1 as names;
use tokio::sync::oneshot;

use super::request_queue::{Batcher, Overlap};
use super::{CallSpec, Cluster, Router};
use crate::error::Error;

/// How long calls are sent singly after a batch has failed.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

type Replies<Q> = Result<Vec<Option<<Q as Batched>::Reply>>, Error>;

/// A request type for which a batch RPC exists.
pub(crate) trait Batched: Message + Sized + 'static {
    /// The owner of the queue. The owner also determines which servers receive the batch.
    type Owner: Send + Sync;
    type Reply: Send;

    fn queue(owner: &Self::Owner) -> &Batcher<Self, Self::Reply>;

    fn send(router: &Router, owner: &Self::Owner, items: Vec<Self>) -> impl Future<Output = Replies<Self>> + Send;
}

impl Router {
    /// Counts a transfer as in progress until the returned guard is dropped.
    pub(crate) fn begin_transfer(&self) -> Arc<()> {
        Arc::clone(&self.queues.shared.transfers)
    }

    pub(crate) fn has_concurrent_transfers(&self) -> bool {
        Arc::strong_count(&self.queues.shared.transfers) > 2
    }

    /// Sends `item` in a batch if other transfers are in progress. `None` means that the caller must send it singly.
    pub(crate) fn try_batch<'a, Q: Batched>(
        self: &'a Arc<Self>,
        owner: &'a Arc<Q::Owner>,
        item: Q,
    ) -> BoxFuture<'a, Option<Q::Reply>> {
        Box::pin(async move {
            if !self.has_concurrent_transfers() {
                return None;
            }
            let (waiter, reply) = oneshot::channel();
            if Q::queue(owner).items.add(item, waiter, Overlap::WhenFull) {
                task::spawn(Arc::clone(self).send_batches::<Q>(Arc::clone(owner)));
            }
            reply.await.ok()?.ok()
        })
    }

    async fn send_batches<Q: Batched>(self: Arc<Self>, owner: Arc<Q::Owner>) {
        let (queue, clock) = (Q::queue(&owner), &self.settings.seams.clock);
        loop {
            // Yield, so that the transfers of the previous batch can queue their next items for this batch.
            tokio::task::yield_now().await;
            let Some((items, waiters)) = queue.items.next_request(Overlap::WhenFull) else { return };
            if clock.now() < *queue.paused_until.lock() {
                continue;
            }
            match Q::send(&self, &owner, items).await {
                Ok(replies) if replies.len() == waiters.len() => {
                    for (waiter, reply) in waiters.into_iter().zip(replies) {
                        // The caller may have given up.
                        let _ = reply.map(|reply| waiter.send(Ok(reply)).is_ok());
                    }
                }
                _ => *queue.paused_until.lock() = clock.now() + PAUSE_AFTER_FAILURE,
            }
        }
    }
}

/// Disables retries. The call still follows redirects to the leader. Its failure does not count against the retry
/// deadline that consecutive calls share.
fn without_retries(spec: CallSpec<'_>) -> CallSpec<'_> {
    CallSpec { give_up_after: Some(Duration::ZERO), of_group: false, ..spec }
}

impl Batched for names::OpenUploadRequest {
    type Owner = Router;
    type Reply = names::OpenUploadOutcome;

    fn queue(router: &Router) -> &Batcher<Self, Self::Reply> {
        &router.queues.shared.openings
    }

    async fn send(router: &Router, _: &Router, items: Vec<Self>) -> Replies<Self> {
        let spec = without_retries(CallSpec::leader("open upload", router.supernodes()));
        let reply = router.ask(spec, names::BatchOpenUploadRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(Some).collect())
    }
}

impl Batched for files::PlanChunksRequest {
    type Owner = Cluster;
    type Reply = files::PlanChunksReply;

    fn queue(cluster: &Cluster) -> &Batcher<Self, Self::Reply> {
        &cluster.plans
    }

    async fn send(router: &Router, cluster: &Cluster, items: Vec<Self>) -> Replies<Self> {
        let spec = without_retries(CallSpec::leader("plan chunks", &cluster.group));
        let reply = router.ask(spec, files::BatchPlanChunksRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(|outcome| outcome.reply).collect())
    }
}

impl Batched for files::SealRequest {
    type Owner = Cluster;
    type Reply = files::SealReply;

    fn queue(cluster: &Cluster) -> &Batcher<Self, Self::Reply> {
        &cluster.seals
    }

    async fn send(router: &Router, cluster: &Cluster, items: Vec<Self>) -> Replies<Self> {
        let server_wait = Duration::from_millis(items.iter().map(|item| item.wait_millis.into()).max().unwrap_or(0));
        let spec = without_retries(CallSpec { server_wait, ..CallSpec::leader("seal", &cluster.group) });
        let reply = router.ask(spec, files::BatchSealRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(|outcome| outcome.reply).collect())
    }
}

impl Batched for files::GetManifestRequest {
    type Owner = Cluster;
    type Reply = files::GetManifestReply;

    fn queue(cluster: &Cluster) -> &Batcher<Self, Self::Reply> {
        &cluster.manifests
    }

    async fn send(router: &Router, cluster: &Cluster, items: Vec<Self>) -> Replies<Self> {
        let spec = without_retries(CallSpec::any("get manifest", &cluster.group));
        let reply = router.ask(spec, files::BatchGetManifestRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(|outcome| outcome.reply).collect())
    }
}
