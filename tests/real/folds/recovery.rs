//! Restores and salvage of patched and folded files.

use std::os::unix::fs::MetadataExt;

use dbfs_tests::signal;
use serde_json::json;
use walkdir::WalkDir;

use super::*;
use crate::fail_points::RECLAIM_SOON;
use crate::rebuild::backups::{create, destroy_and_restore};
use crate::rebuild::{confirm, report};
use crate::replication::wait_for_copies;

const SMALL_SPACE: (&str, &str) = ("DBFS__SUPERNODE__LIMITS__PATCH_TOTAL_BYTES_MAX", "100000");

impl FoldFixture {
    /// Patches the folded file `path` with more than half of [`SMALL_SPACE`], which releases the replaced bases of all
    /// files early. Waits until the disks have only `replicas` left.
    async fn release_bases(&mut self, path: &str, replicas: usize) {
        self.write(path, MIB, 60_000).await;
        self.fold(path).await;
        until("the replaced chunks to be dropped", || {
            let found = self.metric_sum("dbfs_disk_chunks");
            transient(if found == replicas { Ok(()) } else { Err(found) })
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn salvage_applies_the_patches_of_an_encrypted_installation() {
    let home = Installation::nothing_yet(&[]);
    let key = home.scratch().join("key").display().to_string();
    home.run(["encryption", "create-key", &key]).ok();
    let mut fixture = FoldFixture::start(shape(1, 1), &[("DBFS__ENCRYPTION__KEY_FILE", &key)]).await;
    fixture.run("bucket create kept --versioning on");
    let mut earlier = Vec::new();
    for (path, length) in [(FILE, LENGTH), ("/kept/file", 100_000), ("/admin/inline", 100)] {
        fixture.upload(path, length).await;
        earlier.push(fixture.files[path].clone());
        fixture.write(path, 5, 10).await;
    }
    fixture.fold(FILE).await;
    for path in [FILE, "/kept/file", "/kept/file"] {
        earlier.push(fixture.files[path].clone());
        fixture.resize(path, fixture.files[path].len() - 20_000).await;
    }
    fixture.run("snapshot create admin old");
    fixture.files.insert("/admin@old/file".into(), fixture.files[FILE].clone());
    earlier.push(fixture.files[FILE].clone());
    fixture.resize(FILE, 12 * MIB).await;
    // A killed leader may lack an entry that both followers have, but the second salvage needs its whole log.
    for name in ["supernode-2", "supernode-3"] {
        fixture.installation.process(name).kill();
    }
    let survivor = fixture.installation.process("supernode-1");
    signal(survivor.pid.unwrap(), "TERM");
    until("the supernode to exit", || survivor.has_exited());
    fixture.installation.kill_all();

    let out = home.scratch().join("out");
    let data = fixture.installation.data();
    // With one supernode of three, salvage also searches for content without a name.
    for _ in 0..2 {
        let line = format!("salvage {} --trash --key-file {key} --to {}", data.display(), out.display());
        home.run(line.split(' ')).ok();
        for name in ["supernode-2", "supernode-3"] {
            let _ = std::fs::remove_file(data.join(name).join("data/log.db"));
        }
    }
    assert!(out.join("admin/file").metadata().unwrap().blocks() * 512 < 4 << 20);
    for file in WalkDir::new(&out).into_iter().flatten().filter(|entry| entry.file_type().is_file()) {
        let path = format!("/{}", file.path().strip_prefix(&out).unwrap().display());
        let content = std::fs::read(file.path()).unwrap();
        if path.starts_with("/.trash/") || path.starts_with("/.history/") {
            earlier.remove(earlier.iter().position(|known| *known == content).expect(&path));
        } else {
            assert!(fixture.files.remove(&path) == Some(content), "{path}");
        }
    }
    assert!(earlier.is_empty() && fixture.files.is_empty(), "{:?}", fixture.files.keys());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn restored_supernodes_adopt_later_folds_whose_bases_are_gone() {
    let mut fixture = FoldFixture::start(shape(1, 1), &[RECLAIM_SOON, &[SMALL_SPACE]].concat()).await;
    for (path, length) in [("/admin/inline", 100), ("/admin/temporary", LENGTH), ("/admin/changed", LENGTH)] {
        fixture.upload(path, length).await;
        fixture.write(path, 5, 10).await;
    }
    fixture.rename("/admin/temporary", "/admin/renamed").await;
    create(&fixture.installation);
    fixture.fold("/admin/renamed").await;
    fixture.fold("/admin/changed").await;
    fixture.release_bases("/admin/changed", 8).await;

    destroy_and_restore(&mut fixture.installation, "supernode");
    report(&fixture.installation);
    confirm(&fixture.installation);
    fixture.client = connect(&fixture.installation).await;
    assert_eq!(fixture.installation.run(["stat", "/admin/temporary"]).code, 3);
    for path in Vec::from_iter(fixture.files.keys().cloned()) {
        fixture.assert_readable(&path).await;
        fixture.write(&path, 2 * MIB, 10).await;
        fixture.fold(&path).await;
    }
    fixture.run("trash empty --yes /admin");
    fixture.installation.wait_for_status("the released bases not to count as lost", |status| {
        !status["problems"].to_string().contains("lost")
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn restored_clusters_rebuild_folds_and_their_copies_with_kept_chunks() {
    let mut fixture = FoldFixture::start(shape(2, 1), &[RECLAIM_SOON, &[SMALL_SPACE]].concat()).await;
    fixture.run("bucket set admin --clusters 2 --cluster-ack sync");
    fixture.upload(FILE, LENGTH).await;
    fixture.upload("/admin/before", LENGTH).await;
    create(&fixture.installation);
    fixture.run("bucket create single");
    fixture.upload("/single/after", LENGTH).await;
    for offset in [0, MIB] {
        for path in Vec::from_iter(fixture.files.keys().cloned()) {
            fixture.write(&path, offset, 10).await;
            fixture.fold(&path).await;
            if offset == 0 && path != FILE {
                fixture.rename(&path, &format!("{path}.1")).await;
            }
        }
    }
    fixture.release_bases(FILE, 20).await;
    fixture.write(FILE, 2 * MIB, 10).await;

    fixture.installation.kill("beta");
    std::fs::remove_dir_all(fixture.installation.data().join("beta-1/data/group")).unwrap();
    destroy_and_restore(&mut fixture.installation, "alpha");
    assert_eq!(report(&fixture.installation)["affected"], json!(Vec::from_iter(fixture.files.keys())));
    confirm(&fixture.installation);
    wait_for_copies(&fixture.installation);
    assert_eq!(fixture.metric_sum("dbfs_replication_received_bytes_total"), 0);
    for path in fixture.files.keys() {
        fixture.assert_readable(path).await;
    }
}
