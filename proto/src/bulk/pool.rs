//! Keeps open connections for later requests, by target.
//!
//! Invariant (P10): at most [`Limits::connections_max`] connections exist at once, idle ones included. Beyond that a
//! caller waits for a limited time and then gets Busy. A connection whose last request did not complete cleanly is
//! never reused.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use common::time::Instant;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

use super::dial::{Connection, Dialer, Target};
use super::error::Error;
use super::pipeline::Pipeline;

common::settings! {
    /// Bounds on the connections of a pool.
    #[derive(Clone, Copy, Debug)]
    pub struct Limits {
        /// All connections, idle ones and pipelines included.
        pub connections_max: usize = 256,
        /// Idle connections kept for one target.
        pub idle_per_target_max: usize = 32,
        /// How long an idle connection stays open. Must be shorter than the servers' own limit.
        pub idle_for_max: Duration = Duration::from_secs(30),
        /// Maximum age of a connection. An older connection is replaced, so that both sides use their current
        /// certificates and trust roots. Must be shorter than the servers' own limit.
        pub age_max: Duration = Duration::from_secs(30 * 60),
        /// How long a caller waits for a free connection.
        pub wait_max: Duration = Duration::from_secs(5),
    }
}

/// A cloneable handle to a pool of connections to the nodes of one cluster.
#[derive(Clone, Debug)]
pub struct Pool(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    dialer: Dialer,
    limits: Limits,
    free: Arc<Semaphore>,
    /// Idle connections by target, the most recently used last.
    idle: Mutex<BTreeMap<Target, Vec<IdleConnection>>>,
    /// One pipeline per target and direction. Each pipeline is created on first use.
    pipelines: Mutex<BTreeMap<(Target, Direction), PipelineCell>>,
}

type PipelineCell = Arc<OnceCell<SharedPipeline>>;

/// Puts and gets have separate pipelines, so that a put's receipt never waits behind a get's chunk data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Direction {
    Puts,
    Gets,
}

#[derive(Debug)]
struct IdleConnection {
    connection: Connection,
    permit: OwnedSemaphorePermit,
    since: Instant,
}

#[derive(Debug)]
struct SharedPipeline {
    pipeline: Pipeline,
    opened: Instant,
    _permit: OwnedSemaphorePermit,
}

impl Pool {
    /// A pool that opens its connections through `dialer`.
    pub fn new(dialer: Dialer, limits: Limits) -> Self {
        Self(Arc::new(Inner {
            dialer,
            limits,
            free: Arc::new(Semaphore::new(limits.connections_max)),
            idle: Mutex::default(),
            pipelines: Mutex::default(),
        }))
    }

    /// Returns a connection to `target` for exclusive use: an idle one, or a new one.
    ///
    /// # Errors
    /// The target cannot be reached, or no connection becomes free in time.
    pub async fn connection(&self, target: &Target) -> Result<Pooled, Error> {
        let inner = &self.0;
        if let Some(idle) = inner.take_idle(target) {
            return Ok(Pooled { held: Some((idle.connection, idle.permit)), pool: self.clone() });
        }
        let permit = inner.acquire_permit(target).await?;
        let connection = inner.dialer.connect(target).await?;
        Ok(Pooled { held: Some((connection, permit)), pool: self.clone() })
    }

    /// Opens a new connection to check that `target` responds; a hung process cannot accept one. The connection is
    /// kept for later use.
    ///
    /// # Errors
    /// The same as for [`Pool::connection`].
    pub async fn probe(&self, target: &Target) -> Result<(), Error> {
        let permit = self.0.acquire_permit(target).await?;
        let connection = self.0.dialer.connect(target).await?;
        self.0.release(connection, permit);
        Ok(())
    }

    /// Returns the pipeline to `target`, which all callers with small puts share.
    ///
    /// # Errors
    /// The target cannot be reached, or no connection becomes free in time.
    pub async fn pipeline(&self, target: &Target) -> Result<Pipeline, Error> {
        self.shared_pipeline(target, Direction::Puts).await
    }

    /// Like [`Pool::pipeline`], but for gets of small chunks.
    pub async fn pipeline_for_gets(&self, target: &Target) -> Result<Pipeline, Error> {
        self.shared_pipeline(target, Direction::Gets).await
    }

    async fn shared_pipeline(&self, target: &Target, direction: Direction) -> Result<Pipeline, Error> {
        let inner = &self.0;
        let cell = inner.pipeline_cell(target, direction);
        let shared = cell
            .get_or_try_init(|| async {
                let permit = inner.acquire_permit(target).await?;
                let connection = inner.dialer.connect(target).await?;
                let opened = connection.opened;
                Ok::<_, Error>(SharedPipeline { pipeline: Pipeline::start(connection), opened, _permit: permit })
            })
            .await?;
        Ok(shared.pipeline.clone())
    }

    /// The number of open connections, idle ones included.
    pub fn connections(&self) -> usize {
        self.0.limits.connections_max.saturating_sub(self.0.free.available_permits())
    }
}

impl Inner {
    fn take_idle(&self, target: &Target) -> Option<IdleConnection> {
        drop(self.evict_idle());
        loop {
            let mut found = self.idle.lock().get_mut(target)?.pop()?;
            if found.connection.is_reusable() && !self.is_old(found.connection.opened) {
                return Some(found);
            }
        }
    }

    fn is_old(&self, opened: Instant) -> bool {
        self.dialer.clock().now().since(opened) > self.limits.age_max
    }

    fn pipeline_cell(&self, target: &Target, direction: Direction) -> PipelineCell {
        let mut pipelines = self.pipelines.lock();
        let cell = pipelines.entry((target.clone(), direction)).or_default();
        // Requests in progress on an old pipeline continue. The pipeline's connection closes when they complete.
        if cell.get().is_some_and(|shared| !shared.pipeline.is_open() || self.is_old(shared.opened)) {
            *cell = Arc::default();
        }
        Arc::clone(cell)
    }

    /// Acquires the permit for one more connection; closes an idle connection if necessary.
    async fn acquire_permit(&self, target: &Target) -> Result<OwnedSemaphorePermit, Error> {
        if let Ok(permit) = Arc::clone(&self.free).try_acquire_owned() {
            return Ok(permit);
        }
        drop(self.take_longest_idle());
        let waiting = Arc::clone(&self.free).acquire_owned();
        let permit = self.dialer.clock().timeout(self.limits.wait_max, waiting).await;
        permit.and_then(Result::ok).ok_or(Error::NoneFree { node: target.node })
    }

    fn take_longest_idle(&self) -> Option<IdleConnection> {
        let mut idle = self.idle.lock();
        let oldest = idle
            .values_mut()
            .filter(|of_target| !of_target.is_empty())
            .min_by_key(|of_target| of_target.first().map(|idle| idle.since))?;
        Some(oldest.remove(0))
    }

    /// Removes expired connections and ended pipelines. Returns the connections, so that the caller drops them
    /// outside the locks.
    fn evict_idle(&self) -> Vec<IdleConnection> {
        let now = self.dialer.clock().now();
        let mut stale = Vec::new();
        self.idle.lock().retain(|_, of_target| {
            stale.extend(of_target.extract_if(.., |idle| now.since(idle.since) > self.limits.idle_for_max));
            !of_target.is_empty()
        });
        self.pipelines.lock().retain(|_, cell| cell.get().is_none_or(|shared| shared.pipeline.is_open()));
        stale
    }

    fn release(&self, mut connection: Connection, permit: OwnedSemaphorePermit) {
        if !connection.is_reusable() {
            return;
        }
        let since = self.dialer.clock().now();
        let target = connection.target().clone();
        let mut idle = self.idle.lock();
        let of_target = idle.entry(target).or_default();
        if of_target.len() < self.limits.idle_per_target_max {
            of_target.push(IdleConnection { connection, permit, since });
        }
    }
}

/// A connection that returns to its pool when it is dropped, if its last request completed cleanly.
#[derive(Debug)]
pub struct Pooled {
    held: Option<(Connection, OwnedSemaphorePermit)>,
    pool: Pool,
}

impl Deref for Pooled {
    type Target = Connection;
    fn deref(&self) -> &Connection {
        let held = self.held.as_ref();
        &held.expect("held until it is dropped").0
    }
}

impl DerefMut for Pooled {
    fn deref_mut(&mut self) -> &mut Connection {
        let held = self.held.as_mut();
        &mut held.expect("held until it is dropped").0
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        if let Some((connection, permit)) = self.held.take() {
            self.pool.0.release(connection, permit);
        }
    }
}
