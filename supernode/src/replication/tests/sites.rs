//! Tests places, copies in different sites, and rebalancing.

use raft_server::row::sql;

use super::*;
use crate::core::place::Place;
use crate::machine::fixture::only;
use crate::model::buckets::tier_table;
use crate::model::clusters::overview::Overview;
use crate::model::clusters::{observation, place};
use crate::replication::api::admin::describe_short_place;
use crate::replication::api::poll_copies::running_copies;

impl World {
    /// Gives the clusters their sites, as their configuration files of an earlier release did.
    pub(super) fn set_sites(&self, sites: [&str; 3]) {
        for (name, site) in NAMES.into_iter().zip(sites) {
            row::execute(&self.group.tables, "UPDATE clusters SET site = ?2 WHERE name = ?1", [name, site]).unwrap();
        }
    }

    pub(super) fn assign_site(&self, at: usize) {
        row::execute(&self.group.tables, "INSERT INTO assigned_sites VALUES (?1, 1)", [sql(number(at))]).unwrap();
    }

    pub(super) fn set_place(&self, names: &[&str]) {
        let place = Place::new(names.iter().map(|name| (*name).to_owned()).collect());
        place::set(&self.group.tables, self.group.bucket("ada").id, &place).unwrap();
        scan::restart(&self.group.tables).unwrap();
    }

    pub(super) fn rebalance(&mut self, version: u64, source: usize, target: usize) {
        let order =
            log::Rebalance { version, source_id: IDS[source].to_vec().into(), target_id: IDS[target].to_vec().into() };
        self.plan(log::PlanCopies { rebalances: vec![order], ..Default::default() });
    }

    fn plan(&mut self, command: log::PlanCopies) {
        self.group.run(Command::PlanCopies(command)).unwrap();
    }

    /// The cluster reports that it has this many nodes, each on its own host.
    fn set_hosts(&mut self, at: usize, hosts: u32) {
        let layout = Some(log::ClusterLayout { nodes: hosts, hosts, zones: 1 });
        self.observe(at, log::ClusterCondition { reports: true, weight: 1, layout, ..Default::default() });
    }

    fn store(&mut self, at: usize, path: &str) -> u64 {
        let upload = self.upload(at, path).unwrap();
        assert_eq!(self.publish(&upload), "ok");
        upload.1.items[0].upload_id
    }

    /// Finishes the scans and the copies into the clusters that accept them.
    fn copy_everywhere(&mut self) {
        self.finish_scan();
        for at in 0..3 {
            self.copy(at).iter().for_each(|copy| assert_eq!(self.publish(copy), "ok"));
        }
    }

    fn clusters_of(&self, version: u64) -> Vec<ClusterNumber> {
        let file = StoredFile::find(&self.group.tables, VersionId::new(version)).unwrap().unwrap();
        file.locations.iter().map(|location| location.cluster).collect()
    }

    fn overview(&self) -> Overview {
        Overview::read_for_status(&self.group.tables).unwrap()
    }
}

/// Alpha and beta are in paris, and gamma is in lyon.
fn two_sites() -> World {
    let world = World::new(TestGroup::new(), 3);
    world.set_sites(["paris", "paris", "lyon"]);
    world
}

#[test]
fn files_move_into_a_place_that_is_narrowed_to_one_site() {
    let mut world = two_sites();
    world.set_policy(2, false);
    let file = world.store(0, "/ada/file");
    world.settle(3);
    assert_eq!(world.clusters_of(file), [0, 2].map(number));
    world.set_place(&["paris"]);
    world.finish_scan();
    assert_eq!([world.overview().files_misplaced(), world.overview().files(TaskKind::Copy)], [1, 0]);
    world.settle(3);
    assert_eq!(world.clusters_of(file), [0, 1].map(number));
    assert_eq!(["backlog", "departures"].map(|table| world.group.count(table)), [0, 0]);
    assert!(world.overview().buckets_in_one_site.is_empty());
}

#[test]
fn old_copy_stays_until_its_replacement_is_as_tolerant() {
    let mut world = two_sites();
    let version = world.store(0, "/ada/file");
    world.set_place(&["lyon"]);
    world.copy_everywhere();
    let intact = vec![world.stored.last().unwrap().1.get()];
    let uncompared = log::CopyVerdict { version, intact, ..Default::default() };
    let weaker = log::CopyVerdict { version, lowers_tolerance: true, ..Default::default() };
    world.plan(log::PlanCopies { verdicts: vec![uncompared, weaker], ..Default::default() });
    assert_eq!(world.clusters_of(version), [0, 2].map(number));
    assert_eq!([world.overview().files_weaker(), world.overview().files_misplaced()], [1, 1]);
    assert_eq!(world.overview().weaker_buckets, ["ada"]);

    let replacing = |world: &World| {
        let reconciler = Reconciler::new(&world.group.tables, world.group.time()).unwrap();
        reconciler.verification(VersionId::new(version)).unwrap().replacing
    };
    assert_eq!(replacing(&world), [number(2)]);
    world.group.set_bucket(only!(accept_lower_tolerance: true));
    assert!(replacing(&world).is_empty());
    world.verify(None);
    assert_eq!(world.clusters_of(version), [number(2)]);
    assert_eq!(world.overview().files_weaker(), 0);
}

#[test]
fn move_to_a_small_cluster_continues_when_a_larger_one_is_added() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_hosts(0, 3);
    world.set_hosts(1, 1);
    let version = world.store(0, "/ada/file");
    assert_eq!(world.change(Change::Drain("alpha".into())), "ok");
    world.finish_scan();
    let copy = world.copy(1).remove(0);
    assert_eq!(world.publish(&copy), "ok");
    let weaker = log::CopyVerdict { version, lowers_tolerance: true, ..Default::default() };
    world.plan(log::PlanCopies { verdicts: vec![weaker], ..Default::default() });
    assert_eq!(world.overview().files_weaker(), 1);

    world.group.register(NAMES[2], IDS[2]).unwrap();
    world.set_hosts(2, 3);
    world.copy_everywhere();
    assert_eq!(world.clusters_of(version), [0, 1, 2].map(number));
    world.verify(None);
    assert_eq!(world.clusters_of(version), [number(2)]);
    assert_eq!(["backlog", "departures"].map(|table| world.group.count(table)), [0, 0]);
    world.check();
}

/// Alpha has the returned file. Beta is small, and gamma is large but silent.
fn file_beside_a_silent_large_cluster(world: &mut World) -> u64 {
    for (at, hosts) in [3, 1, 3].into_iter().enumerate() {
        world.set_hosts(at, hosts);
    }
    world.report(2, false, Vec::new());
    world.store(0, "/ada/file")
}

#[test]
fn missing_copy_does_not_wait_for_a_large_cluster() {
    let mut world = World::new(TestGroup::new(), 3);
    let version = file_beside_a_silent_large_cluster(&mut world);
    world.set_policy(2, false);
    world.set_place(&["beta", "gamma"]);
    world.copy_everywhere();
    assert_eq!(world.clusters_of(version), [0, 1].map(number));
}

#[test]
fn accepting_a_lower_tolerance_ends_the_wait_for_a_large_cluster() {
    let mut world = World::new(TestGroup::new(), 3);
    let version = file_beside_a_silent_large_cluster(&mut world);
    assert_eq!(world.change(Change::Drain("alpha".into())), "ok");
    world.copy_everywhere();
    assert_eq!(world.clusters_of(version), [number(0)]);
    world.group.set_bucket(only!(accept_lower_tolerance: true));
    world.copy_everywhere();
    world.verify(None);
    assert_eq!(world.clusters_of(version), [number(1)]);
}

#[test]
fn file_in_a_tier_stays_outside_the_place_until_its_replicas_are_restored() {
    let mut world = two_sites();
    let [cold, warm] = ["/ada/cold", "/ada/warm"].map(|path| world.store(0, path));
    let bucket = world.group.bucket("ada").id;
    let policy = tier_table::Policy { bucket, tier: 1, moves: true, after_millis: 0 };
    tier_table::set_policy(&world.group.tables, bucket, Some(policy)).unwrap();
    world.set_place(&["lyon"]);
    world.settle(3);
    assert_eq!(world.overview().files(TaskKind::Survey), 2);
    world.plan(log::PlanCopies { tiered_versions: vec![cold], untiered_versions: vec![warm], ..Default::default() });
    world.settle(3);
    assert_eq!([cold, warm].map(|file| world.clusters_of(file)), [[number(0)], [number(2)]]);
    assert_eq!(world.overview().files_misplaced(), 0);

    let stayed = |world: &World| {
        let reconciler = Reconciler::new(&world.group.tables, world.group.time()).unwrap();
        let page = scan::tiered_outside_place(&world.group.tables, &reconciler, VersionId::default()).unwrap();
        Vec::from_iter(page.locations.iter().map(|location| location.version.get()))
    };
    assert_eq!(stayed(&world), [cold]);
    world.plan(log::PlanCopies { untiered_versions: vec![cold], ..Default::default() });
    assert!(stayed(&world).is_empty());
    world.settle(3);
    assert_eq!(world.clusters_of(cold), [number(2)]);
}

#[test]
fn status_names_a_bucket_whose_place_has_lost_clusters() {
    let mut world = two_sites();
    world.set_policy(2, false);
    world.set_place(&["paris"]);
    let problem = |world: &World| world.overview().short_places.first().map(describe_short_place);
    assert_eq!(problem(&world), None);
    world.set_sites(["paris", "nice", "lyon"]);
    let text = problem(&world).unwrap();
    assert!(text.contains("has 1 of the 2 clusters") && text.ends_with("`--clusters 1`"), "{text}");
    cluster::retire(&world.group.tables, number(0)).unwrap();
    let text = problem(&world).unwrap();
    assert!(text.starts_with("the place of bucket ada (paris) has no usable cluster, so uploads are"), "{text}");
}

#[test]
fn sync_upload_is_refused_while_the_other_site_is_silent() {
    let mut world = two_sites();
    world.set_policy(2, true);
    let upload = world.upload(0, "/ada/file").unwrap();
    assert_eq!(world.publish(&upload), "E_REPLICATING");
    world.report(2, false, Vec::new());
    assert!(world.copy(1).is_empty());
    assert_eq!(world.publish(&upload), "E_NOT_ENOUGH_CLUSTERS");
    assert!(world.upload(0, "/ada/next").is_none());

    world.set_place(&["paris"]);
    let upload = world.upload(0, "/ada/next").unwrap();
    assert_eq!(world.publish(&upload), "E_REPLICATING");
    world.copy_everywhere();
    assert_eq!(world.publish(&upload), "ok");
}

#[test]
fn async_copy_reaches_the_other_site_after_its_silence() {
    let mut world = two_sites();
    world.set_policy(2, false);
    world.report(2, false, Vec::new());
    let file = world.store(0, "/ada/file");
    world.copy_everywhere();
    assert_eq!(world.clusters_of(file), [0, 1].map(number));
    assert_eq!(world.overview().files(TaskKind::Copy), 1);
    world.settle(3);
    assert_eq!(world.clusters_of(file), [0, 2].map(number));
}

#[test]
fn new_site_gets_old_files_only_after_the_command_is_repeated() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_sites(["paris", "paris", ""]);
    world.set_policy(2, false);
    let old = world.store(0, "/ada/old");
    world.settle(2);
    world.group.register(NAMES[2], IDS[2]).unwrap();
    scan::restart(&world.group.tables).unwrap();
    let new = world.store(0, "/ada/new");
    world.settle(3);
    assert_eq!([old, new].map(|file| world.clusters_of(file)), [[0, 1].map(number), [0, 2].map(number)]);
    assert_eq!(world.overview().buckets_in_one_site, ["ada"]);
    world.set_policy(2, false);
    world.settle(3);
    assert_eq!(world.clusters_of(old), [0, 2].map(number));
    assert!(world.overview().buckets_in_one_site.is_empty());
}

#[test]
fn drain_is_refused_if_it_would_empty_a_place_or_give_up_a_site() {
    let mut world = two_sites();
    world.set_place(&["lyon"]);
    assert_eq!(world.change(Change::Drain("gamma".into())), "E_NOT_ENOUGH_CLUSTERS");
    world.set_place(&[]);
    world.set_policy(2, false);
    assert_eq!(world.change(Change::Drain("gamma".into())), "E_NOT_ENOUGH_CLUSTERS");
    world.set_place(&["paris"]);
    assert_eq!(world.change(Change::Drain("gamma".into())), "ok");
}

#[test]
fn drain_that_has_come_to_cost_a_site_waits_for_a_place() {
    let mut world = World::new(TestGroup::new(), 3);
    world.set_sites(["paris", "nice", "lyon"]);
    world.set_policy(2, false);
    let file = world.store(2, "/ada/file");
    world.settle(3);
    assert_eq!(world.change(Change::Drain("gamma".into())), "ok");
    assert_eq!(world.change(Change::Site(log::SetClusterSite { cluster: "beta".into(), site: "paris".into() })), "ok");
    world.settle(3);
    assert_eq!(world.clusters_of(file), [0, 1, 2].map(number));
    assert_eq!(world.overview().files_without_drain_target(), 1);
    world.set_place(&["paris"]);
    world.settle(3);
    assert_eq!(world.clusters_of(file), [0, 1].map(number));
    assert_eq!(world.change(Change::RetireDrained("gamma".into())), "ok");
}

#[test]
fn rebalancing_needs_an_assigned_site_and_a_confirmed_recovery() {
    let mut world = two_sites();
    let file = world.store(0, "/ada/file");
    let begins = |world: &mut World, target| {
        world.rebalance(file, 0, target);
        world.overview().files_rebalancing() == 1
    };
    assert!(!begins(&mut world, 1));
    world.assign_site(0);
    assert!(!begins(&mut world, 2));
    counter::LOCATIONS_IN_DOUBT.set(&world.group.tables, 1).unwrap();
    assert!(!begins(&mut world, 1));
    counter::LOCATIONS_IN_DOUBT.set(&world.group.tables, 0).unwrap();
    assert!(begins(&mut world, 1));

    // A silent target ends the move.
    world.report(1, false, Vec::new());
    assert_eq!(["backlog", "departures"].map(|table| world.group.count(table)), [0, 0]);
    world.report(1, true, Vec::new());
    assert!(begins(&mut world, 1));
    world.settle(3);
    assert_eq!(world.clusters_of(file), [number(1)]);
    assert_eq!(world.overview().files_rebalancing(), 0);
}

#[test]
fn silence_dates_from_its_first_commit_until_the_cluster_reports() {
    let mut world = two_sites();
    let since = |world: &World| observation::find(&world.overview().observations, number(1)).silent_since;
    world.report(1, false, Vec::new());
    let begun = since(&world).unwrap();
    world.group.now += 60_000;
    world.report(1, false, Vec::new());
    assert_eq!(since(&world), Some(begun));
    world.report(1, true, Vec::new());
    assert_eq!(since(&world), None);
}

/// Starts a copy into beta, which then falls silent and returns. Returns the outcome of the copy's publication.
fn publish_copy_after_silence(clusters: usize) -> String {
    let mut world = World::new(TestGroup::new(), clusters);
    world.set_policy(2, false);
    (2..clusters).for_each(|at| world.report(at, false, Vec::new()));
    world.store(0, "/ada/file");
    let copy = world.copy(1).remove(0);
    (2..clusters).for_each(|at| world.report(at, true, Vec::new()));
    for reports in [false, true] {
        world.report(1, reports, Vec::new());
        world.finish_scan();
    }
    world.publish(&copy)
}

#[test]
fn running_copy_waits_for_its_silent_cluster_unless_another_can_take_it() {
    assert_eq!([2, 3].map(publish_copy_after_silence), ["ok", "E_UPLOAD_ABORTED"]);
}

#[test]
fn copy_reads_from_its_own_site_first() {
    let mut world = two_sites();
    world.set_policy(2, false);
    let file = world.store(2, "/ada/file");
    world.settle(3);
    let near = usize::from(world.clusters_of(file).contains(&number(1)));
    let target = 1 - near;
    world.set_policy(3, false);
    world.finish_scan();
    world.copy(target);
    let (_, sources) = running_copies(&world.group.tables, number(target)).unwrap().remove(0);
    assert_eq!(Vec::from_iter(sources.iter().map(|source| source.cluster.number)), [near, 2].map(number));
}
