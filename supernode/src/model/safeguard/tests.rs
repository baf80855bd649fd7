//! Runs every path that destroys content under every kind of incomplete evidence (P6).

use Doubt::{AbsentDisk, LostSuccessor, RebuiltCluster, RecoveredSupernodes, RestoredSupernodes, SilentCluster};
use common::ids::VersionId;
use proto::buckets::v1::BucketConfig;
use proto::loss::v1::Cause;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;
use proto::objects::v1::change::Action;
use proto::objects::v1::{HistoryLimits, LifecycleRule, LifecycleRules};

use crate::backups::adopt::tests::{rebuild, step};
use crate::machine::fixture::{ALPHA, KEEP_MILLIS, TestGroup};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::location::{self, Location};
use crate::model::clusters::reconcile::Reconciler;
use crate::model::safeguard::grace;
use crate::model::upgrade::old_levels;
use crate::model::versions::version;
use crate::stores::tests::{create, drop_store, store};
use crate::trash::read::{Listing, list};

const DAY_MILLIS: u64 = 24 * 3600 * 1000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Doubt {
    RestoredSupernodes,
    RecoveredSupernodes,
    RebuiltCluster,
    AbsentDisk,
    SilentCluster,
    LostSuccessor,
}

const ALL: &[Doubt] =
    &[RestoredSupernodes, RecoveredSupernodes, RebuiltCluster, AbsentDisk, SilentCluster, LostSuccessor];
const RECOVERIES: &[Doubt] = &[RestoredSupernodes, RecoveredSupernodes, RebuiltCluster];

impl Doubt {
    fn begin(self, group: &mut TestGroup, successor: VersionId) {
        match self {
            RestoredSupernodes | RecoveredSupernodes => rebuild(group, self == RestoredSupernodes),
            RebuiltCluster => drop(step(group, ALPHA, Step::ClusterTimeline(9))),
            AbsentDisk => group.find(successor.get(), Cause::Offline),
            SilentCluster => set_reporting(group, false),
            LostSuccessor => group.find(successor.get(), Cause::Damaged),
        }
        // The check after a rebuild is a doubt of its own, which would hide this one.
        group.tables.execute("UPDATE loss_checks SET position = 0", []).unwrap();
    }

    fn end(self, group: &mut TestGroup, successor: VersionId) {
        match self {
            RestoredSupernodes | RecoveredSupernodes | RebuiltCluster => confirm(group),
            AbsentDisk | LostSuccessor => group.find(successor.get(), Cause::Unspecified),
            SilentCluster => set_reporting(group, true),
        }
    }
}

fn confirm(group: &mut TestGroup) {
    step(group, ALPHA, Step::Confirm(log::Done {}));
}

fn set_reporting(group: &mut TestGroup, reports: bool) {
    let seen = log::ClusterCondition { cluster_id: ALPHA.to_vec().into(), reports, weight: 1, ..Default::default() };
    group.run(Command::PlanCopies(log::PlanCopies { conditions: vec![seen], ..Default::default() })).unwrap();
}

/// Without a trash, a path that ignores the safeguard destroys its content at once.
fn turn_trash_off(group: &mut TestGroup) {
    group.set_bucket(BucketConfig { trash_millis: Some(0), ..Default::default() });
}

fn set_rule(group: &mut TestGroup, rule: LifecycleRule) {
    turn_trash_off(group);
    let rules = vec![LifecycleRule { id: "rule".into(), enabled: true, ..rule }];
    group.configure(Action::SetLifecycle(LifecycleRules { rules }));
}

/// Writes the file that takes the place of the old content, if that was at this path.
fn put(group: &mut TestGroup) -> VersionId {
    group.put("ada", "/ada/d/f")
}

fn run_timers(group: &mut TestGroup, days: u64) {
    for _ in 0..days {
        group.now += DAY_MILLIS;
        group.apply_limits();
        group.maintain_snapshots();
        group.expire(3);
    }
}

fn run_for_weeks(group: &mut TestGroup, _: VersionId) {
    run_timers(group, 11);
}

/// Whether a cluster has been told to delete content.
fn has_released(group: &TestGroup) -> bool {
    group.count("outbox") + group.count("kv_tombstones") > 0
}

struct Path {
    name: &'static str,
    held_by: &'static [Doubt],
    /// Stores the content that the path destroys.
    prepare: fn(&mut TestGroup) -> VersionId,
    destroy: fn(&mut TestGroup, VersionId),
}

const PATHS: &[Path] = &[
    Path { name: "replaced file in the trash", held_by: ALL, prepare: put, destroy: run_for_weeks },
    Path {
        name: "replaced directory in the trash",
        held_by: ALL,
        prepare: |group| {
            let old = put(group);
            group.delete("ada", "/ada/d", true);
            old
        },
        destroy: run_for_weeks,
    },
    Path {
        name: "unrelated file in the trash",
        held_by: RECOVERIES,
        prepare: |group| {
            let old = group.put("ada", "/ada/other");
            group.delete("ada", "/ada/other", false);
            old
        },
        destroy: run_for_weeks,
    },
    Path {
        name: "purge for a quota",
        held_by: ALL,
        prepare: |group| {
            let trash_millis = Some(100 * DAY_MILLIS);
            group.set_bucket(BucketConfig { quota_bytes: Some(Some(200).into()), trash_millis, ..Default::default() });
            put(group)
        },
        destroy: |group, old| {
            run_for_weeks(group, old);
            let is_stored = group.try_put("ada", "/ada/more", 100) == "ok";
            assert_eq!(is_stored, has_released(group), "the quota holds");
        },
    },
    Path {
        name: "history limit",
        held_by: ALL,
        prepare: |group| {
            group.enable_versioning();
            turn_trash_off(group);
            group.configure(Action::SetHistoryLimits(HistoryLimits { versions_max: Some(0), age_millis_max: None }));
            put(group)
        },
        destroy: run_for_weeks,
    },
    Path {
        name: "rule for earlier versions",
        held_by: ALL,
        prepare: |group| {
            group.enable_versioning();
            set_rule(group, LifecycleRule { noncurrent_days: Some(1), ..Default::default() });
            put(group)
        },
        destroy: run_for_weeks,
    },
    Path {
        name: "rule for current versions",
        held_by: RECOVERIES,
        prepare: |group| {
            set_rule(group, LifecycleRule { prefix: "log".into(), expire_days: Some(1), ..Default::default() });
            group.put("ada", "/ada/log")
        },
        destroy: run_for_weeks,
    },
    Path {
        name: "unfinished multipart upload",
        held_by: RECOVERIES,
        prepare: |group| {
            set_rule(group, LifecycleRule { abort_days: Some(1), ..Default::default() });
            let upload = group.begin_multipart();
            VersionId::new(group.put_part(upload, 1, 100))
        },
        destroy: run_for_weeks,
    },
    Path {
        name: "snapshot schedule",
        held_by: ALL,
        prepare: |group| {
            turn_trash_off(group);
            let old = put(group);
            group.set_bucket(BucketConfig { snapshots: Some("daily=1".parse().unwrap()), ..Default::default() });
            group.maintain_snapshots();
            old
        },
        destroy: run_for_weeks,
    },
];

const PATHS_WITHOUT_GRACE: &[Path] = &[
    Path {
        name: "dropped key-value store",
        held_by: RECOVERIES,
        prepare: |group| {
            create(group, store("db", 7));
            drop_store(group, "ada", "db");
            VersionId::default()
        },
        destroy: |group, _| {
            for _ in 0..2 {
                group.now += DAY_MILLIS;
                group.run(Command::ExpireStores(log::ExpireStores { window_millis: KEEP_MILLIS })).unwrap();
            }
        },
    },
    Path {
        name: "write-off",
        held_by: RECOVERIES,
        prepare: |group| {
            let old = group.put("ada", "/ada/lost");
            group.find(old.get(), Cause::Missing);
            old
        },
        destroy: |group, _| {
            group.write_off("root", group.holders()).ok();
            group.expire(3);
        },
    },
    Path {
        name: "surplus copy in another cluster",
        held_by: &[RestoredSupernodes, RecoveredSupernodes, RebuiltCluster, SilentCluster],
        prepare: |group| {
            group.register("beta", [0xb2; 16]).unwrap();
            let version = group.put("ada", "/ada/twice");
            for (cluster, stored_as) in [(1, version), (2, VersionId::new(900))] {
                let cluster = ClusterNumber::new(cluster);
                location::set(&group.tables, Location { version, cluster, stored_as, damaged: false }).unwrap();
            }
            version
        },
        destroy: |group, old| {
            let verdict = log::CopyVerdict { version: old.get(), intact: vec![old.get(), 900], ..Default::default() };
            let reconciler = Reconciler::new(&group.tables, group.time()).unwrap();
            reconciler.apply_verdict(&verdict).unwrap();
        },
    },
];

#[test]
fn each_path_waits_exactly_while_its_evidence_is_incomplete() {
    let mut wrong = Vec::new();
    for path in PATHS.iter().chain(PATHS_WITHOUT_GRACE) {
        for doubt in ALL {
            let mut group = TestGroup::new();
            let old = (path.prepare)(&mut group);
            let successor = put(&mut group);
            doubt.begin(&mut group, successor);
            (path.destroy)(&mut group, old);
            if has_released(&group) == path.held_by.contains(doubt) {
                wrong.push(format!("{} during {doubt:?}", path.name));
            }
            doubt.end(&mut group, successor);
            (path.destroy)(&mut group, old);
            if !has_released(&group) {
                wrong.push(format!("{} after {doubt:?}", path.name));
            }
            group.check_accounts();
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn no_timer_destroys_older_content_in_the_grace_period() {
    for path in PATHS {
        let mut group = TestGroup::new();
        (path.prepare)(&mut group);
        let successor = put(&mut group);
        RestoredSupernodes.begin(&mut group, successor);
        group.now += 200 * DAY_MILLIS;
        confirm(&mut group);
        run_timers(&mut group, grace::PERIOD.as_secs() * 1000 / DAY_MILLIS - 1);
        assert!(!has_released(&group), "{}", path.name);
    }
}

/// The ids of the items that a listing shows.
fn trash(group: &TestGroup) -> Vec<u64> {
    let asked = Listing { path: &"/ada".parse().unwrap(), before: 1 << 62, limit: 9, rows_max: 9, parts: false };
    let page = list(&group.tables, group.as_caller("ada"), &asked, group.time()).unwrap();
    page.items.iter().map(|listed| listed.item.id).collect()
}

#[test]
fn earlier_version_of_a_moved_lost_file_stays_restorable_until_after_the_write_off() {
    let mut group = TestGroup::new();
    let old = put(&mut group);
    let successor = put(&mut group);
    assert_eq!(group.rename("ada", "/ada/d/f", "/ada/moved", false), "ok");
    LostSuccessor.begin(&mut group, successor);
    group.now += KEEP_MILLIS;
    assert_eq!(trash(&group).len(), 1, "the item is listed before it is postponed");
    group.expire(3);
    group.now += KEEP_MILLIS;
    assert_eq!(group.write_off("root", group.holders()), Ok(1));
    group.expire(3);
    assert_eq!(group.restore("ada", trash(&group)[0], "", ""), "ok");
    run_timers(&mut group, 2);
    assert!(version::by_id(&group.tables, old).unwrap().is_some());
    assert_eq!(group.count("postponed_trash") + group.count("unreadable_versions"), 0);
}

#[test]
fn user_can_empty_a_held_item() {
    let mut group = TestGroup::new();
    put(&mut group);
    let successor = put(&mut group);
    LostSuccessor.begin(&mut group, successor);
    run_timers(&mut group, 1);
    let caller = Some(group.caller("ada"));
    let command = log::EmptyTrash { caller, path: "/ada".into(), trash_ids: trash(&group), parts: false };
    group.run(Command::EmptyTrash(command)).unwrap();
    assert_eq!((trash(&group).len(), group.expire(3).0), (0, 1));
}

#[test]
fn loss_from_before_the_upgrade_holds_its_predecessors_only_after_it() {
    for path in PATHS.iter().filter(|path| path.held_by.contains(&LostSuccessor)) {
        for level in [old_levels::ERASURE, old_levels::SAFEGUARDS] {
            let mut group = TestGroup::at_level(old_levels::ERASURE);
            let old = (path.prepare)(&mut group);
            let successor = put(&mut group);
            LostSuccessor.begin(&mut group, successor);
            group.migrate(level);
            (path.destroy)(&mut group, old);
            assert_eq!(has_released(&group), level == old_levels::ERASURE, "{}", path.name);
        }
    }
}
