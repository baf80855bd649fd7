//! Dates the commands that this supernode proposes, and tracks the dated changes until they have an outcome.
//!
//! The date of a command becomes a change time, although the change is visible only one commit later. A mount that
//! reads in between must wait for it, or an incremental backup would skip the change in this run and in the next.
//!
//! Invariant: a change is pending from before the clock is read until its outcome, and waits for nothing but its commit
//! meanwhile. A command that meets a delegation is refused, and gets a new date after the recall.

use std::collections::BTreeMap;

use common::time::Clock;
use parking_lot::Mutex;
use proto::mounts::nanos;
use proto::names_log::v1::command::Body as Command;
use tokio::sync::watch;

use crate::model::command;

#[derive(Debug)]
pub(crate) struct ProposalClock {
    clock: Clock,
    last_nanos: Mutex<i64>,
    changes: watch::Sender<Changes>,
}

#[derive(Debug, Default)]
struct Changes {
    next_number: u64,
    /// The writing mount of each pending change, by number. Every entry belongs to a waiting proposer (P10).
    pending: BTreeMap<u64, u64>,
    /// How many changes have ended without an outcome, after a timeout or a cancellation. They may still commit.
    abandoned: u64,
    /// How many of those have since been applied or discarded for certain.
    settled: u64,
}

/// The date of one command. Without [`ProposalDate::finish`], its change counts as abandoned.
pub(super) struct ProposalDate<'a> {
    pub(super) nanos: i64,
    changes: &'a watch::Sender<Changes>,
    /// `None` if the command changes no file or directory.
    number: Option<u64>,
    has_outcome: bool,
}

impl ProposalClock {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, last_nanos: Mutex::new(0), changes: watch::Sender::default() }
    }

    /// Dates `command`. Propose it at once.
    pub(super) fn date(&self, command: &Command) -> ProposalDate<'_> {
        let mut number = None;
        if let Some(writer) = command::of(command).declare().effects.writer {
            // No waiting read needs to know of a later change.
            self.changes.send_if_modified(|changes| {
                number = Some(changes.next_number);
                changes.pending.insert(changes.next_number, writer);
                changes.next_number += 1;
                false
            });
        }
        ProposalDate { nanos: self.next_nanos(), changes: &self.changes, number, has_outcome: false }
    }

    /// Nanoseconds since 1970, rounded up to the next millisecond. No two calls return the same time.
    fn next_nanos(&self) -> i64 {
        let last = &mut *self.last_nanos.lock();
        let now = nanos(self.clock.wall().as_millis().saturating_add(1));
        let is_same_millisecond = (0..nanos(1)).contains(&(*last - now));
        *last = if is_same_millisecond { last.saturating_add(1) } else { now };
        *last
    }

    /// Waits for the end of the changes that are pending now, except those of the mount `viewer`, which has its own
    /// times. If abandoned changes may still commit, returns a count for [`ProposalClock::record_settled`].
    pub(super) async fn wait_for_pending(&self, viewer: u64) -> Option<u64> {
        let mut receiver = self.changes.subscribe();
        let end = receiver.borrow().next_number;
        let have_ended = |changes: &Changes| changes.pending.range(..end).all(|(_, writer)| *writer == viewer);
        let changes = receiver.wait_for(have_ended).await.expect("`self` has the sender");
        (changes.abandoned > changes.settled).then_some(changes.abandoned)
    }

    /// Call this once a command that was proposed after the first `abandoned` changes has been applied.
    pub(super) fn record_settled(&self, abandoned: u64) {
        self.changes.send_modify(|changes| changes.settled = changes.settled.max(abandoned));
    }
}

impl ProposalDate<'_> {
    pub(super) fn finish(mut self, error: Option<&consensus::Error>) {
        self.has_outcome = !matches!(error, Some(consensus::Error::OutcomeUnknown));
        drop(self);
    }
}

impl Drop for ProposalDate<'_> {
    fn drop(&mut self) {
        let Some(number) = self.number else { return };
        self.changes.send_modify(|changes| {
            changes.pending.remove(&number);
            changes.abandoned += u64::from(!self.has_outcome);
        });
    }
}

#[cfg(test)]
mod tests {
    use common::time::ManualTime;
    use futures::FutureExt;
    use proto::mounts::v1::ChangeFilesRequest;
    use proto::names_log::v1 as log;

    use super::*;
    use crate::model::names::change_time::OTHER_MOUNT;

    const VIEWER: u64 = 7;

    fn change_by(mount_id: u64) -> Command {
        let request = Some(ChangeFilesRequest { mount_id, ..Default::default() });
        Command::ChangeFiles(log::ChangeFiles { request, ..Default::default() })
    }

    #[test]
    fn read_waits_only_for_earlier_changes_of_other_writers() {
        let clock = ProposalClock::new(ManualTime::default().clock());
        let _own = clock.date(&change_by(VIEWER));
        let _renewal = clock.date(&Command::ChangeMounts(log::ChangeMounts::default()));
        let earlier = clock.date(&change_by(VIEWER + 1));
        let mut read = clock.wait_for_pending(VIEWER).boxed();
        assert_eq!(read.as_mut().now_or_never(), None);
        let _later = clock.date(&change_by(VIEWER + 1));
        earlier.finish(Some(&consensus::Error::Busy));
        assert_eq!(read.now_or_never(), Some(None));
    }

    #[test]
    fn change_with_unknown_outcome_is_reported_until_it_is_settled() {
        let clock = ProposalClock::new(ManualTime::default().clock());
        let read = || clock.wait_for_pending(VIEWER).now_or_never().unwrap();
        clock.date(&change_by(OTHER_MOUNT)).finish(Some(&consensus::Error::OutcomeUnknown));
        assert_eq!(read(), Some(1));
        drop(clock.date(&change_by(OTHER_MOUNT)));
        clock.record_settled(1);
        assert_eq!(read(), Some(2));
        clock.record_settled(2);
        assert_eq!(read(), None);
    }
}
