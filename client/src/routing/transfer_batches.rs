//! Batches four control calls (open, plan, seal and manifest) when small files are transferred concurrently.
//!
//! A batch is only a first attempt. All four calls are idempotent, so an item without a reply is repeated as a single
//! call, which retries, renews tickets and reports errors.

use std::sync::Arc;
use std::time::Duration;

use common::task;
use futures::future::BoxFuture;
use prost::Message;
use proto::files::v1 as files;
use proto::names::v1 as names;
use tokio::sync::oneshot;

use super::batches::is_transient;
use super::convoy::{ConvoyMember, Step};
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
    /// `None` if the batch never waits for the convoy.
    const STEP: Option<Step>;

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

    /// Makes batches wait for a small upload that is about to be opened.
    pub(crate) fn join_convoy(&self) -> ConvoyMember {
        self.queues.shared.convoy.join()
    }

    /// Queues `item` for a batch, before the future is polled, if other transfers are in progress. `None` means that
    /// the caller must send it singly.
    pub(crate) fn try_batch<'a, Q: Batched>(
        self: &'a Arc<Self>,
        owner: &'a Arc<Q::Owner>,
        item: Q,
    ) -> BoxFuture<'a, Option<Q::Reply>> {
        let (waiter, reply) = oneshot::channel();
        if self.has_concurrent_transfers() && Q::queue(owner).items.add(item, waiter, Overlap::WhenFull) {
            task::spawn(Arc::clone(self).send_batches::<Q>(Arc::clone(owner)));
        }
        Box::pin(async move { reply.await.ok()?.ok() })
    }

    async fn send_batches<Q: Batched>(self: Arc<Self>, owner: Arc<Q::Owner>) {
        let (queue, clock) = (Q::queue(&owner), &self.settings.seams.clock);
        loop {
            // Yield, so that the transfers of the previous batch can queue their next items for this batch.
            tokio::task::yield_now().await;
            if let Some(step) = Q::STEP {
                let call_time = *queue.call_time.lock();
                self.queues.shared.convoy.gather(clock, step, call_time, || queue.items.queued()).await;
            }
            let Some((items, waiters)) = queue.items.next_request(Overlap::WhenFull) else { return };
            let begun = clock.now();
            if begun < *queue.paused_until.lock() {
                continue;
            }
            match Q::send(&self, &owner, items).await {
                Ok(replies) if replies.len() == waiters.len() => {
                    *queue.call_time.lock() = clock.now().since(begun);
                    for (waiter, reply) in waiters.into_iter().zip(replies) {
                        // The caller may have given up.
                        let _ = reply.map(|reply| waiter.send(Ok(reply)).is_ok());
                    }
                }
                _ => {
                    *queue.call_time.lock() = Duration::ZERO;
                    *queue.paused_until.lock() = clock.now() + PAUSE_AFTER_FAILURE;
                }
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
    const STEP: Option<Step> = None;

    fn queue(router: &Router) -> &Batcher<Self, Self::Reply> {
        &router.queues.shared.openings
    }

    async fn send(router: &Router, _: &Router, items: Vec<Self>) -> Replies<Self> {
        let spec = without_retries(CallSpec::leader("open upload", router.supernodes()));
        let reply = router.ask(spec, names::BatchOpenUploadRequest { items, repeats_singly: true }).await?;
        let is_final = |outcome: &names::OpenUploadOutcome| !outcome.refusal.as_ref().is_some_and(is_transient);
        Ok(reply.outcomes.into_iter().map(|outcome| is_final(&outcome).then_some(outcome)).collect())
    }
}

impl Batched for files::PlanChunksRequest {
    type Owner = Cluster;
    type Reply = files::PlanChunksReply;
    const STEP: Option<Step> = Some(Step::Plan);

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
    const STEP: Option<Step> = Some(Step::Seal);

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
    const STEP: Option<Step> = None;

    fn queue(cluster: &Cluster) -> &Batcher<Self, Self::Reply> {
        &cluster.manifests
    }

    async fn send(router: &Router, cluster: &Cluster, items: Vec<Self>) -> Replies<Self> {
        let spec = without_retries(CallSpec::any("get manifest", &cluster.group));
        let reply = router.ask(spec, files::BatchGetManifestRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(|outcome| outcome.reply).collect())
    }
}

#[cfg(test)]
mod tests {
    use common::tls::Reloadable;
    use futures::future::join_all;
    use parking_lot::Mutex;
    use rustls::RootCertStore;

    use super::*;
    use crate::settings::Settings;

    /// Answers each batch of seals after 20 ms, and records its size.
    #[derive(Default)]
    pub(crate) struct Leader {
        seals: Batcher<String, ()>,
        batch_sizes: Mutex<Vec<usize>>,
    }

    impl Batched for String {
        type Owner = Leader;
        type Reply = ();
        const STEP: Option<Step> = Some(Step::Seal);

        fn queue(leader: &Leader) -> &Batcher<Self, ()> {
            &leader.seals
        }

        async fn send(router: &Router, leader: &Leader, items: Vec<Self>) -> Replies<Self> {
            leader.batch_sizes.lock().push(items.len());
            router.settings.seams.clock.sleep(Duration::from_millis(20)).await;
            Ok(vec![Some(()); items.len()])
        }
    }

    #[tokio::test(start_paused = true)]
    async fn uploads_that_begin_together_share_one_seal_once_its_duration_is_known() {
        let tls = common::tls::client_builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        let tls = Reloadable::new(tls);
        let router = Arc::new(Router::with_tls(Settings::new(Vec::new(), ""), tls.clone(), tls));
        let (leader, _download) = (Arc::<Leader>::default(), router.begin_transfer());
        let upload = async |store_millis| {
            let (_transfer, member) = (router.begin_transfer(), router.join_convoy());
            router.settings.seams.clock.sleep(Duration::from_millis(store_millis)).await;
            let reply = router.try_batch(&leader, String::new());
            member.arrive(Step::Seal);
            reply.await.unwrap();
        };
        for expected in [&[1, 4, 1][..], &[5, 1]] {
            join_all([2, 4, 8, 12, 16, 500].map(upload)).await;
            assert_eq!(std::mem::take(&mut *leader.batch_sizes.lock()), expected);
        }
    }
}
