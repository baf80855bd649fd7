//! Purges the log, checkpoints the SQLite files while the member is idle, drives the page scrubber, measures free disk
//! space, and keeps the ballast file allocated.
//!
//! Openraft purges log entries that a snapshot covers. Here the fsynced state machine itself is the snapshot, so this
//! loop decides when to fsync it: by entries and by bytes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;

use crate::background::scrub::Scrubber;
use crate::blocking::blocking;
use crate::engine::LogId;
use crate::log::LogStore;
use crate::member::space::{MemberSpace, Space};
use crate::propose::log_proposer::LogProposer;
use crate::settings::Limits;
use crate::state::StateMachine;
use crate::vfs::ballast;

const PERIOD: Duration = Duration::from_secs(1);
/// Periods between two checks of the log's size.
const SURPLUS_PERIODS: u32 = 10;
/// While a snapshot is being sent, at most this many times `log_keep_bytes` of log are kept for its receiver.
const HOLD_FACTOR: u64 = 4;
/// The minimum number of periods between two idle checkpoints.
const QUIET_PERIODS: u32 = 30;
/// A member counts as idle if it appended fewer bytes of log than this in a period.
const QUIET_BYTES_MAX: u64 = 64 << 10;

pub(crate) struct Maintenance {
    pub(crate) proposer: LogProposer,
    pub(crate) log: LogStore,
    pub(crate) state: StateMachine,
    pub(crate) limits: Limits,
    pub(crate) scrub_period: Duration,
    pub(crate) space: Arc<MemberSpace>,
}

impl Maintenance {
    pub(crate) async fn run(self) {
        let mut durable_bytes = self.log.appended_bytes();
        let mut last_bytes = durable_bytes;
        let mut periods = 0_u32;
        let mut tidied_at = 0_u64;
        let (shared, clock) = (Arc::clone(&self.state.shared), &self.proposer.clock);
        let mut scrubber = Scrubber::new(shared, self.scrub_period, PERIOD, clock.now());
        loop {
            self.measure_space().await;
            self.proposer.clock.tick(PERIOD).await;
            periods = periods.wrapping_add(1);
            let bytes = self.log.appended_bytes();
            let applied = self.state.shared.position.borrow().index().get();
            let durable = self.state.shared.durable.load(Ordering::SeqCst);
            let many = applied.saturating_sub(durable) >= self.limits.snapshot_entries;
            let large = bytes - durable_bytes >= self.limits.snapshot_bytes && applied > durable;
            if many || large {
                durable_bytes = bytes;
                if self.proposer.raft.trigger().snapshot().await.is_err() {
                    return;
                }
            }
            self.state.shared.transfers.expire(self.proposer.clock.now());
            scrubber.step(self.proposer.clock.now()).await;
            self.purge(periods.is_multiple_of(SURPLUS_PERIODS)).await;
            let quiet = bytes - last_bytes < QUIET_BYTES_MAX;
            last_bytes = bytes;
            // On a nearly full disk the write-ahead logs must not grow.
            let is_short = self.space.here().is_some_and(Space::is_short);
            if applied != tidied_at && (is_short || quiet && periods.is_multiple_of(QUIET_PERIODS)) {
                tidied_at = applied;
                self.log.on_idle();
                self.state.on_idle();
            }
        }
    }

    /// Purges log entries that the durable state machine covers, except the latest ones, which lagging members may
    /// need. With `by_bytes`, purges more of them if the log is longer than `log_keep_bytes`. Keeps the entries that
    /// follow a snapshot which is being sent, within limits.
    async fn purge(&self, by_bytes: bool) {
        let (covered, purged) = {
            let metrics = self.proposer.raft.metrics();
            let metrics = metrics.borrow_watched();
            let index = |id: Option<LogId>| id.map_or(0, |id| id.index());
            (index(metrics.snapshot), index(metrics.purged))
        };
        let mut upto = covered.saturating_sub(self.limits.log_keep_entries);
        if by_bytes && let Ok(Some(surplus)) = self.log.surplus(self.limits.log_keep_bytes).await {
            upto = upto.max(surplus.min(covered));
        }
        let transfers = &self.state.shared.transfers;
        if let Some(held) = transfers.held()
            && held < upto
        {
            let bytes_max = self.limits.log_keep_bytes.saturating_mul(HOLD_FACTOR);
            let too_many = by_bytes && matches!(self.log.surplus(bytes_max).await, Ok(Some(at)) if at > held);
            if too_many || self.space.here().is_some_and(Space::is_short) {
                tracing::warn!(held, "purging log entries that a snapshot transfer still needs");
                transfers.give_up();
            } else {
                upto = held;
            }
        }
        if upto > purged {
            // If this fails, the next period tries again.
            let _ = self.proposer.raft.trigger().purge_log(upto).await;
        }
    }

    async fn measure_space(&self) {
        let directory = self.state.shared.files.directory().to_owned();
        let reserve_bytes = self.limits.disk_reserve_bytes;
        let measuring = move || {
            let free_bytes = common::disk::space_at(&directory)?.available.get();
            if let Err(error) = ballast::restore(&directory, free_bytes, reserve_bytes) {
                tracing::debug!(%error, "cannot allocate the ballast; trying again");
            }
            Ok(Space { free_bytes, reserve_bytes })
        };
        if let Ok(here) = blocking(measuring).await {
            let node = self.proposer.member_view.identity.node;
            self.space.record_own(node.get(), here, self.proposer.clock.now());
        }
    }
}
