//! Tests a group that commits no ticks while nothing happens.

use std::time::Duration;

use common::time::ClusterTime;
use dbfs_tests::eventually;
use futures::future::join_all;

use crate::support::{Node, cluster, leader, propose_somewhere, run_for, running, set};

/// Longer than the time that a new leader adds to the last entry's.
const UNSETTLED: Duration = Duration::from_secs(2);

/// Starts three members, and returns once all know that the group has been quiet for `UNSETTLED`.
async fn quiet_group(quiet_tick: Duration) -> Vec<Node> {
    let (_installation, nodes) = cluster(3, |settings| {
        settings.timings.tick = Duration::from_millis(400);
        settings.timings.quiet_after = Duration::from_secs(1);
        settings.timings.quiet_tick = quiet_tick;
    })
    .await;
    eventually("a quiet group", async || nodes.iter().all(|node| node.group().time().unsettled > UNSETTLED)).await;
    nodes
}

async fn time_of_leader(nodes: &[Node]) -> ClusterTime {
    nodes[leader(nodes).await].group().now()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn command_settles_the_quiet_time() {
    let nodes = quiet_group(Duration::from_secs(3600)).await;
    let before = time_of_leader(&nodes).await;
    propose_somewhere(&running(&nodes), set("k")).await;
    for group in running(&nodes) {
        group.barrier().await.unwrap();
        assert!(group.time().settled >= before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quiet_group_commits_rare_ticks() {
    let nodes = quiet_group(UNSETTLED * 2).await;
    let group = nodes[leader(&nodes).await].group();
    let before = group.now();
    eventually("a tick", async || group.time().settled >= before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticks_resume_while_a_member_is_down() {
    let mut nodes = quiet_group(Duration::from_secs(3600)).await;
    let at = leader(&nodes).await;
    nodes[(at + 1) % 3].cut_off().await;
    let group = nodes[at].group();
    eventually("ticks", async || group.time().unsettled.is_zero()).await;
    let applied = group.status().applied;
    run_for(group, UNSETTLED).await;
    assert!(group.status().applied > applied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_of_all_members_keeps_the_quiet_time() {
    let mut nodes = quiet_group(Duration::from_secs(3600)).await;
    let before = time_of_leader(&nodes).await;
    join_all(nodes.iter_mut().map(Node::stop)).await;
    join_all(nodes.iter_mut().map(Node::start)).await;
    assert!(time_of_leader(&nodes).await >= before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_read_after_a_restart_sees_the_new_epoch() {
    let (_installation, mut nodes) = cluster(1, |_| {}).await;
    let before = nodes[leader(&nodes).await].group().applied_epoch();
    nodes[0].stop().await;
    nodes[0].start().await;
    nodes[0].group().barrier().await.unwrap();
    assert!(nodes[0].group().applied_epoch() > before);
}
