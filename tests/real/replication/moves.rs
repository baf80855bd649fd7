//! Existing files move to their bucket's place, and out of a nearly full cluster.

use dbfs_tests::until;
use proto::objects::PART_BYTES_MIN;

use super::{LENGTHS, Sites, destroy_cluster};
use crate::clients::connect;
use crate::cp::{change, upload_parts};
use crate::placement::set_capacity;
use crate::snapshots::leave_to_snapshots;

/// Stores `/admin/parts` as a multipart object, and returns its content.
fn upload_multipart(sites: &mut Sites) -> Vec<u8> {
    sites.generate(PART_BYTES_MIN + 1000);
    let content = std::fs::read(sites.installation.source()).unwrap();
    let (first, second) = content.split_at(usize::try_from(PART_BYTES_MIN).unwrap());
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = connect(&sites.installation).await;
        let complete = upload_parts(&client, "admin", "parts", &[first, second]).await;
        change(&client, "admin", "parts", complete).await;
    });
    content
}

#[test]
fn new_place_takes_the_history_the_trash_snapshots_and_parts() {
    let mut sites = Sites::start(2, 1, &[]);
    sites.run("bucket set admin --place alpha").ok();
    sites.upload("/admin/held", LENGTHS[1]);
    sites.run("snapshot create admin old").ok();
    leave_to_snapshots(&sites.installation, "/admin/held", LENGTHS[1]);
    let held = sites.files.remove("/admin/held").unwrap();
    sites.files.insert("/admin@old/held".to_owned(), held);
    sites.upload("/admin/trashed", LENGTHS[1]);
    sites.run("delete --yes /admin/trashed").ok();
    let parts = upload_multipart(&mut sites);
    sites.run("bucket set admin --versioning on").ok();
    let earlier = sites.upload("/admin/file", LENGTHS[2])["version"].to_string();
    let earlier_content = std::fs::read(sites.installation.source()).unwrap();
    sites.upload("/admin/file", LENGTHS[1]);
    assert_eq!(sites.clusters_of("/admin/file"), ["alpha"]);

    sites.run("bucket set admin --place beta").ok();
    sites.run("replication status --wait").ok();
    assert_eq!(sites.clusters_of("/admin/file"), ["beta"]);
    destroy_cluster(&mut sites.installation, "alpha");
    sites.run("trash restore /admin/trashed").ok();
    sites.check_files();
    assert!(sites.installation.download(["/admin/parts"]).unwrap() == parts);
    assert!(sites.installation.download(["--version", &earlier, "/admin/file"]).unwrap() == earlier_content);
}

#[test]
fn oldest_file_leaves_a_nearly_full_cluster_for_another_of_its_site() {
    const OVERRIDES: [(&str, &str); 2] =
        [("DBFS__SUPERNODE__PLACEMENT__REBALANCE_PERCENT", "20"), ("DBFS__CHUNKSERVER__STORE__RESERVE_BYTES", "16MiB")];
    let mut sites = Sites::start(2, 1, &OVERRIDES);
    sites.run("bucket set admin --place alpha").ok();
    for number in 0..16 {
        sites.upload(&format!("/admin/{number}"), 1 << 20);
    }
    set_capacity(&mut sites.installation, "alpha-1", "112MiB");
    sites.run("bucket set admin --place any").ok();
    for cluster in ["alpha", "beta"] {
        sites.run(&format!("cluster set {cluster} --site paris")).ok();
    }
    until("the oldest file to move", || sites.clusters_of("/admin/0") == ["beta"]);
    sites.check_files();
}
