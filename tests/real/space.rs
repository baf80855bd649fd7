//! Disks of very different sizes fill up: the trash gives way, and the reported room can be used (P8).

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use dbfs_tests::{Installation, Shape, signal, until, write_generated};
use serde_json::Value;

use crate::placement::set_capacity;
use crate::tenant::Tenant;

const FILE_BYTES: u64 = 2 << 20;
pub(crate) const QUICK_RECLAIM: [(&str, &str); 5] = [
    ("DBFS__CHUNKSERVER__STORE__RESERVE_BYTES", "16MiB"),
    ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "4s"),
    ("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "4s"),
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "1s"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "500ms"),
];

pub(crate) fn bytes(space: &Value, name: &str) -> u64 {
    space[format!("{name}_bytes")].as_u64().unwrap()
}

/// Returns `None` while the report leaves out a node, as it does when a busy machine delays heartbeats.
pub(crate) fn space_of(installation: &Installation) -> Option<Value> {
    let status = installation.status()?;
    let mut nodes = status["clusters"][0]["nodes"].as_array()?.iter();
    let is_complete = nodes.all(|node| node["state"] == "live" && node["disks"][0].is_object());
    Some(status["space"].clone()).filter(|space| is_complete && space.is_object())
}

/// Uploads `source` while the node that has the room for its second replica is silent.
fn upload_during_a_pause(installation: &mut Installation, node: &str, path: &str) {
    let pid = installation.process(node).pid.unwrap();
    signal(pid, "STOP");
    installation.wait_for_status("the room to vanish", |status| status["space"]["room_bytes"] == 0);
    let mut command = installation.command();
    command.args(["upload", &installation.source(), path]).env("DBFS_LOG", "debug").stderr(Stdio::piped());
    let mut upload = command.spawn().unwrap();
    let mut log = BufReader::new(upload.stderr.take().unwrap()).lines().map(Result::unwrap);
    let has_waited = log.any(|line| line.contains("attempt failed") && line.contains("not answering"));
    signal(pid, "CONT");
    let rest = Vec::from_iter(log);
    assert!(upload.wait().unwrap().success() && has_waited, "{rest:#?}");
}

#[test]
fn overwrites_never_fill_small_disks_and_the_reported_room_fits() {
    let mut installation = Installation::start_with(Shape::ONE_CLUSTER, &QUICK_RECLAIM);
    set_capacity(&mut installation, "alpha-2", "112MiB");
    installation.wait_until_healthy();
    // With one disk full from the start, placement has no choice, and the figures do not depend on chance.
    set_capacity(&mut installation, "alpha-3", "17MiB");
    installation.generate(FILE_BYTES, 1);
    installation.run(["bucket", "create", "other"]).ok();
    let empty =
        until("the room of the small disk", || space_of(&installation).filter(|it| bytes(it, "room") <= 32 << 20));
    assert!(bytes(&empty, "room") > 24 << 20 && empty["limit"]["node"] != "alpha-1", "{empty}");
    upload_during_a_pause(&mut installation, "alpha-2", "/other/deleted");
    let space = || space_of(&installation);
    let upload = |path: &str| installation.run(["upload", &installation.source(), path]);
    // These writes exceed the room. Their purge also ends any claim of the first upload on the trash of its own bucket.
    let overwrite = || (0..16).for_each(|_| drop(upload("/admin/object").ok()));
    overwrite();
    installation.run(["delete", "/other/deleted"]).ok();
    overwrite();
    assert!(installation.run(["trash", "list", "/other"]).ok().out.contains("/other/deleted"));

    installation.run(["trash", "empty", "--yes", "/admin"]).ok();
    let settled = until("the trash to be reclaimed", || {
        let redundancy_max = bytes(&empty, "redundancy") + 3 * FILE_BYTES;
        let is_reclaimed = |it: &Value| bytes(it, "reclaiming") == 0 && bytes(it, "redundancy") < redundancy_max;
        space().filter(|it| bytes(it, "trash") == FILE_BYTES && is_reclaimed(it))
    });
    assert_eq!(settled["largest_trash"][0]["empty_command"], "dbfs trash empty /other", "{settled}");
    assert_eq!(installation.run(["trash", "list", "/other", "--by", "user", "--json"]).ok().json()["user"], "admin");
    let parts = ["file", "history", "trash", "snapshot", "part", "redundancy", "reclaiming", "metadata"];
    let sum: u64 = parts.iter().map(|part| bytes(&settled, part)).sum();
    assert_eq!(sum - bytes(&settled, "saved"), bytes(&settled, "used"));

    let mut count = 0;
    let refusal = loop {
        let outcome = upload(&format!("/admin/{count}"));
        if outcome.code != 0 {
            break outcome;
        }
        count += 1;
        let room_max = bytes(&settled, "room").saturating_sub(count * FILE_BYTES * 9 / 10);
        until("the report of the upload", || space().filter(|it| bytes(it, "room") <= room_max));
    };
    assert!(refusal.code == 7 && refusal.err.contains("of current files"), "{}", refusal.err);
    assert!(refusal.err.contains("`dbfs trash empty /other`"), "{}", refusal.err);
    assert!(
        bytes(&settled, "room").abs_diff(count * FILE_BYTES) <= bytes(&settled, "room") / 10,
        "{count} files, then {}: {settled}",
        refusal.err
    );
}

#[test]
fn update_is_charged_for_the_chunks_that_it_replaces() {
    let tenant = Tenant::new("update-charge");
    let source = tenant.scratch().join("source");
    write_generated(&source, 16 << 20, 1);
    let path = "/update-charge/file".to_owned();
    tenant.run(["upload", source.to_str().unwrap(), &path]).ok();
    let mut content = std::fs::read(&source).unwrap();
    content[5] ^= 1;
    std::fs::write(&source, content).unwrap();
    tenant.run(["update", source.to_str().unwrap(), &path]).ok();
    let chunk_bytes = tenant.run(["placement", "--json", &path]).ok().json()["chunks"][0]["size"].as_u64().unwrap();
    let space = &tenant.run(["status", "--json"]).ok().json()["space"];
    assert!(chunk_bytes < 16 << 20);
    assert_eq!([bytes(space, "file"), bytes(space, "trash")], [16 << 20, chunk_bytes]);
    assert!(space["limit"].is_null() && bytes(space, "room") > 0, "{space}");
}
