//! A mount keeps writing files whose earlier bytes only a silent cluster stores.

use common::units::ByteCount;
use dbfs_tests::{Installation, Shape, signal};
use mount::Options;

use super::driver::{Driver, REPLACE, UPDATE, block_on};
use super::{Mode, random_bytes};
use crate::clients::connect;
use crate::settings::{CHUNK, SMALL_CHUNKS, SMALL_SEGMENTS};

const LENGTH: usize = 2 * CHUNK as usize + 5;
/// Too long for one patch.
const EDIT_LENGTH: usize = 1 << 20;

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
    let reader = block_on(client.open_reader(&"/work/growing".parse().unwrap(), None)).unwrap();
    assert!(block_on(reader.read_parts(0, u64::MAX)).unwrap().concat() == content);

    let edited = mount.open("edited", UPDATE).unwrap();
    edited.write_at(10, &content[LENGTH..][..EDIT_LENGTH]).unwrap();
    edited.close().unwrap();
    assert!(mount.filesystem.statistics().patches > 1);

    signal(installation.find("beta-1").pid.unwrap(), "CONT");
    let expected = [&content[..10], &content[LENGTH..][..EDIT_LENGTH], &content[10 + EDIT_LENGTH..LENGTH]].concat();
    assert!(mount.read("edited").unwrap() == expected);
    mount.unmount();
}
