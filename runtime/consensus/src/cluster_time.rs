//! Cluster time: a replicated counter of milliseconds. Only leaders advance it; every member estimates it.
//!
//! Invariants (P7):
//! - Each entry is stamped with a cluster time, and committed stamps never go back. A leader's stamp is at least the
//!   time of its last applied entry. Applying an entry never lowers the applied time.
//! - [`Timekeeper::now`] never exceeds the stamps of any later leader. A leader's estimate is at most `ahead_max` (2
//!   tick intervals) above its applied time, and a new leader starts `ahead_max` above the latest committed stamp.
//! - Cluster time stands still while a leader cannot commit. Otherwise its stamps would run away from the time in its
//!   heartbeats, and returning members would refuse its entries as forged.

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

#[derive(Default)]
struct Reading {
    time: ClusterTime,
    at: Instant,
}

#[derive(Clone, Copy, Default)]
struct ReceivedTime {
    time: ClusterTime,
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

    /// Estimates the current cluster time.
    pub(crate) fn now(&self) -> ClusterTime {
        let applied = self.position.borrow().time;
        let leading = *self.leading.borrow();
        match leading {
            Some(_) => self.stamp().min(applied + self.ahead_max),
            None => applied.max(self.heard.lock().time),
        }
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
        let limit = applied + self.ahead_max * STAMP_LEAD_FACTOR;
        if own.time + at.since(own.at) > limit {
            *own = Reading { time: limit, at };
        }
        applied.max(own.time + at.since(own.at))
    }

    /// The cluster time for a new leader's `LeaderStarted` entry. Call it once this member has applied everything
    /// committed before its leadership.
    pub(crate) fn first_cluster_time(&self) -> ClusterTime {
        let position = self.position.borrow();
        match position.leadership {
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
        *self.own.lock() = Reading { time, at: since };
        self.leading.send_replace(Some(OwnLeadership { term, epoch, since }));
    }

    /// Records that this member is no longer the leader.
    pub(crate) fn end_leadership(&self) {
        self.leading.send_if_modified(|leading| leading.take().is_some());
    }

    /// Records the cluster time that a leader sent, capped at the highest plausible value. The cap assumes that cluster
    /// time advances with the clock and that each new leader adds `ahead_max`.
    pub(crate) fn record_leader_time(&self, millis: u64) {
        let said = ClusterTime::from_millis(millis).min(self.latest_stamp());
        let at = self.clock.now();
        let mut heard = self.heard.lock();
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
mod tests {
    use common::time::ManualTime;

    use super::*;
    use crate::schema::Leadership;

    fn at(millis: u64) -> AppliedPosition {
        AppliedPosition {
            time: ClusterTime::from_millis(millis),
            leadership: Some(Leadership::default()),
            ..AppliedPosition::default()
        }
    }

    #[test]
    fn estimate_never_exceeds_the_first_time_of_the_next_leader() {
        let time = ManualTime::default();
        let tick = Duration::from_secs(2);
        let (old_position, watched) = watch::channel(at(1_000));
        let old = Timekeeper::new(time.clock(), watched, tick);
        old.begin_leadership(1, Epoch::new(5));
        time.advance(Duration::from_millis(700));
        assert_eq!(old.now().as_millis(), 1_700);
        // The old leader is partitioned and still believes that it leads. The new one has applied everything that was
        // committed.
        time.advance(Duration::from_secs(60));
        let (_new_position, watched) = watch::channel(at(1_000));
        let new = Timekeeper::new(time.clock(), watched, tick);
        assert!(old.now() <= new.first_cluster_time());
        old_position.send_replace(at(90_000));
        assert!(old.now() >= ClusterTime::from_millis(90_000));
        old.end_leadership();
        assert_eq!(old.leadership(), None);
    }

    #[test]
    fn stamp_after_a_long_loss_of_quorum_is_plausible_to_a_restarted_follower() {
        let time = ManualTime::default();
        let (position, watched) = watch::channel(at(1_000));
        let [leader, follower] =
            [(); 2].map(|()| Timekeeper::new(time.clock(), watched.clone(), Duration::from_secs(2)));
        leader.begin_leadership(1, Epoch::new(5));
        time.advance(Duration::from_secs(3600));
        follower.record_leader_time(leader.now().as_millis());
        let stamp = leader.stamp();
        assert!(stamp <= follower.latest_stamp());
        position.send_replace(at(stamp.as_millis()));
        time.advance(Duration::from_secs(1));
        assert_eq!(leader.stamp().since(stamp), Duration::from_secs(1), "the lost hour is not made up");
    }

    #[test]
    fn old_heartbeat_after_a_pause_does_not_make_the_present_implausible() {
        let time = ManualTime::default();
        let follower = Timekeeper::new(time.clock(), watch::channel(at(0)).1, Duration::from_secs(2));
        follower.record_leader_time(1_000);
        time.advance(Duration::from_secs(3600));
        follower.record_leader_time(1_200);
        assert!(follower.latest_stamp().as_millis() >= 3_601_000);
    }

    #[test]
    fn followers_follow_the_heartbeats() {
        let time = ManualTime::default();
        let (_position, watched) = watch::channel(at(10));
        let keeper = Timekeeper::new(time.clock(), watched, Duration::from_secs(2));
        assert_eq!(keeper.since_leader_contact(), None);
        keeper.record_leader_time(500);
        keeper.record_leader_time(400);
        time.advance(Duration::from_secs(3));
        assert_eq!(keeper.now().as_millis(), 500);
        assert_eq!(keeper.since_leader_contact(), Some(Duration::from_secs(3)));
        // A leader that has lost its quorum repeats its last time.
        keeper.record_leader_time(500);
        assert_eq!(keeper.since_leader_contact(), Some(Duration::ZERO));
        assert_eq!(keeper.time_since_advance(), Some(Duration::from_secs(3)));
        keeper.record_leader_time(501);
        assert_eq!(keeper.time_since_advance(), Some(Duration::ZERO));
        keeper.record_leader_time(u64::MAX);
        assert!(keeper.now().as_millis() < 60_000, "an implausible leader time is not adopted");
    }

    #[test]
    fn missed_time_is_bounded_by_time_since_last_entry() {
        let time = ManualTime::default();
        let (hour, day) = (Duration::from_secs(3600), Duration::from_secs(24 * 3600));
        let keeper = |applied| {
            let (position, watched) = watch::channel(applied);
            (Timekeeper::new(time.clock(), watched, Duration::from_secs(2)), position)
        };
        let (new, _) = keeper(AppliedPosition::default());
        assert!(new.missed_time_max() > 1000 * ABSENCE_MAX, "a new member may have missed any amount of time");
        let known = AppliedPosition { log_id: Some(crate::fixture::id(1, 4)), ..at(1_000) };
        let (follower, position) = keeper(known.clone());
        assert!(follower.missed_time_max() >= ABSENCE_MAX, "the follower has just started");
        follower.record_leader_time(1_000 + day.as_millis() as u64);
        assert!(follower.missed_time_max() >= day && follower.missed_time_max() < day + hour, "down for a day");
        position.send_replace(AppliedPosition { time: ClusterTime::from_millis(1_000) + day, ..known.clone() });
        assert!(follower.missed_time_max() < hour);
        time.advance(day);
        assert!(follower.missed_time_max() >= day, "the follower was partitioned");
        let (leader, _position) = keeper(known);
        leader.begin_leadership(1, Epoch::new(5));
        assert!(leader.missed_time_max() < hour);
        time.advance(day);
        assert!(leader.missed_time_max() >= day, "the leader has lost its quorum");
    }
}
