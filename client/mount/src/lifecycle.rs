//! Registers a mount, keeps its lease and its memory in order, and ends it.
//!
//! Invariant (P7): the mount's safety never depends on its own clock. The supernodes refuse its changes once its lease
//! is gone, and the mount then fails permanently.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use client::Client;
use client::disk_cache::{DiskCache, DiskCacheStatistics};
use common::error::Kind;
use common::random::Random;
use common::task;
use common::time::Clock;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use proto::mounts::v1 as wire;
use tokio::sync::{Notify, Semaphore, watch};

use crate::data::staging::Staging;
use crate::error::{Errno, Error, Result};
use crate::filesystem::{Filesystem, Shared};
use crate::options::Options;
use crate::publish::chunks::CHUNK_MIB_MAX;
use crate::publish::rescue::list_unsaved;
use crate::report::{Report, Space, Statistics, printable};
use crate::state::State;
use crate::state::absorb::Found;
use crate::state::delegations::Moment;
use crate::state::policy::Policy;
use crate::state::registration::Registration;
use crate::state::tree::Tree;

const RENEWALS_PER_LEASE: u32 = 6;
const NODES_MAX: usize = 250_000;
const PRUNE_PERIOD: Duration = Duration::from_secs(1);
/// How often a rescue is repeated while the local disk refuses it.
const RESCUE_PERIOD: Duration = Duration::from_secs(10);
const BASE_BYTES_MAX: usize = 32 << 20;
/// How long a mount that ends waits for the supernodes to remove it. Its lease expires otherwise.
const END_WAIT: Duration = Duration::from_secs(5);

impl Filesystem {
    /// Registers the mount, and in exclusive mode takes the lease. End it with [`Filesystem::close`].
    ///
    /// # Errors
    /// The path is not a directory that the caller may use, another mount holds a lease, no supernode answers, or the
    /// supernodes are older than release 0.3.0.
    pub fn attach(client: Client, options: Options) -> BoxFuture<'static, Result<Self, client::Error>> {
        Self::attach_with_random(client, options, Random::system())
    }

    /// Like [`Filesystem::attach`]. `random` chooses the mount's id, its inode numbers and its pauses.
    pub fn attach_with_random(
        client: Client,
        options: Options,
        random: Random,
    ) -> BoxFuture<'static, Result<Self, client::Error>> {
        Box::pin(async move {
            let clock = Clock::real();
            let id = (random.number() >> 1).max(1);
            let unsaved = list_unsaved(options.recovery_directory.clone()).await;
            let cache = DiskCache::open(options.cache_directory.clone(), options.cache_bytes_max, clock.clone()).await;
            let sent = Moment { monotonic: clock.now(), wall: clock.wall() };
            let reply =
                client.mounts().register(registration(id, &options, wire::Step::Begin, 0, &cache, unsaved)).await?;
            // The registration has brought the known feature level up to date.
            if !client.mounts().merges_metadata() {
                client.mounts().register(registration(id, &options, wire::Step::End, 0, &cache, None)).await.ok();
                return Err(outdated_supernodes());
            }
            let root = Found::from(reply.root.unwrap_or_default()).into_node(clock.now());
            let lease =
                options.exclusive.then_some(if reply.has_rules { Policy::WriteThrough } else { Policy::WriteBack });
            let state = State {
                tree: Tree::new(root, options.path.clone(), options.owner, options.umask, lease, options.cache_ttl),
                handles: Default::default(),
                queue: Default::default(),
                new_files: HashMap::new(),
                registration: Registration::new(Duration::from_millis(reply.lease_millis), sent),
                locks: HashMap::new(),
                contended: HashMap::new(),
                refused: Vec::new(),
                is_closed: false,
                prefetched: Default::default(),
                space: Space::default(),
                failure: None,
                has_lost_lease: false,
                unreported: None,
                counts: Statistics::default(),
                last_nanos: 0,
            };
            let staging_file = options.staging_directory.join(format!("staging-{id:016x}"));
            let filesystem = Self(Arc::new(Shared {
                staging: Staging::new(staging_file, options.memory_bytes_max.get(), options.staging_bytes_max.get()),
                cache,
                id,
                options,
                client,
                clock,
                random,
                state: Mutex::new(state),
                kernel: OnceLock::new(),
                chunk_memory: Arc::new(Semaphore::new(CHUNK_MIB_MAX as usize)),
                base_memory: Arc::new(Semaphore::new(BASE_BYTES_MAX)),
                spilling: tokio::sync::Mutex::default(),
                rescuing: tokio::sync::Mutex::default(),
                rescued: Notify::new(),
                queued: Notify::new(),
                rounds: watch::Sender::new(0),
                tasks: watch::Sender::new(0),
                requesting: tokio::sync::Mutex::default(),
                delegations_changed: Notify::new(),
                deferred: Notify::new(),
                unlocked: Notify::new(),
                shutdown: Default::default(),
            }));
            filesystem.refresh_space().await;
            task::spawn(filesystem.clone().run(Duration::from_millis(reply.lease_millis) / RENEWALS_PER_LEASE));
            Ok(filesystem)
        })
    }

    async fn run(self, renewal_period: Duration) {
        let loops = async {
            tokio::join!(
                self.renew(renewal_period),
                self.prune(),
                self.repeat_rescues(),
                self.send_rounds(),
                self.keep_delegations(),
                self.store_growing_files()
            )
        };
        self.shutdown.guard(Box::pin(loops)).await;
    }

    async fn renew(&self, period: Duration) {
        while self.working_state().is_ok() {
            self.clock.timeout(period, self.rescued.notified()).await;
            if self.renew_registration().await.is_ok() {
                self.confirm_locks();
                self.refresh_space().await;
                drop(self.release_kept_locks());
            }
        }
    }

    pub(crate) async fn renew_registration(&self) -> Result<()> {
        let unsaved = list_unsaved(self.options.recovery_directory.clone()).await;
        let staged_bytes = self.staging.memory_bytes() + self.staging.disk_bytes();
        let request = registration(self.id, &self.options, wire::Step::Renew, staged_bytes, &self.cache, unsaved);
        let attempt = || {
            let sent = self.moment();
            self.client.mounts().register(request.clone()).map_ok(move |_| sent).boxed()
        };
        let sent = self.call(attempt).await?;
        self.state.lock().registration.record_renewal(sent, self.moment());
        Ok(())
    }

    async fn repeat_rescues(&self) {
        loop {
            self.clock.sleep(RESCUE_PERIOD).await;
            self.write_copies().await;
        }
    }

    async fn prune(&self) {
        loop {
            self.clock.sleep(PRUNE_PERIOD).await;
            self.shrink_staging_file().await;
            let names = {
                let state = &mut *self.state.lock();
                let now = self.now();
                state.contended.retain(|_, until| now < *until);
                if state.tree.len() > NODES_MAX { state.tree.prune(NODES_MAX / 10 * 9) } else { Vec::new() }
            };
            if !names.is_empty() {
                self.kernel().forget_names(names).await;
            }
        }
    }

    pub fn statistics(&self) -> Statistics {
        let state = self.state.lock();
        Statistics {
            memory_bytes: self.staging.memory_bytes(),
            staging_bytes: self.staging.disk_bytes(),
            cache: self.cache.statistics(),
            queued_changes: (state.queue.len() + state.queue.changes_in_flight) as u64,
            delegations: state.tree.delegations.in_use().count() as u64,
            inodes: state.tree.len() as u64,
            open_files: state.handles.files.len() as u64,
            has_failed: state.failure.is_some(),
            ..state.counts
        }
    }

    /// `fsync` of a directory: waits until all names and all closed files are published. Fails if a file was refused
    /// after it had been closed, and no such call has reported that.
    pub async fn sync_directory(&self) -> Result<()> {
        self.store_deferred_creations().await?;
        self.drain().await?;
        self.working_state()?.unreported.take().map_or(Ok(()), Err)
    }

    /// Waits, without a time limit, until all names and closed files are published or refused. A refusal remains for
    /// [`Filesystem::sync_directory`] to report.
    pub fn store_closed_files(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.store_deferred_creations().await?;
            self.wait_for_tasks().await;
            self.drain().await?;
            self.wait_for_tasks().await;
            Ok(())
        })
    }

    async fn wait_for_tasks(&self) {
        self.tasks.subscribe().wait_for(|count| *count == 0).await.ok();
    }

    /// Waits for `work` until the servers have accepted no data for the outage timeout.
    pub async fn while_progressing<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            let before = self.state.lock().counts.uploaded_bytes;
            match self.clock.timeout(self.options.outage_timeout, &mut work).await {
                Some(outcome) => return outcome,
                None if self.state.lock().counts.uploaded_bytes == before => return Err(self.count_timeout()),
                None => {}
            }
        }
    }

    pub(crate) fn count_timeout(&self) -> Error {
        tracing::warn!(timeout = ?self.options.outage_timeout, "the servers do not answer; a call fails with EIO");
        self.state.lock().counts.timeouts += 1;
        Error::new(Errno::IO, "the servers did not answer within the outage timeout")
    }

    /// Publishes what has been closed, saves everything else in the recovery directory, and gives up the lease and the
    /// locks. A file that is still open may be incomplete, so its changes are not published.
    pub fn close(&self) -> BoxFuture<'_, Report> {
        Box::pin(async move {
            if self.while_progressing(self.store_closed_files()).await.is_err() {
                self.state
                    .lock()
                    .failure
                    .get_or_insert_with(|| "the servers did not accept the last changes".to_owned());
            }
            // After a lazy unmount, programs may still be writing.
            self.state.lock().is_closed = true;
            self.rescue_all().await;
            self.forget_delegations();
            self.cache.close().await;
            self.shutdown.trigger();
            let request = registration(self.id, &self.options, wire::Step::End, 0, &self.cache, None);
            self.clock.timeout(END_WAIT, self.client.mounts().register(request)).await;
            self.client.finish_reports().await;
            let state = self.state.lock();
            let unsaved_files = state.counts.unsaved_files;
            let recovery_directory = (unsaved_files > 0).then(|| self.options.recovery_directory.clone());
            let lost = (!state.refused.is_empty())
                .then(|| format!("{} of them could not be written to that directory either", state.refused.len()));
            let refused = (state.counts.refused_changes > 0).then(|| {
                format!("the servers refused {} of the queued changes of names", state.counts.refused_changes)
            });
            Report {
                failure: lost.or_else(|| state.failure.clone()).or(refused),
                has_lost_lease: state.has_lost_lease,
                unsaved_files,
                recovery_directory,
            }
        })
    }

    /// Makes all calls fail from now on, and saves the unpublished files.
    pub fn fail(&self, reason: String) {
        self.fail_with(reason, false);
    }

    pub(crate) fn fail_with(&self, reason: String, has_lost_lease: bool) {
        let mut state = self.state.lock();
        if state.failure.is_none() {
            tracing::error!(reason, "the mount has failed: unmount it and mount it again");
            state.failure = Some(reason);
            state.has_lost_lease = has_lost_lease;
            drop(state);
            self.rounds.send_replace(u64::MAX);
            self.unlocked.notify_waiters();
            self.delegations_changed.notify_waiters();
            drop(self.spawn(|filesystem| async move {
                filesystem.rescue_all().await;
                Ok(())
            }));
        }
    }
}

fn outdated_supernodes() -> client::Error {
    let refusal = RpcError::new(Kind::Invalid, ErrorCode::FeatureLevel, "the supernodes are older than release 0.3.0");
    let source = Box::new(refusal.hint("upgrade all supernodes, or mount with the `dbfs` of their release"));
    client::Error::Call { call: "mount", source }
}

fn registration(
    mount_id: u64,
    options: &Options,
    step: wire::Step,
    staged_bytes: u64,
    cache: &DiskCache,
    unsaved: Option<wire::UnsavedFiles>,
) -> wire::RegisterRequest {
    let DiskCacheStatistics { bytes, bytes_max, hit_bytes, miss_bytes, .. } = cache.statistics();
    let mount = wire::MountDescription {
        path: options.path.to_string(),
        exclusive: options.exclusive,
        write_back: options.write_back,
        read_only: options.read_only,
        host: printable(&options.host),
        directory: printable(&options.directory.to_string_lossy()),
        staged_bytes,
        disk_cache: (bytes_max > 0).then_some(wire::DiskCacheUse { bytes, bytes_max, hit_bytes, miss_bytes }),
        unsaved,
        ..Default::default()
    };
    wire::RegisterRequest { mount_id, step: step.into(), mount: Some(mount) }
}
