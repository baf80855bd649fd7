//! Buckets that a group owns: the rights of members, the accounting, and the group's hidden account (P9).

use common::path::RemotePath;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;

use crate::machine::fixture::{TestGroup, ok, only};
use crate::model::access::{rules, user};
use crate::model::buckets::config;
use crate::model::{levels, totals};

const LAB: &str = "group:lab";

fn create_for(group: &mut TestGroup, caller: &str, name: &str, owner: &str) -> String {
    let bucket = log::CreateBucket { name: name.into(), owner: owner.into(), quota_bytes: None };
    group.change(caller, Change::CreateBucket(bucket))
}

/// The group `lab` owns the bucket `project`, and `ada` is its member.
fn with_project() -> TestGroup {
    let mut group = TestGroup::new();
    ok(group.change("root", Change::CreateGroup("lab".into())));
    ok(group.set_member("lab", "ada", true));
    ok(create_for(&mut group, "root", "project", LAB));
    group
}

fn rights(group: &TestGroup, user: &str, path: &str) -> Rights {
    rules::rights(&group.tables, group.as_caller(user), &path.parse::<RemotePath>().unwrap()).unwrap()
}

/// The buckets that `user` sees, each with its usage unless that is hidden.
fn listed(group: &TestGroup, user: &str) -> Vec<String> {
    let buckets = config::list(&group.tables, group.as_caller(user), "", 10).unwrap();
    buckets.iter().map(|bucket| format!("{} {:?}", bucket.name, bucket.usage.map(|it| it.used_bytes))).collect()
}

#[test]
fn refusal_shows_the_usage_to_members_but_not_to_grantees() {
    let mut group = with_project();
    group.put("ada", "/project/data");
    ok(group.set_path_quota("root", "/project", Some(150), None));
    group.grant("root", "/project/in", "bob", Rights::WRITE);
    let [of_member, of_grantee] = ["ada", "bob"].map(|user| {
        let refusal = group.run(Command::PutFile(group.put_command(user, "/project/in/x", &[1; 51]))).unwrap_err();
        refusal.message().to_owned()
    });
    assert_eq!(
        of_member,
        "cannot add 51 B: the quota of bucket project (150 B) has room for 50 B; the bucket holds 100 B of current \
         files"
    );
    assert!(of_grantee.starts_with("cannot add 51 B: the quota of bucket project has room for 50 B; it counts"));
}

#[test]
fn members_use_the_bucket_without_their_own_quota() {
    let mut group = with_project();
    ok(group.set_quota(0));
    group.put("ada", "/project/data");
    assert_eq!(rights(&group, "ada", "/project/data"), Rights::OF_MEMBERS);
    assert_eq!(listed(&group, "ada"), ["ada Some(0)", "project Some(100)"]);
    assert_eq!(listed(&group, "bob"), ["bob Some(0)"]);
    let key = group.create_key("ada", "/project", Rights::LIST).unwrap();
    assert_eq!(listed(&group, &key), ["project None"]);
    assert_eq!(group.stat("/project").unwrap().owner, LAB);

    ok(group.delete("ada", "/project/data", false));
    ok(group.restore("ada", group.newest_trash(), "", ""));
    ok(group.configure_bucket("root", "project", only!(quota_bytes: Some(150_u64))));
    assert_eq!(group.try_put("ada", "/project/more", 100), "E_QUOTA");
    assert_eq!(group.user("ada").entries, 0);
    assert_eq!(totals::installation(&group.tables).unwrap().bytes, 100);
    group.check_accounts();
}

#[test]
fn only_administrators_give_buckets_to_existing_groups() {
    let mut group = with_project();
    assert_eq!(create_for(&mut group, "ada", "second", LAB), "E_DENIED");
    assert_eq!(create_for(&mut group, "ada", "second", "group:none"), "E_DENIED");
    assert_eq!(group.configure_bucket("ada", "ada", only!(owner: LAB)), "E_DENIED");
    for missing in ["group:none", "group:", "group:ada"] {
        assert_eq!(create_for(&mut group, "root", "second", missing), "E_GROUP_NOT_FOUND");
        assert_eq!(group.configure_bucket("root", "ada", only!(owner: missing)), "E_GROUP_NOT_FOUND");
    }
}

#[test]
fn group_name_without_its_prefix_is_refused_with_the_spelling() {
    let mut group = with_project();
    let bucket = log::CreateBucket { name: "second".into(), owner: "lab".into(), quota_bytes: None };
    let creation = Command::ChangeAccess(log::ChangeAccess {
        caller: Some(group.caller("root")),
        wall_millis: 7,
        change: Some(Change::CreateBucket(bucket)),
    });
    let refusal = group.run(creation).unwrap_err();
    assert_eq!(refusal.code(), "E_USER_NOT_FOUND");
    assert_eq!(refusal.hint_text(), "for the group of that name, write group:lab");
    assert_eq!(create_for(&mut group, "bob", "second", "lab"), "E_DENIED");
}

#[test]
fn leaving_the_group_ends_keys_and_open_uploads() {
    let mut group = with_project();
    let key = group.create_key("ada", "/project", Rights::OF_MEMBERS).unwrap();
    let upload = group.open("ada", "/project/late");
    group.check_accounts();
    ok(group.set_member("lab", "ada", false));
    assert_eq!(rights(&group, &key, "/project"), Rights::NONE);
    assert_eq!(group.publish(upload, 100), "E_NOT_FOUND");
    assert_eq!(listed(&group, "ada"), ["ada Some(0)"]);
    group.check_accounts();
}

#[test]
fn transfer_moves_the_totals_and_leaves_the_former_owner_nothing() {
    let mut group = with_project();
    group.put("bob", "/bob/data");
    let upload = group.open("bob", "/bob/late");
    ok(group.configure_bucket("root", "bob", only!(owner: LAB)));
    assert_eq!(group.user("bob").used_bytes, 0);
    assert_eq!(rights(&group, "bob", "/bob/data"), Rights::NONE);
    assert_eq!(group.publish(upload, 100), "E_NOT_FOUND");
    group.check_accounts();

    let deletion = Command::ChangeAccess(log::ChangeAccess {
        caller: Some(group.caller("root")),
        wall_millis: 7,
        change: Some(Change::DeleteGroup("lab".into())),
    });
    let refusal = group.run(deletion.clone()).unwrap_err();
    assert_eq!(refusal.code(), "E_GROUP_OWNS_BUCKETS");
    assert_eq!(refusal.message(), "group 'lab' still owns these buckets: bob, project");
    for name in ["bob", "project"] {
        ok(group.configure_bucket("root", name, only!(owner: "bob")));
    }
    ok(group.code(deletion));
    assert_eq!(group.user("bob").used_bytes, 100);
    assert_eq!(group.count("users"), 3);
    group.check_accounts();
}

#[test]
fn member_with_manage_shares_configures_and_deletes_the_bucket() {
    let mut group = with_project();
    let deletion = || Change::DeleteBucket("project".into());
    assert_eq!(group.grant("ada", "/project", "bob", Rights::READ), "E_DENIED");
    assert_eq!(group.configure_bucket("ada", "project", only!(trash_strict: true)), "E_DENIED");
    assert_eq!(group.change("ada", deletion()), "E_DENIED");

    ok(group.grant("root", "/project", "ada", Rights::MANAGE));
    ok(group.grant("ada", "/project", "bob", Rights::MANAGE));
    ok(group.configure_bucket("ada", "project", only!(trash_strict: true)));
    assert_eq!(group.configure_bucket("ada", "project", only!(quota_bytes: Some(1_u64))), "E_DENIED");
    assert_eq!(group.change("bob", deletion()), "E_BUCKET_NOT_FOUND");
    ok(group.change("ada", deletion()));
}

#[test]
fn account_of_a_group_is_no_user() {
    let mut group = with_project();
    assert!(user::by_name(&group.tables, LAB).unwrap().is_none());
    assert_eq!(user::after(&group.tables, "", 10).unwrap().len(), 3);
    let stats = totals::usage_stats(&group.tables).unwrap();
    assert_eq!(stats.users, 3);
    assert_eq!(stats.largest.len(), 3);
    assert_eq!(group.grant("ada", "/ada", LAB, Rights::READ), "E_USER_NOT_FOUND");
    assert_eq!(group.set_member("lab", LAB, true), "E_USER_NOT_FOUND");
    assert_eq!(group.change("root", Change::RemoveUser(LAB.into())), "E_USER_NOT_FOUND");

    group.tables.execute_batch("UPDATE users SET enabled = 1").unwrap();
    let token = log::Caller { user_id: group.bucket("project").owner.get(), token_generation: 0, login_id: 1 };
    assert!(user::caller(&group.tables, Some(token)).is_err());
}

#[test]
fn group_of_the_previous_release_owns_buckets_after_the_upgrade() {
    let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    ok(group.change("root", Change::CreateGroup("lab".into())));
    assert_eq!(create_for(&mut group, "root", "project", LAB), "E_USER_NOT_FOUND");
    group.migrate(levels::LATEST);
    ok(create_for(&mut group, "root", "project", LAB));
}
