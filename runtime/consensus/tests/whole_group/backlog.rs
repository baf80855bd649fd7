//! A member that has the log, but is far behind in applying it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use dbfs_consensus::{Condition, Error, MemberOrder};
use dbfs_tests::eventually;

use crate::support::{cluster, leader, run_for, set, times};

/// The slow member needs two minutes for these commands, which is longer than any wait of the test.
const COMMANDS: u64 = 200;
const DELAY_MILLIS: u64 = 600;
/// Longer than the wait after which a disk is reported as stalled.
const STALL: Duration = Duration::from_secs(7);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_is_behind_is_reported_and_hands_over_if_only_it_can_win() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let old = leader(&nodes).await;
    let slow = (old + 1) % 3;
    let other = (old + 2) % 3;
    let slow_id = nodes[slow].group().status().node_id;
    nodes[slow].machine.delay_millis.store(DELAY_MILLIS, Ordering::Relaxed);
    let group = nodes[old].group().clone();
    for _ in 0..COMMANDS {
        group.propose(set("k")).await.unwrap();
    }
    eventually("the leader to find the backlog", async || {
        group.reach().get(&slow_id).is_some_and(|reach| reach.condition == Condition::CatchingUp)
    })
    .await;
    let ordered = group.order_member(slow_id, MemberOrder::Lead, true).await;
    assert!(matches!(&ordered, Err(Error::Order { reason, .. }) if reason.contains("catching up")), "{ordered:?}");
    run_for(&group, STALL).await;
    assert!(!group.member_faults(slow_id).disk_stalled);

    // The slow member gets the longer log of the two survivors.
    nodes[other].stop().await;
    group.propose(set("last")).await.unwrap();
    nodes[old].cut_off().await;
    nodes[other].start().await;
    assert_eq!(leader(&nodes).await, other);
    assert!(nodes[slow].group().figures().apply_lag_entries > 0);

    nodes[slow].machine.delay_millis.store(0, Ordering::Relaxed);
    assert_eq!(times(nodes[slow].group(), "last").await, 1);
    eventually("the leader to find that the backlog is gone", async || {
        nodes[other].group().reach().get(&slow_id).is_some_and(|reach| reach.condition == Condition::UpToDate)
    })
    .await;
}
