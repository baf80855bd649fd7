//! Batches concurrent lookups, deletions or small-file uploads into one request to the supernodes. The overhead of a
//! request is several times the cost of one item.
//!
//! Invariant (P2): a call never joins a request that has already started, and each call gets its own outcome.
//!
//! The client never waits for a batch to fill.
//!
//! Rejected alternatives: a streaming RPC would need its own admission control and retries. A name cache would be stale
//! or depend on clocks.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use common::error::{Kind, chain};
use common::task;
use futures::future::BoxFuture;
use prost::Message;
use proto::control::Answer;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as names;
use proto::objects::{Purpose, v1 as objects};
use tokio::sync::oneshot;

use super::call::ChangeKey;
use super::request_queue::{Overlap, REQUEST_BYTES_MAX, RequestQueue, StoredFile};
use super::{Attempt, Call, CallSpec, Router, UndecidedAttempts, decode};
use crate::error::Error;

/// The servers also limit the decoded size of a request, so a short metadata entry counts as this much.
const METADATA_ENTRY_BYTES: usize = 112;
/// A decoded purpose without its lists is as large as this many metadata entries.
const PURPOSE_ENTRIES: usize = 5;

/// The result of a batched request, with one result per item.
type Outcomes<R> = Result<Vec<Result<R, Error>>, Error>;

/// A message that can be batched.
trait Item: Message + Sized + 'static {
    type Reply: Send;
    const OVERLAP: Overlap;

    /// The item's share of a request.
    fn request_bytes(&self) -> usize {
        self.encoded_len()
    }

    fn queue(router: &Router) -> &RequestQueue<Self, Self::Reply>;

    fn send(router: &Router, items: Vec<Self>) -> impl Future<Output = Outcomes<Self::Reply>> + Send;
}

impl Router {
    /// The size limit for files that the supernodes store inline, as last reported.
    pub(crate) fn small_file_bytes_max(&self) -> u64 {
        self.queues.small_file_bytes_max.load(Ordering::Relaxed)
    }

    /// Records the supernodes' inline limit. 0 disables inline storage until they report the limit again.
    pub(crate) fn set_small_file_bytes_max(&self, bytes: u64) {
        self.queues.small_file_bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// Whether `file` fits into a request.
    pub(crate) fn is_small_enough(file: &names::FilePut) -> bool {
        file.request_bytes() <= REQUEST_BYTES_MAX
    }

    /// Stores `file`. It may be stored even if the future is dropped.
    ///
    /// # Errors
    /// No supernode answered, or the whole request was refused. Unless the error is a denial, this call may still have
    /// stored the file.
    pub(crate) async fn put_file(self: &Arc<Self>, file: names::FilePut) -> Result<StoredFile, Error> {
        let mut stored = self.enqueue(file.clone()).await?;
        // A file that lacks clusters is certainly not stored, and continues as an ordinary upload.
        let needs_repeat = |it: &names::Refusal| is_transient(it) && it.code != ErrorCode::NotEnoughClusters;
        if stored.outcome.refusal.as_ref().is_some_and(needs_repeat) {
            let request = names::PutFilesRequest { files: vec![file], repeats_singly: false };
            let mut outcomes = Box::pin(put_files(self, request)).await?;
            stored = outcomes.pop().ok_or_else(|| Error::protocol("an item without an outcome"))??;
        }
        if stored.outcome.status.is_some() {
            self.record_bytes_moved();
        }
        Ok(stored)
    }

    pub(crate) fn stat(self: &Arc<Self>, request: names::StatRequest) -> BoxFuture<'_, Result<names::Entry, Error>> {
        Box::pin(async move {
            match self.queues.try_begin_direct_call() {
                Some(_alone) => self.ask(CallSpec::any("stat", self.supernodes()), request).await,
                None => self.enqueue(request).await,
            }
        })
    }

    pub(crate) fn resolve(
        self: &Arc<Self>,
        request: names::ResolveRequest,
    ) -> BoxFuture<'_, Result<names::ResolveReply, Error>> {
        Box::pin(async move {
            match self.queues.try_begin_direct_call() {
                Some(_alone) => self.ask(CallSpec::any("resolve", self.supernodes()), request).await,
                None => self.enqueue(request).await,
            }
        })
    }

    pub(crate) fn get_object(
        self: &Arc<Self>,
        request: objects::GetObjectRequest,
    ) -> BoxFuture<'_, Result<objects::GetObjectReply, Error>> {
        Box::pin(self.enqueue(objects::GetObjectRequest { request_id: self.item_request_id(), ..request }))
    }

    pub(crate) fn delete(
        self: &Arc<Self>,
        request: names::DeleteRequest,
    ) -> BoxFuture<'_, Result<names::DeleteReply, Error>> {
        Box::pin(async move {
            let change_key @ ChangeKey { key, born } = self.new_idempotency_key().await?;
            if let Some(_alone) = self.queues.try_begin_direct_call() {
                let spec = CallSpec::leader("delete", self.supernodes());
                return decode::<names::DeleteRequest>(self.call(Call::new(spec, request).with_key(change_key))).await;
            }
            let (idempotency_key, key_born_millis) = (key.bytes().to_vec().into(), born.as_millis());
            self.enqueue(names::Deletion { request: Some(request), idempotency_key, key_born_millis }).await
        })
    }

    async fn enqueue<I: Item>(self: &Arc<Self>, item: I) -> Result<I::Reply, Error> {
        let (waiter, outcome) = oneshot::channel();
        if I::queue(self).add_sized(item.request_bytes(), item, waiter, I::OVERLAP) {
            task::spawn(Arc::clone(self).send_queued::<I>());
        }
        outcome.await.unwrap_or(Err(Error::Interrupted))
    }

    async fn send_queued<I: Item>(self: Arc<Self>) {
        let _busy = self.queues.begin_call();
        while let Some((items, waiters)) = I::queue(&self).next_request(I::OVERLAP) {
            let all_fail = |error: Error| waiters.iter().map(|_| Err(error.clone_for_batch())).collect();
            let outcomes = match I::send(&self, items).await {
                Ok(outcomes) if outcomes.len() == waiters.len() => outcomes,
                Ok(_) => all_fail(Error::protocol("a batch reply with the wrong number of results")),
                Err(error) => all_fail(error),
            };
            for (waiter, outcome) in waiters.into_iter().zip(outcomes) {
                // The caller may have given up.
                let _ = waiter.send(outcome);
            }
            // Yield, so that the callers that just got a reply can queue their next items for the next request.
            tokio::task::yield_now().await;
        }
    }

    pub(crate) fn to_item_result<R>(
        &self,
        call: &'static str,
        reply: Option<R>,
        refusal: Option<names::Refusal>,
    ) -> Result<R, Error> {
        match refusal {
            Some(refusal) => {
                Err(Error::Call { call, source: self.attach_request_id(Box::new(RpcError::from(refusal))) })
            }
            None => reply.ok_or_else(|| Error::protocol("an item without an outcome")),
        }
    }
}

pub(super) fn is_transient(refusal: &names::Refusal) -> bool {
    Kind::from_code(refusal.kind).is_passing()
}

/// Sends a batch, or else repeats one file that a batch may have stored. A transient refusal of that file fails its
/// request, which is then retried like any other.
async fn put_files(router: &Router, request: names::PutFilesRequest) -> Outcomes<StoredFile> {
    let is_repeat = !request.repeats_singly;
    let spec = CallSpec::leader("store small files", router.supernodes());
    let undecided = &UndecidedAttempts::default();
    let send = |attempt: Attempt| -> Answer<'_, Bytes> { undecided.send(attempt) };
    let call = Call::new(spec, request).with_observer(Some(&send));
    let reply = match decode::<names::PutFilesRequest>(router.call(call)).await {
        Err(error) if error.is_denied() && (is_repeat || undecided.exist()) => {
            let message = format!("an attempt got no answer, and the next was denied: {}", chain(&error));
            let source = Box::new(RpcError::new(Kind::Retry, ErrorCode::OutcomeUnknown, message));
            return Err(Error::Call { call: "store small files", source });
        }
        reply => reply?,
    };
    let durability = reply.durability.unwrap_or_default();
    let places = Arc::from(reply.places);
    let stored = |outcome| Ok(StoredFile { outcome, durability, places: Arc::clone(&places) });
    Ok(reply.outcomes.into_iter().map(stored).collect())
}

/// The number of elements in the lists of an inline file's `purpose`.
fn count_pairs(purpose: &Purpose) -> usize {
    match purpose {
        Purpose::Object(objects::ObjectWrite { attributes: Some(attributes), .. }) | Purpose::File(attributes) => {
            attributes.headers.len() + attributes.tags.len()
        }
        Purpose::Update(objects::FileUpdate { seen: Some(seen), .. }) => seen.entries.len(),
        _ => 0,
    }
}

impl Item for names::FilePut {
    type Reply = StoredFile;
    const OVERLAP: Overlap = Overlap::WhenFull;

    fn request_bytes(&self) -> usize {
        let purpose = self.purpose.as_ref().and_then(|given| given.purpose.as_ref());
        let entries = self.metadata.len() + purpose.map_or(0, |purpose| PURPOSE_ENTRIES + count_pairs(purpose));
        self.encoded_len().max(entries * METADATA_ENTRY_BYTES)
    }

    fn queue(router: &Router) -> &RequestQueue<Self, Self::Reply> {
        &router.queues.shared.files
    }

    async fn send(router: &Router, files: Vec<Self>) -> Outcomes<Self::Reply> {
        put_files(router, names::PutFilesRequest { files, repeats_singly: true }).await
    }
}

impl Item for names::StatRequest {
    type Reply = names::Entry;
    const OVERLAP: Overlap = Overlap::Always;

    fn queue(router: &Router) -> &RequestQueue<Self, Self::Reply> {
        &router.queues.stats
    }

    async fn send(router: &Router, items: Vec<Self>) -> Outcomes<Self::Reply> {
        let spec = CallSpec::any("stat", router.supernodes());
        let reply = router.ask(spec, names::BatchStatRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(|one| router.to_item_result("stat", one.reply, one.refusal)).collect())
    }
}

impl Item for names::ResolveRequest {
    type Reply = names::ResolveReply;
    const OVERLAP: Overlap = Overlap::Always;

    fn queue(router: &Router) -> &RequestQueue<Self, Self::Reply> {
        &router.queues.resolves
    }

    async fn send(router: &Router, items: Vec<Self>) -> Outcomes<Self::Reply> {
        let spec = CallSpec::any("resolve", router.supernodes());
        let reply = router.ask(spec, names::BatchResolveRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(|one| router.to_item_result("resolve", one.reply, one.refusal)).collect())
    }
}

impl Item for objects::GetObjectRequest {
    type Reply = objects::GetObjectReply;
    // A second request would wait for the leader's next heartbeat round anyway.
    const OVERLAP: Overlap = Overlap::WhenFull;

    fn queue(router: &Router) -> &RequestQueue<Self, Self::Reply> {
        &router.queues.shared.objects
    }

    async fn send(router: &Router, items: Vec<Self>) -> Outcomes<Self::Reply> {
        let spec = CallSpec::any("get object", router.supernodes());
        let reply = router.ask(spec, objects::BatchGetObjectRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(|one| router.to_item_result("get object", one.reply, one.refusal)).collect())
    }
}

impl Item for names::Deletion {
    type Reply = names::DeleteReply;
    const OVERLAP: Overlap = Overlap::WhenFull;

    fn queue(router: &Router) -> &RequestQueue<Self, Self::Reply> {
        &router.queues.deletions
    }

    async fn send(router: &Router, items: Vec<Self>) -> Outcomes<Self::Reply> {
        let spec = CallSpec::leader("delete", router.supernodes());
        let reply = router.ask(spec, names::BatchDeleteRequest { items }).await?;
        Ok(reply.outcomes.into_iter().map(|one| router.to_item_result("delete", one.reply, one.refusal)).collect())
    }
}
