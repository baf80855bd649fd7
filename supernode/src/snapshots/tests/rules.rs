//! Rights, locks, limits, quotas and schedules.

use proto::buckets::v1::change_snapshot_request::Action;
use proto::buckets::v1::{BucketConfig, SnapshotLock};
use proto::names_log::v1::change_access::Change;
use proto::objects::v1::Unit;
use proto::objects::v1::change::Action as ObjectAction;
use proto::rights::Rights;
use proto::snapshots::SNAPSHOTS_MAX;

use crate::machine::fixture::TestGroup;
use crate::model::names::entry::stat;
use crate::model::snapshots::visible::holder;
use crate::objects::tests::objects::change;
use crate::snapshots::read::status;

const HOUR: u64 = 3_600_000;

fn schedule(group: &mut TestGroup, user: &str, text: &str) -> String {
    group.configure_bucket(user, "ada", BucketConfig { snapshots: Some(text.parse().unwrap()), ..Default::default() })
}

fn lock(group: &mut TestGroup, user: &str, name: &str, until: u64) -> Result<(), String> {
    group.change_snapshot(user, name, Action::Lock(SnapshotLock { until_wall_millis: Some(until) })).map(drop)
}

fn names(group: &TestGroup) -> Vec<String> {
    group.snapshots().snapshots.into_iter().map(|snapshot| snapshot.name).collect()
}

fn diff(group: &TestGroup, from: &str, path: &str) -> Vec<String> {
    let all = group.differences(from, "", path);
    all.iter().map(|it| format!("{:?} {} {}", it.kind(), it.from_path, it.path).replace("  ", " ")).collect()
}

#[test]
fn only_current_rights_at_the_whole_bucket_open_a_snapshot() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/d/f");
    group.snapshot("s");
    let sees = |group: &TestGroup, user: &str| {
        let caller = group.as_caller(user).with_public(true);
        ["/ada@s/d/f", "/ada--at--s/d/f", "/ada@s"]
            .map(|path| stat(&group.tables, caller, &path.parse().unwrap()).is_ok())
    };
    assert_eq!(
        [group.grant("ada", "/ada/d", "bob", Rights::ALL), group.grant("ada", "/ada", "*", Rights::PUBLIC)],
        ["ok"; 2]
    );
    let (narrow, wide) = (
        group.create_key("ada", "/ada/d", Rights::ALL).unwrap(),
        group.create_key("ada", "/ada", Rights::READ).unwrap(),
    );
    assert_eq!([sees(&group, "bob"), sees(&group, &narrow), sees(&group, &wide)], [[false; 3], [false; 3], [true; 3]]);
    group.grant("ada", "/ada", "bob", Rights::READ);
    assert_eq!(sees(&group, "bob"), [true; 3]);
    group.grant("ada", "/ada", "bob", Rights::NONE);
    assert_eq!(sees(&group, "bob"), [false; 3]);
}

#[test]
fn nothing_changes_a_snapshot() {
    let mut group = TestGroup::new();
    group.put_small("ada", "/ada/f", b"old");
    group.snapshot("s");
    let by_key =
        proto::objects::v1::Change { bucket: "ada--at--s".into(), ..change("f", None, ObjectAction::Delete(Unit {})) };
    for code in [
        group.try_put("ada", "/ada@s/f", 1),
        group.make_directory("root", "/ada@s/d"),
        group.delete("ada", "/ada@s/f", false),
        group.rename("ada", "/ada@s/f", "/ada/g", false),
        group.rename("ada", "/ada/f", "/ada@s/g", false),
        group.grant("ada", "/ada@s", "bob", Rights::READ),
        group.create_key("ada", "/ada@s", Rights::READ).unwrap_err(),
        group.change_object("ada", by_key).unwrap_err(),
        group.begin_restore("s", "f", "/ada@s/g").unwrap_err(),
    ] {
        assert_eq!(code, "E_READ_ONLY");
    }
    assert_eq!(group.try_put("bob", "/ada@s/f", 1), "E_NOT_FOUND");
    assert_eq!((names(&group), group.count("saved_entries")), (vec!["s".to_owned()], 0));

    group.put_small("ada", "/ada/f", b"new");
    group.copy_file("/ada@s/f", None, "/ada/g").unwrap();
    assert_eq!(group.read("/ada/g", None).unwrap(), b"old");
}

#[test]
fn a_default_key_cannot_delete_and_nobody_deletes_a_locked_snapshot() {
    let mut group = TestGroup::new();
    let key = group.create_key("ada", "/", Rights::ALL.without(Rights::MANAGE)).unwrap();
    group.change_snapshot(&key, "s", Action::Create(SnapshotLock::default())).unwrap();
    for refused in [
        group.delete_snapshot(&key, "s"),
        lock(&mut group, &key, "s", HOUR),
        Err(schedule(&mut group, &key, "daily=1")),
    ] {
        assert_eq!(refused.unwrap_err(), "E_DENIED");
    }
    assert_eq!(lock(&mut group, "ada", "s", 5).unwrap_err(), "E_INVALID");
    lock(&mut group, "ada", "s", HOUR).unwrap();
    assert_eq!(
        [group.delete_snapshot("root", "s"), lock(&mut group, "root", "s", HOUR - 1)].map(Result::unwrap_err),
        ["E_LOCKED"; 2]
    );
    assert_eq!(group.change("root", Change::DeleteBucket("ada".into())), "E_NOT_EMPTY");
    assert_eq!(group.change_key("", None, ObjectAction::DeleteBucket(Unit {})).unwrap_err(), "E_NOT_EMPTY");
    group.now = HOUR;
    group.delete_snapshot("ada", "s").unwrap();
    assert_eq!(group.change("root", Change::DeleteBucket("ada".into())), "ok");
    group.maintain_snapshots();
    assert_eq!(group.count("snapshots"), 0);
}

#[test]
fn names_and_numbers_are_limited_and_users_cannot_crowd_out_the_schedule() {
    let mut group = TestGroup::new();
    let create = |group: &mut TestGroup, name: &str| {
        group.change_snapshot("ada", name, Action::Create(SnapshotLock::default())).map(drop)
    };
    assert_eq!(["Monday", "a/b", "a--b"].map(|name| create(&mut group, name).unwrap_err()), ["E_SNAPSHOT_NAME"; 3]);
    (0..3).for_each(|_| group.snapshot(""));
    assert_eq!(names(&group), ["1970-01-01-000001", "1970-01-01-000001-2", "1970-01-01-000001-3"]);
    assert_eq!(create(&mut group, "1970-01-01-000001").unwrap_err(), "E_EXISTS");
    (3..SNAPSHOTS_MAX).for_each(|number| group.snapshot(&format!("s{number}")));
    assert_eq!(create(&mut group, "more").unwrap_err(), "E_ACCESS_LIMIT");
    assert_eq!(schedule(&mut group, "ada", "daily=1"), "ok");
    group.maintain_snapshots();
    assert_eq!(names(&group).pop().unwrap(), "daily-1970-01-01-000001");
    assert_eq!(group.create_bucket("bob", "ada--at--x"), "E_BUCKET_NAME");
}

#[test]
fn a_schedule_keeps_its_counts_and_spares_locked_snapshots() {
    let mut group = TestGroup::new();
    group.snapshot("mine");
    assert_eq!(schedule(&mut group, "ada", "hourly=2,daily=1"), "ok");
    group.maintain_snapshots();
    lock(&mut group, "ada", "hourly-1970-01-01-000001", 30 * HOUR).unwrap();
    for hours in [1, 1, 2, 24] {
        group.now = hours * HOUR;
        group.maintain_snapshots();
    }
    let kept = [
        "mine",
        "hourly-1970-01-01-000001",
        "hourly-1970-01-01-020000",
        "hourly-1970-01-02-000000",
        "daily-1970-01-02-000000",
    ];
    assert_eq!(names(&group), kept);
    let overdue = |wall_millis| status(&group.tables, wall_millis).unwrap().overdue_buckets;
    assert_eq!((overdue(25 * HOUR + 60_000), overdue(25 * HOUR + 600_000)), (vec![], vec!["ada".to_owned()]));
    assert_eq!(schedule(&mut group, "ada", "off"), "ok");
    group.now = 100 * HOUR;
    group.maintain_snapshots();
    assert_eq!(names(&group), kept);
}

#[test]
fn held_space_counts_against_the_quota_and_a_restore_needs_none() {
    let mut group = TestGroup::new();
    group.set_bucket(BucketConfig { quota_bytes: Some(Some(400).into()), ..Default::default() });
    group.put("ada", "/ada/shared");
    group.snapshot("one");
    group.put("ada", "/ada/d/own");
    group.snapshot("two");
    assert_eq!(holder(&group.tables, group.as_caller("ada"), &"/ada/d".parse().unwrap()).unwrap(), "two");
    assert_eq!([group.delete("ada", "/ada/d", true), group.delete("ada", "/ada/shared", false)], ["ok"; 2]);
    // The directory is already in the trash, so this snapshot holds nothing of it.
    group.snapshot("three");
    assert_eq!(group.try_put("ada", "/ada/big", 201), "E_QUOTA");
    group.empty_trash_fully();
    let listed = group.snapshots();
    assert_eq!(
        (listed.held_bytes, listed.snapshots.iter().map(|it| it.exclusive_bytes).collect()),
        (200, vec![0, 100, 0])
    );
    assert_eq!([group.try_put("ada", "/ada/big", 201), group.try_put("ada", "/ada/big", 200)], ["E_QUOTA", "ok"]);
    assert_eq!(holder(&group.tables, group.as_caller("ada"), &"/ada/big".parse().unwrap()).unwrap(), "");

    assert_eq!(group.begin_restore("two", "d", "/ada/e").unwrap_err(), "E_QUOTA");
    assert_eq!(group.begin_restore("two", "d", "/ada/big").unwrap_err(), "E_EXISTS");
    assert!(group.begin_restore("two", "d", "").unwrap().finished);
    group.empty_trash_fully();
    assert_eq!((group.user("ada").used_bytes, group.snapshots().held_bytes), (400, 100));
}

#[test]
fn a_restore_continues_in_steps_and_spares_files_written_meanwhile() {
    let mut group = TestGroup::new();
    (0..9).for_each(|number| _ = group.put_small("ada", &format!("/ada/d/{number}"), b"old"));
    group.snapshot("s");
    assert_eq!(group.delete("ada", "/ada/d", true), "ok");
    ["/ada/x", "/ada/y"].iter().for_each(|path| _ = group.put_small("ada", path, b"junk"));
    let first = group.begin_restore("s", "", "").unwrap();
    assert!(!first.finished);
    assert_eq!(group.begin_restore("s", "", "").unwrap(), first);
    for refused in [
        group.begin_restore("s", "d", "").map(drop),
        group.delete_snapshot("ada", "s"),
        group.delete_snapshot("ada", &first.undo_snapshot),
    ] {
        assert_eq!(refused.unwrap_err(), "E_BUCKET_STATE");
    }
    group.put_small("ada", "/ada/y", b"wanted");
    group.maintain_snapshots();
    let last = group.snapshots().restore.unwrap();
    assert_eq!((last.finished, last.restored_files, last.deleted_files), (true, 9, 1));
    assert_eq!(diff(&group, "s", ""), ["Added /ada/y"]);
    assert_eq!(group.read(&format!("/ada@{}/x", first.undo_snapshot), None).unwrap(), b"junk");
}

#[test]
fn a_diff_names_moves_once_and_temporary_files_leave_no_rows() {
    let mut group = TestGroup::new();
    ["a/1", "a/2", "b/1", "b/2", "c/1"].iter().for_each(|path| _ = group.put("ada", &format!("/ada/{path}")));
    group.snapshot("s");
    group.put("ada", "/ada/tmp");
    assert_eq!(group.delete("ada", "/ada/tmp", false), "ok");
    assert_eq!(group.count("saved_entries WHERE name = 'tmp'"), 0);
    let codes = [
        group.rename("ada", "/ada/a", "/ada/z", false),
        group.rename("ada", "/ada/b/1", "/ada/n/1", false),
        group.delete("ada", "/ada/c", true),
    ];
    assert_eq!(codes, ["ok"; 3]);
    group.put("ada", "/ada/z/2");
    let moved = "Moved /ada/b/1 /ada/n/1";
    assert_eq!(
        diff(&group, "s", ""),
        ["Deleted /ada/c", "Deleted /ada/c/1", "Added /ada/n", moved, "Moved /ada/a /ada/z", "Changed /ada/z/2"]
    );
    assert_eq!(diff(&group, "s", "b"), [moved]);
}
