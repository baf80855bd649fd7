//! Registrations, leases and locks.

use proto::loss::v1::Holder;
use proto::objects::v1::change::Action as ObjectAction;
use proto::objects::v1::{CompleteMultipart, Write};
use proto::rights::Rights;

use super::*;
use crate::access::tests::shares::link;
use crate::mounts::read::list;

const OTHER: Writer<'_> = ("ada", 3, false);

pub(super) fn by_key(group: &mut TestGroup, key: &str, version: Option<u64>, action: ObjectAction) -> String {
    group.change_key(key, version, action).err().unwrap_or("ok".into())
}

/// [`HOLDER`] leases `/ada/up/d`, which has upload 1, multipart upload 2 with part 3, version 5 and trash item 1.
pub(super) fn leased() -> TestGroup {
    let mut group = TestGroup::new();
    group.open("ada", "/ada/up/d/open");
    by_key(&mut group, "up/d/big", None, ObjectAction::CreateMultipart(Default::default()));
    let write = Write { key: "up/d/big".into(), multipart_id: Some(2), part_number: 1, ..Default::default() };
    let part = log::OpenUpload { write: Some(write), ..group.open_command("ada", "/ada/up/d/big") };
    let part = group.open_with(part).unwrap();
    group.publish(part, 5);
    ["/ada/up/d/f", "/ada/up/d/f", "/ada/out"].into_iter().for_each(|path| _ = group.put("ada", path));
    assert_eq!(group.mount(HOLDER, Step::Begin, "/ada/up/d"), "ok");
    assert_eq!(group.mount(SHARED, Step::Begin, "/"), "ok");
    group
}

pub(super) const WRITERS: [fn(&mut TestGroup) -> String; 23] = [
    |it| it.publish(common::ids::UploadId::new(1), 5),
    |it| it.try_put("ada", "/ada/up/d/new", 1),
    |it| it.put_key("ada", "up/d/a//b", b"").err().unwrap_or("ok".into()),
    |it| it.make_directory("root", "/ada/up/d/e/f"),
    |it| it.rename("ada", "/ada/up/d/f", "/ada/f", false),
    |it| it.rename("ada", "/ada/out", "/ada/up/d/in", false),
    |it| it.rename("ada", "/ada/up", "/ada/moved", false),
    |it| it.delete("ada", "/ada/up/d/f", false),
    |it| it.delete("ada", "/ada/up/d", true),
    |it| it.delete("ada", "/ada/up", true),
    |it| it.restore("ada", 1, "", "/ada/up/d/restored"),
    |it| by_key(it, "up/d/f", None, ObjectAction::Delete(Default::default())),
    |it| by_key(it, "up/d/f", Some(5), ObjectAction::Delete(Default::default())),
    |it| by_key(it, "up/d/f", None, ObjectAction::SetTags(Default::default())),
    |it| it.copy_file("/ada/out", None, "/ada/up/d/copy").err().unwrap_or("ok".into()),
    |it| {
        let complete = CompleteMultipart { multipart_id: 2, parts: vec![3], ..Default::default() };
        by_key(it, "up/d/big", None, ObjectAction::CompleteMultipart(complete))
    },
    |it| {
        it.find(5, proto::loss::v1::Cause::Damaged);
        let directory_id = it.inode("/ada/up/d").number / 2;
        let holder = Holder { version: 5, directory_id, name: "f".into(), ..Default::default() };
        it.write_off("root", vec![holder]).err().unwrap_or("ok".into())
    },
    |it| it.write(SHARED, "/ada/up/d/new", CHOSEN, b""),
    |it| it.mkdir(SHARED, "/ada/up/d/new", CHOSEN),
    |it| it.unlink(SHARED, "/ada/up/d/f", false),
    |it| it.set_attributes(SHARED, "/ada/up/d", &[("a", "b")], &[]),
    |it| it.lock(SHARED, "/ada/up/d/f", LockMode::Shared),
    |it| it.mount(("ada", 9, true), Step::Begin, "/ada"),
];

#[test]
fn every_writer_is_refused_under_a_lease_and_ends_an_expired_one() {
    for (at, writer) in WRITERS.into_iter().enumerate() {
        assert_eq!(writer(&mut leased()), "E_LEASED", "writer {at}");
        let mut group = leased();
        group.now += LEASE_MILLIS;
        assert_eq!(writer(&mut group), "ok", "writer {at}");
        assert_eq!(group.mount(HOLDER, Step::Renew, "/ada/up/d"), "E_LEASE_LOST", "writer {at}");
        assert_eq!(group.write(HOLDER, "/ada/late", CHOSEN + 9, b""), "E_LEASE_LOST", "writer {at}");
    }
}

#[test]
fn lease_covers_only_its_tree_and_names_its_holder_to_authorized_callers() {
    let mut group = leased();
    assert_eq!(["/ada/up/d-1", "/ada/up/d0", "/ada/up/e/f"].map(|path| group.try_put("ada", path, 1)), ["ok"; 3]);
    assert_eq!(group.try_put("bob", "/ada/up/d/x", 1), "E_NOT_FOUND");
    let refusal = group.open_with(group.open_command("ada", "/ada/up/d/x")).unwrap_err();
    assert_eq!(refusal.message(), "/ada/up/d is leased by ada, whose mount 0000000000000002 is at desk:/mnt/x");
    assert!(refusal.hint_text().contains("dbfs lease break 0000000000000002"));
    assert_eq!(group.change("ada", log::change_access::Change::DeleteBucket("ada".into())), "E_LEASED");
    assert_eq!(by_key(&mut group, "", None, ObjectAction::DeleteBucket(Default::default())), "E_LEASED");
    assert_eq!(group.move_to(HOLDER, "/ada/up/d", "/ada/elsewhere"), "E_LEASED");
    let expiry = group.expiry_command("up/d/f", 5, true);
    group.run(Command::ExpireObjects(expiry.clone())).unwrap();
    assert!(group.node("/ada/up/d/f").is_some());
    assert_eq!(group.mount(HOLDER, Step::End, ""), "ok");
    group.run(Command::ExpireObjects(expiry)).unwrap();
    assert!(group.node("/ada/up/d").is_none());
}

#[test]
fn expired_lease_continues_until_a_conflicting_change_is_applied() {
    let mut group = leased();
    group.now += 2 * LEASE_MILLIS;
    group.open("ada", "/ada/up/d/only-opened");
    assert_eq!(group.delete("ada", "/ada/up/d", false), "E_NOT_EMPTY");
    assert_eq!(group.write(HOLDER, "/ada/up/d/own", CHOSEN, b""), "ok");
    assert_eq!(registration::count_live(&group.tables, group.time()).unwrap(), (0, 0));
    assert_eq!([Step::Renew, Step::Begin].map(|step| group.mount(HOLDER, step, "/ada/up/d")), ["ok"; 2]);
    assert_eq!(registration::count_live(&group.tables, group.time()).unwrap(), (1, 1));
    assert_eq!(group.try_put("ada", "/ada/up/d/x", 1), "E_LEASED");
}

#[test]
fn broken_forgotten_or_restored_lease_cannot_write() {
    let endings: [fn(&mut TestGroup); 4] = [
        |it| assert_eq!(it.change_mounts("root", Change::BreakLease(HOLDER.1)), "ok"),
        |it| assert_eq!(it.change_mounts("ada", Change::BreakLease(HOLDER.1)), "ok"),
        |it| assert_eq!(it.change_mounts("root", Change::ForgetSilentMillis(0)), "ok"),
        |it| it.restore_backup(1000),
    ];
    for end in endings {
        let mut group = leased();
        group.now += 1;
        end(&mut group);
        assert_eq!(group.write(HOLDER, "/ada/up/d/x", CHOSEN, b""), "E_LEASE_LOST");
        assert_eq!(group.try_put("ada", "/ada/up/d/x", 1), "ok");
    }
}

#[test]
fn mount_belongs_to_its_user_and_needs_a_directory() {
    let mut group = leased();
    group.grant("ada", "/ada", "bob", Rights::READ.union(Rights::WRITE));
    group.change("root", log::change_access::Change::CreateStore(crate::stores::tests::store("db", 7)));
    let (share, reader) = (link(1, "/ada"), group.create_key("ada", "/", Rights::READ).unwrap());
    let guest = format!("ada:{}", share.key_id);
    group.change("ada", log::change_access::Change::CreateShare(share));
    for (writer, step, path, expected) in [
        (("bob", 2, true), Step::End, "", "E_DENIED"),
        ((&reader, 2, true), Step::End, "", "E_DENIED"),
        ((&guest, 5, false), Step::Begin, "/ada", "E_DENIED"),
        (("bob", 5, true), Step::Begin, "/ada/up", "E_DENIED"),
        (("root", 5, true), Step::Begin, "/", "E_BUCKET"),
        (("root", 5, false), Step::Begin, "/db", "E_KV_BUCKET"),
        (("ada", 5, false), Step::Begin, "/ada/out", "E_NOT_A_DIRECTORY"),
        (("ada", u64::MAX, false), Step::Begin, "/ada", "E_NUMBER"),
        (("ada", u64::MAX, false), Step::End, "", "ok"),
        (("ada", 5, false), Step::Renew, "/ada/moved", "ok"),
        (("ada", 6, false), Step::Begin, "/ada", "ok"),
        (("ada", 7, false), Step::Begin, "/ada", "E_ACCESS_LIMIT"),
    ] {
        assert_eq!(group.mount(writer, step, path), expected, "{writer:?} {path}");
    }
    assert_eq!(group.write(("bob", 2, false), "/ada/up/d/x", CHOSEN, b""), "E_LEASED");
    assert_eq!(group.change_mounts("bob", Change::BreakLease(2)), "E_MOUNT_NOT_FOUND");
    let listed =
        |user: &str| list::mounts(&group.tables, group.as_caller(user), "", group.time()).unwrap().mounts.len();
    assert_eq!(["root", "ada", "bob", &guest].map(listed), [4, 4, 0, 0]);
    group.now += LEASE_MILLIS;
    assert_eq!((group.mount(("ada", 7, false), Step::Begin, "/ada"), group.count("mounts")), ("ok".into(), 4));
}

#[test]
fn mounts_beyond_a_page_are_on_the_next_one() {
    let mut group = TestGroup::new();
    for (id, user) in (1..).zip(["ada", "bob", "ada", "bob", "ada"]) {
        assert_eq!(group.mount((user, id, false), Step::Begin, &format!("/{user}")), "ok");
    }
    let read = |token: &str| list::mounts(&group.tables, group.as_caller("root"), token, group.time()).unwrap();
    let first = read("");
    let second = read(&first.next_page_token);
    let ids = Vec::from_iter(first.mounts.iter().chain(&second.mounts).map(|status| status.mount_id));
    assert_eq!(ids, [1, 3, 2, 4, 5]);
    assert_eq!(second.next_page_token, "");
}

#[test]
fn holder_that_lost_its_rights_cannot_renew() {
    let (mut group, bob) = (TestGroup::new(), ("bob", 1, true));
    group.grant("ada", "/ada", "bob", Rights::ALL);
    assert_eq!(group.mount(bob, Step::Begin, "/ada"), "ok");
    group.grant("ada", "/ada", "bob", Rights::LIST);
    assert_eq!(group.mount(bob, Step::Renew, "/ada"), "E_LEASE_LOST");
}

#[test]
fn takeover_of_a_lock_ends_the_epoch_of_its_mount() {
    let mut group = TestGroup::new();
    ["/ada/lock", "/ada/kept"].into_iter().for_each(|path| _ = group.put("ada", path));
    assert_eq!([SHARED, OTHER].map(|writer| group.mount(writer, Step::Begin, "/ada")), ["ok"; 2]);
    let lock = |group: &mut TestGroup, path: &str, new_epoch| {
        let number = group.inode(path).number;
        let asked = wire::SetLock { place: group.place(path), number, mode: LockMode::Shared.into(), new_epoch };
        group.outcome(SHARED, Action::SetLock(asked)).map(|it| (it.lock_epoch, it.is_new_lock)).unwrap()
    };
    let write = |group: &mut TestGroup, lock_epoch| {
        group.act(SHARED, put(Target { lock_epoch, ..group.target("/ada/other", CHOSEN) }, b"x"))
    };
    assert_eq!([lock(&mut group, "/ada/lock", 7), lock(&mut group, "/ada/kept", 8)], [(7, true); 2]);
    assert_eq!(group.mount(SHARED, Step::Renew, "/ada"), "ok");
    group.now += LEASE_MILLIS;
    assert_eq!(write(&mut group, 7), "ok", "an expired lock lasts until another mount needs it");
    assert_eq!([LockMode::Exclusive, LockMode::None].map(|mode| group.lock(OTHER, "/ada/lock", mode)), ["ok"; 2]);
    assert_eq!(group.mount(SHARED, Step::Renew, "/ada"), "ok");
    assert_eq!([lock(&mut group, "/ada/kept", 9), lock(&mut group, "/ada/lock", 10)], [(9, false), (9, true)]);
    assert_eq!([7, 9, 0].map(|epoch| write(&mut group, epoch)), ["E_LOCK_LOST", "ok", "ok"]);
}

#[test]
fn locks_exclude_other_mounts_until_they_expire() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/a/f");
    assert_eq!(group.lock(SHARED, "/ada/a/f", LockMode::Shared), "E_LEASE_LOST");
    assert_eq!([SHARED, OTHER].map(|writer| group.mount(writer, Step::Begin, "/ada")), ["ok"; 2]);
    for (writer, mode, expected) in [
        (SHARED, LockMode::Shared, "ok"),
        (OTHER, LockMode::Shared, "ok"),
        (SHARED, LockMode::Exclusive, "E_LEASED"),
        (OTHER, LockMode::None, "ok"),
        (SHARED, LockMode::Exclusive, "ok"),
        (OTHER, LockMode::Shared, "E_LEASED"),
    ] {
        assert_eq!(group.lock(writer, "/ada/a/f", mode), expected);
    }
    group.rename("ada", "/ada/a/f", "/ada/b/f", false);
    let seen = |group: &TestGroup, own| group.look_up("ada", group.place("/ada/b/f"), own).unwrap().lock();
    assert_eq!([seen(&group, SHARED.1), seen(&group, OTHER.1)], [LockMode::None, LockMode::Exclusive]);
    assert_eq!(["/ada/b", "/ada/a"].map(|path| group.mount(HOLDER, Step::Begin, path)), ["E_LEASED", "ok"]);
    group.now += LEASE_MILLIS;
    let target = Target { if_locked: true, ..group.target("/ada/b/f", group.inode("/ada/b/f").number) };
    assert_eq!((seen(&group, OTHER.1), group.act(SHARED, put(target.clone(), b"1"))), (LockMode::None, "ok".into()));
    assert_eq!(group.lock(OTHER, "/ada/b/f", LockMode::Shared), "ok");
    assert_eq!(group.mount(SHARED, Step::Renew, "/ada"), "ok");
    assert_eq!(group.act(SHARED, put(target, b"2")), "E_VERSION");
    let codes = [1, 2, 3, 4].map(|at| {
        group.put("ada", &format!("/ada/{at}"));
        group.lock(OTHER, &format!("/ada/{at}"), LockMode::Shared)
    });
    assert_eq!(codes, ["ok", "ok", "ok", "E_ACCESS_LIMIT"]);
    assert_eq!((group.mount(OTHER, Step::End, ""), group.count("locks")), ("ok".into(), 0));
}
