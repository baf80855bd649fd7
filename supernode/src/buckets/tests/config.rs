//! The command that changes a whole configuration, its adapters, and the queries.

use proto::buckets::v1::{BucketConfig, Extensions, Place};
use proto::erasure::v1::Code;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::change_replication::Change as ReplicationChange;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1 as objects;
use proto::objects::v1::change::Action;
use proto::objects::v1::{DefaultRetention, HistoryLimits, ObjectLock, VersioningState};
use proto::rights::Rights;
use proto::tier::v1 as tier;
use proto::tier::v1::change::Change as TierChange;
use proto::tier::v1::{AddTier, SetPolicy};

use crate::machine::fixture::{TestGroup, only};
use crate::model::buckets::{config, settings};

/// A group with two clusters and the tier `cold`.
fn group() -> TestGroup {
    let mut group = TestGroup::new();
    group.register("beta", [0xb2; 16]).unwrap();
    change_tiers(&mut group, TierChange::Add(AddTier { name: "cold".into(), ..AddTier::default() }));
    group
}

fn change_tiers(group: &mut TestGroup, change: TierChange) {
    let caller = Some(group.caller("root"));
    let change = Some(tier::Change { change: Some(change) });
    let command = log::ChangeTiers { caller, change, tier_id: 9, secret: vec![1; 32].into(), is_empty: false };
    group.run(Command::ChangeTiers(command)).unwrap();
}

fn change_s3(group: &mut TestGroup, bucket: &str, action: Action) {
    let changes = vec![objects::Change { bucket: bucket.into(), action: Some(action), ..Default::default() }];
    let command = log::ChangeObjects { caller: Some(group.caller("root")), changes, ..Default::default() };
    group.run(Command::ChangeObjects(command)).unwrap();
}

/// Every setting has a value other than its default.
fn everything() -> BucketConfig {
    BucketConfig {
        owner: Some("bob".into()),
        quota_bytes: Some(Some(5000).into()),
        audit_reads: Some(true),
        max_file_bytes: Some(Some(99).into()),
        allowed_extensions: Some(Extensions { extensions: vec!["pdf".into()] }),
        copies: Some(3),
        clusters: Some(2),
        cluster_sync: Some(true),
        place: Some(Place { names: vec!["alpha".into(), "beta".into()] }),
        tier: Some("cold".into()),
        tier_moves: Some(true),
        tier_after_millis: Some(60),
        versioning: Some(VersioningState::Enabled.into()),
        keep_versions: Some(Some(4).into()),
        keep_versions_millis: Some(Some(70).into()),
        object_lock: Some(true),
        trash_millis: Some(80),
        trash_strict: Some(true),
        links: Some(false),
        link_millis_max: Some(Some(90).into()),
        public: Some(false),
        snapshots: Some("daily=3".parse().unwrap()),
        erasure: Some(Code { data: 4, parity: 2 }),
        erasure_after_millis: Some(50),
        accept_lower_tolerance: Some(true),
        changes: Some(true),
    }
}

fn command(group: &TestGroup, user: &str, name: &str, config: BucketConfig, create: bool) -> log::ConfigureBucket {
    let caller = Some(group.caller(user));
    log::ConfigureBucket { caller, wall_millis: 7, name: name.into(), config: Some(config), create, source: None }
}

fn create(group: &mut TestGroup, user: &str, name: &str, config: BucketConfig) -> String {
    group.code(Command::ConfigureBucket(command(group, user, name, config, true)))
}

fn set(group: &mut TestGroup, user: &str, name: &str, config: BucketConfig) -> String {
    group.code(Command::ConfigureBucket(command(group, user, name, config, false)))
}

fn read(group: &TestGroup, user: &str, name: &str) -> Option<BucketConfig> {
    config::find(&group.tables, group.as_caller(user), name).unwrap().and_then(|bucket| bucket.config)
}

#[test]
fn every_setting_is_stored_by_creation_and_by_change() {
    let mut group = group();
    group.put("ada", "/ada/file");
    assert_eq!(create(&mut group, "root", "new", everything()), "ok");
    assert_eq!(set(&mut group, "root", "ada", everything()), "ok");
    assert_eq!(["new", "ada"].map(|name| read(&group, "bob", name)), [Some(everything()), Some(everything())]);
    assert_eq!(set(&mut group, "bob", "ada", only!(keep_versions: None)), "ok");
    assert_eq!(read(&group, "bob", "ada"), Some(BucketConfig { keep_versions: Some(None.into()), ..everything() }));
    group.check_accounts();
}

#[test]
fn one_bad_setting_changes_nothing() {
    let mut group = group();
    let before = group.dump();
    for (bad, code) in [
        (BucketConfig { owner: Some("zoe".into()), ..everything() }, "E_USER_NOT_FOUND"),
        (BucketConfig { quota_bytes: Some(Some(u64::MAX).into()), ..everything() }, "E_NUMBER"),
        (BucketConfig { max_file_bytes: Some(Some(u64::MAX).into()), ..everything() }, "E_NUMBER"),
        (
            BucketConfig { allowed_extensions: Some(Extensions { extensions: vec!["/".into()] }), ..everything() },
            "E_INVALID",
        ),
        (BucketConfig { copies: Some(0), ..everything() }, "E_COPIES"),
        (BucketConfig { clusters: Some(3), ..everything() }, "E_CLUSTERS"),
        (BucketConfig { place: Some(Place { names: vec!["alpha".into()] }), ..everything() }, "E_CLUSTERS"),
        (BucketConfig { place: Some(Place { names: vec![String::new()] }), ..everything() }, "E_CLUSTER_NOT_FOUND"),
        (BucketConfig { tier: Some("warm".into()), ..everything() }, "E_TIER_NOT_FOUND"),
        (BucketConfig { tier_moves: Some(false), ..everything() }, "E_INVALID"),
        (BucketConfig { tier_after_millis: Some(u64::MAX), ..everything() }, "E_INVALID"),
        (BucketConfig { erasure: Some(Code { data: 4, parity: 0 }), ..everything() }, "E_INVALID"),
        (BucketConfig { erasure: Some(Code::default()), ..everything() }, "E_INVALID"),
        (BucketConfig { erasure_after_millis: Some(u64::MAX), ..everything() }, "E_INVALID"),
        (BucketConfig { trash_millis: Some(u64::MAX), ..everything() }, "E_INVALID"),
        (BucketConfig { link_millis_max: Some(Some(0).into()), ..everything() }, "E_INVALID"),
        (BucketConfig { versioning: Some(9), ..everything() }, "E_INVALID"),
        (BucketConfig { versioning: Some(VersioningState::Off.into()), ..everything() }, "E_BUCKET_STATE"),
        (BucketConfig { keep_versions: Some(Some(1 << 32).into()), ..everything() }, "E_INVALID"),
    ] {
        assert_eq!(create(&mut group, "root", "new", bad.clone()), code, "{bad:?}");
        assert_eq!(set(&mut group, "root", "ada", bad.clone()), code, "{bad:?}");
        assert_eq!(group.dump(), before, "{bad:?}");
    }
}

#[test]
fn retry_gets_the_first_reply_and_changes_nothing() {
    let mut group = group();
    let send = |group: &mut TestGroup, wall_millis| {
        let request = log::ConfigureBucket { wall_millis, ..command(group, "root", "new", everything(), true) };
        group.apply(group.keyed("root", [5; 16], Command::ConfigureBucket(request))).refusal
    };
    assert_eq!(send(&mut group, 1), None);
    assert_eq!(set(&mut group, "root", "new", only!(copies: 1_u32)), "ok");
    let before = group.dump();
    assert_eq!(send(&mut group, 2), None);
    assert_eq!(group.dump(), before);
}

#[test]
fn older_commands_write_the_same_rows_and_audit_records() {
    let (mut old, mut new) = (group(), group());
    let older = BucketConfig {
        place: None,
        trash_millis: None,
        trash_strict: None,
        links: None,
        link_millis_max: None,
        public: None,
        snapshots: None,
        erasure: None,
        erasure_after_millis: None,
        accept_lower_tolerance: None,
        changes: None,
        ..everything()
    };
    assert_eq!(create(&mut new, "root", "lab", older), "ok");

    let (name, caller) = (|| "lab".to_owned(), Some(old.caller("root")));
    old.change(
        "root",
        Change::CreateBucket(log::CreateBucket { name: name(), owner: "bob".into(), quota_bytes: Some(5000) }),
    );
    let update = log::UpdateBucket {
        name: name(),
        audit_reads: Some(true),
        max_file_size: Some(log::SizeLimit { bytes: Some(99) }),
        allowed_extensions: Some(log::Extensions { extensions: vec!["pdf".into()] }),
        ..Default::default()
    };
    old.change("root", Change::UpdateBucket(update));
    old.code(Command::SetBucket(log::SetBucket { caller, name: name(), copies: 3 }));
    let change =
        Some(ReplicationChange::Policy(log::SetClusterPolicy { bucket: name(), clusters: Some(2), sync: Some(true) }));
    old.code(Command::ChangeReplication(log::ChangeReplication { caller, change }));
    let policy = SetPolicy { bucket: name(), tier: Some("cold".into()), moves: Some(true), after_millis: Some(60) };
    change_tiers(&mut old, TierChange::Policy(policy));
    change_s3(&mut old, "lab", Action::SetVersioning(VersioningState::Enabled.into()));
    change_s3(
        &mut old,
        "lab",
        Action::SetHistoryLimits(HistoryLimits { versions_max: Some(4), age_millis_max: Some(70) }),
    );
    change_s3(&mut old, "lab", Action::SetObjectLock(ObjectLock::default()));

    // The revision counts commits.
    old.tables.execute_batch("UPDATE bucket_settings SET revision = 1").unwrap();
    // Only a change of an existing bucket starts a scan of the files.
    old.tables.execute_batch("DELETE FROM counters WHERE name = 'version_scan'").unwrap();
    assert_eq!(old.dump(), new.dump());
    let details: Vec<_> =
        new.audit().filter(|it| it.path == "/lab").map(|it| format!("{} {}", it.action, it.detail)).collect();
    let expected = [
        "bucket.create owner=bob quota=5000",
        "bucket.set audit_reads=true max_file_size=99 allowed_extensions=pdf",
        "bucket.set copies=3",
        "bucket.set clusters=2 cluster_ack=sync",
        "bucket.set tier=cold tier_mode=move tier_after=60ms",
        "bucket.set versioning=on",
        "bucket.set keep_versions=4 keep_versions_millis=70",
        "bucket.set object_lock=on",
    ];
    assert_eq!(details, expected);
}

#[test]
fn each_setting_needs_its_own_permission() {
    let mut group = group();
    let history = || only!(versioning: VersioningState::Enabled, keep_versions: Some(1));
    assert_eq!(create(&mut group, "ada", "lab", BucketConfig { quota_bytes: Some(Some(9).into()), ..history() }), "ok");
    assert_eq!(set(&mut group, "ada", "lab", history()), "ok");
    let before = read(&group, "root", "lab");
    for config in [
        only!(owner: "bob"),
        only!(audit_reads: true),
        only!(copies: 2_u32),
        only!(place: Place::default()),
        only!(tier: "warm"),
        only!(erasure: Code::default()),
        only!(erasure_after_millis: 1_u64),
        only!(accept_lower_tolerance: true),
    ] {
        let mixed = BucketConfig { keep_versions: Some(None.into()), ..config };
        assert_eq!(
            [create(&mut group, "ada", "new", mixed.clone()), set(&mut group, "ada", "lab", mixed)],
            ["E_DENIED"; 2]
        );
    }
    assert_eq!(set(&mut group, "ada", "lab", only!(quota_bytes: None)), "E_DENIED");
    assert_eq!((read(&group, "root", "lab"), read(&group, "root", "new")), (before, None));

    assert_eq!(["lab", "missing"].map(|name| set(&mut group, "bob", name, history())), ["E_BUCKET_NOT_FOUND"; 2]);
    assert_eq!(["lab", "missing"].map(|name| set(&mut group, "bob", name, BucketConfig::default())), ["E_DENIED"; 2]);
    group.grant("ada", "/lab", "bob", Rights::WRITE);
    let body = Command::ConfigureBucket(command(&group, "bob", "lab", history(), false));
    assert!(group.apply(log::Command { body: Some(body), ..log::Command::default() }).denied);
    group.grant("ada", "/lab", "bob", Rights::MANAGE);
    assert_eq!(set(&mut group, "bob", "lab", history()), "ok");
}

#[test]
fn versioning_is_only_suspended_and_object_lock_is_permanent() {
    let mut group = group();
    let (off, versioning) = (VersioningState::Off, |group: &TestGroup| read(group, "ada", "ada").unwrap().versioning());
    assert_eq!(set(&mut group, "ada", "ada", only!(versioning: off, object_lock: false)), "ok");
    assert_eq!(versioning(&group), off);
    set(&mut group, "ada", "ada", only!(versioning: VersioningState::Enabled));
    set(&mut group, "ada", "ada", only!(versioning: off));
    assert_eq!(versioning(&group), VersioningState::Suspended);
    set(&mut group, "ada", "ada", only!(object_lock: true));
    assert_eq!(versioning(&group), VersioningState::Enabled);
    for undo in [only!(versioning: off), only!(object_lock: false)] {
        assert_eq!(set(&mut group, "ada", "ada", undo), "E_BUCKET_STATE");
    }
    let lock = ObjectLock { default_retention: Some(DefaultRetention { days: 1, ..Default::default() }) };
    change_s3(&mut group, "ada", Action::SetObjectLock(lock));
    assert_eq!(set(&mut group, "ada", "ada", only!(object_lock: true)), "ok");
    let id = group.bucket("ada").id;
    assert_eq!(settings::of_bucket(&group.tables, id).unwrap().object_lock, Some(lock));
}

#[test]
fn queries_show_only_what_the_caller_may_see() {
    let names = |group: &TestGroup, user: &str, after: &str, limit| {
        let page = config::list(&group.tables, group.as_caller(user), after, limit).unwrap();
        page.into_iter().map(|bucket| bucket.name).collect::<Vec<_>>().join(" ")
    };
    let mut group = TestGroup::new();
    assert_eq!([names(&group, "root", "", 2), names(&group, "root", "bob", 2)], ["ada bob", "root"]);
    assert_eq!(set(&mut group, "root", "ada", only!(quota_bytes: Some(9))), "ok");
    assert_eq!((names(&group, "bob", "", 9), read(&group, "bob", "ada")), ("bob".to_owned(), None));
    group.grant("ada", "/ada/shared", "bob", Rights::READ);
    assert_eq!([names(&group, "bob", "", 1), names(&group, "bob", "ada", 1)], ["ada", "bob"]);
    let shown = config::find(&group.tables, group.as_caller("bob"), "ada").unwrap().unwrap();
    assert_eq!((shown.usage, shown.config.unwrap().quota_bytes), (None, None));
    assert_eq!(read(&group, "ada", "ada").unwrap().quota_bytes, Some(Some(9).into()));
}
