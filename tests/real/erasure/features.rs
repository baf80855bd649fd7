//! Coded chunks with updates, history, encryption, tiers and a second cluster.

use std::io::Write;

use common::encryption::MasterKeys;
use dbfs_tests::{S3Server, Shape, reserve, until};

use super::{ErasureFixture, FILE, LENGTH, shape};
use crate::encryption::{MARKER, files_with_markers};
use crate::replication::wait_for_copies;
use crate::snapshots::leave_to_snapshots;

#[test]
#[ignore = "soak"]
fn update_keeps_coded_chunks_and_they_outlive_their_first_version() {
    let mut coded = ErasureFixture::start(3, &[]);
    coded.upload(FILE, LENGTH);
    coded.convert("2+1");
    let mut content = coded.files[FILE].clone();
    content[LENGTH - 1] ^= 1;
    coded.run("heal pause").ok();
    assert_eq!(coded.send("update", FILE, content)["chunks_sent"], 1);
    let chunks = coded.chunks(FILE);
    assert!(chunks[0]["erasure"] == "2+1" && chunks[1]["erasure"].is_null(), "{chunks:?}");
    coded.assert_readable();

    coded.run("heal start").ok();
    coded.run("trash empty --yes").ok();
    coded.wait_until_stored_as("2+1");
    coded.assert_readable();
    coded.delete_all();
}

#[test]
#[ignore = "soak"]
fn earlier_versions_and_files_of_snapshots_are_coded() {
    let mut coded = ErasureFixture::start(3, &[]);
    coded.upload(FILE, 70_000);
    coded.run("snapshot create admin old").ok();
    leave_to_snapshots(&coded.installation, FILE, 70_000);
    coded.files.insert("/admin@old/file".to_owned(), coded.files[FILE].clone());
    coded.run("bucket set admin --versioning on").ok();
    let receipt = coded.upload(FILE, 80_000);
    coded.files.insert(format!("--version {} {FILE}", receipt["version"]), coded.files[FILE].clone());
    coded.upload(FILE, 90_000);
    assert_eq!(coded.convert("2+1")["coded_bytes"], 240_000);
    coded.assert_readable();

    coded.run("snapshot delete --yes admin old").ok();
    coded.files.remove("/admin@old/file");
    coded.wait_until_stored_as("2+1");
}

#[test]
#[ignore = "soak"]
fn fragments_are_encrypted() {
    let mut key = tempfile::NamedTempFile::new().unwrap();
    key.write_all(MasterKeys::generate_line().as_bytes()).unwrap();
    let mut coded = ErasureFixture::start(3, &[("DBFS__ENCRYPTION__KEY_FILE", key.path().to_str().unwrap())]);
    for repeats in [3_000, 300_000] {
        coded.send("upload", &format!("/admin/{MARKER}-{repeats}"), MARKER.repeat(repeats).into());
    }
    coded.convert("2+1");
    for node in ["alpha-1", "alpha-2", "alpha-3"] {
        coded.installation.process(node).kill();
        assert_eq!(files_with_markers(&coded.installation.data().join(node)), "");
        coded.assert_readable();
        coded.start_missing();
    }
}

#[test]
#[ignore = "soak"]
fn move_to_a_tier_drops_the_fragments_and_a_recall_restores_them() {
    let _admitted = reserve(shape(3).processes() + 1);
    let Some(mut server) = S3Server::start() else { return };
    let mut coded = ErasureFixture::start(3, &[]);
    coded.upload(FILE, LENGTH);
    coded.convert("2+1");
    coded.run(&format!("tier add cold {}", server.flags().join(" "))).ok();
    coded.run("bucket set admin --tier cold --tier-mode mirror").ok();
    let status = coded.run("tier status cold --wait --json").ok().json();
    assert!(status["objects"] == 2 && status["moved_bytes"] == 0, "{status}");
    coded.wait_until_stored_as("2+1");

    coded.run("bucket set admin --tier cold --tier-mode move").ok();
    until("the fragments to be dropped", || coded.check_records(0));
    coded.assert_readable();

    coded.run("tier remove cold --yes").ok();
    server.kill();
    coded.wait_until_stored_as("2+1");
    coded.assert_readable();
}

#[test]
#[ignore = "soak"]
fn surplus_copy_of_a_coded_file_is_released_after_its_fragments_were_read() {
    let mut coded = ErasureFixture::start_with(Shape { clusters: 2, ..shape(3) }, 0, &[]);
    coded.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    coded.upload(FILE, LENGTH);
    coded.set_policy("2+1");
    coded.run("erasure status --wait").ok();
    coded.run("bucket set admin --clusters 1").ok();
    wait_for_copies(&coded.installation);
    assert_eq!(coded.run(&format!("stat --json {FILE}")).ok().json()["clusters"].as_array().unwrap().len(), 1);
    coded.assert_readable();
}

#[test]
#[ignore = "soak"]
fn coded_file_is_read_through_and_copied_to_another_cluster() {
    let mut coded = ErasureFixture::start_with(Shape { clusters: 2, ..shape(3) }, 0, &[]);
    let receipt = coded.upload(FILE, LENGTH);
    coded.convert("2+1");
    for node in ["alpha-1", "beta-1"] {
        let home = coded.installation.process(node).control.clone();
        assert!(coded.download(&format!("--endpoints {home} {FILE}")).unwrap() == coded.files[FILE], "{node}");
    }

    coded.run("bucket set admin --clusters 2").ok();
    wait_for_copies(&coded.installation);
    coded.installation.kill(receipt["cluster"].as_str().unwrap());
    coded.wait_until_stored_as("2+1");
    coded.assert_readable();
}
