//! The changes of mounts in directories that have a quota.

mod model;

use proto::rights::Rights;

use super::*;
use crate::machine::fixture::ok;
use crate::mounts::read::space;
use crate::quotas::tests::with_project;
use crate::uploads::apply::mount_upload;

const BOB: Writer<'_> = ("bob", 3, false);

fn append(group: &mut TestGroup, path: &str, size: usize) -> String {
    let target = Some(group.target(path, group.shared_number(path)));
    let patch = wire::Patch { target, appended: vec![1; size].into(), ..Default::default() };
    group.act_in_place(SHARED, Action::Patch(patch))
}

#[test]
fn writes_of_a_mount_fit_up_to_the_limit() {
    let writes: [fn(&mut TestGroup, usize) -> String; 5] = [
        |group, size| group.write(SHARED, "/ada/p/new", CHOSEN, &vec![1; size]),
        |group, size| append(group, "/ada/p/f", size),
        |group, size| {
            let target = Some(group.target("/ada/p/new", CHOSEN));
            let opening = log::OpenUpload { size_hint: None, ..uploads::opening(group, SHARED, "/ada/p/new", target) };
            let id = group.open_with(opening).unwrap();
            group.publish(id, size as u64)
        },
        |group, size| {
            ok(group.try_put("ada", "/ada/x", size));
            group.link(SHARED, "/ada/x", "/ada/p/new")
        },
        |group, size| {
            ok(group.try_put("ada", "/ada/x", size));
            group.move_to(SHARED, "/ada/x", "/ada/p/new")
        },
    ];
    for (index, write) in writes.into_iter().enumerate() {
        assert_eq!([41, 40].map(|size| write(&mut with_project(), size)), ["E_QUOTA", "ok"], "write {index}");
    }
}

#[test]
fn growth_through_another_name_counts_for_each_name_in_the_directory() {
    let mut group = with_project();
    ok(group.try_put("ada", "/ada/x", 10));
    ok(group.link(SHARED, "/ada/x", "/ada/p/a"));
    ok(group.link(SHARED, "/ada/x", "/ada/p/b"));
    let target = Some(group.target("/ada/x", group.shared_number("/ada/x")));
    let write = wire::MountWrite { target, in_place: true, ..Default::default() };
    let place = group.place("/ada/x");
    let limits = mount_upload::size_limits(group.context(), group.as_caller("ada"), place.as_ref(), &write, 0);
    assert_eq!(limits.unwrap().quota_bytes, Some(20));
    assert_eq!([11, 10].map(|size| append(&mut group, "/ada/x", size)), ["E_QUOTA", "ok"]);

    for path in ["/ada/x", "/ada/p/a", "/ada/p/b"] {
        group.grant("ada", path, "bob", Rights::ALL);
    }
    let action = put(group.target("/ada/x", group.shared_number("/ada/x")), &[1; 21]);
    let reply = format!("{:?}", group.run(Command::ChangeFiles(group.command_in_place(BOB, vec![action]))));
    assert!(reply.contains("E_QUOTA") && !reply.contains("/ada/p"), "{reply}");
}

#[test]
fn member_can_neither_remove_nor_replace_the_limited_directory() {
    let mut group = with_project();
    group.grant("ada", "/ada/p", "bob", Rights::ALL);
    group.grant("ada", "/ada/own", "bob", Rights::ALL);
    ok(group.make_directory("bob", "/ada/own/d"));
    ok(group.unlink(BOB, "/ada/p/f", false));
    assert_eq!(group.unlink(BOB, "/ada/p", true), "E_DENIED");
    assert_eq!(group.move_to(BOB, "/ada/own/d", "/ada/p"), "E_DENIED");
    ok(group.unlink(SHARED, "/ada/p", true));
}

#[test]
fn free_space_is_the_tightest_room_above_the_directory() {
    let mut group = with_project();
    ok(group.make_directory("ada", "/ada/p/d"));
    ok(group.set_path_quota("ada", "/ada/p/d", Some(500), Some(3)));
    group.grant("ada", "/ada/p/d", "bob", Rights::ALL);
    let directory = group.inode("/ada/p/d").number;
    for user in ["ada", "bob"] {
        let request = wire::GetSpaceRequest { directory, ..Default::default() };
        let space = space::of_directory(group.context(), group.as_caller(user), request).unwrap().space;
        assert_eq!((space.free_bytes, space.free_entries), (40, 3), "{user}");
    }
}
