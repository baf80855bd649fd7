//! [`Store`], the handle through which programs read and write keys.
//!
//! This file defines the typed method for each operation. `merging` combines concurrent operations, `request` finds the
//! shard's leader and retries, and `execute` ensures that a retried write is applied only once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::time::WallTime;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use proto::kv::v1 as wire;
use proto::kv::v1::operation::Change;
use proto::kv::{check_one_slot, check_operations, shard_of};

use super::admin::non_empty;
use super::batch::{self, Batch, BatchOutcome};
use super::execute::is_write;
use super::request::Route;
use super::ticket::OpenStore;
use crate::client::Client;
use crate::error::Error;

/// The maximum number of shards that one count or scan queries at the same time.
pub(super) const SHARDS_AT_ONCE_MAX: usize = 8;

/// An open key-value store. Cloning is cheap; clones share their connections and their ticket, and
/// their concurrent operations share requests.
///
/// Batches and single-key operations are linearizable. A write returns once a majority of the shard's replicas has it
/// on disk, and is applied only once, even if the client retries it.
///
/// # Errors
/// Every operation retries for [`crate::Limits::give_up_after`] while its shard has no leader, and then fails with a
/// temporary error. Once the store has served an operation, [`crate::Limits::patient_give_up_after`] applies instead.
///
/// A write that fails with `E_OUTCOME_UNKNOWN` may have been applied, or may still be applied. After any other error it
/// has no effect. Further errors are `Denied`, `NotFound` for a dropped store, `Invalid` for a request above the
/// limits, and `Full` for a write that exceeds the quota or the disk space.
#[derive(Clone)]
pub struct Store {
    pub(super) open: Arc<OpenStore>,
    stale: bool,
}

impl Client {
    /// Opens a store. The handle stays usable for as long as the client's login does.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::kv::{Batch, Store};
    /// let store: Store = client.open_store("sessions").await?;
    /// store.batch(Batch::new().increment("{bank}ada", -5).increment("{bank}grace", 5)).await?;
    /// let for_another_task: Store = store.clone();
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `NotFound` if there is no such store, or if the caller has no right in it.
    pub async fn open_store(&self, name: &str) -> Result<Store, Error> {
        Ok(Store { open: Arc::new(OpenStore::new(self.clone(), non_empty(name)?).await?), stale: false })
    }
}

impl Store {
    /// The name of the store.
    pub fn name(&self) -> &str {
        &self.open.name
    }

    /// Returns a handle that reads from any replica, so reads work even if only one replica of a shard is running. Such
    /// reads may miss recent writes. Writes are not affected.
    #[must_use]
    pub fn stale(&self) -> Self {
        Self { open: Arc::clone(&self.open), stale: true }
    }

    /// Returns the value of a key, or `None` if the key does not exist.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        let result = self.execute_one(batch::get(key.as_ref())).await?;
        Ok(result.existed.then_some(result.value))
    }

    /// Sets a key, and removes its expiry.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.execute_one(batch::put(key.as_ref(), value.as_ref(), None)).await.map(drop)
    }

    /// Sets a key that expires after `ttl`.
    pub async fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<(), Error> {
        self.execute_one(batch::put(key.as_ref(), value.as_ref(), Some(ttl))).await.map(drop)
    }

    /// Sets a key that expires at `deadline`.
    pub async fn put_with_deadline(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        deadline: WallTime,
    ) -> Result<(), Error> {
        let value = Bytes::copy_from_slice(value.as_ref());
        let put = wire::Put { value, deadline_millis: Some(deadline.as_millis()), ..wire::Put::default() };
        self.execute_one(batch::operation(key.as_ref(), Some(Change::Put(put)))).await.map(drop)
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        Ok(self.execute_one(batch::operation(key.as_ref(), Some(Change::Delete(wire::Delete {})))).await?.existed)
    }

    /// Sets a key only if its value is `expected`, and returns whether it did. If `expected` is `None`, the key must
    /// not exist.
    pub async fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, Error> {
        let put = batch::put(key.as_ref(), value.as_ref(), None);
        Ok(self.execute_one(batch::with_condition(expected, put)).await?.changed)
    }

    /// Like [`Store::compare_and_set`], and the key expires after `ttl`.
    pub async fn compare_and_set_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<bool, Error> {
        let put = batch::put(key.as_ref(), value.as_ref(), Some(ttl));
        Ok(self.execute_one(batch::with_condition(expected, put)).await?.changed)
    }

    /// Adds `by` to a value that is a decimal 64-bit integer, and returns the sum. A missing key counts as 0.
    ///
    /// # Errors
    /// `E_KV_NOT_A_NUMBER`, `E_KV_OVERFLOW`.
    pub async fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64, Error> {
        let result = self.execute_one(batch::operation(key.as_ref(), Some(Change::Increment(by)))).await?;
        let sum = str::from_utf8(&result.value).ok().and_then(|text| text.parse().ok());
        sum.ok_or_else(|| Error::protocol("a sum that is not a number"))
    }

    /// Makes a key expire after `ttl`; `None` removes the expiry. Returns whether the key exists.
    pub async fn expire(&self, key: impl AsRef<[u8]>, ttl: Option<Duration>) -> Result<bool, Error> {
        let expire = wire::Expire { ttl_millis: ttl.map(batch::millis), ..wire::Expire::default() };
        Ok(self.execute_one(batch::operation(key.as_ref(), Some(Change::Expire(expire)))).await?.existed)
    }

    /// Returns the remaining lifetime of a key: `None` if the key does not exist, `Some(None)` if it never expires.
    pub async fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Option<Duration>>, Error> {
        let result = self.execute_one(batch::operation(key.as_ref(), None)).await?;
        Ok(result.existed.then(|| result.ttl_millis.map(Duration::from_millis)))
    }

    /// Applies all operations of `batch`, or none.
    ///
    /// # Errors
    /// `E_KV_CROSS_SLOT` if the store has several shards, and the keys have different hash slots.
    pub async fn batch(&self, batch: Batch) -> Result<BatchOutcome, Error> {
        if self.open.shard_count() > 1 {
            check_one_slot(&batch.0).map_err(|source| Error::Call { call: "batch", source: Box::new(source) })?;
        }
        let shard = self.checked_shard(&batch.0)?;
        Ok(batch.outcome(self.open.execute(shard, self.stale, &batch.0).await?))
    }

    /// Counts the keys. The shards are counted at different moments.
    pub fn count(&self) -> BoxFuture<'_, Result<u64, Error>> {
        let count = move |shard| async move {
            let message = |target| wire::CountRequest { target: Some(target), shard };
            self.open.request(self.route("count", shard), message).await
        };
        let counts = futures::stream::iter(0..self.open.shard_count()).map(count).buffer_unordered(SHARDS_AT_ONCE_MAX);
        Box::pin(counts.try_fold(0, |sum: u64, reply| std::future::ready(Ok(sum.saturating_add(reply.keys)))))
    }

    /// The route of a read.
    pub(super) const fn route(&self, call: &'static str, shard: u32) -> Route {
        Route { call, shard, stale: self.stale, bytes: 0 }
    }

    fn execute_one(&self, operation: wire::Operation) -> BoxFuture<'_, Result<wire::OperationResult, Error>> {
        Box::pin(async move {
            let operations = [operation];
            let shard = self.checked_shard(&operations)?;
            if !self.stale
                && let Some(result) = self.open.execute_merged(shard, &operations[0]).await?
            {
                return Ok(result);
            }
            let mut reply = self.open.execute(shard, self.stale, &operations).await?;
            reply.results.pop().ok_or_else(|| Error::protocol("a reply without a result"))
        })
    }

    /// Checks `operations` against the limits, and returns the shard of the first key.
    fn checked_shard(&self, operations: &[wire::Operation]) -> Result<u32, Error> {
        let call = if is_write(operations) { "write" } else { "read" };
        check_operations(operations).map_err(|source| Error::Call { call, source: Box::new(source) })?;
        Ok(operations.first().map_or(0, |first| shard_of(&first.key, self.open.shard_count())))
    }
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("name", &self.name()).field("stale", &self.stale).finish_non_exhaustive()
    }
}
