//! Key-value stores: their lifecycle, their buckets and their clusters.

use proto::kv::STORES_MAX;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::change_replication::Change as ReplicationChange;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;

use crate::access::tests::shares::link;
use crate::machine::fixture::{ALPHA, TestGroup};
use crate::model::audit::audit_log;
use crate::model::buckets::kv_store;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::counter;
use crate::model::upgrade::old_levels;

const BETA: [u8; 16] = [0xb2; 16];

/// A store of `ada` in the cluster `alpha`.
pub(crate) fn store(name: &str, store_id: u64) -> log::CreateStore {
    let (name, owner, cluster_id) = (name.to_owned(), "ada".to_owned(), ALPHA.to_vec().into());
    log::CreateStore { name, owner, store_id, cluster_id, shards: 2, replicas: 3, quota_bytes: Some(1000) }
}

pub(crate) fn create(group: &mut TestGroup, store: log::CreateStore) -> String {
    group.change("root", Change::CreateStore(store))
}

pub(crate) fn with_store() -> TestGroup {
    let mut group = TestGroup::new();
    assert_eq!(create(&mut group, store("db", 7)), "ok");
    group
}

pub(crate) fn drop_store(group: &mut TestGroup, user: &str, name: &str) -> String {
    group.change(user, Change::DropStore(name.to_owned()))
}

pub(crate) fn tombstones(group: &TestGroup) -> Vec<u64> {
    kv_store::tombstones(&group.tables, ClusterNumber::new(1), 10).unwrap()
}

fn replicate(group: &mut TestGroup, change: ReplicationChange) -> String {
    let caller = Some(group.caller("root"));
    group.code(Command::ChangeReplication(log::ChangeReplication { caller, change: Some(change) }))
}

#[test]
fn invalid_stores_change_nothing() {
    let mut group = TestGroup::new();
    assert_eq!(group.change("ada", Change::CreateStore(store("db", 7))), "E_DENIED");
    assert_eq!(create(&mut group, store("db", 7)), "ok");
    for (command, code) in [
        (store("Bad/name", 8), "E_BUCKET_NAME"),
        (store("bob", 8), "E_BUCKET_EXISTS"),
        (store("db", 8), "E_BUCKET_EXISTS"),
        (store("new", 7), "E_EXISTS"),
        (store("new", u64::MAX), "E_NUMBER"),
        (log::CreateStore { quota_bytes: Some(u64::MAX), ..store("new", 8) }, "E_NUMBER"),
        (log::CreateStore { shards: 0, ..store("new", 8) }, "E_INVALID"),
        (log::CreateStore { shards: 65, ..store("new", 8) }, "E_INVALID"),
        (log::CreateStore { replicas: 2, ..store("new", 8) }, "E_INVALID"),
        (log::CreateStore { owner: "eve".into(), ..store("new", 8) }, "E_USER_NOT_FOUND"),
        (log::CreateStore { cluster_id: BETA.to_vec().into(), ..store("new", 8) }, "E_NO_CLUSTER"),
    ] {
        assert_eq!(create(&mut group, command.clone()), code, "{command:?}");
    }
    assert_eq!((group.count("kv_stores"), group.count("buckets")), (1, 4));
    (1..STORES_MAX).for_each(|at| assert_eq!(create(&mut group, store(&format!("s{at}"), 100 + at)), "ok"));
    assert_eq!(create(&mut group, store("new", 8)), "E_ACCESS_LIMIT");
}

#[test]
fn drop_without_an_undo_window_keeps_a_tombstone_until_its_cluster_confirms() {
    let mut group = TestGroup::at_level(old_levels::ERASURE);
    create(&mut group, store("db", 7));
    group.register("beta", BETA).unwrap();
    group.grant("ada", "/db", "bob", Rights::ALL);
    assert_eq!(group.change("ada", Change::DeleteBucket("db".into())), "E_KV_BUCKET");
    assert_eq!(drop_store(&mut group, "bob", "db"), "E_KV_STORE_NOT_FOUND");
    assert_eq!(drop_store(&mut group, "ada", "ada"), "E_KV_STORE_NOT_FOUND");
    assert_eq!(drop_store(&mut group, "ada", "db"), "ok");
    assert_eq!(["kv_stores", "grants", "bucket_restrictions", "buckets"].map(|table| group.count(table)), [0, 0, 0, 3]);
    assert_eq!(create(&mut group, store("db", 7)), "E_EXISTS");
    for (cluster, left) in [(BETA, vec![7]), (ALPHA, vec![])] {
        let forget = log::ForgetStores { cluster_id: cluster.to_vec().into(), store_ids: vec![7] };
        assert_eq!((group.code(Command::ForgetStores(forget)), tombstones(&group)), ("ok".to_owned(), left));
    }
    group.create_bucket("ada", "db");
    assert_eq!(group.try_put("ada", "/db/file", 1), "ok");
    group.check_accounts();
}

#[test]
fn bucket_of_a_store_accepts_no_files_and_stays_hidden() {
    let mut group = TestGroup::new();
    group.create_bucket("ada", "db");
    let early = group.open("ada", "/db/early");
    assert_eq!(group.change("ada", Change::DeleteBucket("db".into())), "ok");
    assert_eq!(create(&mut group, store("db", 7)), "ok");
    assert_eq!(group.publish(early, 1), "E_KV_BUCKET");
    for (trash_id, user, code) in [(1, "ada", "E_KV_BUCKET"), (2, "bob", "E_NOT_FOUND")] {
        let own = format!("/{user}/file");
        group.put(user, &own);
        group.put(user, &own);
        let codes = [
            group.try_open(user, "/db/file"),
            group.try_put(user, "/db/file", 1),
            group.make_directory(user, "/db/directory"),
            group.rename(user, &own, "/db/file", false),
            group.restore(user, trash_id, "", "/db/file"),
            group.change(user, Change::CreateShare(log::CreateShare { upload: true, ..link(1, "/db") })),
            group.change(user, Change::CreateShare(link(1, "/db"))),
            group.grant(user, "/db/prefix", "bob", Rights::READ),
            group.create_key(user, "/db/prefix", Rights::READ).unwrap_err(),
        ];
        assert_eq!(codes, [code; 9], "{user}");
    }
    group.check_accounts();
}

#[test]
fn bucket_of_a_store_changes_its_owner_but_takes_no_settings_for_files() {
    let mut group = with_store();
    group.register("beta", BETA).unwrap();
    let (caller, update) = (Some(group.caller("root")), log::UpdateBucket { name: "db".into(), ..Default::default() });
    let policy = log::SetClusterPolicy { bucket: "db".into(), clusters: Some(2), sync: None };
    let quota = log::UpdateBucket { sets_quota: true, quota_bytes: Some(1), ..update.clone() };
    let codes = [
        group.change("root", Change::UpdateBucket(quota)),
        group.code(Command::SetBucket(log::SetBucket { caller, name: "db".into(), copies: 1 })),
        replicate(&mut group, ReplicationChange::Policy(policy)),
    ];
    assert_eq!(codes, ["E_KV_BUCKET"; 3]);
    let (owner, max_file_size) = (Some("bob".into()), Some(log::SizeLimit { bytes: None }));
    assert_eq!(group.change("root", Change::UpdateBucket(log::UpdateBucket { owner, max_file_size, ..update })), "ok");
    assert_eq!(group.try_put("bob", "/db/file", 1), "E_KV_BUCKET");
    assert_eq!(["ada", "bob"].map(|user| drop_store(&mut group, user, "db")), ["E_KV_STORE_NOT_FOUND", "ok"]);
}

#[test]
fn cluster_with_stores_is_not_drained_and_draining_cluster_takes_none() {
    let mut group = with_store();
    group.register("beta", BETA).unwrap();
    let drain = ReplicationChange::Drain("alpha".into());
    assert_eq!(replicate(&mut group, drain.clone()), "E_NOT_EMPTY");
    assert_eq!(replicate(&mut group, ReplicationChange::RetireDrained("alpha".into())), "E_NOT_EMPTY");
    drop_store(&mut group, "ada", "db");
    assert_eq!(replicate(&mut group, drain), "ok");
    assert_eq!(create(&mut group, store("db", 8)), "E_NO_CLUSTER");
    assert_eq!(replicate(&mut group, ReplicationChange::RetireDrained("alpha".into())), "E_NOT_EMPTY");
}

#[test]
fn stores_of_a_retired_cluster_stay_until_dropped_and_leave_no_tombstones() {
    let mut group = with_store();
    create(&mut group, store("old", 8));
    group.change("ada", Change::PurgeStore(log::PurgeStore { name: "old".into(), dropped_id: None }));
    assert_eq!(tombstones(&group), [8]);
    assert_eq!(group.retire("root", "alpha"), "ok");
    assert!(kv_store::by_name(&group.tables, "db").unwrap().unwrap().is_lost);
    assert_eq!(drop_store(&mut group, "ada", "db"), "ok");
    assert!(tombstones(&group).is_empty());
}

#[test]
fn changes_of_stores_are_audited() {
    let mut group = TestGroup::new();
    let start = counter::AUDIT.get(&group.tables).unwrap();
    create(&mut group, store("db", 7));
    let update = Change::UpdateStore(log::UpdateStore { name: "db".into(), quota_bytes: None });
    assert_eq!(["ada", "root"].map(|user| group.change(user, update.clone())), ["E_DENIED", "ok"]);
    assert_eq!(kv_store::all(&group.tables).unwrap()[0].quota_bytes, None);
    drop_store(&mut group, "ada", "db");
    let records = audit_log::after(&group.tables, start, 10).unwrap().map(Result::unwrap);
    let lines = records.map(|it| format!("{} {} {} [{}] {}", it.user, it.action, it.path, it.detail, it.denied));
    let expected = [
        "root kv.create /db [owner=ada shards=2 replicas=3 quota=1000] false",
        "ada kv.set /db [quota=none] true",
        "root kv.set /db [quota=none] false",
        "ada kv.drop /db [] false",
    ];
    assert_eq!(lines.collect::<Vec<_>>(), expected);
}

#[test]
fn replaced_store_keeps_its_grants_and_is_new_until_the_next_rebuild() {
    let mut group = with_store();
    group.grant("ada", "/db", "bob", Rights::ALL);
    let earlier = |group: &TestGroup| kv_store::earlier(&group.tables, ClusterNumber::new(1)).unwrap();
    assert!(earlier(&group).is_empty());
    let step = Some(log::recovery::Step::ClusterTimeline(5));
    assert_eq!(group.code(Command::Recovery(log::Recovery { cluster_id: ALPHA.to_vec().into(), step })), "ok");
    assert_eq!(create(&mut group, store("later", 8)), "ok");
    assert_eq!(earlier(&group), [7]);
    let attempts = [("ada", "db", 9), ("root", "db", 8), ("root", "absent", 9), ("root", "db", 9)];
    let codes = attempts.map(|(user, name, id)| group.change(user, Change::ReplaceStore(store(name, id))));
    assert_eq!(codes, ["E_DENIED", "E_EXISTS", "E_KV_STORE_NOT_FOUND", "ok"]);
    assert_eq!((kv_store::by_name(&group.tables, "db").unwrap().unwrap().id, group.count("grants")), (9, 1));
    assert!(earlier(&group).is_empty() && tombstones(&group).is_empty());
}
