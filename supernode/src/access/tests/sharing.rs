//! Grants and access keys: revocation during uploads, information leaks, the trash, and limits (P9).

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::{self, Rights};

use crate::access::read;
use crate::machine::fixture::{TestGroup, WINDOW_MILLIS};
use crate::model::access::grant;
use crate::model::upgrade::old_levels;
use crate::model::versions::resolve::{resolve, resolve_moved};

#[test]
fn publication_and_renewal_check_the_grant_and_the_key_again() {
    let mut group = TestGroup::new();
    group.grant("ada", "/ada/in", "bob", Rights::WRITE);
    let (finished, renewed) = (group.open_command("bob", "/ada/in/done"), group.open_command("bob", "/ada/in/open"));
    let [done, open] = [&finished, &renewed].map(|opening| group.open_with(opening.clone()).unwrap());
    assert_eq!(group.publish(done, 100), "ok");
    group.grant("ada", "/ada/in", "bob", Rights::NONE);
    assert_eq!(group.code(Command::OpenUpload(renewed)), "E_NOT_FOUND");
    assert_eq!(group.publish(open, 100), "E_NOT_FOUND");
    let outcome = group.run(Command::OpenUpload(finished));
    assert!(matches!(outcome, Ok(Reply::Upload(log::UploadState { charged_to: None, .. }))), "{outcome:?}");

    let keys = [(); 2].map(|()| group.create_key("ada", "/ada/in", Rights::WRITE).unwrap());
    let [revoked, expired] = keys.each_ref().map(|key| group.open(key, "/ada/in/x"));
    assert_eq!(group.abort(&keys[0], expired).unwrap_err().code(), "E_UPLOAD_NOT_FOUND");
    let revoke = Change::RevokeKey(group.caller(&keys[0]).login_id);
    assert_eq!(group.change("bob", revoke.clone()), "E_ACCESS_KEY_NOT_FOUND");
    assert_eq!(group.change("ada", revoke), "ok");
    assert_eq!(group.publish(revoked, 100), "E_DENIED");
    group.tables.execute_batch("DELETE FROM revocations").unwrap();
    assert_eq!(group.make_directory(&keys[0], "/ada/in/d"), "E_TOKEN_REVOKED");
    group.now += WINDOW_MILLIS;
    assert_eq!(group.publish(expired, 100), "E_DENIED");
}

#[test]
fn a_write_only_user_learns_neither_versions_nor_usage() {
    let mut group = TestGroup::new();
    let user_id = group.caller("ada").user_id;
    assert_eq!(group.set_quota(777), "ok");
    let version = group.put("ada", "/ada/file").get();
    group.grant("ada", "/ada", "bob", Rights::WRITE);
    let mut open = |size, if_absent, if_version| {
        let condition = Some(log::Condition { if_absent, if_version, if_present: false });
        let opening = log::OpenUpload { condition, size_hint: Some(size), ..group.open_command("bob", "/ada/file") };
        group.run(Command::OpenUpload(opening))
    };
    assert_eq!(open(1, true, None).unwrap_err().message(), "/ada/file already exists");
    assert_eq!(open(1, false, Some(version)).unwrap_err(), open(1, false, Some(version + 1)).unwrap_err());
    // A writer learns the room. Together with the limit, it would reveal the usage.
    let refusal = open(900, false, None).unwrap_err();
    let figures = Vec::from_iter(refusal.message().split(|c: char| !c.is_ascii_digit()).filter(|it| !it.is_empty()));
    assert_eq!(figures, ["900", "677"], "{refusal:?}");
    let Ok(Reply::Upload(opened)) = open(1, false, None) else { panic!("the upload was refused") };
    assert_eq!((opened.size_max, opened.charged_to, opened.delegated), (Some(64 << 20), Some(user_id), true));
}

#[test]
fn a_version_id_does_not_reach_outside_a_grant() {
    let mut group = TestGroup::new();
    let secret = group.put("ada", "/ada/secret");
    let draft = group.put("ada", "/ada/private/report");
    group.put("ada", "/ada/private/report");
    group.rename("ada", "/ada/private", "/ada/shared", false);
    group.grant("ada", "/ada/shared", "bob", Rights::READ);
    let path = "/ada/shared/report".parse().unwrap();
    for (user, allowed) in [("ada", true), ("bob", false)] {
        let caller = group.as_caller(user);
        assert!(resolve(&group.tables, caller, &path, None, Default::default()).is_ok());
        assert_eq!(resolve(&group.tables, caller, &path, Some(draft), Default::default()).is_ok(), allowed);
        assert_eq!(resolve_moved(&group.tables, caller, &path, secret, false, Default::default()).is_ok(), allowed);
    }
}

#[test]
fn restoring_cannot_carry_files_out_of_a_forbidden_path() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/top/secret");
    group.put("ada", "/ada/top/drop/file");
    group.delete("ada", "/ada/top", true);
    group.grant("ada", "/ada/mine", "bob", Rights::ALL);
    group.grant("ada", "/ada/top/drop", "bob", Rights::LIST.union(Rights::WRITE));
    let mut restore = |part: &str, to: &str| group.restore("bob", 1, part, to);
    assert_eq!(restore("", "/ada/mine/x"), "E_NOT_FOUND");
    assert_eq!(restore("/ada/top/secret", "/ada/mine/x"), "E_NOT_FOUND");
    assert_eq!(restore("/ada/top/drop/file", "/ada/mine/x"), "E_DENIED");
    assert_eq!(restore("/ada/top/drop/file", ""), "ok");
}

#[test]
fn grant_listings_show_managed_and_held_grants_once() {
    let mut group = TestGroup::new();
    for (path, user, rights) in [
        ("/ada/a", "bob", Rights::MANAGE),
        ("/ada/a/x", "bob", Rights::MANAGE),
        ("/ada/a/x", "root", Rights::READ),
        ("/ada/ab", "root", Rights::READ),
        ("/ada/c", "bob", Rights::READ),
        ("/ada/c", "root", Rights::READ),
    ] {
        assert_eq!(group.grant("ada", path, user, rights), "ok");
    }
    for limit in [1, 2, 100] {
        let mut found: Vec<grant::Grant> = Vec::new();
        for _ in 0..6 {
            let after = found.last().map_or(("", common::ids::UserId::new(0)), |last| (&last.prefix, last.grantee));
            found.extend(
                read::list(&group.tables, group.as_caller("bob"), &"/".parse().unwrap(), after, limit).unwrap(),
            );
        }
        assert_eq!(
            found.iter().map(|grant| &grant.prefix).collect::<Vec<_>>(),
            ["/ada/a/", "/ada/a/x/", "/ada/a/x/", "/ada/c/"]
        );
    }
}

#[test]
fn grant_on_a_file_covers_only_that_file() {
    let mut group = TestGroup::at_level(old_levels::PUBLIC_READ);
    group.put("ada", "/ada/d/file");
    assert_eq!(group.grant("ada", "/ada/d/file", "bob", Rights::WRITE), "E_PATH");
    group.migrate(old_levels::FILE_GRANTS);
    assert_eq!(group.grant("ada", "/ada/d/file", "bob", Rights::WRITE), "ok");
    let codes = ["/ada/d/file", "/ada/d/file2", "/ada/d/file/x"].map(|path| group.try_put("bob", path, 1));
    assert_eq!(codes, ["ok", "E_NOT_FOUND", "E_NOT_A_DIRECTORY"]);
}

#[test]
fn bad_input_changes_nothing() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/file");
    group.change("root", Change::CreateGroup("team".into()));
    for path in ["/", "ada", "/ada/../bob", "/ada/file/x", &format!("/ada{}", "/abcdefgh".repeat(120))] {
        assert_eq!(group.grant("root", path, "bob", Rights::READ), "E_PATH", "{path}");
    }
    assert_eq!(group.grant("root", "/missing", "bob", Rights::READ), "E_NOT_FOUND");
    assert_eq!(group.grant("ada", "/ada", "team", Rights::READ), "E_USER_NOT_FOUND");
    assert_eq!(group.grant("ada", "/ada", "@bob", Rights::READ), "E_GROUP_NOT_FOUND");
    let unknown = log::ChangeGrant { path: "/ada".into(), grantee: "bob".into(), add: 33, ..Default::default() };
    assert_eq!(group.change("ada", Change::Grant(unknown)), "E_RIGHTS");
    let members = log::ChangeMembers { group: "team".into(), add: vec!["ada".into(), "zoe".into()], remove: vec![] };
    assert_eq!(group.change("root", Change::Members(members)), "E_USER_NOT_FOUND");
    assert_eq!(group.create_key("bob", "/ada", Rights::READ).unwrap_err(), "E_NOT_FOUND");
    assert_eq!(group.create_key("bob", "/bob", Rights::NONE).unwrap_err(), "E_RIGHTS");
    assert_eq!(group.change("root", Change::RevokeKey(u64::MAX)), "E_ACCESS_KEY_NOT_FOUND");
    assert_eq!(["grants", "group_members", "access_keys"].map(|table| group.count(table)), [0; 3]);
}

#[test]
fn limits_on_keys_groups_and_grants_are_enforced() {
    let mut group = TestGroup::new();
    let expected = |number, max| if number < max { "ok" } else { "E_ACCESS_LIMIT" };
    for number in 0..=rights::KEYS_PER_USER_MAX {
        let code = group.create_key("ada", "/", Rights::READ).err().unwrap_or("ok".into());
        assert_eq!(code, expected(number, rights::KEYS_PER_USER_MAX));
    }
    for number in 0..=rights::GROUPS_MAX {
        assert_eq!(
            group.change("root", Change::CreateGroup(format!("g{number}"))),
            expected(number, rights::GROUPS_MAX)
        );
    }
    for number in 0..=rights::GROUPS_PER_USER_MAX {
        assert_eq!(group.set_member(&format!("g{number}"), "bob", true), expected(number, rights::GROUPS_PER_USER_MAX));
    }
    for number in 0..=rights::GRANTS_PER_BUCKET_MAX {
        let code =
            group.grant("ada", &format!("/ada/{}", number / 1000), &format!("@g{}", number % 1000), Rights::LIST);
        assert_eq!(code, expected(number, rights::GRANTS_PER_BUCKET_MAX));
    }
    // Existing grants can still change. Of the path's many grants, only those to bob's groups apply to him.
    for (grantee, code) in [("@g999", "E_DENIED"), ("@g200", "ok")] {
        assert_eq!(group.grant("ada", "/ada/0", grantee, Rights::WRITE), "ok");
        assert_eq!(group.try_put("bob", "/ada/0/file", 1), code);
    }
    group.change("root", Change::DeleteGroup("g200".into()));
    assert_eq!(group.try_put("bob", "/ada/0/file", 1), "E_DENIED");
    assert_eq!(group.grant("ada", "/ada/0", "bob", Rights::WRITE), "ok");
    assert_eq!(group.try_put("bob", "/ada/0/file", 1), "ok");
}

#[test]
fn held_grants_are_those_in_the_buckets_of_others() {
    let mut group = TestGroup::new();
    group.change("root", Change::CreateGroup("team".into()));
    group.set_member("team", "bob", true);
    for (path, grantee) in [("/ada/y", "bob"), ("/ada/x", "@team"), ("/ada", "root"), ("/bob", "@team")] {
        assert_eq!(group.grant("root", path, grantee, Rights::ALL), "ok");
    }
    let key = group.create_key("bob", "/ada/y", Rights::LIST).unwrap();
    let held = |user: &str, after| {
        let after = (after, common::ids::UserId::new(99));
        let found = read::list_held(&group.tables, group.as_caller(user), &"/".parse().unwrap(), after, 9);
        found.unwrap().iter().map(|grant| grant.path().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(held("bob", ""), ["/ada/x", "/ada/y"]);
    assert_eq!(held("bob", "/ada/x/"), ["/ada/y"]);
    assert_eq!(held(&key, ""), ["/ada/y"]);
    assert_eq!(held("root", ""), ["/ada"]);
    assert!(held("ada", "").is_empty());
}
