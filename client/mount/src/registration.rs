//! [`Registration`]: the mount's entry at the supernodes, with which its lease and its locks end.

use std::sync::Arc;
use std::time::Duration;

use client::disk_cache::{DiskCache, DiskCacheStatistics};
use futures::{FutureExt, TryFutureExt};
use parking_lot::Mutex;
use proto::mounts::v1 as wire;
use tokio::sync::watch;

use crate::context::Context;
use crate::error::Result;
use crate::options::Options;
use crate::recovery::list_unsaved;
use crate::report::printable;
use crate::servers::Servers;
use crate::state::delegations::Moment;

/// How long a mount that ends waits for the supernodes to remove it. Its lease expires otherwise.
const END_WAIT: Duration = Duration::from_secs(5);
/// The pause after a report has failed.
const REPORT_PAUSE: Duration = Duration::from_secs(5);

pub(crate) struct Registration {
    context: Arc<Context>,
    servers: Arc<Servers>,
    validity: Mutex<Validity>,
    loss_changes: watch::Sender<u64>,
    names_revision: watch::Sender<u64>,
}

impl Registration {
    /// `sent`: when the mount sent its first request, which was answered with `reply`.
    pub(crate) fn new(
        context: &Arc<Context>,
        servers: &Arc<Servers>,
        reply: &wire::RegisterReply,
        sent: Moment,
    ) -> Self {
        let validity = Mutex::new(Validity::new(Duration::from_millis(reply.lease_millis), sent));
        let loss_changes = watch::Sender::new(reply.loss_changes);
        let names_revision = watch::Sender::new(reply.unix_names_revision);
        Self { context: Arc::clone(context), servers: Arc::clone(servers), validity, loss_changes, names_revision }
    }

    /// Receives `RegisterReply.loss_changes` after every renewal, even if it is unchanged.
    pub(crate) fn watch_loss_changes(&self) -> watch::Receiver<u64> {
        self.loss_changes.subscribe()
    }

    /// Receives `RegisterReply.unix_names_revision` after every renewal, even if it is unchanged.
    pub(crate) fn watch_names_revision(&self) -> watch::Receiver<u64> {
        self.names_revision.subscribe()
    }

    /// `None` while other clients may take over the locks.
    pub(crate) fn term(&self) -> Option<Term> {
        self.validity.lock().term(self.context.moment())
    }

    pub(crate) async fn renew(&self) -> Result<()> {
        self.renew_with(Vec::new()).await
    }

    /// Reports that removed files are closed, so that writes may purge them from the trash.
    pub(crate) async fn report_closed_removals(&self) {
        while self.context.failure().is_none() {
            let closed = self.context.closed_removals.next_report().await;
            let count = closed.len();
            // A removal that is still queued must arrive before its report.
            if self.context.drain().await.is_ok() && self.renew_with(closed).await.is_ok() {
                self.context.closed_removals.confirm(count);
            } else {
                self.context.clock.sleep(REPORT_PAUSE).await;
            }
        }
    }

    async fn renew_with(&self, closed_removals: Vec<i64>) -> Result<()> {
        let Context { options, staging, .. } = &*self.context;
        let Servers { id, client, cache, .. } = &*self.servers;
        let unsaved = list_unsaved(options.recovery_directory.clone()).await;
        let staged_bytes = staging.memory_bytes() + staging.disk_bytes();
        let request = register_request(*id, options, wire::Step::Renew, staged_bytes, cache, unsaved);
        let mut request = wire::RegisterRequest { closed_removals, ..request };
        if let Some(mount) = request.mount.as_mut().filter(|_| client.mounts().limits_directories()) {
            mount.quota_refusal = self.context.quota_refusal.describe();
        }
        let attempt = || {
            let sent = self.context.moment();
            client.mounts().register(request.clone()).map_ok(move |reply| (sent, reply)).boxed()
        };
        let (sent, reply) = self.servers.call(attempt).await?;
        self.context.state().budgets.follow_changes(reply.quota_changes);
        self.loss_changes.send_replace(reply.loss_changes);
        self.names_revision.send_replace(reply.unix_names_revision);
        self.validity.lock().record_renewal(sent, self.context.moment());
        Ok(())
    }

    /// Gives up the lease and the locks.
    pub(crate) async fn end(&self) {
        let Servers { id, client, cache, .. } = &*self.servers;
        let request = register_request(*id, &self.context.options, wire::Step::End, 0, cache, None);
        self.context.clock.timeout(END_WAIT, client.mounts().register(request)).await;
    }
}

pub(crate) fn register_request(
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
    wire::RegisterRequest { mount_id, step: step.into(), mount: Some(mount), closed_removals: Vec::new() }
}

/// A period in which the registration has never been able to expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term(u64);

/// For how long the registration is certain to last.
struct Validity {
    lease: Duration,
    /// When the mount sent the last renewal that has succeeded.
    renewed_at: Moment,
    term: Term,
}

impl Validity {
    const fn new(lease: Duration, sent: Moment) -> Self {
        Self { lease, renewed_at: sent, term: Term(0) }
    }

    fn term(&self, now: Moment) -> Option<Term> {
        (now.since(self.renewed_at) < self.lease).then_some(self.term)
    }

    fn record_renewal(&mut self, sent: Moment, now: Moment) {
        self.term.0 += u64::from(self.term(now).is_none());
        // Renewals can overtake each other.
        if sent.monotonic >= self.renewed_at.monotonic {
            self.renewed_at = sent;
        }
    }
}

#[cfg(test)]
mod tests {
    use common::time::{Instant, WallTime};

    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment { monotonic: Instant::new(Duration::from_secs(seconds)), wall: WallTime::from_millis(seconds * 1000) }
    }

    #[test]
    fn late_renewal_begins_a_new_term() {
        let mut validity = Validity::new(Duration::from_secs(30), at(0));
        validity.record_renewal(at(5), at(29));
        assert_eq!([34, 35].map(|now| validity.term(at(now))), [Some(Term(0)), None]);
        validity.record_renewal(at(10), at(36));
        assert_eq!(validity.term(at(36)), Some(Term(1)));
    }
}
