//! Repair from another cluster, drains, and reclaiming space.
use dbfs_tests::{Ran, until};

use super::{LENGTHS, Sites, destroy_cluster, other_cluster, wait_for_copies};
use crate::fail_points::RECLAIM_SOON;
use crate::repair::damage;
use crate::settings::{CHUNK, SCRUB_SOON};
use crate::snapshots::leave_to_snapshots;

#[test]
#[ignore = "soak"]
fn file_that_is_damaged_in_both_clusters_is_read_and_repaired() {
    let mut sites = Sites::start(2, 2, SCRUB_SOON);
    sites.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    sites.upload("/admin/file", 2 * CHUNK);
    let content = std::fs::read(sites.installation.source()).unwrap();
    // Damage a different frame of the same chunk in each cluster. The offsets are multiples of 1 MiB, because `damage`
    // finds a page by its content, and only the first page of each generated MiB is unique.
    for (cluster, at) in [("alpha", CHUNK as usize + (1 << 20)), ("beta", CHUNK as usize + (3 << 20))] {
        sites.installation.kill(cluster);
        for node in 1..=2 {
            damage(&sites.installation, &format!("{cluster}-{node}"), &content[at..at + 4096]);
        }
    }
    sites.installation.start_missing();
    until("a download", || sites.download("/admin/file") == 0);
    // The damaged chunks stay until the undo window ends, but no longer count as a problem.
    sites.installation.wait_for_status("new chunks in both clusters", |status| {
        let clusters = [&status["clusters"][0], &status["clusters"][1]];
        clusters.iter().all(|it| it["chunks"].as_u64() >= Some(4) && it["under_replicated_chunks"] == 0)
    });
    wait_for_copies(&sites.installation);
    destroy_cluster(&mut sites.installation, "alpha");
    sites.check_files();
}

#[test]
#[ignore = "soak"]
fn space_is_freed_in_a_cluster_that_was_offline() {
    let mut sites = Sites::start(2, 1, RECLAIM_SOON);
    sites.run("bucket set admin --clusters 2").ok();
    sites.upload_each_length();
    wait_for_copies(&sites.installation);
    until("five chunks in beta", || sites.stored_chunks("beta") == Some(5));
    sites.installation.kill("beta");
    sites.installation.wait_for_status("the status to show that beta accepts no files", |it| {
        it["clusters"][1]["accepts_files"] == false
    });
    sites.upload(&format!("/admin/{}", LENGTHS[3]), 1000);
    sites.run("delete --yes /admin/70000").ok();
    sites.files.remove("/admin/70000");
    until("two chunks in alpha", || sites.stored_chunks("alpha") == Some(2));
    sites.installation.start_missing();
    wait_for_copies(&sites.installation);
    until("two chunks in beta", || sites.stored_chunks("beta") == Some(2));

    // The supernodes have not noticed the loss of alpha yet, and must not release the surviving copies.
    destroy_cluster(&mut sites.installation, "alpha");
    sites.run("bucket set admin --clusters 1").ok();
    wait_for_copies(&sites.installation);
    sites.files.keys().for_each(|path| assert_eq!(sites.clusters_of(path).len(), 2));
    sites.run("cluster retire alpha --yes").ok();
    wait_for_copies(&sites.installation);
    sites.files.keys().for_each(|path| assert_eq!(sites.clusters_of(path), ["beta"]));
    sites.check_files();
}

#[test]
fn drain_moves_files_trash_and_snapshots_to_the_other_cluster() {
    let mut sites = Sites::start(2, 1, &[]);
    let drained = sites.upload_each_length();
    let trashed = format!("/admin/{}", LENGTHS[3]);
    sites.run(&format!("delete --yes {trashed}")).ok();
    let (held, digest) = ("/admin@old/held", sites.generate(LENGTHS[1]));
    let home = &sites.installation.find(&format!("{drained}-1")).control;
    sites.run(&format!("--endpoints {home} upload {} /admin/held", sites.installation.source())).ok();
    sites.files.insert(held.to_owned(), digest);
    sites.run("snapshot create admin old").ok();
    leave_to_snapshots(&sites.installation, "/admin/held", LENGTHS[1]);
    assert_eq!(sites.clusters_of(held), [drained.as_str()]);
    sites.run("replication limit 8MiB").ok();
    assert!(matches!(sites.run(&format!("cluster retire {drained} --yes")), Ran { code: 6, .. }));
    sites.run(&format!("cluster drain {drained} --wait")).ok();
    assert_eq!(sites.upload("/admin/new", 1000)["cluster"], other_cluster(&drained));
    sites.run(&format!("cluster retire {drained} --yes")).ok();
    destroy_cluster(&mut sites.installation, &drained);
    sites.run(&format!("trash restore {trashed}")).ok();
    sites.check_files();
}
