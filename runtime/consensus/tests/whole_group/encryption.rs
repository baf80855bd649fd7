//! Tests groups whose members have different master keys, or none.

use std::path::Path;

use common::encryption::MasterKeys;
use dbfs_consensus::Settings;
use dbfs_tests::eventually;
use dbfs_tests::partition::Cuts;

use crate::support::{Node, Set, cluster, set, times};

const MARKER: &[u8] = b"a marker in the tables";

fn has_marker(directory: &Path) -> bool {
    let mut contents = std::fs::read_dir(directory).unwrap().filter_map(|it| std::fs::read(it.unwrap().path()).ok());
    contents.any(|content| content.windows(MARKER.len()).any(|window| window == MARKER))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_snapshots_reach_members_with_another_key_or_none() {
    let cuts = Cuts::default();
    let tune = |settings: &mut Settings, key: Option<&str>| {
        settings.keys = key.map(|digit| MasterKeys::read(digit.repeat(64).as_bytes()).unwrap());
        (settings.limits.snapshot_entries, settings.limits.log_keep_entries) = (20, 2);
        settings.network = cuts.network(&settings.record.control);
    };
    let (_installation, nodes) = cluster(1, |settings| tune(settings, Some("a"))).await;
    let group = nodes[0].group();
    group.propose(Set { key: "large".to_owned(), value: MARKER.repeat(120_000) }).await.unwrap();
    eventually("the log is purged", async || {
        group.propose(set("k")).await.unwrap();
        let log = dbfs_consensus::derived::open_reader(&nodes[0].directory().join("log.db"), group.cipher()).unwrap();
        log.query_row("SELECT min(idx) > 30 FROM log", [], |row| row.get::<_, Option<bool>>(0)).unwrap() == Some(true)
    })
    .await;
    let mut joiners = Vec::new();
    for (name, key) in [("n2", Some("b")), ("n3", None)] {
        let mut joiner = Node::joiner(&nodes, name, |settings| tune(settings, key)).await;
        cuts.break_after(&nodes[0].address, &joiner.address, 2 << 20);
        joiner.start().await;
        let applied = group.status().applied;
        eventually("the new member catches up", async || joiner.group().status().applied >= applied).await;
        assert_eq!(times(joiner.group(), "large").await, 1);
        assert!(joiner.directory().join("state-2.db").exists());
        assert_eq!(has_marker(&joiner.directory()), key.is_none());
        assert!(!has_marker(&nodes[0].directory()));
        joiners.push(joiner);
    }
}
