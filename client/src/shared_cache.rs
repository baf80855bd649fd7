//! A cache of small files in Redis that the clients of one site share (`docs/security.md#shared-cache`).
//!
//! Invariants:
//! - The cache is never trusted: content that does not match the digest from the supernodes is dropped (P3).
//! - The cache is never required: no failure, not even an invalid URL, fails a call. Every wait has a limit, and a
//!   circuit breaker bypasses the cache for a while after a failed connection or several consecutive failed lookups.
//!   Failed writes pause only writes.
//! - Redis cannot read the cached files: an entry's name and encryption key are derived from the digest, which only
//!   readers of the file know (P9).
//!
//! The cache holds only the content of files of up to 1 MiB. Versions are immutable, so entries are never stale.
//! Caching manifests would save nothing, because each reader needs its own grants.

mod link;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{Digest, VersionId};
use common::net::Network;
use common::task;
use common::time::{Clock, Instant};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use redis::Cmd;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use crate::settings::CacheSettings;
use link::Link;

/// The largest file that is cached. For larger files, transfer time dominates, and nodes are as fast as Redis.
pub(crate) const CACHED_BYTES_MAX: u64 = 1 << 20;
/// The lifetime of an entry. It also bounds how long the encrypted content of a deleted file remains.
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
/// Consecutive failed lookups after which the circuit breaker opens.
const FAILURES_MAX: u32 = 3;
const BYPASSED_FOR: Duration = Duration::from_secs(5);
/// The maximum number of concurrent writes. Additional writes are skipped.
const WRITES_MAX: usize = 16;
/// The write timeout, as a multiple of the lookup timeout. Writes may take longer because no reader waits for them.
const WRITE_BUDGETS: u32 = 10;
/// How long lookups wait for a new connection, as a multiple of [`CacheSettings::budget`]. TCP, TLS and the login take
/// up to five round trips.
const CONNECT_BUDGETS: u32 = 15;
/// How long a connection attempt continues in the background.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The cap on the round-trip time that is added to a lookup's timeout. Without the cap, a slow Redis would extend its
/// own timeout.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(50);
/// The bytes that TCP sends in the first round trip (ten segments). The amount doubles with each further round trip.
const FIRST_WINDOW_BYTES: u64 = 14_000;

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

/// Identifies the content of one version.
#[derive(Clone, Copy)]
pub(crate) struct CacheKey {
    /// The version that stores the content, which its copies share. Without it, a hit would reveal that an unrelated
    /// file has the same content (P9).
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
    /// May contain a password.
    url: String,
    network: Network,
    budget: Duration,
    clock: Clock,
    writes: Semaphore,
    /// Guards the connection, the breaker and the counts.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Opened on first use.
    attempt: Option<ConnectAttempt>,
    failures: u32,
    bypassed_until: Instant,
    writes_paused_until: Instant,
    problem: Option<String>,
    counts: CacheCounts,
    /// The counts at the last report to the supernodes, and the time of that report.
    reported: (CacheCounts, Instant),
}

/// A connection that is open or being opened. It is not cancelled when a lookup stops waiting for it.
#[derive(Clone)]
struct ConnectAttempt {
    outcome: Shared<BoxFuture<'static, Result<Arc<Link>, String>>>,
    awaited_until: Instant,
}

impl SharedCache {
    /// Creates the cache without checking the URL or connecting. Returns `None` if no cache is configured.
    pub(crate) fn new(settings: &CacheSettings, network: Network, clock: Clock) -> Option<Self> {
        let (url, writes) = (settings.redis_url.clone()?, Semaphore::new(WRITES_MAX));
        Some(Self { url, network, budget: settings.budget, clock, writes, state: Mutex::default() })
    }

    pub(crate) fn problem(&self) -> Option<String> {
        self.state.lock().problem.clone()
    }

    pub(crate) fn counts(&self) -> CacheCounts {
        self.state.lock().counts
    }

    /// Returns the lookup counts since the last report. Returns `None` if there were no lookups, or if the last report
    /// is more recent than `period`.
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
        let found = self.read(&command, key.size).await.map(|bytes| key.apply_cipher(bytes));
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
        let Ok(_permit) = self.writes.try_acquire() else { return };
        let is_paused = self.clock.now() < self.state.lock().writes_paused_until;
        if is_paused || !key.matches(&content) {
            return;
        }
        let Some(link) = self.link().await else { return };
        let mut command = redis::cmd("SET");
        command.arg(key.name()).arg(key.apply_cipher(content)).arg("EX").arg(KEPT_FOR.as_secs());
        let limit = self.lookup_timeout(&link, key.size).saturating_mul(WRITE_BUDGETS);
        let reason = match self.clock.timeout(limit, link.send::<()>(&command)).await {
            Some(Ok(())) => return,
            Some(Err(reason)) => reason,
            None => format!("Redis did not answer within {limit:.0?}"),
        };
        let mut state = self.state.lock();
        state.writes_paused_until = self.clock.now() + BYPASSED_FOR;
        state.record_problem(format!("cannot add to the shared cache: {reason}"));
    }

    /// Returns `None` if the cache fails or does not deliver `size` bytes in time, or if the circuit breaker is open.
    async fn read(&self, command: &Cmd, size: u64) -> Option<Vec<u8>> {
        let link = self.link().await?;
        let limit = self.lookup_timeout(&link, size);
        let outcome = self.clock.timeout(limit, link.send::<Vec<u8>>(command)).await;
        let mut state = self.state.lock();
        if let Some(Ok(reply)) = outcome {
            state.failures = 0;
            return Some(reply);
        }
        state.failures += 1;
        let opens_breaker = state.failures >= FAILURES_MAX;
        if opens_breaker {
            state.open_breaker(self.clock.now());
        }
        match outcome {
            Some(Err(reason)) => state.record_unusable(&reason),
            _ if opens_breaker => state.record_unusable(&format!("Redis did not answer within {limit:.0?}")),
            _ => tracing::debug!(?limit, "the shared cache did not answer in time"),
        }
        None
    }

    /// [`CacheSettings::budget`], plus the round trips that `size` bytes need on a connection in TCP slow start.
    fn lookup_timeout(&self, link: &Link, size: u64) -> Duration {
        let round_trips = (size / FIRST_WINDOW_BYTES + 1).ilog2() + 1;
        self.budget.saturating_add(link.round_trip.min(ROUND_TRIP_MAX) * round_trips)
    }

    /// Returns the connection, and opens one if necessary. `None` if it is not ready or the circuit breaker is open.
    async fn link(&self) -> Option<Arc<Link>> {
        let attempt = self.current_attempt()?;
        let outcome = self.clock.timeout(attempt.awaited_until.since(self.clock.now()), attempt.outcome).await;
        let mut state = self.state.lock();
        match outcome {
            Some(Ok(link)) => return Some(link),
            Some(Err(reason)) => {
                state.open_breaker(self.clock.now());
                state.record_unusable(&reason);
            }
            None => state.record_unusable(&format!("Redis did not connect within {:.0?}", self.connect_wait())),
        }
        None
    }

    fn connect_wait(&self) -> Duration {
        self.budget.saturating_mul(CONNECT_BUDGETS)
    }

    fn current_attempt(&self) -> Option<ConnectAttempt> {
        let (mut state, now) = (self.state.lock(), self.clock.now());
        if now < state.bypassed_until {
            return None;
        }
        state.attempt.take_if(|attempt| matches!(attempt.outcome.peek(), Some(Ok(link)) if link.is_closed()));
        Some(state.attempt.get_or_insert_with(|| self.start_attempt(now)).clone())
    }

    fn start_attempt(&self, now: Instant) -> ConnectAttempt {
        let opening = Link::open(self.url.clone(), self.network.clone(), self.clock.clone()).boxed();
        let (clock, limit) = (self.clock.clone(), CONNECT_TIMEOUT.max(self.connect_wait()));
        let task = AbortOnDropHandle::new(task::spawn(async move { clock.timeout(limit, opening).await }));
        let outcome = task.map(move |ended| match ended {
            Ok(Some(opened)) => opened.map(Arc::new),
            Ok(None) => Err(format!("Redis did not connect within {limit:.0?}")),
            Err(error) => Err(error.to_string()),
        });
        ConnectAttempt { outcome: outcome.boxed().shared(), awaited_until: now + self.connect_wait() }
    }
}

impl State {
    fn open_breaker(&mut self, now: Instant) {
        self.bypassed_until = now + BYPASSED_FOR;
        self.attempt = None;
    }

    fn record_unusable(&mut self, reason: &str) {
        self.record_problem(format!("cannot use the shared cache: {reason}"));
    }

    /// Logs a problem unless it repeats the last one.
    fn record_problem(&mut self, problem: String) {
        if self.problem.as_ref() != Some(&problem) {
            tracing::warn!("{problem}");
            self.problem = Some(problem);
        }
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

#[cfg(test)]
mod tests;
