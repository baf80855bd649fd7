//! A cache of small files in Redis that the clients of one site share (`docs/security.md#shared-cache`).
//!
//! Invariants:
//! - The cache is never trusted: content that does not match the digest from the supernodes is dropped (P3).
//! - The cache is never required: a failure costs at most the time budget, and after several consecutive failures a
//!   circuit breaker bypasses it for a while.
//! - The cache cannot read its content: an entry's name and encryption key are derived from the digest, which only
//!   readers of the file know (P9).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{Digest, VersionId};
use common::time::{Clock, Instant};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, RedisResult};
use tokio::sync::{OnceCell, Semaphore};

use crate::error::Error;
use crate::settings::CacheSettings;

/// The largest file that is cached. For larger files, transfer time dominates, and nodes are as fast as Redis.
pub(crate) const CACHED_BYTES_MAX: u64 = 1 << 20;
/// The lifetime of an entry. It also bounds how long the encrypted content of a deleted file remains.
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
/// Consecutive failures after which the circuit breaker opens.
const FAILURES_MAX: u32 = 3;
const BYPASSED_FOR: Duration = Duration::from_secs(5);
/// The most concurrent writes; further ones are skipped.
const WRITES_MAX: usize = 16;
/// The timeout of a write, as a multiple of the read budget. It can be longer because no reader waits for a write.
const WRITE_BUDGETS: u32 = 10;

/// The outcomes of a client's lookups in the shared cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CacheCounts {
    /// The cache had the file.
    pub hits: u64,
    /// The cache had no entry.
    pub misses: u64,
    /// The cache returned wrong content.
    pub wrong: u64,
    /// The cache did not answer in time, or was bypassed after repeated failures.
    pub unavailable: u64,
}

/// The content of one version.
#[derive(Clone, Copy)]
pub(crate) struct CacheKey {
    pub(crate) version: VersionId,
    pub(crate) size: u64,
    pub(crate) digest: Digest,
}

pub(crate) enum Lookup {
    /// The verified content.
    Hit(Bytes),
    /// No usable entry: call [`SharedCache::store`] after reading the file.
    Miss,
    Unavailable,
}

pub(crate) struct SharedCache {
    redis: redis::Client,
    budget: Duration,
    clock: Clock,
    writes: Semaphore,
    /// Guards the connection, the breaker and the counts.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Opened on first use.
    connection: Arc<OnceCell<MultiplexedConnection>>,
    failures: u32,
    bypassed_until: Instant,
    counts: CacheCounts,
    /// The counts at the last report to the supernodes, and its time.
    reported: (CacheCounts, Instant),
}

impl SharedCache {
    /// Does not connect yet. Returns `None` if no cache is configured.
    pub(crate) fn new(settings: &CacheSettings, clock: Clock) -> Result<Option<Self>, Error> {
        let Some(url) = &settings.redis_url else {
            return Ok(None);
        };
        // The URL may hold a password, and stays out of the message.
        let invalid = |_| Error::Invalid("the URL of the cache is not redis://[USER:PASSWORD@]HOST[:PORT]".to_owned());
        let redis = redis::Client::open(url.as_str()).map_err(invalid)?;
        let writes = Semaphore::new(WRITES_MAX);
        Ok(Some(Self { redis, budget: settings.budget, clock, writes, state: Mutex::default() }))
    }

    pub(crate) fn counts(&self) -> CacheCounts {
        self.state.lock().counts
    }

    /// Returns the lookups since the last report, if there are any and that report is at least `period` old.
    pub(crate) fn take_unreported(&self, period: Duration) -> Option<CacheCounts> {
        let (mut state, now) = (self.state.lock(), self.clock.now());
        let (all, (before, at)) = (state.counts, state.reported);
        if all == before || now.since(at) < period {
            return None;
        }
        state.reported = (all, now);
        Some(CacheCounts {
            hits: all.hits - before.hits,
            misses: all.misses - before.misses,
            wrong: all.wrong - before.wrong,
            unavailable: all.unavailable - before.unavailable,
        })
    }

    /// Looks for a file of 1 to [`CACHED_BYTES_MAX`] bytes.
    pub(crate) async fn look_up(&self, key: CacheKey) -> Lookup {
        // `GETRANGE` bounds the reply to the file's size, however large the entry is.
        let mut command = redis::cmd("GETRANGE");
        command.arg(key.name()).arg(0).arg(key.size - 1);
        let found = self.ask::<Vec<u8>>(&command, self.budget).await.map(|bytes| key.apply_cipher(bytes));
        let is_right = found.as_ref().is_some_and(|content| key.matches(content));
        let counts = &mut self.state.lock().counts;
        let (count, outcome) = match found {
            None => (&mut counts.unavailable, Lookup::Unavailable),
            Some(content) if is_right => (&mut counts.hits, Lookup::Hit(content.into())),
            Some(content) if content.is_empty() => (&mut counts.misses, Lookup::Miss),
            Some(_) => (&mut counts.wrong, Lookup::Miss),
        };
        *count += 1;
        outcome
    }

    /// Stores `content` only if it matches `key`, because the cipher must never encrypt two plaintexts with one key.
    pub(crate) async fn store(&self, key: CacheKey, content: Vec<u8>) {
        if let Ok(_permit) = self.writes.try_acquire()
            && key.matches(&content)
        {
            let mut command = redis::cmd("SET");
            command.arg(key.name()).arg(key.apply_cipher(content)).arg("EX").arg(KEPT_FOR.as_secs());
            self.ask::<()>(&command, self.budget * WRITE_BUDGETS).await;
        }
    }

    /// Returns `None` if the cache fails, takes longer than `limit`, or the circuit breaker is open.
    async fn ask<T: FromRedisValue + Send>(&self, command: &Cmd, limit: Duration) -> Option<T> {
        let connection = {
            let state = self.state.lock();
            (self.clock.now() >= state.bypassed_until).then(|| Arc::clone(&state.connection))?
        };
        let outcome = self.clock.timeout(limit, self.send(connection, command)).await;
        let mut state = self.state.lock();
        match outcome {
            Some(Ok(reply)) => {
                state.failures = 0;
                return Some(reply);
            }
            Some(Err(error)) => tracing::debug!(%error, "the shared cache failed"),
            None => tracing::debug!(?limit, "the shared cache did not answer in time"),
        }
        state.failures += 1;
        if state.failures >= FAILURES_MAX {
            state.bypassed_until = self.clock.now() + BYPASSED_FOR;
            state.connection = Arc::default();
        }
        None
    }

    /// Boxed, so that the types of the library do not become part of every download's future.
    fn send<'a, T: FromRedisValue + Send>(
        &'a self,
        connection: Arc<OnceCell<MultiplexedConnection>>,
        command: &'a Cmd,
    ) -> BoxFuture<'a, RedisResult<T>> {
        Box::pin(async move {
            let opened = connection.get_or_try_init(|| self.redis.get_multiplexed_async_connection()).await?;
            command.query_async(&mut opened.clone()).await
        })
    }
}

impl CacheKey {
    fn derive(&self, purpose: &str) -> blake3::Hasher {
        let mut hasher = blake3::Hasher::new_derive_key(purpose);
        hasher.update(self.digest.bytes()).update(&self.version.get().to_be_bytes());
        hasher
    }

    fn name(&self) -> String {
        format!("dbfs:{}", self.derive("DBFS shared cache 1: name").finalize())
    }

    /// Encrypts or decrypts, with the extended output of BLAKE3 as the key stream.
    fn apply_cipher(&self, mut bytes: Vec<u8>) -> Vec<u8> {
        let (mut stream, mut pad) = (self.derive("DBFS shared cache 1: content").finalize_xof(), [0; 4096]);
        for piece in bytes.chunks_mut(pad.len()) {
            stream.fill(&mut pad);
            piece.iter_mut().zip(pad).for_each(|(byte, pad)| *byte ^= pad);
        }
        bytes
    }

    fn matches(&self, content: &[u8]) -> bool {
        blake3::hash(content).as_bytes() == self.digest.bytes()
    }
}
