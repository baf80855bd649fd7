//! Writes and locks through one of several names.

use proto::mounts::v1::Growth;
use proto::objects::v1::ObjectLock;

use super::*;

const NAMES: [&str; 2] = ["/ada/d/f", "/ada/e/g"];

#[test]
fn write_needs_the_rights_and_the_lease_at_every_name() {
    let mut group = TestGroup::with_file(&NAMES);
    let before = NAMES.map(|it| group.node(it));
    let write = |group: &mut TestGroup| group.writes_at(NAMES[0]).map(|it| group.act_in_place(BOB, it));
    group.grant("ada", "/ada/d", "bob", Rights::ALL);
    assert_eq!(write(&mut group), ["E_DENIED"; 3]);
    let reply = group.run(Command::ChangeFiles(group.command_in_place(BOB, group.writes_at(NAMES[0]).into())));
    assert!(!format!("{reply:?}").contains("/ada/e"), "{reply:?}");
    group.grant("ada", "/ada/e", "bob", Rights::ALL);
    group.mount(HOLDER, Step::Begin, "/ada/e");
    assert_eq!(write(&mut group), ["E_LEASED"; 3]);
    assert_eq!(NAMES.map(|it| group.node(it)), before);
    group.now += 2 * LEASE_MILLIS;
    assert_eq!(write(&mut group), ["ok"; 3]);
    assert_eq!((NAMES.map(|it| group.has_all_writes(it)), group.count("mounts")), ([true; 2], 0));
}

#[test]
fn quota_and_disposal_apply_to_every_name() {
    let mut group = TestGroup::with_file(&NAMES);
    assert_eq!(group.set_quota(20), "ok");
    for (size, expected) in [(11, "E_QUOTA"), (4, "ok"), (10, "ok")] {
        let replaced = Some(wire::Disposal { discard_version: group.entry(NAMES[1]).version, is_open: false });
        let continued_version = group.entry(NAMES[1]).version;
        let target = Target { replaced, continued_version, ..group.target(NAMES[1], CHOSEN) };
        assert_eq!(group.act_in_place(SHARED, put(target, &vec![0; size])), expected);
        assert_eq!(group.count("trash WHERE path != ''"), 0);
    }
    assert_eq!(group.link(SHARED, NAMES[0], "/ada/third"), "E_QUOTA");
}

#[test]
fn growth_supersedes_the_version_at_each_name_unless_that_is_held() {
    let mut group = TestGroup::with_file(&NAMES);
    group.enable_versioning();
    group.configure(ObjectAction::SetObjectLock(ObjectLock::default()));
    let append = append_to(Target { growth: Growth::Interim.into(), ..group.target(NAMES[0], CHOSEN) });
    assert_eq!([(); 3].map(|()| group.act_in_place(SHARED, append.clone())), ["ok"; 3]);
    assert_eq!(group.count("history"), 2);
    let held = group.entry(NAMES[1]).version;
    group.change_key("e/g", None, ObjectAction::SetLegalHold(true)).unwrap();
    assert_eq!(group.act_in_place(SHARED, append), "ok");
    assert_eq!([group.count("history"), group.count(&format!("history WHERE version_id = {held}"))], [3, 1]);
}

#[test]
fn earlier_mount_sees_copies_and_its_writes_separate_a_name() {
    for [own, other] in [NAMES, [NAMES[1], NAMES[0]]] {
        let mut group = TestGroup::with_file(&NAMES);
        group.mount(SHARED, Step::Begin, "/ada");
        assert_eq!(group.inode(NAMES[0]).number, CHOSEN, "a link does not disturb an open file");
        let number = group.inode(own).number;
        for content in [b"1", b"2"] {
            let target = Target { if_digest: group.entry(own).digest, ..group.target(own, number) };
            assert_eq!(group.act(SHARED, put(target, content)), "ok");
        }
        assert_eq!(group.set_attributes(SHARED, own, &[("a", "b")], &[]), "ok");
        assert_eq!((group.inode(own).number, group.entry(other).digest), (number, digest(b"old")));
        assert_eq!(NAMES.map(|it| group.link_count(it)), [1; 2]);
    }
}

#[test]
fn lock_covers_all_names() {
    let mut group = TestGroup::with_file(&NAMES);
    let earlier = ("ada", 5, false);
    assert_eq!([SHARED, earlier].map(|it| group.mount(it, Step::Begin, "/ada")), ["ok"; 2]);
    let lock = |group: &mut TestGroup, mode| group.act_in_place(SHARED, set_lock(group.place(NAMES[0]), CHOSEN, mode));
    assert_eq!(lock(&mut group, LockMode::Exclusive), "ok");
    assert_eq!(group.lock(earlier, NAMES[1], LockMode::Shared), "E_LEASED");
    assert_eq!(group.mount(HOLDER, Step::Begin, "/ada/e"), "E_LEASED");
    assert_eq!(group.lock_path(("ada", 9), Step::Begin, NAMES[1], ""), "E_LEASED");
    assert_eq!(lock(&mut group, LockMode::None), "ok");

    assert_eq!(group.lock(earlier, NAMES[1], LockMode::Shared), "ok");
    assert_eq!(lock(&mut group, LockMode::Exclusive), "E_LEASED");
    assert_eq!(group.lock(earlier, NAMES[1], LockMode::None), "ok");
    assert_eq!(group.mount(HOLDER, Step::Begin, "/ada/e"), "ok");
    assert_eq!(lock(&mut group, LockMode::Exclusive), "E_LEASED");
    assert_eq!(group.mount(HOLDER, Step::End, "/ada/e"), "ok");
    assert_eq!(group.lock_path(("ada", 9), Step::Begin, NAMES[1], ""), "ok");
    assert_eq!(lock(&mut group, LockMode::Shared), "E_LEASED");
    assert_eq!(group.look_up("ada", group.place(NAMES[0]), SHARED.1).unwrap().lock(), LockMode::Exclusive);
}
