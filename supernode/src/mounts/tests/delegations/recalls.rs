//! Which commands and queries recall a delegation.

use super::*;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::upgrade::old_levels;
use crate::mounts::tests::uploads::opening;

/// The position of the lock in [`WRITERS`].
const LOCK: usize = 21;

#[test]
fn every_writer_recalls_and_succeeds_after_the_return() {
    for (at, writer) in WRITERS.into_iter().enumerate().filter(|(at, _)| *at != LOCK) {
        let mut group = delegated(Read);
        let rows = |group: &TestGroup| ["files", "directories", "versions", "trash"].map(|table| group.count(table));
        let before = rows(&group);
        assert_eq!(writer(&mut group), if at == 0 { "E_REPLICATING" } else { "E_BUSY" }, "writer {at}");
        assert_eq!((rows(&group), group.allowed(DELEGATE)), (before, vec![NONE]), "writer {at}");
        group.obey_recalls(DELEGATE);
        assert_eq!(writer(&mut group), "ok", "writer {at}");
    }
}

#[test]
fn quota_recalls_the_delegations_at_above_and_below_its_directory() {
    for (path, expected) in [("/ada/up", "E_BUSY"), (ROOT, "E_BUSY"), ("/ada/up/d/in", "E_BUSY"), ("/ada/aside", "ok")]
    {
        let mut group = mounted();
        assert_eq!(group.make_directory("ada", path), "ok");
        assert!(group.delegate(DELEGATE, ROOT, Read).is_some());
        assert_eq!(group.set_path_quota("ada", path, Some(1 << 20), None), expected, "{path}");
    }
}

#[test]
fn lifecycle_rule_recalls() {
    let mut group = delegated(Read);
    let expiry = group.expiry_command("up/d/f", 5, true);
    assert_eq!(group.code(Command::ExpireObjects(expiry)), "E_BUSY");
    assert!(group.node("/ada/up/d/f").is_some());
}

#[test]
fn scheduled_snapshot_recalls_as_a_reader_and_a_restore_as_a_writer() {
    let mut group = mounted();
    let snapshots = Some(proto::objects::v1::SnapshotSchedule { hourly: 1, ..Default::default() });
    group.set_bucket(proto::buckets::v1::BucketConfig { snapshots, ..Default::default() });
    assert_eq!(group.take_snapshot(), "ok");
    assert!(group.delegate(DELEGATE, ROOT, Create).is_some());
    let bucket_id = group.bucket("ada").id.get();
    let maintenance = log::MaintainSnapshots { bucket_id, wall_millis: 1 << 40, ..Default::default() };
    assert_eq!(group.code(Command::MaintainSnapshots(maintenance)), "E_BUSY");
    assert_eq!(group.allowed(DELEGATE), [Read]);
    assert_eq!(group.act_on_snapshot(SnapshotAction::Restore(Default::default())), "E_BUSY");
    assert_eq!((group.allowed(DELEGATE), group.count("snapshots")), (vec![NONE], 1));
}

#[test]
fn denied_and_unrelated_changes_recall_nothing() {
    let mut group = delegated(WriteBack);
    assert_eq!([group.try_put("bob", "/ada/up/d/x", 1), group.delete("bob", "/ada/up", true)], ["E_NOT_FOUND"; 2]);
    assert_eq!(["/ada/up/d-1", "/ada/up/d0", "/ada/up/e/f"].map(|path| group.try_put("ada", path, 1)), ["ok"; 3]);
    assert_eq!(group.allowed(DELEGATE), [WriteBack]);
}

fn copy_from(group: &mut TestGroup, from: &str) -> String {
    group.copy_file(from, None, "/ada/copy").err().unwrap_or("ok".into())
}

type Request = fn(&mut TestGroup) -> String;

/// Commands that change nothing in [`ROOT`], each with the highest kind that it tolerates, and its final outcome.
const READERS: [(Request, DelegationKind, &str); 8] = [
    (WRITERS[LOCK], Read, "ok"),
    (|it| it.lock_path(("ada", 9), Step::Begin, "/ada", "deep"), Read, "ok"),
    (|it| it.mkdir(SHARED, "/ada/up/d/f", CHOSEN), Create, "E_EXISTS"),
    (|it| copy_from(it, "/ada/up/d/f"), Create, "ok"),
    (|it| copy_from(it, "/ada/up/d/new"), Read, "E_NOT_FOUND"),
    (|it| it.move_to(SHARED, "/ada/up/d/new", "/ada/moved"), Read, "E_ABSENT"),
    (
        |it| it.change("ada", AccessChange::CreateShare(crate::access::tests::shares::link(1, "/ada/up/d/new"))),
        Read,
        "E_NOT_FOUND",
    ),
    (TestGroup::take_snapshot, Read, "ok"),
];

#[test]
fn command_that_depends_on_deferred_changes_lowers_the_delegation_to_reading() {
    for (at, (reader, tolerated, outcome)) in READERS.into_iter().enumerate() {
        assert_eq!(reader(&mut delegated(tolerated)), outcome, "reader {at}");
        let mut group = delegated(if tolerated == Read { Create } else { WriteBack });
        assert_eq!(reader(&mut group), "E_BUSY", "reader {at}");
        group.obey_recalls(DELEGATE);
        assert_eq!((reader(&mut group).as_str(), group.allowed(DELEGATE)), (outcome, vec![Read]), "reader {at}");
    }
}

#[test]
fn lock_recalls_no_creation_below_the_level_of_kept_locks() {
    for (level, outcome) in [(old_levels::SAFEGUARDS, "ok"), (old_levels::KEPT_LOCKS, "E_BUSY")] {
        let mut group = TestGroup::at_level(level);
        group.put("ada", "/ada/up/d/f");
        assert_eq!([SHARED, DELEGATE].map(|writer| group.mount(writer, Step::Begin, "/ada")), ["ok"; 2]);
        assert!(group.delegate(DELEGATE, ROOT, Create).is_some());
        assert_eq!(group.lock(DELEGATE, "/ada/up/d/f", LockMode::Shared), "ok");
        assert_eq!(group.lock(SHARED, "/ada/up/d/f", LockMode::Shared), outcome);
    }
}

#[test]
fn query_needs_a_recall_only_if_deferred_changes_could_alter_its_answer() {
    for kind in [Read, Create, WriteBack] {
        let mut group = delegated(kind);
        assert_eq!(group.grant("ada", "/ada/up/other", "bob", Rights::PUBLIC), "ok");
        for (path, extent, tolerated) in [
            ("/ada/up/d/f", Extent::Entry, Create),
            ("/ada/up/d/f", Extent::Locks, Read),
            ("/ada/up/d/f", Extent::Tree, Create),
            ("/ada/up/d/f", Extent::Deletion, NONE),
            ("/ada/up/d/new", Extent::Entry, Read),
            (ROOT, Extent::Entry, Create),
            (ROOT, Extent::Children, Read),
            ("/ada/up", Extent::Entry, WriteBack),
            ("/ada/up", Extent::Children, Create),
            ("/ada", Extent::Children, WriteBack),
            ("/", Extent::Tree, Read),
            ("/ada@s/up/d", Extent::Tree, WriteBack),
        ] {
            let check = |user| code(check_read(&group.tables, group.as_caller(user), &path.parse().unwrap(), extent));
            let expected = if kind > tolerated { "E_BUSY" } else { "ok" };
            assert_eq!(["ada", "bob"].map(check), [expected, "ok"], "{kind:?} {path}");
        }
    }
}

#[test]
fn recall_neither_splits_a_batch_nor_is_stored_under_its_key() {
    let mut group = delegated(Read);
    let create = |path, number| put(Target { if_absent: true, ..group.target(path, number) }, b"data");
    let batch = group.files_command(SHARED, vec![create("/ada/a", CHOSEN), create("/ada/up/d/b", CHOSEN + 1)]);
    let command = group.keyed("ada", [9; 16], Command::ChangeFiles(batch));
    assert_eq!(group.apply(command.clone()).refusal.unwrap().code, "E_BUSY");
    assert_eq!(group.node("/ada/a"), None);
    group.obey_recalls(DELEGATE);
    let reply = group.apply(command.clone());
    assert!(group.node("/ada/a").is_some() && group.node("/ada/up/d/b").is_some());
    assert!(group.delegate(DELEGATE, ROOT, Read).is_some());
    assert_eq!((group.apply(command), group.allowed(DELEGATE)), (reply, vec![Read]));
}

#[test]
fn holder_recalls_its_own_delegation_only_by_moving_the_directory() {
    let mut group = delegated(WriteBack);
    // With a second holder, the changes take the general path.
    assert_eq!(group.make_directory("ada", "/ada/other"), "ok");
    assert!(group.delegate(SHARED, "/ada/other", WriteBack).is_some());
    let target = group.target("/ada/up/d/large", CHOSEN);
    let upload = opening(&group, DELEGATE, "/ada/up/d/large", Some(target));
    let id = group.open_with(upload.clone()).unwrap();
    assert_eq!((group.open_with(upload), group.publish(id, 100).as_str()), (Ok(id), "ok"));
    for (path, number) in [("/ada/up/d/a", CHOSEN + 1), ("/ada/up/d/b", CHOSEN + 2), ("/ada/up/d/c", CHOSEN + 3)] {
        assert_eq!(group.mkdir(DELEGATE, path, number), "ok");
    }
    assert!(["/ada/up/d/b", "/ada/up/d/c"].iter().all(|path| group.delegate(DELEGATE, path, Read).is_some()));
    assert_eq!(group.move_to(DELEGATE, "/ada/up/d/a", "/ada/up/d/b"), "ok");
    assert_eq!(group.unlink(DELEGATE, "/ada/up/d/c", true), "ok");
    assert_eq!(group.unlink(DELEGATE, ROOT, true), "E_NOT_EMPTY");
    assert_eq!(group.allowed(DELEGATE), [WriteBack]);

    assert_eq!(group.mount(SHARED, Step::End, ""), "ok");
    assert_eq!(group.move_to(DELEGATE, "/ada/up", "/ada/final"), "E_BUSY");
    group.obey_recalls(DELEGATE);
    assert_eq!(group.move_to(DELEGATE, "/ada/up", "/ada/final"), "ok");
}

#[test]
fn change_at_another_name_of_a_file_recalls() {
    let mut group = mounted();
    assert_eq!(group.make_directory("ada", "/ada/e"), "ok");
    assert_eq!(group.link(SHARED, "/ada/up/d/f", "/ada/e/g"), "ok");
    let changes: [Request; 11] = [
        |it| it.act_in_place(SHARED, put(it.target("/ada/e/g", it.inode("/ada/up/d/f").number), b"new")),
        |it| it.link(SHARED, "/ada/e/g", "/ada/e/h"),
        |it| it.move_to(SHARED, "/ada/e/h", "/ada/e/i"),
        |it| it.unlink(SHARED, "/ada/e/i", false),
        |it| it.link(SHARED, "/ada/e/g", "/ada/e/h"),
        |it| it.try_put("ada", "/ada/e/h", 1),
        |it| it.link(SHARED, "/ada/e/g", "/ada/e/i"),
        |it| it.move_to(SHARED, "/ada/e/h", "/ada/e/i"),
        |it| it.delete("ada", "/ada/e", true),
        |it| it.restore("ada", it.newest_trash(), "", ""),
        |it| it.delete("ada", "/ada/e/g", false),
    ];
    for (at, change) in changes.into_iter().enumerate() {
        assert!(group.delegate(DELEGATE, ROOT, Read).is_some());
        assert_eq!(change(&mut group), "E_BUSY", "change {at}");
        group.obey_recalls(DELEGATE);
        assert_eq!(change(&mut group), "ok", "change {at}");
    }
}
