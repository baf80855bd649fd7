//! Periodic storage maintenance. This loop purges the log, drives the page scrubber, measures free disk space, and
//! maintains the ballast file, which only reserves space. While the member is idle, the loop also checkpoints and
//! shrinks the SQLite files.
//!
//! Openraft purges log entries that a snapshot covers. Here the fsynced state machine itself is the snapshot, so this
//! loop fsyncs the state machine after a configured number of log entries or bytes.
//!
//! A snapshot of a large database takes hours, and the group writes log meanwhile. The leader therefore keeps the
//! entries that a member still needs, up to a limit that grows with the database (P16).
//!
//! Space is *tight* when less than twice the disk reserve is free. The member then keeps a shorter log, and checkpoints
//! and shrinks its files in every period. Otherwise the space used by old log entries and free pages could make the
//! group refuse new data.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;

use crate::background::scrub::Scrubber;
use crate::blocking::blocking;
use crate::engine::LogId;
use crate::log::LogStore;
use crate::propose::log_proposer::LogProposer;
use crate::settings::Limits;
use crate::space::{MemberSpace, Space};
use crate::state::StateMachine;
use crate::vfs::ballast;

const PERIOD: Duration = Duration::from_secs(1);
/// The number of loop periods between two checks of the log's size.
const SURPLUS_PERIODS: u32 = 10;
/// While a snapshot is being sent, the log kept for its receiver may always reach `log_keep_bytes` times this factor.
const HOLD_FACTOR: u64 = 4;
/// The log kept for a member that needs it may reach the size of the database times this factor.
const DATABASE_FACTOR: u64 = 2;
/// About this much log is purged per period at most, because Raft waits for each purge.
const PURGE_BYTES_MAX: u64 = 256 << 20;
/// The minimum number of periods between two idle checkpoints.
const QUIET_PERIODS: u32 = 30;
/// A member counts as idle if it appended fewer bytes of log than this in a period.
const QUIET_BYTES_MAX: u64 = 64 << 10;
/// While space is tight, the log is limited to the disk reserve divided by this number.
const TIGHT_LOG_PART_OF_RESERVE: u64 = 8;

pub(crate) struct Maintenance {
    pub(crate) proposer: LogProposer,
    pub(crate) log: LogStore,
    pub(crate) state: StateMachine,
    pub(crate) limits: Limits,
    pub(crate) space: Arc<MemberSpace>,
}

/// The limits that follow from the free space and the size of the database.
#[derive(Clone, Copy, Default)]
struct DiskUsage {
    is_tight: bool,
    /// The bytes of log that may be kept for a member that needs them.
    catch_up_bytes: u64,
}

impl DiskUsage {
    /// The log may grow until it is as large as the space that remains before space is tight.
    fn new(available_bytes: u64, database_bytes: u64, reserve_bytes: u64) -> Self {
        let room = available_bytes.checked_sub(reserve_bytes.saturating_mul(2));
        let catch_up_bytes = database_bytes.saturating_mul(DATABASE_FACTOR).min(room.unwrap_or(0));
        Self { is_tight: room.is_none(), catch_up_bytes }
    }
}

impl Maintenance {
    pub(crate) async fn run(self) {
        let mut durable_bytes = self.log.appended_bytes();
        let mut last_bytes = durable_bytes;
        let mut periods = 0_u32;
        let mut tidied_at = 0_u64;
        let (shared, clock) = (Arc::clone(&self.state.shared), &self.proposer.clock);
        let mut scrubber = Scrubber::new(shared, self.proposer.member_view.timings.scrub_period, PERIOD, clock.now());
        loop {
            let usage = self.measure_space().await;
            let is_tight = usage.is_tight;
            self.proposer.clock.tick(PERIOD).await;
            periods = periods.wrapping_add(1);
            let bytes = self.log.appended_bytes();
            let applied = self.state.shared.position.borrow().index().get();
            let durable = self.state.shared.durable.load(Ordering::SeqCst);
            let many = applied.saturating_sub(durable) >= self.limits.snapshot_entries;
            let (snapshot_bytes, keep_bytes) = log_limits(&self.limits, is_tight);
            let large = bytes - durable_bytes >= snapshot_bytes && applied > durable;
            if many || large {
                durable_bytes = bytes;
                if self.proposer.raft.trigger().snapshot().await.is_err() {
                    return;
                }
            }
            self.state.shared.transfers.expire(self.proposer.clock.now());
            scrubber.step(self.proposer.clock.now()).await;
            self.purge(is_tight || periods.is_multiple_of(SURPLUS_PERIODS), keep_bytes, usage).await;
            let quiet = bytes - last_bytes < QUIET_BYTES_MAX;
            last_bytes = bytes;
            let is_due = applied != tidied_at && periods.is_multiple_of(QUIET_PERIODS);
            let can_shrink = self.log.free_pages().can_shrink() || self.state.shared.free_pages.can_shrink();
            if is_tight || quiet && (is_due || can_shrink) {
                tidied_at = applied;
                self.log.on_idle(is_tight);
                self.state.on_idle();
            }
        }
    }

    /// Purges log entries that the durable state machine covers, except the latest entries, which lagging members may
    /// need. If `by_bytes` is set and the log is longer than `keep_bytes`, purges more entries. Keeps the entries that
    /// follow a snapshot in transfer, and in a large database those that a member lacks, unless they exceed the size
    /// limit or disk space is short.
    async fn purge(&self, by_bytes: bool, keep_bytes: u64, usage: DiskUsage) {
        let (covered, purged) = {
            let metrics = self.proposer.raft.metrics();
            let metrics = metrics.borrow_watched();
            let index = |id: Option<LogId>| id.map_or(0, |id| id.index());
            (index(metrics.snapshot), index(metrics.purged))
        };
        let mut upto = covered.saturating_sub(self.limits.log_keep_entries);
        if by_bytes && let Ok(Some(surplus)) = self.log.purge_index_for(keep_bytes).await {
            upto = upto.max(surplus.min(covered));
        }
        let transfers = &self.state.shared.transfers;
        if let Some(held) = transfers.retained_index()
            && held < upto
        {
            let bytes_max = self.limits.log_keep_bytes.saturating_mul(HOLD_FACTOR).max(usage.catch_up_bytes);
            let too_many = by_bytes && self.exceeds(held, bytes_max).await;
            if too_many || self.space.local().is_some_and(Space::is_below_reserve) {
                tracing::warn!(held, "purging log entries that a snapshot transfer still needs");
                transfers.abandon();
            } else {
                upto = held;
            }
        }
        if usage.catch_up_bytes > self.limits.log_keep_bytes {
            for stored in self.stored_indexes() {
                if (purged..upto).contains(&stored) && !(by_bytes && self.exceeds(stored, usage.catch_up_bytes).await) {
                    upto = stored;
                }
            }
        }
        if upto > purged {
            let step = self.log.purge_step(upto, PURGE_BYTES_MAX).await.unwrap_or(upto);
            // If this fails, the next period tries again.
            let _ = self.proposer.raft.trigger().purge_log(step).await;
        }
    }

    /// Whether the entries after `index` have more than `bytes`.
    async fn exceeds(&self, index: u64, bytes: u64) -> bool {
        matches!(self.log.purge_index_for(bytes).await, Ok(Some(at)) if at > index)
    }

    /// The index of the last entry that each member has stored; empty if this member is not the leader.
    fn stored_indexes(&self) -> Vec<u64> {
        let replication = self.proposer.raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
        replication.into_values().flatten().map(|id| id.index()).collect()
    }

    async fn measure_space(&self) -> DiskUsage {
        let database = self.state.shared.files.current();
        let directory = self.state.shared.files.directory().to_owned();
        let (reserve_bytes, ballast_bytes_max) = (self.limits.disk_reserve_bytes, self.limits.ballast_bytes_max);
        let measuring = move || {
            let free_bytes = common::disk::space_at(&directory)?.available.get();
            let database_bytes = std::fs::metadata(database).map_or(0, |metadata| metadata.len());
            if let Err(error) = ballast::restore(&directory, free_bytes, reserve_bytes, ballast_bytes_max) {
                tracing::debug!(%error, "cannot allocate the ballast; trying again");
                // Report no free space: a disk quota may be exhausted even though the file system has room.
                if common::disk::is_full(&error) {
                    return Ok((0, database_bytes));
                }
            }
            Ok((free_bytes, database_bytes))
        };
        let Ok((available, database_bytes)) = blocking(measuring).await else {
            return DiskUsage::default();
        };
        let here = Space::measured(available, self.state.shared.free_pages.bytes(), reserve_bytes);
        let node = self.proposer.member_view.identity.node;
        self.space.record_own(node.get(), here, self.proposer.clock.now());
        DiskUsage::new(available, database_bytes, reserve_bytes)
    }
}

/// Returns two limits: the log bytes that trigger an fsync of the state machine, and the log bytes to keep.
fn log_limits(limits: &Limits, is_tight: bool) -> (u64, u64) {
    if !is_tight {
        return (limits.snapshot_bytes, limits.log_keep_bytes);
    }
    let keep_bytes = limits.log_keep_bytes.min(limits.disk_reserve_bytes / TIGHT_LOG_PART_OF_RESERVE);
    (limits.snapshot_bytes.min(keep_bytes / 4), keep_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tight_space_shortens_the_log() {
        let limits = Limits { disk_reserve_bytes: 32 << 20, ..Limits::default() };
        assert_eq!(log_limits(&limits, false), (limits.snapshot_bytes, limits.log_keep_bytes));
        assert_eq!(log_limits(&limits, true), (1 << 20, 4 << 20));
    }

    #[test]
    fn log_for_catching_up_grows_with_the_database_while_there_is_room() {
        let usages = [10_000, 500, 200, 199].map(|available| DiskUsage::new(available, 1000, 100));
        assert_eq!(usages.map(|usage| usage.catch_up_bytes), [2000, 300, 0, 0]);
        assert_eq!(usages.map(|usage| usage.is_tight), [false, false, false, true]);
    }
}
