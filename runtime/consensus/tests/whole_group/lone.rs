//! Tests a client that waits for each command, for which followers receive entries and commit indexes in batches.

use dbfs_tests::eventually;

use crate::support::{cluster, count, leader, propose_somewhere, running, set, times};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_commands_reach_every_member_and_survive_the_loss_of_any() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let first_leader = leader(&nodes).await;
    // One of the two followers is outside the quorum. The leader stops last.
    for stopped in [1, 2, 0].map(|offset| (first_leader + offset) % 3) {
        let mut written = 0;
        for number in 0..40 {
            if number == 30 {
                nodes[stopped].stop().await;
            }
            let done = propose_somewhere(&running(&nodes), set("x")).await;
            assert!(done.times > written);
            written = done.times;
        }
        for group in running(&nodes) {
            let has_all = async || group.read_local(|tables| count(tables, "x")).await.unwrap() >= written;
            eventually("the last command arrives without a linearizable read", has_all).await;
        }
        nodes[stopped].start().await;
        for group in running(&nodes) {
            let done = propose_somewhere(&running(&nodes), set("x")).await;
            assert!(times(group, "x").await >= done.times);
        }
    }
}
