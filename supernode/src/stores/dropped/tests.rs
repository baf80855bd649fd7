//! The undo window of dropped stores.

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;
use proto::rights::Rights;

use crate::machine::fixture::{ALPHA, TestGroup, ok};
use crate::model::access::grant;
use crate::model::buckets::{dropped_store, kv_store};
use crate::model::counter::LOCATIONS_IN_DOUBT;
use crate::stores::tests::{create, drop_store, store, tombstones, with_store};

const WINDOW_MILLIS: u64 = 1000;

fn restore(group: &mut TestGroup, user: &str, new_name: &str) -> String {
    group.change(
        user,
        Change::RestoreStore(log::RestoreStore { name: "db".into(), store_id: 7, new_name: new_name.into() }),
    )
}

fn purge(group: &mut TestGroup, user: &str, id: u64) -> String {
    group.change(user, Change::PurgeStore(log::PurgeStore { name: "db".into(), dropped_id: Some(id) }))
}

/// Runs the timer after `millis`, and returns whether a store is purged.
fn expires_after(group: &mut TestGroup, millis: u64) -> bool {
    group.now += millis;
    group.run(Command::ExpireStores(log::ExpireStores { window_millis: WINDOW_MILLIS })).unwrap();
    !tombstones(group).is_empty()
}

fn rebuild_supernodes(group: &mut TestGroup) {
    group.restore_backup(5000);
}

fn rebuild_cluster(group: &mut TestGroup) {
    let step = Some(Step::ClusterTimeline(5));
    group.run(Command::Recovery(log::Recovery { cluster_id: ALPHA.to_vec().into(), step })).unwrap();
}

#[test]
fn drop_frees_the_name_and_restore_returns_the_grants() {
    let mut group = with_store();
    group.grant("ada", "/db", "bob", Rights::ALL);
    drop_store(&mut group, "ada", "db");
    assert_eq!([7, 8].map(|id| create(&mut group, store("db", id))), ["E_EXISTS", "ok"]);
    assert_eq!(group.count("grants"), 0);
    for (user, name, code) in [
        ("bob", "old", "E_KV_STORE_NOT_FOUND"),
        ("ada", "db", "E_BUCKET_EXISTS"),
        ("ada", "Bad/name", "E_BUCKET_NAME"),
        ("ada", "old", "ok"),
        ("ada", "again", "E_KV_STORE_NOT_FOUND"),
    ] {
        assert_eq!(restore(&mut group, user, name), code, "{user} {name}");
    }
    assert_eq!(kv_store::by_name(&group.tables, "old").unwrap().unwrap().id, 7);
    assert_eq!(grant::find(&group.tables, "/old/", group.user("bob").id).unwrap().unwrap().rights, Rights::ALL);
    assert_eq!(group.try_put("ada", "/old/file", 1), "E_KV_BUCKET");
    assert!(!expires_after(&mut group, WINDOW_MILLIS));
    group.check_accounts();
}

#[test]
fn only_members_with_manage_drop_and_restore_the_store_of_a_group() {
    let mut group = TestGroup::new();
    ok(group.change("root", Change::CreateGroup("lab".into())));
    ok(group.set_member("lab", "ada", true));
    ok(create(&mut group, log::CreateStore { owner: "group:lab".into(), ..store("db", 7) }));
    let owner = group.bucket("db").owner;
    ok(group.grant("root", "/db", "bob", Rights::ALL));
    assert_eq!(["ada", "bob"].map(|user| drop_store(&mut group, user, "db")), ["E_DENIED", "E_KV_STORE_NOT_FOUND"]);
    assert_eq!(group.change("root", Change::DeleteGroup("lab".into())), "E_GROUP_OWNS_BUCKETS");

    ok(group.grant("root", "/db", "ada", Rights::MANAGE));
    ok(drop_store(&mut group, "ada", "db"));
    ok(group.set_member("lab", "ada", false));
    assert_eq!(["ada", "bob"].map(|user| restore(&mut group, user, "db")), ["E_KV_STORE_NOT_FOUND"; 2]);
    ok(group.set_member("lab", "ada", true));
    ok(restore(&mut group, "ada", "db"));
    assert_eq!(group.bucket("db").owner, owner);
    group.check_accounts();
}

#[test]
fn access_key_returns_with_its_store_and_opens_no_other() {
    let mut group = with_store();
    group.create_key("ada", "/db", Rights::READ).unwrap();
    drop_store(&mut group, "ada", "db");
    assert_eq!(restore(&mut group, "ada", "db"), "ok");
    assert_eq!(group.count("access_keys"), 1);

    drop_store(&mut group, "ada", "db");
    assert_eq!(create(&mut group, store("db", 8)), "ok");
    assert_eq!(group.count("access_keys"), 0);

    group.create_key("ada", "/db", Rights::READ).unwrap();
    drop_store(&mut group, "ada", "db");
    assert_eq!(restore(&mut group, "ada", "db"), "ok");
    assert_eq!(group.count("access_keys"), 0);
}

#[test]
fn only_its_owner_or_the_end_of_its_window_purges_a_dropped_store() {
    let mut group = with_store();
    group.grant("ada", "/db", "bob", Rights::ALL);
    assert_eq!(purge(&mut group, "ada", 7), "E_KV_STORE_NOT_FOUND");
    drop_store(&mut group, "ada", "db");
    assert!(!expires_after(&mut group, WINDOW_MILLIS - 1));
    create(&mut group, store("db", 8));
    drop_store(&mut group, "ada", "db");
    assert!(expires_after(&mut group, 1));
    assert_eq!(["bob", "ada"].map(|user| purge(&mut group, user, 8)), ["E_KV_STORE_NOT_FOUND", "ok"]);
    assert_eq!(tombstones(&group), [7, 8]);
    assert_eq!(["kv_stores", "kv_dropped", "kv_dropped_grants"].map(|table| group.count(table)), [0; 3]);
}

#[test]
fn recovery_suspends_the_window_and_its_confirmation_restarts_it() {
    for rebuild in [rebuild_supernodes, rebuild_cluster] {
        let mut group = with_store();
        drop_store(&mut group, "ada", "db");
        rebuild(&mut group);
        assert_eq!([WINDOW_MILLIS; 2].map(|millis| expires_after(&mut group, millis)), [false; 2]);
        raft_server::recovery::confirm(&group.tables).unwrap();
        LOCATIONS_IN_DOUBT.set(&group.tables, 0).unwrap();
        assert_eq!([0, WINDOW_MILLIS - 1, 1].map(|millis| expires_after(&mut group, millis)), [false, false, true]);
    }
}

#[test]
fn rebuilt_supernodes_do_not_repeat_an_old_purge() {
    let mut group = with_store();
    drop_store(&mut group, "ada", "db");
    assert_eq!(purge(&mut group, "ada", 7), "ok");
    rebuild_supernodes(&mut group);
    assert!(tombstones(&group).is_empty());
}

#[test]
fn dropped_store_outlives_its_owner_and_its_grantees() {
    let mut group = with_store();
    group.grant("ada", "/db", "bob", Rights::READ);
    let remove = |group: &mut TestGroup, user: &str| {
        group.change("root", Change::DeleteBucket(user.into()));
        group.change("root", Change::RemoveUser(user.into()))
    };
    assert_eq!(remove(&mut group, "ada"), "E_USER_OWNS_BUCKETS");
    drop_store(&mut group, "ada", "db");
    assert_eq!(["ada", "bob"].map(|user| remove(&mut group, user)), ["ok"; 2]);
    assert_eq!(restore(&mut group, "root", "db"), "ok");
    assert_eq!(kv_store::all(&group.tables).unwrap()[0].owner, group.user("root").id);
    assert_eq!(group.count("grants"), 0);
}

#[test]
fn repeated_reset_adds_one_dropped_store() {
    let mut group = with_store();
    let keep = Change::KeepSurvivors(log::KeepSurvivors { name: "db".into(), dropped_id: 9 });
    assert_eq!(["ada", "root", "root"].map(|user| group.change(user, keep.clone())), ["E_DENIED", "ok", "ok"]);
    let dropped = dropped_store::all(&group.tables).unwrap();
    assert_eq!((dropped.len(), kv_store::all(&group.tables).unwrap().len()), (1, 1));
    assert_eq!(kv_store::earlier(&group.tables, dropped[0].cluster).unwrap(), [9]);
}
