//! A mount keeps writing files whose earlier bytes only a silent cluster stores.

use client::Client;
use common::units::ByteCount;
use dbfs_tests::{Installation, Shape, signal, until};
use mount::Options;

use super::delegations::occupy;
use super::driver::{Driver, REPLACE, UPDATE, block_on};
use super::{Mode, random_bytes};
use crate::clients::connect;
use crate::settings::{CHUNK, SMALL_CHUNKS, SMALL_SEGMENTS};

const LENGTH: usize = 2 * CHUNK as usize + 5;
/// Too long for one patch.
const EDIT_LENGTH: usize = 1 << 20;

fn read_stored(client: &Client, path: &str) -> Vec<u8> {
    let reader = block_on(client.open_reader(&path.parse().unwrap(), None)).unwrap();
    block_on(reader.read_parts(0, u64::MAX)).unwrap().concat()
}

#[test]
fn writes_continue_without_the_cluster_of_their_base() {
    // A single supernode takes no patches.
    let shape = Shape { supernodes: 3, clusters: 2, nodes: 1 };
    let installation = Installation::start_with(shape, &[SMALL_CHUNKS, SMALL_SEGMENTS].concat());
    installation.wait_for_status("both clusters", |it| (0..2).all(|at| it["clusters"][at]["accepts_files"] == true));
    installation.run("bucket create work --place beta".split(' ')).ok();
    let client = block_on(connect(&installation));
    // A part of the local copy is spilled.
    let limit_memory = |options: &mut Options| options.memory_bytes_max = ByteCount::new(CHUNK);
    let mount = Driver::attach(&client, "/work".parse().unwrap(), Mode::Shared, limit_memory).unwrap();
    let content = random_bytes(2 * LENGTH, 1);
    mount.write("edited", &content[..LENGTH]).unwrap();
    let growing = mount.create("growing", REPLACE).unwrap();
    growing.write_at(0, &content[..LENGTH]).unwrap();
    growing.fsync().unwrap();

    signal(installation.find("beta-1").pid.unwrap(), "STOP");
    installation.run("bucket set work --place any".split(' ')).ok();

    growing.write_at(LENGTH, &content[LENGTH..]).unwrap();
    growing.close().unwrap();
    assert!(read_stored(&client, "/work/growing") == content);

    let edited = mount.open("edited", UPDATE).unwrap();
    edited.write_at(10, &content[LENGTH..][..EDIT_LENGTH]).unwrap();
    edited.close().unwrap();
    assert!(mount.filesystem.statistics().patches > 1);

    signal(installation.find("beta-1").pid.unwrap(), "CONT");
    let expected = [&content[..10], &content[LENGTH..][..EDIT_LENGTH], &content[10 + EDIT_LENGTH..LENGTH]].concat();
    assert!(mount.read("edited").unwrap() == expected);
    mount.unmount();
}

#[test]
fn queue_passes_an_edit_that_waits_for_its_cluster_and_a_replicated_edit_does_not_wait() {
    // A single supernode takes no patches, so every edit needs its base.
    let shape = Shape { supernodes: 1, clusters: 2, nodes: 1 };
    let installation = Installation::start_with(shape, &[SMALL_CHUNKS, SMALL_SEGMENTS].concat());
    installation.wait_for_status("both clusters", |it| (0..2).all(|at| it["clusters"][at]["accepts_files"] == true));
    let run = |command: &str| drop(installation.run(command.split(' ')).ok());
    let client = block_on(connect(&installation));
    let content = random_bytes(LENGTH, 1);
    let edited = [b"edit".as_slice(), &content[4..]].concat();
    let attach = |bucket: &str, mode: Mode, before: &str, after: &str| {
        run(&format!("bucket create {bucket} {before}"));
        let attach_as = |mode| Driver::attach(&client, format!("/{bucket}").parse().unwrap(), mode, |_| {}).unwrap();
        let first = attach_as(Mode::NoDelegations);
        first.make_directory("d").unwrap();
        first.write("d/edited", &content).unwrap();
        first.unmount();
        run(&format!("bucket set {bucket} {after}"));
        let mount = attach_as(mode);
        occupy(&mount, "d");
        mount
    };
    let write_back = attach("delegated", Mode::WriteBack, "--place beta", "--place any");
    let exclusive = attach("leased", Mode::Exclusive, "--place beta", "--place any");
    let replicated = attach("copied", Mode::Exclusive, "--clusters 2 --cluster-ack sync", "--cluster-ack async");

    signal(installation.find("beta-1").pid.unwrap(), "STOP");
    for mount in [&write_back, &exclusive, &replicated] {
        let file = mount.open("d/edited", UPDATE).unwrap();
        file.write_at(0, b"edit").unwrap();
        file.close().unwrap();
    }
    for mount in [&write_back, &exclusive] {
        let file = mount.create("d/new", REPLACE).unwrap();
        file.write_at(0, &content[..EDIT_LENGTH]).unwrap();
        file.fsync().unwrap();
        file.close().unwrap();
        assert!(mount.filesystem.statistics().queued_changes > 0);
        until("the waiting edit to leave the memory", || mount.filesystem.statistics().memory_bytes == 0);
    }
    replicated.sync().unwrap();
    assert!(read_stored(&client, "/copied/d/edited") == edited);
    for bucket in ["delegated", "leased"] {
        assert!(read_stored(&client, &format!("/{bucket}/d/new")) == content[..EDIT_LENGTH]);
    }

    signal(installation.find("beta-1").pid.unwrap(), "CONT");
    // The recall and the sync each wait for the edit.
    assert!(read_stored(&client, "/delegated/d/edited") == edited);
    exclusive.sync().unwrap();
    assert!(read_stored(&client, "/leased/d/edited") == edited);
    [write_back, exclusive, replicated].into_iter().for_each(Driver::unmount);
}
