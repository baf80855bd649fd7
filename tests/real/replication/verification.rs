//! A cluster's copy is released only after the others were read.
use dbfs_tests::until;

use super::{LENGTHS, Sites, destroy_cluster, other_cluster, wait_for_copies};
use crate::repair::damage;

/// Damages the first block of the latest upload on the only node of `cluster`.
fn damage_latest(sites: &Sites, cluster: &str) {
    damage(&sites.installation, &format!("{cluster}-1"), &std::fs::read(sites.installation.source()).unwrap()[..4096]);
}

#[test]
fn fewer_clusters_keep_the_intact_copy_of_each_file() {
    let mut sites = Sites::start(2, 1, &[]);
    sites.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    let rotten = ["alpha", "beta"].repeat(4);
    for (number, cluster) in rotten.iter().enumerate() {
        sites.upload(&format!("/admin/{number}"), LENGTHS[1]);
        damage_latest(&sites, cluster);
    }
    sites.run("bucket set admin --clusters 1").ok();
    wait_for_copies(&sites.installation);
    sites.check_files();
    for (number, cluster) in rotten.iter().enumerate() {
        assert_eq!(sites.clusters_of(&format!("/admin/{number}")), [other_cluster(cluster)]);
    }
}

#[test]
fn drain_replaces_a_rotten_copy_in_a_cluster_that_stays() {
    let mut sites = Sites::start(3, 1, &[]);
    sites.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    sites.upload("/admin/file", LENGTHS[2]);
    // The first cluster is the source of the drain's copy, which therefore does not find the damage.
    let [drained, rotten] = sites.clusters_of("/admin/file").try_into().unwrap();
    damage_latest(&sites, &rotten);
    sites.run(&format!("cluster drain {drained} --wait")).ok();
    for cluster in ["alpha", "beta", "gamma"].into_iter().filter(|cluster| *cluster != rotten) {
        destroy_cluster(&mut sites.installation, cluster);
    }
    sites.check_files();
}

#[test]
#[ignore = "soak"]
fn dead_cluster_gets_a_supplement_until_it_returns() {
    let mut sites = Sites::start(3, 1, &[("DBFS__SUPERNODE__PLACEMENT__CLUSTER_DEAD_AFTER", "1s")]);
    sites.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    sites.upload("/admin/file", LENGTHS[1]);
    let dead = sites.clusters_of("/admin/file").remove(0);
    sites.installation.kill(&dead);
    until("a third copy", || sites.clusters_of("/admin/file").len() == 3);
    wait_for_copies(&sites.installation);
    assert_eq!(sites.clusters_of("/admin/file").len(), 3);
    sites.installation.start_missing();
    until("two copies", || sites.clusters_of("/admin/file").len() == 2);
    sites.check_files();
}
