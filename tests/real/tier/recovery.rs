//! Backups in a tier, and restores that involve moved files.

use dbfs_tests::{Ran, S3Server, until};
use serde_json::json;

use super::proxy::Fault;
use super::{DEFAULTS, KEY_FILE, LENGTH, ONE_NODE, RECLAIM_SOON, SERVERS, TierFixture, WITH_CACHE};
use crate::encryption::{MARKER, files_with_markers};
use crate::rebuild::trial::Trial;
use crate::settings::Overrides;

const SCHEDULE: Overrides = &[("DBFS__SUPERNODE__BACKUP__TIER", "cold"), ("DBFS__SUPERNODE__BACKUP__INTERVAL", "5s")];

/// Deletes the data directories of the servers `lost`, chunks included, and restores the metadata from `backups`.
fn lose_and_restore(tiered: &mut TierFixture, lost: &[&str], backups: &str, environment: &[(&str, &str)]) {
    tiered.installation.kill_all();
    let data = tiered.installation.data();
    for name in lost {
        std::fs::remove_dir_all(data.join(name).join("data")).unwrap();
    }
    let mut restore = tiered.installation.command();
    restore.args(["backup", "restore", backups, "--yes", "--data"]).arg(data).envs(environment.iter().copied());
    Ran::of(&mut restore).ok();
    SERVERS.iter().for_each(|name| tiered.installation.restart(name, environment));
}

fn wait_for_backup(tiered: &TierFixture) {
    until("a backup in S3", || tiered.objects.list("backups").iter().any(|(name, _)| name.ends_with("manifest.json")));
}

#[test]
fn converted_installation_shows_no_markers_in_s3_and_is_restored_from_it() {
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[RECLAIM_SOON, WITH_CACHE]) else { return };
    let [key, source, fetched] =
        ["key", "source", "fetched"].map(|name| tiered.installation.scratch().join(name).display().to_string());
    tiered.run(&format!("encryption create-key {key}")).ok();
    let encrypted = &[(KEY_FILE, key.as_str())];
    for repeats in [10, 200_000] {
        let (path, content) = (format!("/admin/{MARKER}-{repeats}"), MARKER.repeat(repeats));
        std::fs::write(&source, &content).unwrap();
        tiered.run(&format!("upload --meta {MARKER}={MARKER} {source} {path}")).ok();
        tiered.files.insert(path, content.into());
    }
    tiered.set_mode("move");
    tiered.wait_until_dropped();
    tiered.assert_readable();
    let plain = tiered.objects.read_all("chunks");
    assert!(plain.iter().all(|(_, content)| String::from_utf8_lossy(content).contains(MARKER)));

    tiered.installation.restart("alpha-1", encrypted);
    until("all objects to be rewritten", || {
        tiered.objects.list("chunks").iter().all(|(name, _)| plain.iter().all(|(old, _)| old != name))
    });
    tiered.assert_readable();
    until("the chunks to be cached", || tiered.metric_sum("dbfs_read_cache_bytes") > 1_600_000);

    tiered.installation.restart("supernode-1", &[SCHEDULE, encrypted].concat());
    wait_for_backup(&tiered);
    assert!(tiered.run("tier remove cold --yes").err.contains("backups are copied"));
    tiered.installation.kill_all();
    SERVERS.iter().for_each(|name| assert_eq!(files_with_markers(&tiered.installation.data().join(name)), ""));
    for (name, content) in ["chunks", "backups"].into_iter().flat_map(|directory| tiered.objects.read_all(directory)) {
        let text = String::from_utf8_lossy(&content);
        assert!(![MARKER, S3Server::SECRET].iter().any(|it| name.contains(it) || text.contains(it)), "{name}");
    }

    tiered.run(&format!("backup fetch {fetched} {}", tiered.server.flags().join(" "))).ok();
    lose_and_restore(&mut tiered, &SERVERS, &fetched, encrypted);
    for (path, content) in &tiered.files {
        assert!(until(path, || tiered.download(path)) == *content, "{path}");
    }
}

#[test]
#[ignore = "soak"]
fn restore_finds_chunks_that_were_moved_after_the_backup() {
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[RECLAIM_SOON]) else { return };
    let backups = tiered.installation.scratch().join("backups").display().to_string();
    tiered.run("bucket create later").ok();
    tiered.upload("/later/file", LENGTH);
    tiered.set_mode("move");
    // The backup is taken while the objects of this file are being written.
    tiered.proxy.set(Fault::Hang);
    tiered.upload("/admin/file", LENGTH);
    tiered.wait_for_status("the uploads to begin", |status| status["objects"] == 3);
    tiered.run(&format!("backup create {backups}")).ok();
    tiered.proxy.set(Fault::None);
    tiered.run("bucket set later --tier cold --tier-mode move").ok();
    tiered.wait_until_idle();

    tiered.proxy.set(Fault::Throttle);
    lose_and_restore(&mut tiered, &SERVERS, &backups, &[]);
    until("the report to wait for the tier", || tiered.run("backup report").err.contains("tier cold"));
    tiered.proxy.set(Fault::None);
    let report = until("the report", || tiered.installation.try_run(["backup", "report"]));
    assert!(report.err.starts_with("0 files without content"), "{report:?}");
    tiered.assert_readable();

    // The restored bucket `later` has no tier, so its chunks return to the node.
    tiered.run("backup confirm --force --yes").ok();
    tiered.run("tier take-over cold --yes").ok();
    until("the objects of `later` to be deleted", || tiered.objects.list("chunks").len() == 3);
    tiered.assert_readable();
}

#[test]
fn restored_installation_leaves_the_tier_alone_until_it_is_taken_over() {
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[RECLAIM_SOON]) else { return };
    let backups = tiered.installation.scratch().join("backups").display().to_string();
    tiered.upload("/admin/before", LENGTH);
    tiered.set_mode("move");
    tiered.run(&format!("backup create {backups}")).ok();
    tiered.upload("/admin/after", LENGTH);
    tiered.wait_until_idle();
    tiered.files.remove("/admin/after");
    let contents = tiered.run(&format!("backup test {backups} --json")).ok().json();
    assert_eq!(contents["buckets"], json!([{ "name": "admin", "files": 1, "bytes": LENGTH }]));
    let original = tiered.objects.list("chunks");
    assert_eq!(original.len(), 6);

    lose_and_restore(&mut tiered, &SERVERS, &backups, SCHEDULE);
    until("the report", || tiered.installation.try_run(["backup", "report"]));
    assert!(tiered.run("tier take-over cold --yes").err.contains("not confirmed"));
    assert!(tiered.run("backup confirm --discard --yes").ok().err.contains("dbfs tier take-over cold"));
    tiered.upload("/admin/new", LENGTH);
    tiered.wait_for_status("the new chunks to wait", |status| status["waiting_chunks"] == 3);
    until("a scheduled backup", || {
        tiered.installation.status()?["backup"]["age_millis"].as_u64().filter(|it| *it < 5000)
    });
    // A verification ends after the other steps of the worker's round.
    tiered.run_with_timeout("tier verify cold").ok();
    tiered.assert_readable();
    assert_eq!((tiered.objects.list("chunks"), tiered.objects.list("backups")), (original.clone(), Vec::new()));
    assert!(tiered.run("status").out.contains("dbfs tier take-over cold"));
    assert_eq!(tiered.installation.metric("supernode-1", "dbfs_tier_read_only"), 1.0);
    assert!(tiered.run_with_timeout("tier status --wait").err.contains("E_TIER_READ_ONLY"));
    let preview = || tiered.run("tier take-over cold -n --json").ok().json();
    let (found, bytes) = (preview(), original[3..].iter().map(|(_, size)| size).sum::<u64>());
    assert_eq!([&found["objects"], &found["bytes"], &found["foreign_writes"]], [&json!(3), &json!(bytes), &json!([])]);

    // The original writes its next object. S3 reports times in whole seconds.
    let next = format!("{}7", original[5].0.strip_suffix('6').unwrap());
    until("the write to be noticed", || {
        tiered.objects.put(&next, b"object");
        preview()["foreign_writes"] == json!([next])
    });
    assert!(tiered.run("tier take-over cold --yes").err.contains("another installation wrote"));
    tiered.objects.delete(&next);
    tiered.run("tier take-over cold --yes").ok();
    until("the unused objects to be replaced by the new ones", || {
        let objects = tiered.objects.list("chunks");
        objects.len() == 6 && original[3..].iter().all(|object| !objects.contains(object))
    });
    wait_for_backup(&tiered);
    tiered.assert_readable();
    assert!(tiered.run("audit").ok().out.contains("tier.take-over"));
}

#[test]
fn trial_takes_a_live_tier_only_by_force_and_the_displaced_side_deletes_nothing() {
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[RECLAIM_SOON]) else { return };
    let backups = tiered.installation.scratch().join("backups").display().to_string();
    tiered.upload("/admin/first", LENGTH);
    tiered.upload("/admin/second", LENGTH);
    tiered.set_mode("move");
    tiered.run(&format!("backup create {backups}")).ok();
    let objects = tiered.objects.list("chunks");
    let mut trial = Trial::restore(&mut tiered.installation, &SERVERS, &backups);
    let wait = [("DBFS__SUPERNODE__TIMINGS__NEW_IDENTITY_WAIT", "1s")];
    trial.start(&tiered.installation, &[DEFAULTS, RECLAIM_SOON, &wait].concat());
    for line in ["backup report", "backup confirm --force --yes", "tier take-over cold -n"] {
        trial.run_until_ok(&tiered.installation, line);
    }
    trial.run(&tiered.installation, "tier take-over cold --yes").fails(6, "another installation wrote owners/");

    // The original deletes a file that the trial still has, and stores one that the trial does not know.
    trial.run(&tiered.installation, "tier take-over cold --force --yes").ok();
    tiered.delete("/admin/first");
    tiered.upload("/admin/new", LENGTH);
    tiered.installation.restart("supernode-1", SCHEDULE);
    for problem in ["cluster alpha: another installation has taken", "not copied: another installation has taken"] {
        until(problem, || tiered.status()["problems"].to_string().contains(problem));
    }
    tiered.wait_for_status("the deleted chunks to be released", |status| status["moved_bytes"] == LENGTH);
    tiered.run_with_timeout("tier verify cold");
    assert!(objects.iter().all(|object| tiered.objects.list("chunks").contains(object)));
    assert!(tiered.has_replicas("/admin/new", 1));

    // The original takes the tier back. Then the trial must not delete the objects of a file that it deletes.
    assert_eq!(tiered.run("tier take-over cold --yes").code, 6);
    tiered.run("tier take-over cold --force --yes").ok();
    trial.run(&tiered.installation, "delete --permanent --yes /admin/second").ok();
    until("the trial to release the chunks", || {
        trial.run(&tiered.installation, "tier status cold --json").json()["moved_bytes"].as_u64() <= Some(LENGTH)
    });
    trial.run(&tiered.installation, "tier verify cold");
    trial.stop();
    tiered.wait_for_status("the new file to be moved", |status| status["moved_bytes"] == 2 * LENGTH);
    tiered.assert_readable();
}

#[test]
fn takeover_needs_force_if_the_original_has_left_no_refresh() {
    let Some(mut tiered) = TierFixture::with_file(ONE_NODE, &[], 70_000, "move") else { return };
    let backups = tiered.installation.scratch().join("backups").display().to_string();
    tiered.run(&format!("backup create {backups}")).ok();
    lose_and_restore(&mut tiered, &SERVERS, &backups, &[]);
    // Release 0.4.0 writes no such objects.
    tiered.objects.list("owners").iter().for_each(|(name, _)| tiered.objects.delete(name));
    confirm(&tiered);
    until("the preview", || preview_takeover(&tiered));
    assert!(tiered.run("tier take-over cold --yes").err.contains("does not show whether the original still runs"));
    tiered.run("tier take-over cold --force --yes").ok();
    tiered.assert_readable();
}

/// Retries until the cluster has searched the tier.
fn confirm(tiered: &TierFixture) {
    until("the report", || tiered.installation.try_run(["backup", "report"]));
    tiered.run("backup confirm --force --yes").ok();
}

fn preview_takeover(tiered: &TierFixture) -> Option<serde_json::Value> {
    tiered.installation.try_run(["tier", "take-over", "cold", "-n", "--json"]).map(|ran| ran.json())
}

#[test]
fn restored_cluster_recovers_files_that_were_written_and_moved_after_the_backup() {
    let Some(mut tiered) = TierFixture::start_without_tier(ONE_NODE, &[]) else { return };
    let [backups, source] =
        ["backups", "source"].map(|it| tiered.installation.scratch().join(it).display().to_string());
    tiered.upload("/admin/updated", LENGTH);
    tiered.run(&format!("backup create {backups}")).ok();
    let updated = tiered.files.get_mut("/admin/updated").unwrap();
    updated.extend(b"more");
    std::fs::write(&source, updated).unwrap();
    tiered.run(&format!("update {source} /admin/updated")).ok();
    tiered.upload("/admin/large", LENGTH);
    tiered.upload("/admin/short", 70_000);
    tiered.add_tier("").ok();
    let moved = tiered.set_mode("move")["moved_bytes"].clone();
    let objects = tiered.objects.list("chunks");

    lose_and_restore(&mut tiered, &["alpha-1"], &backups, &[]);
    // The second leader must search the objects again, although the first has recorded them.
    until("the report", || tiered.installation.try_run(["backup", "report"]));
    tiered.installation.restart("alpha-1", &[]);
    confirm(&tiered);
    tiered.assert_readable();
    until("all objects to be in use", || preview_takeover(&tiered).filter(|found| found["objects"] == 0));
    tiered.run("tier take-over cold --yes").ok();
    tiered.wait_for_status("the chunks to be moved again", |status| status["moved_bytes"] == moved);
    tiered.run_with_timeout("tier verify cold").ok();
    assert_eq!(tiered.objects.list("chunks"), objects);
}

#[test]
fn encrypted_tier_that_the_backup_lacks_is_readable_once_it_is_added_again() {
    let frequent_refreshes = [("DBFS__SUPERNODE__TIMINGS__TIDY_PERIOD", "200ms")];
    let Some(mut tiered) = TierFixture::start_without_tier(ONE_NODE, &[&frequent_refreshes]) else { return };
    let backups = tiered.installation.scratch().join("backups").display().to_string();
    tiered.upload("/admin/before", 70_000);
    tiered.run(&format!("backup create {backups}")).ok();
    let key = tiered.encrypt();
    tiered.add_tier("").ok();
    tiered.upload("/admin/after", LENGTH);
    tiered.set_mode("move");
    let after = tiered.files.remove("/admin/after").unwrap();
    until("the copy of the key", || tiered.objects.list("keys").len() == 1);

    // The tier is added only after the confirmation, and at first without the master key.
    lose_and_restore(&mut tiered, &SERVERS, &backups, &[]);
    confirm(&tiered);
    assert!(tiered.add_tier("").err.contains("E_MASTER_KEY"));
    SERVERS.iter().for_each(|name| tiered.installation.restart(name, &[(KEY_FILE, &key)]));
    until("the tier to be added", || tiered.add_tier("").code == 0);
    assert_eq!(until("the preview", || preview_takeover(&tiered))["unexamined_objects"], 3);
    assert!(tiered.run("tier take-over cold --yes").err.contains("has not examined"));

    lose_and_restore(&mut tiered, &SERVERS, &backups, &[(KEY_FILE, &key)]);
    until("the tier to be added", || tiered.add_tier("").code == 0);
    confirm(&tiered);
    tiered.files.insert("/admin/lost+found/admin/after".to_owned(), after);
    tiered.run("tier take-over cold --yes").ok();
    tiered.assert_readable();
}

#[test]
fn adding_a_tier_triggers_a_scheduled_backup() {
    let Some(tiered) = TierFixture::start(ONE_NODE, &[&[("DBFS__SUPERNODE__BACKUP__TIER", "cold")]]) else { return };
    wait_for_backup(&tiered);
}
