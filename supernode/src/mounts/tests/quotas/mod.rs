//! The changes of mounts in directories that have a quota.

mod model;
mod space;

use proto::rights::Rights;

use super::*;
use crate::machine::fixture::ok;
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
    let request = wire::LookupRequest { place: group.place("/ada/x"), size_bytes: 21, ..Default::default() };
    let limits = mount_upload::size_limits(group.context(), group.as_caller("ada"), &request, &write).unwrap();
    assert_eq!(limits.quota_bytes, Some(20));
    assert_eq!(limits.refusal, "cannot add 22 B: the quota of directory /ada/p (100 B) has room for 20 B");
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
fn acknowledged_move_passes_a_quota_only_within_the_lease() {
    let mut group = with_project();
    for path in ["/ada/x", "/ada/y"] {
        ok(group.try_put("ada", path, 41));
    }
    let move_in = |group: &mut TestGroup, writer, name: &str, is_acknowledged| {
        let from = group.place(&format!("/ada/{name}"));
        let to = group.place(&format!("/ada/p/{name}"));
        group.act(writer, Action::Rename(wire::Rename { from, to, is_acknowledged, ..Default::default() }))
    };
    assert_eq!(move_in(&mut group, SHARED, "x", true), "E_QUOTA");
    group.mount(HOLDER, Step::Begin, "/ada/p");
    assert_eq!(move_in(&mut group, HOLDER, "x", true), "E_QUOTA");
    group.mount(HOLDER, Step::End, "/ada/p");
    group.mount(HOLDER, Step::Begin, "/ada");
    assert_eq!(move_in(&mut group, HOLDER, "x", true), "ok");
    assert_eq!(move_in(&mut group, HOLDER, "y", false), "E_QUOTA");
}
