//! Tests how many files a cluster copies at once.

use std::ops::Range;

use super::*;
use crate::replication::apply::lease_copies::{Urgency, urgency};

fn store_files(world: &mut World, names: Range<u32>, size: u64) {
    for name in names {
        let mut upload = world.upload(0, &format!("/ada/{name}")).unwrap();
        upload.1.items[0].size = size;
        assert_eq!(world.publish(&upload), "ok");
    }
}

/// Leases copies to beta, which has none yet. Returns their uploads.
fn lease(world: &mut World, slots: u32) -> Vec<u64> {
    let command = log::LeaseCopies { cluster_id: IDS[1].to_vec().into(), running: Vec::new(), slots };
    world.group.run(Command::LeaseCopies(command)).unwrap();
    let running = backlog::running(&world.group.tables, number(1)).unwrap();
    running.iter().map(|task| task.upload.unwrap().get()).collect()
}

/// How many of 40 waiting files of `size` bytes one command leases.
fn count_leased(slots: u32, size: u64) -> usize {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, false);
    store_files(&mut world, 0..40, size);
    lease(&mut world, slots).len()
}

#[test]
fn only_small_files_take_the_additional_slots() {
    assert_eq!([100, 7 << 20, 64 << 20].map(|size| count_leased(256, size)), [40, 37, 32]);
}

#[test]
fn command_of_the_previous_level_has_no_additional_slots() {
    assert_eq!(count_leased(0, 100), 32);
}

#[test]
fn large_moves_leave_slots_for_missing_copies() {
    let mut world = World::new(TestGroup::new(), 2);
    store_files(&mut world, 0..40, 64 << 20);
    world.set_place(&["beta"]);
    world.finish_scan();
    assert_eq!(lease(&mut world, 256).len(), 24);
}

#[test]
fn background_copies_are_leased_in_batches_and_held_ones_at_once() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, false);
    store_files(&mut world, 0..24, 100);
    let running = lease(&mut world, 256);
    let ask = |world: &World| urgency(&world.group.tables, number(1), &running, world.group.time()).unwrap();
    assert_eq!(ask(&world), Urgency::Never);
    store_files(&mut world, 24..25, 100);
    assert_eq!(ask(&world), Urgency::Soon);
    world.set_policy(2, true);
    let held = world.upload(0, "/ada/held").unwrap();
    assert_eq!(world.publish(&held), "E_REPLICATING");
    assert_eq!(ask(&world), Urgency::Now);
}
