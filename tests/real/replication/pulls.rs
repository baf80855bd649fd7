//! Counts the bytes that the nodes of a cluster pull from another one.
use dbfs_tests::until;

use super::{Sites, destroy_cluster, other_cluster, wait_for_copies};
use crate::settings::Overrides;

const MIB: u64 = 1 << 20;
const SIZE: u64 = 96 * MIB;
/// Four chunks for each of the three nodes.
const IN_FLIGHT: u64 = 12 * 2 * MIB;
const SETTINGS: Overrides = &[
    ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "2MiB"),
    ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES_MIN", "2MiB"),
    // On a busy machine, an election must not count as an outage of the cluster.
    ("DBFS__SUPERNODE__PLACEMENT__CLUSTER_SILENCE_MAX", "1m"),
];

#[test]
fn all_nodes_pull_and_a_new_leader_fetches_only_the_chunks_in_flight_again() {
    let mut sites = Sites::start(2, 3, SETTINGS);
    let source = sites.upload("/admin/file", SIZE)["cluster"].as_str().unwrap().to_owned();
    let target = other_cluster(&source);
    let nodes = sites.installation.names(target);
    let received =
        |sites: &Sites, node: &str| sites.installation.metric(node, "dbfs_replication_received_bytes_total") as u64;
    sites.run("replication limit 8MiB").ok();
    sites.run("bucket set admin --clusters 2").ok();
    until("most of the file to arrive", || {
        nodes.iter().map(|node| received(&sites, node)).sum::<u64>() >= SIZE - IN_FLIGHT
    });
    let leader = sites.installation.leader_of(target);
    let by_leader = received(&sites, &leader);
    let followers = Vec::from_iter(nodes.iter().filter(|node| **node != leader));
    assert!(followers.iter().all(|node| received(&sites, node) > 0), "each node pulls from the source");
    sites.installation.kill(&leader);

    wait_for_copies(&sites.installation);
    let total = by_leader + followers.iter().map(|node| received(&sites, node)).sum::<u64>();
    assert!(total <= SIZE + IN_FLIGHT, "{} MiB have crossed the link", total / MIB);
    destroy_cluster(&mut sites.installation, &source);
    sites.check_files();
}
