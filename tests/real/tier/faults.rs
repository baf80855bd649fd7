//! In these tests, S3 fails or loses objects, and nodes lose replicas.

use dbfs_tests::{S3Server, until};
use serde_json::json;

use super::objects::Objects;
use super::proxy::Fault;
use super::{CHUNK, FILE, LENGTH, ONE_NODE, RECLAIM_SOON, THREE_NODES, TierFixture};
use crate::repair::{damage, holders};
use crate::settings::{Overrides, SCRUB_SOON};

const SCRUB_TIER_SOON: Overrides = &[("DBFS__CHUNKSERVER__TIER__SCRUB_PERIOD", "2s")];
const SHORT_TIMEOUT: Overrides = &[("DBFS__CHUNKSERVER__TIER__TIMEOUT", "3s")];

#[test]
#[ignore = "soak"]
fn failing_server_is_reported_while_uploads_continue_and_replicas_stay() {
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[SHORT_TIMEOUT]) else { return };
    tiered.set_mode("move");
    // `None` stands for a killed server.
    for (moved, fault) in (0..).zip([None, Some(Fault::Hang), Some(Fault::Throttle), Some(Fault::Corrupt)]) {
        match fault {
            None => tiered.server.kill(),
            Some(fault) => tiered.proxy.set(fault),
        }
        let path = format!("/admin/{moved}");
        tiered.upload(&path, LENGTH);
        let status = tiered.wait_for_status(&format!("{fault:?} to be reported"), |status| {
            status["problems"][0].is_string() && status["waiting_bytes"] == LENGTH
        });
        assert!(status["moved_bytes"] == moved * LENGTH && tiered.has_replicas(&path, 1), "{fault:?}: {status}");
        assert!(tiered.download(&path).unwrap() == tiered.files[&path]);
        until("the alert metric to be set", || tiered.metric_sum("dbfs_tier_failing") == 1);
        until("a problem in `dbfs status`", || tiered.run("status").out.contains("tier cold: "));

        match fault {
            None => tiered.server.restart(),
            Some(_) => tiered.proxy.set(Fault::None),
        }
        tiered
            .wait_for_status("the move", |it| it["moved_bytes"] == (moved + 1) * LENGTH && it["problems"] == json!([]));
    }
    tiered.assert_readable();
    until("the objects of failed uploads to be deleted", || tiered.objects.list("chunks").len() == 4 * 3);
}

#[test]
#[ignore = "soak"]
fn replicas_of_a_moved_file_are_not_dropped_while_the_tier_fails() {
    let delay = &[("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "15s")];
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[RECLAIM_SOON, delay]) else { return };
    tiered.run("bucket create local").ok();
    tiered.upload("/local/file", 100);
    tiered.upload(FILE, LENGTH);
    tiered.set_mode("move");
    tiered.server.kill();
    // Use this deletion as a timer. By the time the deleted file's replica is dropped, the drop delay of the moved
    // file's replicas has also passed.
    tiered.delete("/local/file");
    until("a drop", || {
        tiered.installation.metric_with("alpha-1", "dbfs_chunks_reclaimed_total", "versions_gone") > 0.0
    });
    tiered.assert_readable();
    tiered.server.restart();
    tiered.wait_until_dropped();
}

#[test]
#[ignore = "soak"]
fn reads_that_wait_for_a_hung_server_do_not_block_reads_of_replicas() {
    let settings =
        &[("DBFS__CHUNKSERVER__DATA_PLANE__GETS_IN_FLIGHT_MAX", "4"), ("DBFS__CHUNKSERVER__TIER__TIMEOUT", "5m")];
    let Some(mut tiered) = TierFixture::with_file(ONE_NODE, &[RECLAIM_SOON, settings], 8 * CHUNK, "move") else {
        return;
    };
    tiered.wait_until_dropped();
    tiered.run("bucket create local").ok();
    tiered.upload("/local/file", 100);
    tiered.proxy.set(Fault::Hang);
    let target = tiered.installation.scratch().join("waiting");
    let waiting = tiered.installation.command().args(["download", FILE]).arg(&target).spawn().unwrap();
    until("a read to wait for S3", || tiered.metric_sum("dbfs_read_cache_gets_total") > 0);
    let local = target.with_file_name("local");
    tiered.run_with_timeout(&format!("download /local/file {}", local.display())).ok();
    assert!(std::fs::read(local).unwrap() == tiered.files["/local/file"]);
    tiered.proxy.set(Fault::None);
    tiered.installation.supervise(waiting, "the download").0.ok();
    assert!(std::fs::read(target).unwrap() == tiered.files[FILE]);
}

#[test]
fn missing_and_damaged_objects_are_found_and_replaced() {
    let Some(tiered) = TierFixture::with_file(ONE_NODE, &[RECLAIM_SOON], LENGTH, "mirror") else { return };
    let objects = tiered.objects.read_all("chunks");
    tiered.objects.delete(&objects[0].0);
    tiered.objects.put_damaged(&objects[1].0, &objects[1].1);
    let ran = tiered.run_with_timeout("tier verify cold --json");
    assert_eq!((ran.code, ran.json()), (8, json!({ "objects": 3, "missing": 1, "damaged": 1 })));
    tiered.wait_until_idle();
    tiered.run_with_timeout("tier verify cold").ok();

    // A move must not rely on an earlier verification.
    tiered.objects.put_damaged(&objects[2].0, &objects[2].1);
    tiered.set_mode("move");
    tiered.wait_until_dropped();
    tiered.assert_readable();
}

#[test]
fn damaged_records_and_labels_are_found_and_replaced_in_the_background() {
    let Some(tiered) = TierFixture::with_file(ONE_NODE, &[SCRUB_TIER_SOON], LENGTH, "mirror") else { return };
    let mut objects = tiered.objects.read_all("chunks");
    tiered.objects.put_damaged(&objects[0].0, &objects[0].1);
    *objects[1].1.last_mut().unwrap() ^= 1;
    tiered.objects.put(&objects[1].0, &objects[1].1);
    until("the two damaged objects to be replaced", || {
        let listed = tiered.objects.list("chunks");
        listed.len() == 3 && listed[0].0 == objects[2].0
    });
    tiered.run_with_timeout("tier verify cold").ok();
}

#[test]
fn chunks_keep_their_replicas_until_the_replica_bucket_has_intact_copies() {
    let Some(mut tiered) = TierFixture::start_without_tier(ONE_NODE, &[]) else { return };
    let replica = Objects::open(&tiered.server, S3Server::SECOND_BUCKET);
    tiered.add_tier("--replica-bucket second").ok();
    tiered.upload(FILE, 2 * CHUNK);
    tiered.run("bucket set admin --tier cold --tier-mode move").ok();
    let status = tiered.wait_for_status("the uploads", |it| it["objects"] == 2 && it["waiting_chunks"] == 0);
    assert_eq!(status["moved_bytes"], 0);

    let objects = tiered.objects.read_all("chunks");
    replica.put_damaged(&objects[0].0, &objects[0].1);
    let status = tiered.wait_for_status("a problem", |it| it["problems"].to_string().contains("replica bucket"));
    assert!(status["warnings"].to_string().contains("keep their replicas"), "{status}");
    let ran = tiered.run_with_timeout("tier verify cold --json");
    assert_eq!((ran.code, ran.json()), (8, json!({ "objects": 2, "missing": 1, "damaged": 1 })));
    assert!(tiered.has_replicas(FILE, 1));

    objects.iter().for_each(|(name, content)| replica.put(name, content));
    tiered.wait_for_status("the move", |it| it["moved_bytes"] == 2 * CHUNK && it["problems"] == json!([]));
    replica.put_damaged(&objects[1].0, &objects[1].1);
    tiered.installation.restart("alpha-1", SCRUB_TIER_SOON);
    tiered.wait_for_status("the later damage", |it| it["problems"].to_string().contains("no intact copy of 1 object"));
}

#[test]
#[ignore = "soak"]
fn moved_file_is_read_and_repaired_from_the_replica_bucket() {
    let Some(tiered) = TierFixture::with_file(ONE_NODE, &[RECLAIM_SOON, SHORT_TIMEOUT], LENGTH, "move") else { return };
    tiered.wait_until_dropped();
    tiered.proxy.set(Fault::Throttle);
    assert_eq!(tiered.download(FILE).map(drop).unwrap_err().code, 5);
    tiered.proxy.set(Fault::None);
    tiered.assert_readable();
    assert!(tiered.add_tier("--replace --prefix mistyped").err.contains("none of the tier's objects"));

    let (objects, replica) =
        (tiered.objects.read_all("chunks"), Objects::open(&tiered.server, S3Server::SECOND_BUCKET));
    objects.iter().for_each(|(name, content)| replica.put(name, content));
    tiered.add_tier(&format!("--replace --replica-bucket second --replica-endpoint {}", tiered.server.endpoint())).ok();
    tiered.proxy.set(Fault::Throttle);
    until("the node to use the replica bucket", || tiered.download(FILE));
    tiered.proxy.set(Fault::Hang);
    tiered.assert_readable();
    tiered.proxy.set(Fault::None);

    objects.iter().for_each(|(name, content)| tiered.objects.put_damaged(name, content));
    until("reads to cause the replacement of all objects", || {
        tiered.assert_readable();
        tiered.objects.list("chunks").iter().all(|(name, _)| objects.iter().all(|(old, _)| old != name))
    });
    objects.iter().for_each(|(name, _)| replica.delete(name));
    tiered.objects.read_all("chunks").iter().for_each(|(name, content)| replica.put(name, content));
    tiered.wait_until_dropped();
    tiered.assert_readable();
}

#[test]
#[ignore = "soak"]
fn file_whose_only_object_is_damaged_is_reported_until_the_object_is_restored() {
    let Some(tiered) = TierFixture::with_file(ONE_NODE, &[RECLAIM_SOON], 5 << 16, "move") else { return };
    tiered.wait_until_dropped();
    let (name, content) = tiered.objects.read_all("chunks").remove(0);
    tiered.objects.put_damaged(&name, &content);
    assert_eq!(tiered.download(FILE).map(drop).unwrap_err().code, 8);
    let (target, mut expected) = (tiered.installation.scratch().join("saved"), tiered.files[FILE].clone());
    let saved = tiered.run(&format!("download --skip-damaged {FILE} {}", target.display()));
    assert_eq!(saved.code, 8);
    expected[2 << 16..3 << 16].fill(0);
    assert!(
        std::fs::read(target.with_extension("damaged")).unwrap() == expected,
        "only one block is lost: {}",
        saved.err
    );
    tiered.wait_for_status("the damage to be recorded", |status| status["damaged_chunks"] == 1);
    until("the file to be listed", || tiered.run("heal status --files").out.contains(FILE));

    tiered.objects.put(&name, &content);
    tiered.run_with_timeout("tier verify cold").ok();
    tiered.assert_readable();
    until("`heal status` to omit the file", || !tiered.run("heal status --files").ok().out.contains(FILE));
}

#[test]
#[ignore = "soak"]
fn block_that_is_damaged_in_every_replica_is_repaired_from_the_tier() {
    let Some(mut tiered) = TierFixture::with_file(THREE_NODES, &[RECLAIM_SOON, SCRUB_SOON], LENGTH, "mirror") else {
        return;
    };
    tiered.run("heal pause").ok();
    for node in &holders(&tiered.installation, FILE).unwrap()[0] {
        damage(&tiered.installation, node, &tiered.files[FILE][..4096]);
    }
    until("the damage to be found", || holders(&tiered.installation, FILE).filter(|chunks| chunks[0].is_empty()));
    tiered.assert_readable();
    tiered.run("heal start").ok();
    until("two good replicas", || tiered.has_replicas(FILE, 2));
    tiered.server.kill();
    tiered.assert_readable();
}
