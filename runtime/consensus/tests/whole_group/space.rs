//! Members whose disks are nearly full.

use dbfs_tests::eventually;
use futures::future::OptionFuture;

use crate::support::{Node, Set, cluster, leader, times};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_shrink_when_space_is_tight() {
    let (_installation, mut nodes) = cluster(1, |_| {}).await;
    leader(&nodes).await;
    for length in [50_000, 0] {
        for number in 0..60 {
            nodes[0].group().propose(Set { key: format!("key-{number}"), value: vec![7; length] }).await.unwrap();
        }
    }
    nodes[0].stop().await;
    let directory = nodes[0].directory();
    let length = |name: &str| std::fs::metadata(directory.join(name)).unwrap().len();
    nodes[0].settings.limits.disk_reserve_bytes = u64::MAX;
    nodes[0].settings.limits.log_keep_bytes = 4096;
    nodes[0].start().await;
    eventually("both files are small", async || length("state-1.db").max(length("log.db")) < 3 << 19).await;
    assert_eq!(times(nodes[0].group(), "key-59").await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_full_disk_of_three_blocks_nothing_until_the_quorum_needs_it() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let full = leader(&nodes).await;
    let id = nodes[full].group().status().node_id;
    nodes[full].stop().await;
    nodes[full].settings.limits.disk_reserve_bytes = u64::MAX;
    nodes[full].start().await;
    let leads_and_knows = |node: &Node| node.group().epoch().is_some() && node.group().is_short_of_space(id);
    let set = || Set { key: "key".to_owned(), value: Vec::new() };
    eventually("a leader with room commits", async || {
        let found = nodes.iter().find(|node| leads_and_knows(node) && node.group().status().node_id != id);
        OptionFuture::from(found.map(|node| node.group().propose(set()))).await.is_some_and(|reply| reply.is_ok())
    })
    .await;

    let leading = leader(&nodes).await;
    let other = (0..3).find(|node| ![full, leading].contains(node)).unwrap();
    nodes[other].stop().await;
    eventually("the full disk blocks new data", async || {
        let mut running = (0..3).filter(|node| *node != other).map(|node| nodes[node].group());
        running.any(|group| group.epoch().is_some() && group.check_space().is_err())
    })
    .await;
}
