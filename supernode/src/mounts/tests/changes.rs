//! The changes of `ChangeFiles`, and the queries.

use proto::objects::v1::change::Action as ObjectAction;
use proto::objects::v1::{ObjectLock, Tags, VersioningState};
use proto::rights::Rights;

use super::*;
use crate::access::tests::shares::link;
use crate::core::room::Room;
use crate::model::names::walk::Budget;
use crate::model::upgrade::old_levels;
use crate::model::versions::version;
use crate::mounts::read::space;

fn list(group: &TestGroup, user: &str, directory: u64, after: &str) -> (Vec<String>, String) {
    let request = wire::ReadDirectoryRequest { directory, after: after.into(), ..Default::default() };
    let reply = nodes::read_directory(&group.tables, group.as_caller(user), &request, 2, Budget::rows(9)).unwrap();
    (reply.nodes.into_iter().map(|node| node.entry.unwrap().path).collect(), reply.next)
}

fn discard(group: &TestGroup, path: &str, is_open: bool) -> Option<wire::Disposal> {
    Some(wire::Disposal { discard_version: group.entry(path).version, is_open })
}

fn rewrite(group: &mut TestGroup, writer: Writer<'_>, path: &str, content: &[u8]) -> String {
    let target = Target {
        replaced: discard(group, path, false),
        continued_version: group.entry(path).version,
        ..group.target(path, group.inode(path).number)
    };
    group.act(writer, put(target, content))
}

fn remove(group: &TestGroup, path: &str, is_open: bool) -> Action {
    let disposal = discard(group, path, is_open);
    Action::Remove(wire::Remove { place: group.place(path), is_directory: false, disposal, expected: None })
}

#[test]
fn renames_and_removals_follow_posix() {
    let mut group = TestGroup::new();
    ["/ada/f", "/ada/g", "/ada/full/f", "/ada/d/f"].into_iter().for_each(|path| _ = group.put("ada", path));
    group.put_key("ada", "marked/", b"").unwrap();
    assert_eq!(
        [group.mkdir(SHARED, "/ada/empty", CHOSEN), group.mkdir(SHARED, "/ada/f", CHOSEN + 1)],
        ["ok", "E_EXISTS"]
    );
    let number = group.inode("/ada/d").number;
    for (from, to, expected) in [
        ("/ada/none", "/ada/x", "E_ABSENT"),
        ("/ada/f", "/ada/empty", "E_IS_A_DIRECTORY"),
        ("/ada/d", "/ada/f", "E_NOT_A_DIRECTORY"),
        ("/ada/d", "/ada/full", "E_NOT_EMPTY"),
        ("/ada/d", "/ada/d/in", "E_INTO_ITSELF"),
        ("/ada/f", "/bob/f", "E_OTHER_BUCKET"),
        ("/ada/d", "/top", "E_BUCKET"),
        ("/ada/f", "/ada/..", "E_PATH"),
        ("/ada/f", "/ada/g", "ok"),
        ("/ada/d", "/ada/empty", "ok"),
        ("/ada/empty", "/ada/marked", "ok"),
    ] {
        assert_eq!(group.move_to(("root", 1, false), from, to), expected, "{from} {to}");
    }
    assert_eq!(group.inode("/ada/marked").number, number);
    for (path, is_directory, expected) in [
        ("/ada/f", false, "E_ABSENT"),
        ("/ada/g", true, "E_NOT_A_DIRECTORY"),
        ("/ada/full", false, "E_IS_A_DIRECTORY"),
        ("/ada/full", true, "E_NOT_EMPTY"),
        ("/ada", true, "E_BUCKET"),
        ("/ada/full/f", false, "ok"),
        ("/ada/full", true, "ok"),
    ] {
        assert_eq!(group.unlink(SHARED, path, is_directory), expected, "{path}");
    }
    group.expire(10);
    assert_eq!(group.count("trash"), 3, "only the replaced file, and the removed one with its directory");
}

#[test]
fn number_reaches_a_moved_directory_and_reveals_no_hidden_one() {
    let mut group = TestGroup::new();
    group.mkdir(SHARED, "/ada/d", CHOSEN);
    let (target, bob) = (group.target("/ada/d/f", CHOSEN + 1), ("bob", 1, false));
    group.rename("ada", "/ada/d", "/ada/secret/d", false);
    let Err(ApplyError::Refused(hidden)) = group.look_up("bob", target.place.clone(), 0) else { panic!("visible") };
    assert_eq!(group.act(bob, put(target.clone(), b"x")), "E_NOT_FOUND");
    group.grant("ada", "/ada/secret/d", "bob", Rights::WRITE);
    assert_eq!(group.act(bob, put(target.clone(), b"x")), "ok");
    assert_eq!(group.look_up("bob", target.place.clone(), 0).unwrap().node, None);
    assert_eq!(group.unlink(bob, "/ada/secret/d/f", false), "E_DENIED");
    let records = group.audit().filter(|it| it.user == "bob");
    let records: Vec<_> = records.map(|it| format!("{} {} {}", it.action, it.path, it.denied)).collect();
    assert_eq!(records, ["upload /ada/secret/d true", "upload /ada/secret/d/f false", "delete /ada/secret/d/f true"]);
    group.delete("ada", "/ada/secret", true);
    assert!(matches!(group.look_up("ada", target.place, 0), Err(ApplyError::Refused(gone)) if gone == hidden));
}

#[test]
fn listings_are_paged_and_show_only_visible_entries() {
    let mut group = TestGroup::new();
    ["a", "b/x", "c", ""].into_iter().for_each(|key| _ = group.put_key("ada", &format!("d/{key}"), b"").unwrap());
    let number = group.inode("/ada/d").number;
    assert_eq!(list(&group, "ada", number, ""), (vec!["/ada/d/a".into(), "/ada/d/b".into()], "b".into()));
    assert_eq!(list(&group, "ada", number, "b"), (vec!["/ada/d/c".into()], String::new()));
    assert_eq!(list(&group, "bob", ROOT_NUMBER, "").0, ["/bob"]);
    group.grant("ada", "/ada/d/b", "bob", Rights::LIST);
    assert_eq!(list(&group, "bob", number, "").0, ["/ada/d/b"]);
}

#[test]
fn discarded_versions_leave_no_trash_or_history_and_free_their_quota() {
    for is_versioned in [false, true] {
        let mut group = TestGroup::new().with_versioning(is_versioned);
        group.tables.execute_batch("UPDATE users SET quota_bytes = 10").unwrap();
        group.write(SHARED, "/ada/f", CHOSEN, &[1; 8]);
        assert_eq!([9, 11].map(|size| rewrite(&mut group, SHARED, "/ada/f", &vec![2; size])), ["ok", "E_QUOTA"]);
        assert_eq!(["versions", "trash", "history", "uploads"].map(|table| group.count(table)), [1, 0, 0, 0]);
    }
}

#[test]
fn save_is_kept_although_its_mount_asks_to_discard_it() {
    for (is_versioned, table) in [(false, "trash"), (true, "history WHERE NOT marker")] {
        let mut group = TestGroup::new().with_versioning(is_versioned);
        group.write(SHARED, "/ada/f", CHOSEN, b"rewritten");
        let target = Target { replaced: discard(&group, "/ada/f", false), ..group.target("/ada/f", CHOSEN) };
        assert_eq!(group.act(SHARED, put(target, b"renamed over")), "ok");
        group.write(SHARED, "/ada/new", CHOSEN + 1, b"removed");
        let rename = wire::Rename {
            from: group.place("/ada/new"),
            to: group.place("/ada/f"),
            replaced: discard(&group, "/ada/f", false),
            ..Default::default()
        };
        assert_eq!(group.act(SHARED, Action::Rename(rename)), "ok");
        assert_eq!(group.act(SHARED, remove(&group, "/ada/f", false)), "ok");
        assert_eq!(group.count(table), 3, "{table}");
    }
}

#[test]
fn open_file_outlasts_the_trash_period() {
    let mut group = TestGroup::new();
    group.write(SHARED, "/ada/f", CHOSEN, b"open");
    assert_eq!(group.act(SHARED, remove(&group, "/ada/f", true)), "ok");
    group.empty_trash_fully();
    assert_eq!(group.count("trash"), 1);
}

#[test]
fn suspension_keeps_the_last_version_of_an_open_file() {
    let mut group = TestGroup::new().with_versioning(true);
    group.write(SHARED, "/ada/f", CHOSEN, b"1");
    group.configure(ObjectAction::SetVersioning(VersioningState::Suspended.into()));
    assert_eq!([b"2", b"3"].map(|content| rewrite(&mut group, SHARED, "/ada/f", content)), ["ok"; 2]);
    assert_eq!(["history", "trash"].map(|table| group.count(table)), [1, 0]);
}

#[test]
fn discard_is_ignored_for_foreign_and_locked_versions_and_without_the_right() {
    let (mut group, bob) = (TestGroup::new(), ("bob", 1, false));
    group.grant("ada", "/ada", "bob", Rights::READ.union(Rights::WRITE));
    group.write(bob, "/ada/f", CHOSEN, b"1");
    assert_eq!([bob, SHARED].map(|writer| rewrite(&mut group, writer, "/ada/f", b"2")), ["ok"; 2]);
    assert_eq!(group.count("trash"), 2);
    group.enable_versioning();
    group.configure(ObjectAction::SetObjectLock(ObjectLock::default()));
    assert_eq!(rewrite(&mut group, SHARED, "/ada/f", b"3"), "ok");
    assert_eq!(group.count("history"), 1);
}

#[test]
fn discarded_version_stays_in_the_trash_only_if_another_mount_may_change_it() {
    for (user, root, kept) in [("ada", "/ada", 1), ("root", "/", 1), ("ada", "/ada/other", 0), ("bob", "/", 0)] {
        let mut group = TestGroup::new();
        group.make_directory("ada", "/ada/other");
        assert_eq!(
            [group.mount(SHARED, Step::Begin, "/ada"), group.mount((user, 7, false), Step::Begin, root)],
            ["ok"; 2]
        );
        group.write(SHARED, "/ada/f", CHOSEN, b"");
        assert_eq!([b"1", b"2"].map(|content| rewrite(&mut group, SHARED, "/ada/f", content)), ["ok"; 2]);
        assert_eq!(group.lock(SHARED, "/ada/f", LockMode::Exclusive), "ok");
        assert_eq!(rewrite(&mut group, SHARED, "/ada/f", b"3"), "ok");
        assert_eq!(group.count("trash"), kept, "{user} {root}");
    }
}

#[test]
fn replacements_keep_the_mode_from_the_level_of_safeguards() {
    for (level, expected) in [(old_levels::ERASURE, None), (old_levels::SAFEGUARDS, Some("0700"))] {
        let mut group = TestGroup::at_level(level);
        group.put("ada", "/ada/d/f");
        for path in ["/ada/d", "/ada/d/f"] {
            assert_eq!(group.set_attributes(SHARED, path, &[("posix.mode", "0700")], &[]), "ok");
        }
        group.put("ada", "/ada/d/f");
        group.write_directory("/ada/d", 1, &[("a", "1")]);
        for path in ["/ada/d", "/ada/d/f"] {
            assert_eq!(group.entry(path).metadata.get("posix.mode").map(String::as_str), expected, "{path}");
        }
    }
}

#[test]
fn conflicting_version_becomes_a_copy() {
    let mut group = TestGroup::new();
    group.put_small("ada", "/ada/d/f", b"base");
    let base = group.target("/ada/d/f", group.inode("/ada/d/f").number);
    let target = |copy: &str| Target { if_digest: digest(b"base"), conflict_path: copy.into(), ..base.clone() };
    let mut is_conflict = |target, content: &[u8]| group.outcome(SHARED, put(target, content)).map(|it| it.is_conflict);
    assert_eq!(is_conflict(Target { if_locked: true, ..target("/ada/old/unlocked") }, b"x"), Ok(true));
    assert_eq!(is_conflict(target("/ada/old/c"), b"mine"), Ok(false));
    assert_eq!(is_conflict(target("/ada/old/equal"), b"mine"), Ok(true));
    assert_eq!(is_conflict(target("/ada/old/c"), b"other"), Ok(true));
    assert_eq!(is_conflict(target("/ada/old/c"), b"third"), Err("E_EXISTS".into()));
    assert_eq!(is_conflict(target(""), b"third"), Err("E_VERSION".into()));
    assert_eq!(is_conflict(Target { if_absent: true, ..base.clone() }, b"x"), Err("E_EXISTS".into()));
    assert_eq!(
        [group.read("/ada/d/f", None).unwrap(), group.read("/ada/d/c", None).unwrap()],
        [&b"mine"[..], b"other"]
    );
    group.delete("ada", "/ada/d", true);
    assert_eq!(group.act(SHARED, put(base.clone(), b"x")), "E_NOT_FOUND");
    assert_eq!(group.act(SHARED, put(target("/ada/old/c"), b"late")), "ok");
    assert_eq!(group.read("/ada/old/c", None).unwrap(), b"late");
}

#[test]
fn rewrite_keeps_tags_and_links_and_attributes_change_in_place() {
    let mut group = TestGroup::new();
    group.put_key("ada", "f", b"old").unwrap();
    let tags = vec![proto::objects::v1::Pair::new("a", "b")];
    group.change_key("f", None, ObjectAction::SetTags(Tags { tags: tags.clone() })).unwrap();
    group.change("ada", log::change_access::Change::CreateShare(link(1, "/ada/f")));
    assert_eq!(rewrite(&mut group, SHARED, "/ada/f", b"new"), "ok");
    let version = group.entry("/ada/f").version;
    assert_eq!(group.set_attributes(SHARED, "/ada/f", &[("a", "1"), ("b", "2"), ("dbfs.lost", "x")], &[]), "ok");
    assert_eq!(group.set_attributes(SHARED, "/ada/f", &[("dbfs.mine", "1")], &[]), "E_METADATA");
    assert_eq!(group.set_attributes(SHARED, "/ada/f", &[("b", "3")], &["a"]), "ok");
    assert_eq!(Vec::from_iter(group.entry("/ada/f").metadata), [("b".to_owned(), "3".to_owned())]);
    let row = version::referenced(&group.tables, common::ids::VersionId::new(version)).unwrap();
    assert_eq!((row.attributes().tags, group.count("shares")), (tags, 1));
    let again = vec![remove(&group, "/ada/f", false), put(group.target("/ada/f", CHOSEN), b"another")];
    assert!(group.run_files(group.files_command(SHARED, again)).iter().all(Result::is_ok));
    assert_eq!(group.count("shares"), 0);
}

#[test]
fn only_empty_content_is_always_inline() {
    let mut group = TestGroup::new();
    let actions = vec![put(group.target("/ada/a", CHOSEN), b"x"), put(group.target("/ada/b", CHOSEN), b"")];
    let usual = group.files_command(SHARED, actions);
    for command in [
        log::ChangeFiles { copies: 1, ..usual.clone() },
        log::ChangeFiles { inline_bytes_max: 0, ..usual.clone() },
        log::ChangeFiles { inline_file_bytes_max: 0, ..usual },
    ] {
        let codes: Vec<_> = group.run_files(command).into_iter().map(Result::err).collect();
        assert_eq!(codes, [Some("E_NOT_INLINE".to_owned()), None]);
    }
}

#[test]
fn space_shows_every_writer_the_room_but_only_the_quotas_that_she_may_see() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/d/f");
    group.grant("ada", "/ada", "bob", Rights::ALL);
    group
        .tables
        .execute_batch("UPDATE users SET quota_bytes = 500; UPDATE bucket_details SET quota_bytes = 700")
        .unwrap();
    let [all, bucket, part] = ["/", "/ada", "/ada/d"].map(|path| group.create_key("ada", path, Rights::ALL).unwrap());
    let reading = group.create_key("ada", "/ada/d", Rights::ALL.without(Rights::WRITE)).unwrap();
    let nominal = 1 << 50;
    for (user, expected) in [
        ("ada", (500, 400)),
        (&all, (500, 400)),
        (&bucket, (500, 400)),
        (&part, (500, 400)),
        ("bob", (500, 400)),
        (&reading, (nominal, nominal)),
    ] {
        let space = allowance(&group, user).space;
        assert_eq!((space.total_bytes, space.free_bytes), expected, "{user}");
    }
}

fn allowance(group: &TestGroup, user: &str) -> space::Allowance {
    let at = crate::model::apply_context::ApplyContext::new(&group.tables, group.time(), 9);
    let request = wire::GetSpaceRequest { directory: group.inode("/ada/d").number, ..Default::default() };
    space::of_directory(at, group.as_caller(user), request).unwrap()
}

#[test]
fn every_writer_sees_the_room_on_the_disks_but_only_an_administrator_exactly() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/d/f");
    let writing = group.create_key("ada", "/ada/d", Rights::ALL).unwrap();
    let reading = group.create_key("ada", "/ada/d", Rights::ALL.without(Rights::WRITE)).unwrap();
    assert_eq!(allowance(&group, &reading).redundancy, None);
    let shown = |group: &TestGroup, user| {
        let space = allowance(group, user).within(Room { now: 1030, later: 2000, reserved: 0, capacity: 4100 });
        (space.total_bytes, space.free_bytes)
    };
    assert_eq!(["root", "ada", &writing].map(|user| shown(&group, user)), [(4100, 1030), (4096, 1024), (4096, 1024)]);
    group.tables.execute_batch("UPDATE users SET quota_bytes = 5000").unwrap();
    assert_eq!(shown(&group, "ada"), (1124, 1024), "the used space stays that of the quota");
}
