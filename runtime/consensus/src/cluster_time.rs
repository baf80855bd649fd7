//! Cluster time: a replicated counter of milliseconds. Only leaders advance it; every member estimates it.
//!
//! Invariants (P7):
//! - Each entry is stamped with a cluster time, and committed stamps never go back. A leader's stamp is at least the
//!   time of its last applied entry. Applying an entry never lowers the applied time.
//! - The *settled* time never exceeds the stamps of any later leader. On a leader it is at most `ahead_max` (2 tick
//!   intervals) above the applied time, and a new leader starts at least `ahead_max` above the latest committed stamp.
//! - [`Timekeeper::now`] equals the settled time unless the group is *quiet*. A quiet leader writes no ticks, and only
//!   its heartbeats carry the time since the last entry. The next entry settles that time, and a new leader continues
//!   from the time that it has heard. A leader that has heard none, as after a power failure, continues from the log.
//!   Deadlines then pass late, as they do after any outage, and never early.
//! - Cluster time stands still while a leader cannot commit. Otherwise its stamps would run away from the time in its
//!   heartbeats, and returning members would refuse its entries as forged.
//!
//! Rejected: a quiet leader could commit an upper limit for its time, from which the next leader starts. Time would
//! then never go back, but each power failure would shorten every retention and undo window.

use std::time::Duration;

use common::ids::Epoch;
use common::time::{Clock, ClusterTime, Instant};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::state::AppliedPosition;

/// Cluster time is assumed to have advanced by at most this much while this member was down.
const ABSENCE_MAX: Duration = Duration::from_secs(366 * 24 * 3600);
/// A stamp exceeds the leader's applied time by at most this multiple of `ahead_max`.
const STAMP_LEAD_FACTOR: u32 = 4;

/// This member's knowledge of cluster time.
pub(crate) struct Timekeeper {
    clock: Clock,
    position: watch::Receiver<AppliedPosition>,
    leading: watch::Sender<Option<OwnLeadership>>,
    /// As the leader, this member advances cluster time from this reading.
    own: Mutex<Reading>,
    heard: Mutex<ReceivedTime>,
    ahead_max: Duration,
}

/// This member's current leadership, which exists once the member has applied its `LeaderStarted` entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OwnLeadership {
    pub(crate) term: u64,
    pub(crate) epoch: Epoch,
    since: Instant,
}

/// A member's estimate of the cluster time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TimeEstimate {
    /// The part that never goes back.
    pub settled: ClusterTime,
    /// The time that has passed since then in a quiet group. A restart of the majority loses it.
    pub unsettled: Duration,
}

impl TimeEstimate {
    /// The cluster time.
    pub fn now(self) -> ClusterTime {
        self.settled + self.unsettled
    }
}

#[derive(Default)]
struct Reading {
    time: ClusterTime,
    at: Instant,
    /// The time of the last tick that this leader did not write to the log.
    skipped_tick: ClusterTime,
}

#[derive(Clone, Copy, Default)]
struct ReceivedTime {
    settled: ClusterTime,
    /// The highest time, with its unsettled part, that the leader of `term` has sent.
    time: ClusterTime,
    term: u64,
    at: Option<Instant>,
    /// When `time` last advanced. A leader that has lost its quorum keeps sending the same time.
    advanced: Option<Instant>,
    /// The cluster time at `advanced`, if it has kept pace with this member's clock. It exceeds `time` if the message
    /// was old when it was read, as after a pause of this process.
    projected: ClusterTime,
}

impl Timekeeper {
    /// `tick` is the interval at which an idle leader commits an entry.
    pub(crate) fn new(clock: Clock, position: watch::Receiver<AppliedPosition>, tick: Duration) -> Self {
        Self {
            clock,
            position,
            leading: watch::Sender::new(None),
            own: Mutex::default(),
            heard: Mutex::new(ReceivedTime::default()),
            ahead_max: tick * 2,
        }
    }

    pub(crate) fn now(&self) -> ClusterTime {
        self.estimate().now()
    }

    pub(crate) fn estimate(&self) -> TimeEstimate {
        let applied = self.position.borrow().time;
        let (settled, now) = if self.leadership().is_some() {
            let stamp = self.stamp();
            let ticked = applied.max(self.own.lock().skipped_tick);
            (stamp.min(applied + self.ahead_max), stamp.min(ticked + self.ahead_max))
        } else {
            let heard = self.heard.lock();
            (applied.max(heard.settled), heard.time)
        };
        TimeEstimate { settled, unsettled: now.since(settled) }
    }

    /// Lets this leader's time advance as a committed tick would, but without settling it.
    pub(crate) fn skip_tick(&self) {
        let stamp = self.stamp();
        self.own.lock().skipped_tick = stamp;
    }

    /// This member's leadership, or `None` if it is not the leader or has not applied its `LeaderStarted` entry yet.
    pub(crate) fn leadership(&self) -> Option<OwnLeadership> {
        *self.leading.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<OwnLeadership>> {
        self.leading.subscribe()
    }

    /// The cluster time for the next entry that this member appends as the leader.
    pub(crate) fn stamp(&self) -> ClusterTime {
        let mut own = self.own.lock();
        let applied = self.position.borrow().time;
        let at = self.clock.now();
        let limit = applied.max(own.skipped_tick) + self.ahead_max * STAMP_LEAD_FACTOR;
        if own.time + at.since(own.at) > limit {
            *own = Reading { time: limit, at, ..*own };
        }
        applied.max(own.time + at.since(own.at))
    }

    /// The cluster time for a new leader's `LeaderStarted` entry. Call it once this member has applied everything
    /// committed before its leadership.
    pub(crate) fn first_cluster_time(&self) -> ClusterTime {
        let heard = self.heard.lock().time;
        let position = self.position.borrow();
        match position.leadership {
            Some(_) if heard > position.time + self.ahead_max => heard + self.ahead_max,
            Some(_) => position.time + self.ahead_max,
            None => position.time,
        }
    }

    /// Cluster time since the last applied entry.
    pub(crate) fn idle_time(&self) -> Duration {
        self.stamp().since(self.position.borrow().time)
    }

    /// Records that this member has applied its `LeaderStarted` entry of `term`, at log index `epoch`.
    pub(crate) fn begin_leadership(&self, term: u64, epoch: Epoch) {
        let time = self.position.borrow().time;
        let since = self.clock.now();
        *self.own.lock() = Reading { time, at: since, skipped_tick: time };
        self.leading.send_replace(Some(OwnLeadership { term, epoch, since }));
    }

    /// Records that this member is no longer the leader. It remembers its unsettled time, in case it is elected again.
    pub(crate) fn end_leadership(&self) {
        let estimate = self.estimate();
        if let Some(leading) = self.leadership().filter(|_| !estimate.unsettled.is_zero()) {
            let mut heard = self.heard.lock();
            if heard.term <= leading.term {
                heard.term = leading.term;
                heard.time = estimate.now();
            }
        }
        self.leading.send_if_modified(|leading| leading.take().is_some());
    }

    /// Records the cluster time that the leader of `term` sent, capped at the highest plausible value. The cap assumes
    /// that cluster time advances with the clock and that each new leader adds `ahead_max`.
    pub(crate) fn record_leader_time(&self, term: u64, sent: TimeEstimate) {
        let said = sent.now().min(self.latest_stamp());
        let at = self.clock.now();
        let mut heard = self.heard.lock();
        heard.settled = heard.settled.max(sent.settled.min(said));
        if term > heard.term {
            // This leader may not know the unsettled time of its predecessor.
            heard.term = term;
            heard.time = heard.time.min(said.max(heard.settled));
        }
        if said > heard.time {
            heard.projected = heard.advanced.map_or(said, |last| said.max(heard.projected + at.since(last)));
            heard.time = said;
            heard.advanced = Some(at);
        }
        heard.at = Some(at);
    }

    /// The highest cluster time that a leader can have stamped by now.
    pub(crate) fn latest_stamp(&self) -> ClusterTime {
        let (applied, is_new) = {
            let position = self.position.borrow();
            (position.time, position.log_id.is_none())
        };
        let heard = *self.heard.lock();
        match heard.advanced {
            Some(last) => {
                let passed_max = (self.clock.now().since(last) + self.ahead_max).saturating_mul(STAMP_LEAD_FACTOR);
                heard.projected.max(applied) + passed_max
            }
            None if is_new => ClusterTime::from_millis(u64::MAX),
            None => applied + ABSENCE_MAX,
        }
    }

    /// An upper bound on how far cluster time has advanced since the last entry that this member applied.
    pub(crate) fn missed_time_max(&self) -> Duration {
        match self.leadership() {
            Some(leading) => (self.uncommitted_for(leading) + self.ahead_max).saturating_mul(4),
            None => self.latest_stamp().since(self.position.borrow().time),
        }
    }

    /// An upper bound on the time since this leader last committed an entry.
    fn uncommitted_for(&self, leading: OwnLeadership) -> Duration {
        let idle = self.idle_time();
        let stands_still = idle >= self.ahead_max * STAMP_LEAD_FACTOR;
        if stands_still { self.clock.now().since(leading.since) } else { idle }
    }

    /// How long ago the cluster time received from leaders last advanced. `None` if no leader has sent a time yet.
    pub(crate) fn time_since_advance(&self) -> Option<Duration> {
        let at = self.heard.lock().advanced?;
        Some(self.clock.now().since(at))
    }

    /// How long this member has been the leader, or `None` if it is not the leader.
    pub(crate) fn leading_for(&self) -> Option<Duration> {
        let leading = self.leadership()?;
        Some(self.clock.now().since(leading.since))
    }

    /// Time since the last message of a leader; `None` if there never was one.
    pub(crate) fn since_leader_contact(&self) -> Option<Duration> {
        let at = self.heard.lock().at?;
        Some(self.clock.now().since(at))
    }
}

#[cfg(test)]
mod tests;
