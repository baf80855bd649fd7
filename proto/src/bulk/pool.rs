//! Keeps open connections for later requests, by target.
//!
//! Invariant (P10): at most [`Limits::connections_max`] connections exist at once, idle ones included. Beyond that a
//! caller waits for a limited time and then gets Busy. A connection whose last request did not complete cleanly is
//! never reused, and neither is one whose [link](super::link) has broken. The one probe of each link does not count
//! towards the limit, because the connections that wait for its result may fill the pool.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use common::ids::NodeId;
use common::net::Pending;
use common::time::Instant;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

use super::dial::{Connection, Deadlines, Dialer, Target};
use super::error::Error;
use super::link::{Link, Outage};
use super::pipeline::Pipeline;

/// The time limit of a probe's handshake. It exceeds the node's own limit, so on a slow link the node closes the
/// connection first, which shows that it can be reached. A blocked port fails sooner, when TCP cannot connect.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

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
        /// Whether requests probe a silent node, and fail as soon as its link is broken instead of at their deadlines.
        pub fails_fast: bool = false,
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
    /// The link to the latest address of each node.
    links: Mutex<BTreeMap<NodeId, Arc<Link>>>,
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
            links: Mutex::default(),
        }))
    }

    /// Returns a connection to `target` for exclusive use: an idle one, or a new one.
    ///
    /// # Errors
    /// The target cannot be reached, or no connection becomes free in time.
    pub async fn connection(&self, target: &Target) -> Result<Pooled, Error> {
        let inner = &self.0;
        let link = inner.link(target);
        if let Some(idle) = inner.take_idle(target, &link) {
            return Ok(Pooled { held: Some((idle.connection, idle.permit)), pool: self.clone() });
        }
        tokio::select! {
            biased;
            opened = inner.open(target, &link) => Ok(Pooled { held: Some(opened?), pool: self.clone() }),
            error = link.wait_until_broken(), if inner.limits.fails_fast => Err(error),
        }
    }

    /// Opens a new connection to check that `target` responds; a hung process cannot accept one. The connection is
    /// kept for later use.
    ///
    /// # Errors
    /// The same as for [`Pool::connection`].
    pub async fn probe(&self, target: &Target) -> Result<(), Error> {
        let (connection, permit) = self.0.open(target, &self.0.link(target)).await?;
        self.0.release(connection, permit);
        Ok(())
    }

    /// Finds out in the background whether the link to `target` is broken, and if so, when it heals. Must be called
    /// within a tokio runtime.
    pub fn check_link(&self, target: &Target) {
        self.0.link(target).start_probing();
    }

    /// Whether the link to `target` is known to be broken.
    pub fn is_broken(&self, target: &Target) -> bool {
        self.0.link(target).outage().is_some()
    }

    /// The nodes whose links are known to be broken.
    pub fn outages(&self) -> BTreeMap<NodeId, Outage> {
        self.0.links.lock().iter().filter_map(|(node, link)| Some((*node, link.outage()?))).collect()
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
        let link = inner.link(target);
        let cell = inner.pipeline_cell(target, &link, direction);
        let start = || async {
            let (connection, permit) = inner.open(target, &link).await?;
            let opened = connection.opened;
            Ok::<_, Error>(SharedPipeline { pipeline: Pipeline::start(connection), opened, _permit: permit })
        };
        tokio::select! {
            biased;
            shared = cell.get_or_try_init(start) => Ok(shared?.pipeline.clone()),
            error = link.wait_until_broken(), if inner.limits.fails_fast => Err(error),
        }
    }

    /// The bytes received from all nodes in use. Only a change of this number has a meaning.
    pub fn received_bytes(&self) -> u64 {
        self.0.links.lock().values().map(|link| link.received_bytes()).fold(0, u64::wrapping_add)
    }

    /// The number of open connections, idle ones included.
    pub fn connections(&self) -> usize {
        self.0.limits.connections_max.saturating_sub(self.0.free.available_permits())
    }
}

impl Inner {
    fn link(&self, target: &Target) -> Arc<Link> {
        let mut links = self.links.lock();
        if let Some(link) = links.get(&target.node).filter(|link| link.address == target.address) {
            link.record_use();
            return Arc::clone(link);
        }
        links.retain(|_, link| !link.is_unused());
        let deadlines = Deadlines { connect: PROBE_TIMEOUT, ..Deadlines::default() };
        let link = new_link(self.dialer.with_deadlines(deadlines), target.clone());
        links.insert(target.node, Arc::clone(&link));
        link
    }

    async fn open(&self, target: &Target, link: &Arc<Link>) -> Result<(Connection, OwnedSemaphorePermit), Error> {
        let permit = self.acquire_permit(target).await?;
        let mut connection = link.connect(Box::pin(self.dialer.connect(target))).await?;
        link.count_reads(connection.activity());
        connection.link = self.limits.fails_fast.then(|| Arc::clone(link));
        Ok((connection, permit))
    }

    fn take_idle(&self, target: &Target, link: &Link) -> Option<IdleConnection> {
        drop(self.evict_idle());
        loop {
            let mut found = self.idle.lock().get_mut(target)?.pop()?;
            if found.connection.is_reusable() && !self.is_old(link, found.connection.opened) {
                return Some(found);
            }
        }
    }

    fn is_old(&self, link: &Link, opened: Instant) -> bool {
        self.dialer.clock().now().since(opened) > self.limits.age_max || link.broke_after(opened)
    }

    fn pipeline_cell(&self, target: &Target, link: &Link, direction: Direction) -> PipelineCell {
        let mut pipelines = self.pipelines.lock();
        let cell = pipelines.entry((target.clone(), direction)).or_default();
        // Requests in progress on an old pipeline continue. The pipeline's connection closes when they complete.
        if cell.get().is_some_and(|shared| !shared.pipeline.is_open() || self.is_old(link, shared.opened)) {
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

fn new_link(dialer: Dialer, target: Target) -> Arc<Link> {
    let Target { node, address } = target.clone();
    let clock = dialer.clock().clone();
    let probe = move || -> Pending<'static, _> {
        let dialer = dialer.clone();
        let target = target.clone();
        Box::pin(async move { dialer.connect(&target).await.map(drop) })
    };
    Link::new(node, address, clock, Box::new(probe))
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
