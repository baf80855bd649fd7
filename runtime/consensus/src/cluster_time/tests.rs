//! Tests the cluster time of leaders and followers on a manual clock.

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

fn settled(millis: u64) -> TimeEstimate {
    TimeEstimate { settled: ClusterTime::from_millis(millis), unsettled: Duration::ZERO }
}

/// Two members of a group that has been quiet for `QUIET`.
struct QuietGroup {
    time: ManualTime,
    position: watch::Sender<AppliedPosition>,
    leader: Timekeeper,
    follower: Timekeeper,
}

const QUIET: Duration = Duration::from_secs(600);
const TICK: Duration = Duration::from_secs(2);

impl QuietGroup {
    fn new() -> Self {
        let time = ManualTime::default();
        let (position, watched) = watch::channel(at(0));
        let [leader, follower] = [(); 2].map(|()| Timekeeper::new(time.clock(), watched.clone(), TICK));
        leader.begin_leadership(1, Epoch::new(5));
        for _ in 0..QUIET.as_secs() {
            time.advance(Duration::from_secs(1));
            leader.skip_tick();
            follower.record_leader_time(1, leader.estimate());
        }
        Self { time, position, leader, follower }
    }

    fn restarted_member(&self) -> Timekeeper {
        Timekeeper::new(self.time.clock(), self.position.subscribe(), TICK)
    }
}

#[test]
fn quiet_time_advances_everywhere_and_the_next_entry_settles_it() {
    let group = QuietGroup::new();
    let restarted = group.restarted_member();
    restarted.record_leader_time(1, group.leader.estimate());
    let stamp = group.leader.stamp();
    for member in [&group.leader, &group.follower, &restarted] {
        assert_eq!(member.now(), ClusterTime::default() + QUIET);
        assert!(member.estimate().settled <= group.restarted_member().first_cluster_time());
    }
    assert!(stamp <= group.follower.latest_stamp() && stamp <= restarted.latest_stamp());
    assert_eq!(group.follower.time_since_advance(), Some(Duration::ZERO));
    group.position.send_replace(at(stamp.as_millis()));
    for member in [&group.leader, &group.follower] {
        assert_eq!(member.estimate(), settled(stamp.as_millis()));
    }
}

#[test]
fn quiet_time_stands_still_without_ticks_and_the_next_leader_continues_it() {
    let group = QuietGroup::new();
    group.time.advance(Duration::from_secs(60));
    let last = group.leader.now();
    assert_eq!(last, ClusterTime::default() + QUIET + TICK * 2);
    assert_eq!(group.follower.first_cluster_time(), last);
    group.leader.end_leadership();
    assert_eq!(group.leader.first_cluster_time(), last + TICK * 2);
}

#[test]
fn survivor_follows_a_leader_that_has_lost_the_quiet_time() {
    let group = QuietGroup::new();
    let next = group.restarted_member();
    group.position.send_replace(at(next.first_cluster_time().as_millis()));
    next.begin_leadership(2, Epoch::new(9));
    for _ in 0..2 {
        group.time.advance(Duration::from_secs(1));
        group.follower.record_leader_time(2, next.estimate());
        assert_eq!(group.follower.estimate(), next.estimate());
    }
    assert_eq!(group.follower.time_since_advance(), Some(Duration::ZERO));
}

#[test]
fn estimate_never_exceeds_the_first_time_of_the_next_leader() {
    let time = ManualTime::default();
    let (old_position, watched) = watch::channel(at(1_000));
    let old = Timekeeper::new(time.clock(), watched, TICK);
    old.begin_leadership(1, Epoch::new(5));
    time.advance(Duration::from_millis(700));
    assert_eq!(old.now().as_millis(), 1_700);
    // The old leader is partitioned and still believes that it leads. The new one has applied everything that was
    // committed.
    time.advance(Duration::from_secs(60));
    let new = Timekeeper::new(time.clock(), watch::channel(at(1_000)).1, TICK);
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
    let [leader, follower] = [(); 2].map(|()| Timekeeper::new(time.clock(), watched.clone(), Duration::from_secs(2)));
    leader.begin_leadership(1, Epoch::new(5));
    time.advance(Duration::from_secs(3600));
    follower.record_leader_time(1, settled(leader.now().as_millis()));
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
    follower.record_leader_time(1, settled(1_000));
    time.advance(Duration::from_secs(3600));
    follower.record_leader_time(1, settled(1_200));
    assert!(follower.latest_stamp().as_millis() >= 3_601_000);
}

#[test]
fn followers_follow_the_heartbeats() {
    let time = ManualTime::default();
    let keeper = Timekeeper::new(time.clock(), watch::channel(at(10)).1, TICK);
    assert_eq!(keeper.since_leader_contact(), None);
    keeper.record_leader_time(1, settled(500));
    keeper.record_leader_time(1, settled(400));
    time.advance(Duration::from_secs(3));
    assert_eq!(keeper.now().as_millis(), 500);
    assert_eq!(keeper.since_leader_contact(), Some(Duration::from_secs(3)));
    // A leader that has lost its quorum repeats its last time.
    keeper.record_leader_time(1, settled(500));
    assert_eq!(keeper.since_leader_contact(), Some(Duration::ZERO));
    assert_eq!(keeper.time_since_advance(), Some(Duration::from_secs(3)));
    keeper.record_leader_time(1, settled(501));
    assert_eq!(keeper.time_since_advance(), Some(Duration::ZERO));
    keeper.record_leader_time(1, settled(u64::MAX));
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
    follower.record_leader_time(1, settled(1_000 + day.as_millis() as u64));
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
