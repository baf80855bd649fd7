//! Tests cross-cluster replication. The clusters are simulated, and store whatever the names group publishes.

mod sites;
mod slots;
mod verification;

use std::collections::BTreeSet;

use common::ids::{UploadId, VersionId};
use common::random::Random;
use prost::Message;
use proto::backup::v1::StoredVersion;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_replication::Change;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1::Write;
use raft_server::row;

use crate::backups::adopt::tests::rebuild;
use crate::machine::fixture::{ALPHA, KEEP_MILLIS, TestGroup};
use crate::model::backups::{origin, staged};
use crate::model::clusters::backlog::{self, Position, TaskKind};
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::reconcile::{Reconciler, StoredFile};
use crate::model::clusters::{condition, location, scan};
use crate::model::counter;
use crate::model::upgrade::old_levels;
use crate::model::versions::version;
use crate::uploads::read::stranded;

const NAMES: [&str; 3] = ["alpha", "beta", "gamma"];
const IDS: [[u8; 16]; 3] = [ALPHA, [0xb2; 16], [0xc3; 16]];

const PLACES: [&[&str]; 4] = [&[], &["paris"], &["lyon"], &["beta", "lyon"]];

fn number(at: usize) -> ClusterNumber {
    ClusterNumber::new(at as u64 + 1)
}

/// A sealed upload in the cluster with this index.
#[derive(Clone)]
pub(crate) struct SealedUpload(usize, log::Publish);

pub(crate) struct World {
    pub(crate) group: TestGroup,
    /// The published uploads that each cluster stores and has not been told to release.
    stored: BTreeSet<(ClusterNumber, VersionId)>,
    published: BTreeSet<u64>,
}

impl World {
    pub(crate) fn new(mut group: TestGroup, clusters: usize) -> Self {
        (1..clusters).for_each(|at| drop(group.register(NAMES[at], IDS[at]).unwrap()));
        Self { group, stored: BTreeSet::new(), published: BTreeSet::new() }
    }

    fn change(&mut self, change: Change) -> String {
        let command = log::ChangeReplication { caller: Some(self.group.caller("root")), change: Some(change) };
        self.group.code(Command::ChangeReplication(command))
    }

    pub(crate) fn set_policy(&mut self, clusters: u32, sync: bool) -> String {
        self.change(Change::Policy(log::SetClusterPolicy {
            bucket: "ada".into(),
            clusters: Some(clusters),
            sync: Some(sync),
        }))
    }

    pub(crate) fn report(&mut self, at: usize, reports: bool, damaged: Vec<u64>) {
        self.observe(at, log::ClusterCondition { reports, weight: reports.into(), damaged, ..Default::default() });
    }

    fn report_dead(&mut self, at: usize) {
        self.observe(at, log::ClusterCondition { dead: true, ..Default::default() });
    }

    fn observe(&mut self, at: usize, seen: log::ClusterCondition) {
        let conditions = vec![log::ClusterCondition { cluster_id: IDS[at].to_vec().into(), ..seen }];
        let command = log::PlanCopies { conditions, scan_limit: 2, ..Default::default() };
        self.group.run(Command::PlanCopies(command)).unwrap();
    }

    /// The clusters read the copies that the pending verifications need. Those in the cluster `rotten` are damaged.
    fn verify(&mut self, rotten: Option<usize>) {
        let tables = &self.group.tables;
        let reconciler = Reconciler::new(tables, self.group.time()).unwrap();
        let mut verdicts = Vec::new();
        for task in backlog::of_kind(tables, TaskKind::Verify, Position::default(), 1000).unwrap() {
            let needs = reconciler.verification(task.version).unwrap();
            let replaced = needs.replaced.iter().map(|location| location.stored_as.get()).collect();
            let mut verdict = log::CopyVerdict { version: task.version.get(), replaced, ..Default::default() };
            for location in needs.kept {
                let is_rotten = rotten.map(number) == Some(location.cluster);
                let list = if is_rotten { &mut verdict.damaged } else { &mut verdict.intact };
                list.push(location.stored_as.get());
            }
            verdicts.push(verdict);
        }
        self.group.run(Command::PlanCopies(log::PlanCopies { verdicts, ..Default::default() })).unwrap();
    }

    fn finish_scan(&mut self) {
        while scan::is_running(&self.group.tables).unwrap() {
            self.group.run(Command::PlanCopies(log::PlanCopies { scan_limit: 2, ..Default::default() })).unwrap();
        }
    }

    pub(crate) fn upload(&mut self, at: usize, path: &str) -> Option<SealedUpload> {
        let opening = log::OpenUpload { cluster_id: IDS[at].to_vec().into(), ..self.group.open_command("ada", path) };
        let id = self.group.open_with(opening).ok()?;
        Some(SealedUpload(at, self.group.publish_command(id, 100)))
    }

    /// The cluster reports no running copy, asks for work, and seals the upload of every copy assigned to it.
    fn copy(&mut self, at: usize) -> Vec<SealedUpload> {
        let command = log::LeaseCopies { cluster_id: IDS[at].to_vec().into(), ..Default::default() };
        self.group.run(Command::LeaseCopies(command)).unwrap();
        let seal = |task: backlog::Task| {
            let file = StoredFile::find(&self.group.tables, task.version).unwrap().unwrap();
            let mut command = self.group.publish_command(task.upload.unwrap(), file.size_bytes);
            command.items[0].digest = file.digest.bytes().to_vec().into();
            SealedUpload(at, command)
        };
        backlog::running(&self.group.tables, number(at)).unwrap().into_iter().map(seal).collect()
    }

    pub(crate) fn publish(&mut self, SealedUpload(at, command): &SealedUpload) -> String {
        if !self.is_member(number(*at)) {
            return "retired".to_owned();
        }
        let outcome = self.group.run_publish(log::Publish { cluster_id: IDS[*at].to_vec().into(), ..command.clone() });
        if outcome == "ok" && self.published.insert(command.items[0].upload_id) {
            self.stored.insert((number(*at), VersionId::new(command.items[0].upload_id)));
        }
        outcome
    }

    fn is_member(&self, cluster: ClusterNumber) -> bool {
        !cluster::by_number(&self.group.tables, cluster).unwrap().unwrap().retired
    }

    /// Delivers the releases. The clusters must then store exactly the locations that the tables list.
    fn check(&mut self) {
        let tables = &self.group.tables;
        for released in row::all(tables, "SELECT cluster, version_id FROM outbox", []).unwrap() {
            self.stored.remove(&released);
        }
        let mut listed = BTreeSet::new();
        for id in
            row::all(tables, "SELECT version_id FROM versions UNION SELECT version_id FROM held_uploads", []).unwrap()
        {
            let Some(file) = StoredFile::find(tables, id).unwrap() else { continue };
            let first = version::by_id(tables, id).unwrap().map(|row| row.cluster);
            assert!(first.is_none_or(|first| file.locations.iter().any(|location| location.cluster == first)));
            let published = file.locations.iter().filter(|location| !file.held || location.stored_as != id);
            listed.extend(published.map(|location| (location.cluster, location.stored_as)));
        }
        let wrong: Vec<_> = listed.symmetric_difference(&self.stored).filter(|(at, _)| self.is_member(*at)).collect();
        assert!(wrong.is_empty(), "leaked or missing: {wrong:?}");
        let counted: u64 = backlog::totals(tables).unwrap().iter().map(|total| total.files).sum();
        assert_eq!(counted as i64, self.group.count("backlog"));
        self.group.check_holders();
    }

    fn settle(&mut self, clusters: usize) {
        (0..clusters).for_each(|at| self.report(at, true, Vec::new()));
        for at in (0..clusters).cycle().take(6 * clusters) {
            self.group.now += 31_000;
            self.finish_scan();
            self.copy(at).iter().for_each(|copy| assert_eq!(self.publish(copy), "ok"));
            self.verify(None);
        }
        self.check();
    }

    fn apply_random_event(&mut self, random: &Random, pending: &mut Vec<SealedUpload>) {
        let (at, path) = (random.below(3) as usize, format!("/ada/{}", random.below(4)));
        let chosen = random.below(pending.len().max(1) as u64) as usize;
        self.group.now += random.below(300);
        match random.below(48) {
            0..6 => pending.extend(self.upload(at, &path)),
            6..12 => pending.extend(self.copy(at)),
            12..27 if !pending.is_empty() => {
                // Some requests are delivered twice.
                if self.publish(&pending[chosen]) != "E_REPLICATING" && random.below(4) > 0 {
                    pending.swap_remove(chosen);
                }
            }
            27 if !pending.is_empty() => {
                drop(self.group.abort("root", UploadId::new(pending[chosen].1.items[0].upload_id)))
            }
            28 => drop(self.group.delete("ada", &path, false)),
            29 => _ = self.group.expire(3),
            30..32 => drop(self.set_policy(1 + random.below(3) as u32, random.below(2) == 0)),
            32 => drop(self.change(Change::Drain(NAMES[at].into()))),
            33 => drop(self.change(Change::CancelDrain(NAMES[at].into()))),
            34 if at == 2 && random.below(3) == 0 => assert_eq!(self.group.retire("root", "gamma"), "ok"),
            40 => self.report_dead(at),
            44 => self.set_place(PLACES[random.below(4) as usize]),
            45..48 => self.rebalance(random.below(30), at, random.below(3) as usize),
            41..44 => self.verify((random.below(4) == 0).then_some(at)),
            _ => self.report(at, random.below(5) > 0, (0..10).map(|_| random.below(100)).collect()),
        }
    }
}

#[test]
fn random_histories_neither_lose_nor_leak_locations() {
    let (random, mut replicated) = (Random::seeded(dbfs_tests::seed(1)), 0);
    for _ in 0..20 {
        let (mut world, mut pending) = (World::new(TestGroup::new(), 3), Vec::new());
        world.set_sites(["paris", "paris", "lyon"]);
        world.assign_site(0);
        for _ in 0..250 {
            world.apply_random_event(&random, &mut pending);
            world.check();
        }
        world.set_place(&[]);
        NAMES.iter().for_each(|name| drop(world.change(Change::CancelDrain((*name).into()))));
        assert_eq!(world.set_policy(2, false), "ok");
        pending.iter().for_each(|sealed| drop(world.publish(sealed)));
        world.settle(3);
        let tables = &world.group.tables;
        for id in row::all(tables, "SELECT version_id FROM versions", []).unwrap() {
            let locations = StoredFile::find(tables, id).unwrap().unwrap().locations;
            let live: Vec<bool> =
                locations.iter().filter(|it| world.is_member(it.cluster)).map(|it| it.damaged).collect();
            let need = backlog::find(tables, id).unwrap().map(|task| task.need);
            assert!(
                matches!((need, &live[..]), (None, [false, false]) | (Some(TaskKind::Lost), [])),
                "{need:?} {locations:?}"
            );
            let is_in_lyon = locations.iter().any(|it| it.cluster == number(2));
            assert!(is_in_lyon || !world.is_member(number(2)), "{locations:?}");
            replicated += usize::from(need.is_none());
        }
        assert_eq!(world.group.count("departures"), 0);
        world.group.check_accounts();
    }
    assert!(replicated > 50, "{replicated}");
}

#[test]
fn sync_upload_is_invisible_until_its_copy_is_published() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, true);
    let upload = world.upload(0, "/ada/file").unwrap();
    assert_eq!(world.publish(&upload), "E_REPLICATING");
    let mut wrong = world.copy(1).remove(0);
    wrong.1.items[0].digest = vec![0xff; 32].into();
    assert_eq!(world.publish(&wrong), "E_DIGEST");
    assert_eq!((world.publish(&upload).as_str(), world.group.count("files")), ("E_REPLICATING", 0));
    world.settle(2);
    assert_eq!(world.publish(&upload), "ok");
    assert_eq!(["files", "locations", "held_uploads", "backlog"].map(|table| world.group.count(table)), [1, 2, 0, 0]);
}

#[test]
fn sync_upload_is_refused_if_the_other_cluster_is_silent() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, true);
    let upload = world.upload(0, "/ada/file").unwrap();
    world.publish(&upload);
    let late = world.copy(1).remove(0);
    world.report(1, false, Vec::new());
    assert_eq!(world.publish(&upload), "E_NOT_ENOUGH_CLUSTERS");
    assert_eq!(world.publish(&late), "E_UPLOAD_ABORTED");
    assert!(world.upload(0, "/ada/next").is_none());
    assert_eq!(["files", "locations", "held_uploads", "backlog"].map(|table| world.group.count(table)), [0; 4]);
}

#[test]
fn inline_file_of_a_sync_bucket_stays_inline_until_both_clusters_have_it() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, true);
    let version = world.group.put_small("ada", "/ada/small", b"small");
    let moves = world.group.begin_moves(0, 0);
    let mut moved = SealedUpload(0, world.group.publish_command(UploadId::new(moves[0].upload_id), 5));
    moved.1.items[0].digest = blake3::hash(b"small").as_bytes().to_vec().into();
    assert_eq!((world.publish(&moved).as_str(), world.group.count("contents")), ("E_REPLICATING", 1));
    world.settle(2);
    assert_eq!((world.publish(&moved).as_str(), world.group.count("contents")), ("ok", 0));
    assert_eq!(location::rows(&world.group.tables, version).unwrap().len(), 2);
    world.group.delete("ada", "/ada/small", false);
    world.group.now += KEEP_MILLIS + 1;
    world.group.expire(10);
    world.check();
    assert!(world.stored.is_empty());
}

#[test]
fn files_of_an_earlier_level_are_drained_before_the_cluster_can_retire() {
    let mut world = World::new(TestGroup::at_level(old_levels::SHARING), 2);
    for name in 0..5 {
        let upload = world.upload(0, &format!("/ada/{name}")).unwrap();
        world.publish(&upload);
    }
    world.group.migrate(old_levels::REPLICATION);
    assert_eq!([0, 3, 2].map(|clusters| world.set_policy(clusters, false)), ["E_CLUSTERS", "E_CLUSTERS", "ok"]);
    assert_eq!(world.change(Change::Drain("alpha".into())), "E_NOT_ENOUGH_CLUSTERS");
    world.set_policy(1, false);
    assert_eq!(["alpha", "beta"].map(|name| world.change(Change::Drain(name.into()))), ["ok", "E_NOT_ENOUGH_CLUSTERS"]);
    for _ in 0..2 {
        assert_eq!(world.change(Change::RetireDrained("alpha".into())), "E_CLUSTER_ALIVE");
        world.finish_scan();
    }
    world.settle(2);
    assert_eq!(world.stored.iter().map(|(cluster, _)| *cluster).collect::<Vec<_>>(), [number(1); 5]);
    assert_eq!(world.change(Change::RetireDrained("alpha".into())), "ok");
    assert_eq!(condition::all(&world.group.tables).unwrap().len(), 1);
}

#[test]
fn surplus_location_is_kept_until_a_rebuild_is_confirmed() {
    let mut world = World::new(TestGroup::new(), 2);
    let upload = world.upload(0, "/ada/file").unwrap();
    world.publish(&upload);
    world.change(Change::Drain("alpha".into()));
    counter::LOCATIONS_IN_DOUBT.set(&world.group.tables, 1).unwrap();
    world.settle(2);
    assert_eq!(world.stored.len(), 2);
    let step = Some(log::recovery::Step::Confirm(Default::default()));
    world.group.run(Command::Recovery(log::Recovery { step, ..Default::default() })).unwrap();
    world.settle(2);
    assert_eq!(world.stored.len(), 1);
}

#[test]
fn retirement_aborts_a_held_upload_and_releases_its_copy() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, true);
    let upload = world.upload(0, "/ada/file").unwrap();
    world.publish(&upload);
    world.settle(2);
    assert_eq!(world.stored.len(), 1);
    assert_eq!(world.group.retire("root", "alpha"), "ok");
    world.check();
    assert!(world.stored.is_empty());
}

#[test]
fn copy_of_a_held_upload_is_recoverable_after_a_rebuild_and_the_retirement_of_its_source() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, true);
    let upload = world.upload(0, "/ada/file").unwrap();
    world.publish(&upload);
    world.settle(2);
    let (cluster, copy) = world.stored.pop_first().unwrap();
    let stored = StoredVersion {
        id: copy.get(),
        published: true,
        digest: upload.1.items[0].digest.clone(),
        origin: origin::of_upload(&world.group.tables, copy.upload()).unwrap().encode_to_vec().into(),
        ..StoredVersion::default()
    };
    rebuild(&world.group, false);
    assert_eq!(world.group.retire("root", "alpha"), "ok");
    assert_eq!(["outbox", "held_uploads"].map(|table| world.group.count(table)), [0, 0]);
    assert!(staged::is_recoverable(&world.group.tables, cluster, &stored).unwrap());
    assert!(raft_server::recovery::is_reclaim_paused(&world.group.tables).unwrap());
}

#[test]
fn copy_stays_published_after_its_session_is_forgotten() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, false);
    let upload = world.upload(0, "/ada/file").unwrap();
    world.publish(&upload);
    let copy = world.copy(1).remove(0);
    world.publish(&copy);
    world.group.tables.execute_batch("DELETE FROM uploads").unwrap();
    assert_eq!(world.publish(&copy), "ok");
}

#[test]
fn move_of_a_sync_bucket_is_not_retried_while_a_cluster_is_silent() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, true);
    world.group.put_small("ada", "/ada/small", b"small");
    for (reports, moves) in [(true, 1), (false, 0), (true, 1)] {
        world.report(1, reports, Vec::new());
        assert_eq!(world.group.begin_moves(0, 0).len(), moves);
    }
}

#[test]
fn only_idle_moves_and_copies_of_deleted_files_are_stranded() {
    let mut world = World::new(TestGroup::new(), 2);
    world.set_policy(2, false);
    for path in ["/ada/deleted", "/ada/kept"] {
        let upload = world.upload(0, path).unwrap();
        assert_eq!(world.publish(&upload), "ok");
    }
    let copies = world.copy(1);
    assert_eq!(copies.len(), 2);
    world.upload(1, "/ada/paused").unwrap();
    world.group.put_small("ada", "/ada/inline", b"content");
    let moves = world.group.begin_moves(0, 500);
    let by_cluster = |group: &TestGroup| [0, 1].map(|at| stranded(&group.tables, number(at), group.time()).unwrap());
    assert!(by_cluster(&world.group).iter().all(Vec::is_empty));

    assert_eq!(world.group.delete("ada", "/ada/deleted", false), "ok");
    world.group.now += KEEP_MILLIS + 30_000;
    world.group.expire(10);
    let expected = [moves[0].upload_id, copies[0].1.items[0].upload_id];
    assert_eq!(by_cluster(&world.group), expected.map(|id| vec![UploadId::new(id)]));
}

/// Publishes `parts` parts of a new multipart upload in alpha, and returns their ids. The weights of the other clusters
/// change between the parts.
fn upload_parts(world: &mut World, parts: u32) -> Vec<VersionId> {
    let multipart_id = Some(world.group.begin_multipart());
    let upload = |part_number| {
        let weight = 1 + (part_number - 1) % 3;
        let seen =
            log::ClusterCondition { cluster_id: IDS[1].to_vec().into(), reports: true, weight, ..Default::default() };
        world.group.run(Command::PlanCopies(log::PlanCopies { conditions: vec![seen], ..Default::default() })).unwrap();
        let write = Some(Write { key: "big".into(), multipart_id, part_number, ..Write::default() });
        let opening = log::OpenUpload { write, ..world.group.open_command("ada", "/ada/big") };
        let id = world.group.open_with(opening).unwrap();
        let sealed = SealedUpload(0, world.group.publish_command(id, 100));
        if world.publish(&sealed) == "E_REPLICATING" {
            for at in 1..3 {
                world.copy(at).iter().for_each(|copy| assert_eq!(world.publish(copy), "ok"));
            }
        }
        assert_eq!(world.publish(&sealed), "ok");
        id.version()
    };
    (1..=parts).map(upload).collect()
}

#[test]
fn replication_and_drains_keep_the_parts_of_an_object_together() {
    for (clusters, sync) in [(2, false), (2, true), (1, false)] {
        let mut world = World::new(TestGroup::new(), 3);
        world.settle(3);
        assert_eq!(world.set_policy(clusters, sync), "ok");
        let objects: Vec<_> = (0..12).map(|_| upload_parts(&mut world, 4)).collect();
        if clusters == 1 {
            assert_eq!(world.change(Change::Drain("alpha".into())), "ok");
        }
        // Each round copies a limited number of files.
        (0..3).for_each(|_| world.settle(3));
        let place = |part: &VersionId| {
            let file = StoredFile::find(&world.group.tables, *part).unwrap().unwrap();
            Vec::from_iter(file.locations.iter().map(|location| location.cluster))
        };
        for parts in &objects {
            assert_eq!(BTreeSet::from_iter(parts.iter().map(place)).len(), 1, "{clusters} {sync}");
        }
        let targets = BTreeSet::from_iter(objects.iter().map(|parts| *place(&parts[0]).last().unwrap()));
        assert_eq!(targets, BTreeSet::from([number(1), number(2)]), "{clusters} {sync}");
    }
}
