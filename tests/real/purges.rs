//! The disks purge the trash only for a measured need, and only for a writer who may delete (P6).

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Stdio;

use dbfs_tests::{Installation, Ran, Shape, signal, until, write_generated};

use crate::interfaces::s3::S3;
use crate::placement::set_capacity;
use crate::space::{QUICK_RECLAIM, bytes, space_of};

const MIB: u64 = 1 << 20;
const SHAPE: Shape = Shape { supernodes: 1, clusters: 1, nodes: 3 };
const PRECIOUS: &str = "/admin/precious";

fn set_capacities(installation: &mut Installation, capacities: [&str; 3]) {
    for (node, capacity) in ["alpha-1", "alpha-2", "alpha-3"].into_iter().zip(capacities) {
        set_capacity(installation, node, capacity);
    }
    installation.wait_until_healthy();
}

fn source(installation: &Installation, size: u64) -> String {
    let path = installation.scratch().join(format!("source-{size}"));
    write_generated(&path, size, size);
    path.to_str().unwrap().to_owned()
}

fn put_precious_in_trash(installation: &Installation, size: u64) {
    installation.run(["upload", &source(installation, size), PRECIOUS]).ok();
    installation.run(["delete", PRECIOUS]).ok();
}

fn is_precious_kept(installation: &Installation) -> bool {
    installation.run(["trash", "list", "/admin"]).ok().out.contains(PRECIOUS)
}

/// Waits until the supernodes have acted on the reports of all earlier uploads.
fn await_reports(installation: &Installation) {
    let marker = source(installation, MIB);
    for _ in 0..2 {
        let before = until("a complete report", || space_of(installation));
        installation.run(["upload", &marker, "/other/marker"]).ok();
        until("the report of the marker", || {
            space_of(installation).filter(|it| bytes(it, "redundancy") > bytes(&before, "redundancy"))
        });
    }
}

#[test]
fn streams_holes_and_a_silent_node_purge_nothing_while_there_is_room() {
    let mut installation = Installation::with_one_supernode(SHAPE, &[]);
    set_capacities(&mut installation, ["1700MiB", "1700MiB", "400MiB"]);
    installation.run(["bucket", "create", "other"]).ok();
    put_precious_in_trash(&installation, 2 * MIB);
    let small = source(&installation, 2 * MIB);
    for number in 0..8 {
        let mut upload = installation.command();
        upload.args(["upload", "-", &format!("/admin/piped-{number}")]).stdin(Stdio::piped());
        let mut child = upload.spawn().unwrap();
        std::io::copy(&mut File::open(&small).unwrap(), &mut child.stdin.take().unwrap()).unwrap();
        assert!(child.wait().unwrap().success());
    }
    await_reports(&installation);
    assert!(is_precious_kept(&installation), "streams have purged the trash");

    let sparse = installation.scratch().join("sparse");
    File::create(&sparse).unwrap().write_all_at(b"end", 1200 * MIB).unwrap();
    installation.run(["upload", sparse.to_str().unwrap(), "/admin/sparse"]).ok();
    await_reports(&installation);
    assert!(is_precious_kept(&installation), "holes have purged the trash");

    let pid = installation.find(&installation.follower_of("alpha")).pid.unwrap();
    signal(pid, "STOP");
    let room_of = |status: serde_json::Value| status["space"]["room_bytes"].as_u64();
    until("the room to shrink", || installation.status().and_then(room_of).filter(|room| *room < 100 * MIB));
    installation.run(["upload", &small, "/admin/meanwhile"]).ok();
    let before = until("the room", || installation.status().and_then(room_of));
    installation.run(["upload", &small, "/other/meanwhile"]).ok();
    until("the report of the uploads", || installation.status().and_then(room_of).filter(|room| *room < before));
    signal(pid, "CONT");
    await_reports(&installation);
    assert!(is_precious_kept(&installation), "a silent node has purged the trash");
}

#[test]
fn full_disks_refuse_a_write_only_key_but_not_a_steady_writer_who_may_delete() {
    let mut installation = Installation::start_with_gateways(Shape { supernodes: 3, ..SHAPE }, 1, &QUICK_RECLAIM);
    set_capacities(&mut installation, ["120MiB"; 3]);
    // With one disk full from the start, placement has no choice, and the figures do not depend on chance.
    set_capacity(&mut installation, "alpha-3", "17MiB");
    until("the room of two disks", || {
        space_of(&installation).filter(|it| (30 * MIB..40 * MIB).contains(&bytes(it, "room")))
    });
    put_precious_in_trash(&installation, 24 * MIB);
    let file = source(&installation, 4 * MIB);
    let key = installation.run(["--json", "key", "create", "--rights", "write"]).ok().json();
    let upload = |number: u32| {
        let mut command = installation.command();
        command.env("DBFS_ACCESS_KEY_ID", key["access_key_id"].as_str().unwrap());
        command.env("DBFS_SECRET_ACCESS_KEY", key["secret_access_key"].as_str().unwrap());
        Ran::of(command.args(["upload", &file, &format!("/admin/{number}")]))
    };
    let refusal = (0..20).map(upload).find(|ran| ran.code != 0).expect("the key has made room by a purge");
    refusal.fails(7, "the right `delete`");
    assert!(is_precious_kept(&installation));
    let status = installation.run(["status"]).out;
    assert!(status.contains("a write to bucket admin was refused"), "{status}");

    let key = installation.run(["--json", "key", "create"]).ok().json();
    let s3 = S3::new(&installation.s3_url(0), "admin", &key);
    for round in 1..=12 {
        assert_eq!(s3.send("PUT", "object", &[], &vec![round; 4 << 20]).status, 200, "round {round}");
    }
}
