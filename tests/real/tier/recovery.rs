//! Backups in a tier, and restores that involve moved files.

use dbfs_tests::{Ran, S3Server, dbfs_binary, until};

use super::{LENGTH, ONE_NODE, RECLAIM_SOON, Tiered, WITH_CACHE};
use crate::encryption::{MARKER, files_with_markers};

/// Deletes the data directories of all servers, chunks included, and restores the metadata from `backups`.
fn lose_everything_and_restore(tiered: &mut Tiered, backups: &str, environment: &[(&str, &str)]) {
    tiered.installation.kill_all();
    let data = tiered.installation.data();
    for name in ["supernode-1", "alpha-1"] {
        std::fs::remove_dir_all(data.join(name).join("data")).unwrap();
    }
    let mut restore = tiered.installation.command();
    restore.args(["backup", "restore", backups, "--yes", "--data"]).arg(data).envs(environment.iter().copied());
    Ran::from(restore.output().unwrap()).ok();
    tiered.installation.start_missing();
    for (path, content) in &tiered.files {
        assert!(until(path, || tiered.download(path)) == *content, "{path}");
    }
}

#[test]
fn encrypted_installation_shows_no_markers_in_s3_and_is_restored_from_it() {
    let directory = tempfile::tempdir().unwrap();
    let [key, source, fetched] = ["key", "source", "fetched"].map(|name| directory.path().join(name).display().to_string());
    Ran::from(std::process::Command::new(dbfs_binary()).args(["encryption", "create-key", &key]).output().unwrap()).ok();
    let encrypted = &[("DBFS__ENCRYPTION__KEY_FILE", key.as_str())];
    let Some(mut tiered) = Tiered::start(ONE_NODE, &[RECLAIM_SOON, WITH_CACHE, encrypted]) else { return };
    for repeats in [10, 200_000] {
        let (path, content) = (format!("/admin/{MARKER}-{repeats}"), MARKER.repeat(repeats));
        std::fs::write(&source, &content).unwrap();
        tiered.run(&format!("upload --meta {MARKER}={MARKER} {source} {path}")).ok();
        tiered.files.insert(path, content.into());
    }
    tiered.set_mode("move");
    tiered.wait_until_dropped();
    tiered.assert_readable();
    until("the chunks to be cached", || tiered.total("dbfs_read_cache_bytes") > 1_600_000);

    let schedule = [("DBFS__SUPERNODE__BACKUP__TIER", "cold"), ("DBFS__SUPERNODE__BACKUP__INTERVAL", "5s")];
    tiered.installation.restart("supernode-1", &schedule);
    until("a backup in S3", || tiered.objects.list("backups").iter().any(|(name, _)| name.ends_with("manifest.json")));
    assert!(tiered.run("tier remove cold --yes").err.contains("backups are copied"));
    tiered.installation.kill_all();
    assert_eq!(files_with_markers(&tiered.installation.data()), "");
    for (name, content) in ["chunks", "backups"].into_iter().flat_map(|directory| tiered.objects.read_all(directory)) {
        let text = String::from_utf8_lossy(&content);
        assert!(![MARKER, S3Server::SECRET].iter().any(|it| name.contains(it) || text.contains(it)), "{name}");
    }

    tiered.run(&format!("backup fetch {fetched} {}", tiered.server.flags().join(" "))).ok();
    lose_everything_and_restore(&mut tiered, &fetched, &[("DBFS__ENCRYPTION__KEY_FILE", &key)]);
}

#[test]
fn restore_finds_chunks_that_were_moved_after_the_backup() {
    let Some(mut tiered) = Tiered::start(ONE_NODE, &[RECLAIM_SOON]) else { return };
    let backups = tiered.installation.scratch().join("backups").display().to_string();
    tiered.upload("/admin/file", LENGTH);
    tiered.settle();
    tiered.run(&format!("backup create {backups}")).ok();
    tiered.set_mode("move");
    lose_everything_and_restore(&mut tiered, &backups, &[]);

    // The restored bucket has no tier, so its chunks return to the node.
    until("the confirmation", || tiered.installation.try_run(["backup", "confirm", "--yes"]));
    until("the objects to be deleted", || tiered.objects.list("chunks").is_empty());
    tiered.assert_readable();
}
