//! [`Servers`]: the mount's requests, which outlast an outage.
//!
//! No request has a deadline. It is repeated for as long as its failure may pass, and the caller decides how long to
//! wait. `gather.rs` reads content, `cached.rs` avoids that for small files, and `refresh.rs` brings nodes up to date.

mod cached;
mod gather;
pub(crate) mod refresh;

use std::sync::Arc;
use std::time::Duration;

use client::Client;
use client::disk_cache::DiskCache;
use common::retry::Schedule;
use futures::future::BoxFuture;
use proto::error::ErrorCode;
use proto::mounts::v1 as wire;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::context::Context;
use crate::error::{Errno, Error, PASSING, Result};
use crate::state::node::Location;

const RETRIES: Schedule =
    Schedule { first: Duration::from_millis(50), longest: Duration::from_secs(1), tries_max: u32::MAX };
/// Longer than the supernodes work on a request.
const LATE_EFFECT_PERIOD: Duration = Duration::from_secs(60);
const BASE_BYTES_MAX: usize = 32 << 20;
const MISSING_OUTCOMES: Error = Error::new(Errno::IO, "the supernode did not return one outcome per change");

pub(crate) struct Servers {
    /// The id under which the supernodes know this mount.
    pub(crate) id: u64,
    pub(crate) client: Client,
    pub(crate) cache: DiskCache,
    context: Arc<Context>,
    /// One permit per byte of the small versions that open files keep in memory.
    base_memory: Arc<Semaphore>,
}

impl Servers {
    pub(crate) fn new(context: &Arc<Context>, id: u64, client: Client, cache: DiskCache) -> Self {
        Self { id, client, cache, context: Arc::clone(context), base_memory: Arc::new(Semaphore::new(BASE_BYTES_MAX)) }
    }

    /// The permission to keep `bytes` of a stored version in memory, if there is room.
    pub(crate) fn reserve_base_memory(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.base_memory).try_acquire_many_owned(bytes as u32).ok()
    }

    /// Identifies this mount as the writer of `target`.
    pub(crate) fn describe_write(&self, target: Option<wire::Target>) -> wire::MountWrite {
        wire::MountWrite { mount_id: self.id, exclusive: self.context.options.exclusive, target, in_place: true }
    }

    /// Repeats `attempt` while it fails with [`PASSING`].
    pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        let mut backoff = RETRIES.start();
        loop {
            match attempt().await {
                Err(Error { errno: PASSING, .. }) => {}
                outcome => return outcome,
            }
            self.context
                .clock
                .sleep(backoff.next(&self.context.random, Duration::ZERO).unwrap_or(RETRIES.longest))
                .await;
        }
    }

    /// Repeats a request that is safe to repeat until it has an outcome.
    pub(crate) async fn call<'a, T>(&self, request: impl Fn() -> BoxFuture<'a, Result<T, client::Error>>) -> Result<T> {
        self.retry(|| {
            let reply = request();
            async { reply.await.map_err(|error| self.to_error(&error)) }
        })
        .await
    }

    /// Waits for `work` until the outage timeout has passed without a change of `progress`. While the supernodes answer
    /// that another mount must return its delegation, waits for as long as that may take.
    pub(crate) async fn wait_patiently<T>(
        &self,
        work: impl Future<Output = Result<T>>,
        progress: impl Fn() -> u64,
    ) -> Result<T> {
        let context = &self.context;
        let timeout = context.options.outage_timeout;
        let mut work = std::pin::pin!(work);
        loop {
            let begun = context.now();
            let before = progress();
            let mut wait = timeout;
            while progress() == before {
                if wait.is_zero() {
                    return Err(context.count_timeout());
                }
                if let Some(outcome) = context.clock.timeout(wait, &mut work).await {
                    return outcome;
                }
                wait = self.client.mounts().recall_wait().saturating_sub(context.now().since(begun)).min(timeout);
            }
        }
    }

    /// Converts and logs the failure of a request. The loss of its lease fails the mount.
    pub(crate) fn to_error(&self, cause: &client::Error) -> Error {
        let error = Error::from(cause);
        let text = error.reason();
        if cause.error_code() == ErrorCode::Quota {
            self.context.quota_refusal.record(text);
        }
        let has_lost_lease = cause.error_code() == ErrorCode::LeaseLost;
        match error.errno {
            _ if has_lost_lease && self.context.options.exclusive => self.context.fail(text.to_owned(), true),
            // The next renewal registers the mount again.
            _ if has_lost_lease => return error.with_errno(PASSING),
            Errno::NOENT | Errno::EXIST | Errno::NOTEMPTY | Errno::STALE => tracing::debug!(error = text, "refused"),
            PASSING => tracing::warn!(error = text, "a request failed; retrying"),
            _ => tracing::warn!(error = text, code = cause.code(), hint = cause.hint(), "a request was refused"),
        }
        error
    }

    /// Asks for the entry at `place`. With a `number` other than 0, asks for that file, wherever it is now.
    pub(crate) fn lookup_request(&self, place: &wire::Place, number: u64) -> wire::LookupRequest {
        wire::LookupRequest {
            place: Some(place.clone()),
            number,
            in_place: true,
            mount_id: self.id,
            ..Default::default()
        }
    }

    pub(crate) async fn ask(&self, place: &wire::Place) -> Result<wire::LookupReply> {
        self.call(|| self.client.mounts().lookup(self.lookup_request(place, 0))).await
    }

    /// Like [`Servers::ask`], but follows a file that has moved.
    pub(crate) async fn ask_for_file(&self, at: &Location, with_content: bool) -> Result<wire::LookupReply> {
        let request = || wire::LookupRequest { with_content, ..self.lookup_request(&at.place, at.number) };
        self.call(|| self.client.mounts().lookup(request())).await
    }

    /// Applies `changes` exactly once (P4), and returns their outcomes.
    pub(crate) fn send_batch(&self, changes: Vec<wire::Change>) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        Box::pin(async move {
            let count = changes.len();
            let request = wire::ChangeFilesRequest {
                mount_id: self.id,
                exclusive: self.context.options.exclusive,
                changes,
                in_place: true,
            };
            let key = self.call(|| Box::pin(self.client.upload_key())).await?;
            let attempt = || async {
                match self.client.mounts().change(key, request.clone()).await {
                    Ok(outcomes) if outcomes.len() == count => Ok(outcomes),
                    Err(error) if error.error_code() != ErrorCode::KeyExpired => Err(self.to_error(&error)),
                    Err(expired) => Err(Error::from(&expired).with_errno(Errno::IO)),
                    Ok(_) => Err(MISSING_OUTCOMES),
                }
            };
            let mut unknown = UnknownOutcome(Some(&self.context));
            self.retry(attempt).await.inspect(|_| unknown.0 = None)
        })
    }

    /// Like [`Servers::send_batch`], for one change.
    pub(crate) async fn send(&self, time_nanos: i64, action: wire::change::Action) -> Result<Outcome> {
        self.send_one(wire::Change { time_nanos, lock_epoch: 0, action: Some(action) }).await
    }

    async fn send_one(&self, change: wire::Change) -> Result<Outcome> {
        self.send_batch(vec![change]).await?.pop().ok_or(MISSING_OUTCOMES)
    }

    /// Like [`Servers::send`], but a refusal is an error.
    pub(crate) async fn change(&self, time_nanos: i64, action: wire::change::Action) -> Result<()> {
        self.commit(wire::Change { time_nanos, lock_epoch: 0, action: Some(action) }).await.map(drop)
    }

    /// Like [`Servers::change`], with the outcome.
    pub(crate) async fn commit(&self, change: wire::Change) -> Result<wire::Outcome> {
        self.retry(|| async { self.send_one(change.clone()).await?.map_err(|error| self.to_error(&error)) }).await
    }

    /// The reply says why a quota would refuse `size_bytes`. A limit of more than `wanted_bytes` may be understated.
    pub(crate) async fn ask_for_limits(
        &self,
        target: wire::Target,
        size_bytes: u64,
        wanted_bytes: u64,
    ) -> Result<wire::SizeLimits> {
        let place = target.place.clone();
        let request = wire::LookupRequest {
            place,
            mount_id: self.id,
            write: Some(self.describe_write(Some(target))),
            wanted_bytes,
            size_bytes,
            ..Default::default()
        };
        Ok(self.call(|| self.client.mounts().lookup(request.clone())).await?.limits.unwrap_or_default())
    }

    pub(crate) fn listing_request(&self, directory: u64) -> wire::ReadDirectoryRequest {
        wire::ReadDirectoryRequest { directory, in_place: true, mount_id: self.id, ..Default::default() }
    }

    /// Declares that the write to `target` continues the open file that stored `version`.
    pub(crate) fn mark_continued(&self, target: &mut wire::Target, version: u64) {
        if self.client.mounts().continues_versions() {
            target.continued_version = version;
        }
    }

    /// Whether every upload to `target` leaves a version that cannot be deleted.
    pub(crate) async fn keeps_versions(&self, target: &wire::Target) -> Result<bool> {
        match self.ask_for_limits(target.clone(), 0, 1).await {
            Err(error) if error.is_outdated() => Ok(false),
            limits => Ok(limits?.keeps_versions),
        }
    }
}

pub(crate) type Outcome = Result<wire::Outcome, client::Error>;

/// Stops the use of delegations while a change that has had no answer may still take effect.
struct UnknownOutcome<'a>(Option<&'a Context>);

impl Drop for UnknownOutcome<'_> {
    fn drop(&mut self) {
        if let Some(context) = self.0 {
            let state = &mut *context.state();
            state.tree.delegations.blocked_until = context.now() + LATE_EFFECT_PERIOD;
            context.give_up_delegations(state);
        }
    }
}
