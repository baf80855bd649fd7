//! Registers a mount, keeps its lease and its memory in order, and ends it.
//!
//! Invariant (P7): the mount's safety never depends on its own clock. The supernodes refuse its changes once its lease
//! is gone, and the mount then fails permanently.

use std::sync::Arc;
use std::time::Duration;

use client::Client;
use client::disk_cache::DiskCache;
use common::random::Random;
use common::time::Clock;
use futures::future::BoxFuture;
use proto::mounts::{RENEWALS_PER_LEASE, v1 as wire};

use crate::context::Context;
use crate::data::staging::Staging;
use crate::error::Result;
use crate::filesystem::Filesystem;
use crate::names::losses::LossChecks;
use crate::options::Options;
use crate::recovery::list_unsaved;
use crate::registration::{Registration, register_request};
use crate::report::{Report, Statistics};
use crate::servers::Servers;
use crate::state::absorb::Found;
use crate::state::delegations::Moment;
use crate::state::policy::Policy;
use crate::state::tree::Tree;

const PRUNE_PERIOD: Duration = Duration::from_secs(1);

impl Filesystem {
    /// Registers the mount, and in exclusive mode takes the lease. End it with [`Filesystem::close`].
    ///
    /// # Errors
    /// The path is not a directory that the caller may use, another mount holds a lease, or no supernode answers.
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
            // A reader is opened without waiting, so the near clusters must be known before the first one.
            let location = client.connection().location().await;
            tracing::debug!(?location, "located the mount");
            let sent = Moment { monotonic: clock.now(), wall: clock.wall() };
            let mut reply =
                client.mounts().register(register_request(id, &options, wire::Step::Begin, 0, &cache, unsaved)).await?;
            let root = Found::from(reply.root.take().unwrap_or_default()).into_node(clock.now());
            let has_rules = reply.has_rules && !reply.has_only_quotas;
            let lease = options.exclusive.then_some(if has_rules { Policy::WriteThrough } else { Policy::WriteBack });
            let mut tree =
                Tree::new(root, options.path.clone(), options.owner, options.umask, lease, options.cache_ttl);
            tree.owner_override = options.owner_override;
            let staging_file = options.staging_directory.join(format!("staging-{id:016x}"));
            let staging = Staging::new(staging_file, options.memory_bytes_max.get(), options.staging_bytes_max.get());
            let context = Arc::new(Context::new(options, clock, random, staging, tree));
            context.state().budgets.follow_changes(reply.quota_changes);
            let servers = Arc::new(Servers::new(&context, id, client, cache));
            let lease_period = Duration::from_millis(reply.lease_millis);
            let registration = Arc::new(Registration::new(&context, &servers, &reply, sent));
            let filesystem = Self::new(context, servers, registration);
            filesystem.publisher.refresh_space().await;
            filesystem.context.tasks.spawn_detached(Box::pin(
                filesystem.clone().run(lease_period / RENEWALS_PER_LEASE, reply.loss_changes),
            ));
            Ok(filesystem)
        })
    }

    async fn run(self, renewal_period: Duration, loss_changes: u64) {
        tokio::join!(
            self.renew(renewal_period),
            self.registration.report_closed_removals(),
            self.prune(),
            self.follow_losses(loss_changes),
            self.recovery.run(),
            Box::pin(self.unix_users.run()),
            self.publisher.run(),
            self.delegator.run()
        );
    }

    async fn renew(&self, period: Duration) {
        while self.context.failure().is_none() {
            // `dbfs status` shows a rescued file at once.
            self.context.clock.timeout(period, self.recovery.wait_for_rescue()).await;
            if self.registration.renew().await.is_ok() {
                self.locks.confirm_all();
                self.publisher.refresh_space().await;
                drop(self.locks.release_kept());
            }
        }
    }

    async fn follow_losses(&self, loss_changes: u64) {
        let mut checks = LossChecks::new(loss_changes);
        let mut renewals = self.registration.watch_loss_changes();
        while renewals.changed().await.is_ok() {
            let reported = *renewals.borrow_and_update();
            let due = checks.take_due(reported, || self.context.state().tree.trusted_files());
            checks.failed = Box::pin(self.names.check_losses(due)).await;
        }
    }

    async fn prune(&self) {
        loop {
            self.context.clock.sleep(PRUNE_PERIOD).await;
            self.context.staging.shrink().await;
            self.names.prune().await;
        }
    }

    pub fn statistics(&self) -> Statistics {
        let state = self.context.state();
        Statistics {
            memory_bytes: self.context.staging.memory_bytes(),
            staging_bytes: self.context.staging.disk_bytes(),
            failovers: self.servers.client.connection().failovers(),
            cache: self.servers.cache.statistics(),
            queued_changes: state.queue.count_unfinished() + state.tree.stalled.len() as u64,
            delegations: state.tree.delegations.in_use().count() as u64,
            inodes: state.tree.len() as u64,
            open_files: state.handles.files().len() as u64,
            has_failed: self.context.failure().is_some(),
            ..*self.context.counts.lock()
        }
    }

    /// Waits, without a time limit, until all names and closed files are published or refused. A refusal remains for
    /// [`Filesystem::sync_directory`] to report.
    pub fn store_closed_files(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.publisher.store_deferred_creations().await?;
            self.context.tasks.wait().await;
            self.context.drain().await?;
            self.context.tasks.wait().await;
            Ok(())
        })
    }

    /// Publishes what has been closed, saves everything else in the recovery directory, and gives up the lease and the
    /// locks. A file that is still open may be incomplete, so its changes are not published.
    pub fn close(&self) -> BoxFuture<'_, Report> {
        Box::pin(async move {
            let stored = self.while_progressing(self.store_closed_files()).await;
            // After a lazy unmount, programs may still be writing.
            self.context.close(stored.err().map(|_| "the servers did not accept the last changes".to_owned()));
            self.recovery.finish().await;
            self.context.forget_delegations();
            self.servers.cache.close().await;
            self.context.tasks.stop();
            self.registration.end().await;
            self.servers.client.finish_reports().await;
            self.report()
        })
    }

    fn report(&self) -> Report {
        let Statistics { unsaved_files, refused_changes, .. } = *self.context.counts.lock();
        let failure = self.context.failure();
        let lost = self.recovery.describe_loss();
        let refused = (refused_changes > 0)
            .then(|| format!("the servers refused {refused_changes} of the queued changes of names"));
        Report {
            failure: lost.or_else(|| failure.map(|it| it.reason.clone())).or(refused),
            has_lost_lease: failure.is_some_and(|it| it.has_lost_lease),
            unsaved_files,
            recovery_directory: (unsaved_files > 0).then(|| self.context.options.recovery_directory.clone()),
        }
    }

    /// Makes all calls fail from now on, and saves the unpublished files.
    pub fn fail(&self, reason: String) {
        self.context.fail(reason, false);
    }
}
