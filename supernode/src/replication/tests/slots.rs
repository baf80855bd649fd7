//! Tests how many files a cluster copies at once.

use super::*;

/// How many of 40 waiting files of `size` bytes one command leases.
fn count_leased(slots: u32, size: u64) -> usize {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, false);
    for name in 0..40 {
        let mut upload = world.upload(0, &format!("/ada/{name}")).unwrap();
        upload.1.items[0].size = size;
        assert_eq!(world.publish(&upload), "ok");
    }
    let command = log::LeaseCopies { cluster_id: IDS[1].to_vec().into(), running: Vec::new(), slots };
    world.group.run(Command::LeaseCopies(command)).unwrap();
    backlog::running(&world.group.tables, number(1)).unwrap().len()
}

#[test]
fn only_small_files_take_the_additional_slots() {
    assert_eq!([100, 7 << 20, 64 << 20].map(|size| count_leased(256, size)), [40, 37, 32]);
}

#[test]
fn command_of_the_previous_level_has_no_additional_slots() {
    assert_eq!(count_leased(0, 100), 32);
}
