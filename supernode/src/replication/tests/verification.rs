//! Tests when a cluster's copy is released.

use super::*;
use crate::model::clusters::overview::Overview;
use crate::model::levels;

/// Three clusters, and a file in alpha and beta.
fn replicated_file(group: TestGroup) -> (World, VersionId) {
    let mut world = World::new(group, 3);
    world.set_policy(2, false);
    world.report(2, false, Vec::new());
    let upload = world.upload(0, "/ada/file").unwrap();
    world.publish(&upload);
    copy_all(&mut world);
    world.report(2, true, Vec::new());
    assert_eq!(holders(&world), [number(0), number(1)]);
    (world, VersionId::new(upload.1.items[0].upload_id))
}

fn holders(world: &World) -> Vec<ClusterNumber> {
    world.stored.iter().map(|(cluster, _)| *cluster).collect()
}

/// Finishes the scans and the copies, but no verification.
fn copy_all(world: &mut World) {
    world.finish_scan();
    for at in 0..3 {
        world.copy(at).iter().for_each(|copy| assert_eq!(world.publish(copy), "ok"));
    }
    world.check();
}

#[test]
fn fewer_clusters_keep_the_copy_that_was_read_and_is_intact() {
    for rotten in [0, 1] {
        let (mut world, _) = replicated_file(TestGroup::new());
        world.set_policy(1, false);
        copy_all(&mut world);
        assert_eq!(holders(&world).len(), 2);
        assert_eq!(Overview::read(&world.group.tables).unwrap().files(TaskKind::Verify), 1);
        (0..2).for_each(|_| world.verify(Some(rotten)));
        world.check();
        assert_eq!((holders(&world), world.group.count("backlog")), (vec![number(1 - rotten)], 0));
    }
}

#[test]
fn drain_replaces_a_rotten_copy_before_it_releases_its_own() {
    let (mut world, id) = replicated_file(TestGroup::new());
    world.change(Change::Drain("alpha".into()));
    copy_all(&mut world);
    // A verdict about only one of the two remaining copies releases nothing.
    let in_gamma = world.stored.last().unwrap().1;
    let verdicts = vec![log::CopyVerdict { version: id.get(), intact: vec![in_gamma.get()], ..Default::default() }];
    world.group.run(Command::PlanCopies(log::PlanCopies { verdicts, ..Default::default() })).unwrap();
    let rotten = *world.stored.iter().nth(1).unwrap();
    world.verify(Some(1));
    copy_all(&mut world);
    assert_eq!(holders(&world), [0, 1, 2].map(number));
    assert!(!world.stored.contains(&rotten));
    assert_eq!(world.change(Change::RetireDrained("alpha".into())), "E_CLUSTER_ALIVE");
    world.verify(None);
    world.check();
    assert_eq!(holders(&world), [1, 2].map(number));
    assert_eq!(world.change(Change::RetireDrained("alpha".into())), "ok");
}

#[test]
fn copy_in_a_dead_cluster_is_supplemented_and_kept_until_it_reports() {
    let (mut world, _) = replicated_file(TestGroup::new());
    world.report(0, false, Vec::new());
    copy_all(&mut world);
    assert_eq!(holders(&world), [0, 1].map(number));
    world.report_dead(0);
    copy_all(&mut world);
    world.verify(None);
    world.check();
    assert_eq!(holders(&world), [0, 1, 2].map(number));
    world.settle(3);
    assert_eq!((holders(&world).len(), world.group.count("backlog")), (2, 0));
}

#[test]
fn only_copy_in_a_dead_cluster_is_not_behind() {
    let (mut world, _) = replicated_file(TestGroup::new());
    [0, 1].into_iter().for_each(|at| world.report_dead(at));
    copy_all(&mut world);
    assert_eq!((holders(&world).len(), world.group.count("backlog")), (2, 0));
}

#[test]
fn leader_can_tell_which_commands_would_release_a_copy_during_an_upgrade() {
    let (mut world, id) = replicated_file(TestGroup::at_level(levels::PREVIOUS_LEVEL));
    let withheld = |world: &World| {
        let tables = &world.group.tables;
        let reconciler = Reconciler::new(tables, world.group.time()).unwrap();
        let file = StoredFile::find(tables, id).unwrap().unwrap();
        [scan::releases_unread(tables, &reconciler, 10).unwrap(), file.copy_releases_unread(tables, number(2)).unwrap()]
    };
    world.set_policy(3, false);
    assert_eq!(withheld(&world), [false, false]);
    world.set_policy(1, false);
    assert_eq!(withheld(&world), [true, true]);
    world.group.migrate(levels::VERIFIED_COPIES);
    assert_eq!(withheld(&world), [false, false]);
    copy_all(&mut world);
    assert_eq!(holders(&world).len(), 2);
}
