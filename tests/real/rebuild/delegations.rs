//! Rebuilt supernodes cannot recall the delegations of the lost history, so those must have ended (P2).

use dbfs_tests::{Installation, Shape};

use super::backups::{create, destroy, restore};
use crate::clients::connect;
use crate::mount::Mode;
use crate::mount::delegations::occupy_new;
use crate::mount::driver::{Driver, block_on};

#[test]
fn no_mount_answers_from_its_cache_after_a_restore_of_the_supernodes() {
    let mut installation = Installation::start(Shape::SMALLEST);
    let client = block_on(connect(&installation));
    create(&installation);
    let mount = Driver::attach(&client, "/admin".parse().unwrap(), Mode::Shared, |_| {}).unwrap();
    occupy_new(&mount, "d");
    destroy(&mut installation, "supernode");
    restore(&installation, &["--yes"]).ok();
    assert!(!mount.knows_absent_names("d"));
    installation.start_missing();
}
