//! The removal of a user with an heir.

use proto::account::REMOVED_NAME;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;

use super::shares::{create, link};
use crate::machine::fixture::{TestGroup, ok, user_command};
use crate::model::access::heirs;
use crate::model::buckets::bucket;
use crate::model::levels;
use crate::model::names::entry;

fn command(group: &TestGroup, name: &str, heir: &str) -> Command {
    let change = Some(Change::HandOverUser(log::HandOverUser { name: name.into(), heir: heir.into() }));
    Command::ChangeAccess(log::ChangeAccess { caller: Some(group.caller("root")), wall_millis: 7, change })
}

fn hand_over(group: &mut TestGroup, name: &str, heir: &str) -> String {
    group.code(command(group, name, heir))
}

fn add_user(group: &mut TestGroup, name: &str) -> String {
    group.code(Command::CreateUser(user_command(name, false, false, Some(group.caller("root")))))
}

/// Adds the user `name`, who writes `/root/NAME`.
fn add_writer(group: &mut TestGroup, name: &str) {
    ok(add_user(group, name));
    ok(group.grant("root", "/root", name, Rights::WRITE));
    group.put(name, &format!("/root/{name}"));
}

fn remove_without_heir(group: &mut TestGroup, name: &str) {
    ok(group.change("root", Change::DeleteBucket(name.into())));
    ok(group.change("root", Change::RemoveUser(name.into())));
}

/// The owner that an administrator sees.
fn owner(group: &TestGroup, path: &str) -> String {
    entry::stat(&group.tables, group.as_caller("root"), &path.parse().unwrap()).unwrap().owner
}

#[test]
fn heir_gets_buckets_and_files_but_no_credentials() {
    let mut group = TestGroup::new();
    add_writer(&mut group, "cho");
    ok(group.create_bucket("cho", "project"));
    group.put("cho", "/cho/notes");
    group.put("cho", "/project/data");
    ok(group.grant("cho", "/project", "bob", Rights::WRITE));
    group.create_key("cho", "/", Rights::ALL).unwrap();
    ok(create(&mut group, "cho", link(1, "/cho/notes")));
    let of_bob = group.open("bob", "/project/late");
    let of_cho = group.open("cho", "/project/never");

    ok(hand_over(&mut group, "cho", "ada"));
    for path in ["/cho", "/cho/notes", "/project", "/project/data", "/root/cho"] {
        assert_eq!(owner(&group, path), "ada", "{path}");
    }
    assert_eq!(["access_keys", "shares", "grants"].map(|table| group.count(table)), [0, 0, 1]);
    assert_eq!(["/cho/notes", "/project/data", "/root/cho"].map(|path| group.stat(path).is_ok()), [true, true, false]);
    assert_eq!(group.try_put("ada", "/root/cho", 1), "E_NOT_FOUND");
    assert_eq!(group.user("ada").reserved_bytes, 100);
    group.check_accounts();
    assert_eq!([of_bob, of_cho].map(|upload| group.publish(upload, 100)), ["ok", "E_DENIED"]);
    group.check_accounts();
    let record = group.audit().find(|record| record.action == "user.remove").unwrap();
    assert_eq!([record.user, record.target, record.detail], ["root", "user:cho", "give_to=ada buckets=cho,project"]);

    let before = group.dump();
    ok(hand_over(&mut group, "cho", "ada"));
    assert_eq!(hand_over(&mut group, "cho", "bob"), "E_USER_NOT_FOUND");
    assert_eq!(group.dump(), before);
}

#[test]
fn heir_of_a_member_owns_the_files_in_the_bucket_of_a_group_without_access() {
    let mut group = TestGroup::new();
    ok(group.change("root", Change::CreateGroup("lab".into())));
    ok(group.set_member("lab", "bob", true));
    let project = log::CreateBucket { name: "project".into(), owner: "group:lab".into(), quota_bytes: None };
    ok(group.change("root", Change::CreateBucket(project)));
    group.put("bob", "/project/data");
    group.put("bob", "/project/old");
    ok(group.delete("bob", "/project/old", false));
    let upload = group.open("bob", "/project/late");
    assert_eq!(hand_over(&mut group, "bob", "group:lab"), "E_USER_NOT_FOUND");
    assert_eq!(hand_over(&mut group, "group:lab", "ada"), "E_USER_NOT_FOUND");

    ok(group.set_quota(0));
    ok(hand_over(&mut group, "bob", "ada"));
    assert_eq!(group.publish(upload, 100), "E_DENIED");
    assert!(group.stat("/project/data").is_err());
    assert_ne!(group.restore("ada", group.newest_trash(), "", ""), "ok");
    ok(group.set_member("lab", "ada", true));
    assert!(group.stat("/project/data").is_ok());
    assert_eq!(["/project", "/project/data"].map(|path| owner(&group, path)), ["group:lab", "ada"]);
    group.check_accounts();
}

#[test]
fn heir_of_an_heir_is_one_lookup_away() {
    let mut group = TestGroup::new();
    add_writer(&mut group, "cho");
    let ids = ["ada", "bob", "cho"].map(|name| group.user(name).id);
    ok(hand_over(&mut group, "cho", "bob"));
    ok(hand_over(&mut group, "bob", "ada"));
    assert_eq!(owner(&group, "/root/cho"), "ada");
    assert_eq!(ids.map(|id| heirs::owner(&group.tables, id).unwrap()), [ids[0]; 3]);
}

#[test]
fn refused_handover_changes_nothing() {
    let mut group = TestGroup::new();
    ok(group.create_bucket("bob", "project"));
    group.put("bob", "/bob/file");
    group.put("bob", "/project/file");
    // Each bucket fits alone.
    ok(group.set_quota(199));
    let before = group.dump();
    assert_eq!(hand_over(&mut group, "bob", "zoe"), "E_USER_NOT_FOUND");
    assert_eq!(hand_over(&mut group, "zoe", "ada"), "E_USER_NOT_FOUND");
    assert_eq!(hand_over(&mut group, "bob", "bob"), "E_INVALID");
    assert_eq!(hand_over(&mut group, "root", "ada"), "E_INVALID");
    let refusal = group.run(command(&group, "bob", "ada")).unwrap_err();
    assert_eq!(refusal.code(), "E_QUOTA");
    assert!(refusal.hint_text().contains("dbfs user set ada --quota 1MiB"), "{refusal:?}");
    assert_eq!(group.code_within(1, command(&group, "bob", "root")), "E_TOO_MANY_ENTRIES");
    let body = Some(command(&group, "bob", "root"));
    let reply = group.apply(log::Command { body, buckets_per_user_max: Some(2), ..Default::default() });
    assert_eq!(reply.refusal.unwrap().code, "E_ACCESS_LIMIT");
    assert_eq!(group.dump(), before);

    let by_heir = Change::HandOverUser(log::HandOverUser { name: "bob".into(), heir: "ada".into() });
    assert_eq!(group.change("ada", by_heir), "E_DENIED");
    ok(group.set_quota(200));
    ok(hand_over(&mut group, "bob", "ada"));
}

#[test]
fn new_user_with_the_name_gets_another_bucket_and_no_access() {
    let mut group = TestGroup::new();
    group.put("bob", "/bob/file");
    ok(group.create_bucket("ada", "bob-2"));
    ok(hand_over(&mut group, "bob", "ada"));
    ok(add_user(&mut group, "bob"));
    let own = bucket::of_owner(&group.tables, group.user("bob").id).unwrap();
    assert_eq!(Vec::from_iter(own.iter().map(|bucket| bucket.name.as_str())), ["bob-3"]);
    assert_eq!(group.try_put("bob", "/bob/new", 1), "E_NOT_FOUND");
    assert_eq!(owner(&group, "/bob/file"), "ada");
    assert_eq!(["bob", "bob-2"].map(|name| add_user(&mut group, name)), ["E_USER_EXISTS"; 2]);
    group.check_accounts();
}

#[test]
fn files_of_removed_users_are_handed_over_later() {
    let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    for name in ["cho", "dan", "eve"] {
        add_writer(&mut group, name);
    }
    assert_eq!(hand_over(&mut group, "cho", "ada"), "E_FEATURE_LEVEL");
    remove_without_heir(&mut group, "cho");
    assert_eq!(owner(&group, "/root/cho"), REMOVED_NAME);
    group.migrate(levels::LATEST);
    remove_without_heir(&mut group, "dan");
    ok(group.set_enabled("root", "eve", false));
    let owners = |group: &TestGroup| ["/root/cho", "/root/dan", "/root/eve"].map(|path| owner(group, path));

    assert_eq!(hand_over(&mut group, "cho", "ada"), "E_USER_NOT_FOUND");
    ok(hand_over(&mut group, "dan", "bob"));
    assert_eq!(owners(&group), [REMOVED_NAME, "bob", "eve"]);
    ok(hand_over(&mut group, REMOVED_NAME, "ada"));
    assert_eq!(owners(&group), ["ada", "bob", "eve"]);

    remove_without_heir(&mut group, "bob");
    assert_eq!(owners(&group), ["ada", REMOVED_NAME, "eve"]);
    ok(hand_over(&mut group, REMOVED_NAME, "root"));
    assert_eq!(owners(&group), ["ada", "root", "eve"]);
}
