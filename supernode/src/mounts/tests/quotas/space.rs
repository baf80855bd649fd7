//! The figures of `df`, and the quotas that a mount learns with them (P9).

use proto::names_log::v1::change_access::Change as AccessChange;

use super::*;
use crate::access::tests::shares::link;
use crate::model::quotas::room;
use crate::model::trash::purger::Demand;
use crate::mounts::read::space;

const NOMINAL_BYTES: u64 = 1 << 50;

/// The project of 100 bytes also has the directory `d` of 10 bytes, whose limits are 500 bytes and 3 files. Only there
/// does Bob have rights.
fn with_member() -> TestGroup {
    let mut group = with_project();
    ok(group.try_put("ada", "/ada/p/d/sub/f", 10));
    ok(group.set_path_quota("ada", "/ada/p/d", Some(500), Some(3)));
    group.grant("ada", "/ada/p/d", "bob", Rights::ALL);
    group
}

fn ask(group: &TestGroup, user: &str, path: &str, request: wire::GetSpaceRequest) -> wire::Space {
    let request = wire::GetSpaceRequest { directory: group.inode(path).number, ..request };
    space::of_directory(group.context(), group.as_caller(user), request).unwrap().space
}

/// The size and the room in bytes.
fn df(group: &TestGroup, user: &str, path: &str) -> [u64; 2] {
    let space = ask(group, user, path, Default::default());
    [space.total_bytes, space.free_bytes]
}

#[test]
fn size_is_the_limit_with_the_least_room_or_else_the_own_usage_plus_the_room() {
    let group = with_member();
    for path in ["/ada/p", "/ada/p/d", "/ada/p/d/sub"] {
        assert_eq!(["ada", "bob"].map(|user| df(&group, user, path)), [[100, 30], [40, 30]], "{path}");
    }
    assert_eq!(df(&group, "ada", "/ada")[0], NOMINAL_BYTES);
    let space = ask(&group, "bob", "/ada/p/d/sub", Default::default());
    assert_eq!([space.total_entries, space.free_entries], [3, 2]);
}

#[test]
fn member_sees_the_room_in_the_bucket_above_her_directory_too() {
    let mut group = with_member();
    ok(group.set_path_quota("root", "/ada", Some(75), None));
    assert_eq!(["/ada", "/ada/p/d"].map(|path| df(&group, "bob", path)), [[15, 5]; 2]);
}

#[test]
fn reader_sees_the_limits_that_she_may_list_and_a_link_sees_none() {
    let mut group = with_member();
    let reader = group.create_key("ada", "/ada/p/d", Rights::LIST.union(Rights::READ)).unwrap();
    assert_eq!(df(&group, &reader, "/ada/p/d"), [500, 490]);

    let share = log::CreateShare { upload: true, ..link(1, "/ada/p") };
    let sender = format!("ada:{}", share.key_id);
    ok(group.change("ada", AccessChange::CreateShare(share)));
    let space = ask(&group, &sender, "/ada/p", wire::GetSpaceRequest { with_tree: true, ..Default::default() });
    assert_eq!([space.total_bytes, space.free_bytes], [NOMINAL_BYTES; 2]);
    assert_eq!(space.quotas, None);
}

#[test]
fn mount_learns_the_rooms_above_and_the_limited_directories_below() {
    let group = with_member();
    let request = wire::GetSpaceRequest { with_tree: true, omits_directory_quotas: true, ..Default::default() };
    let space = ask(&group, "ada", "/ada/p", request);
    assert!(space.free_bytes > 100);
    let quotas = space.quotas.unwrap();
    assert_eq!(quotas.limited_below, [group.inode("/ada/p/d").number]);
    assert_eq!([quotas.changes, quotas.used_bytes, quotas.used_files], [2, 70, 2]);

    let rooms = ask(&group, "bob", "/ada/p/d", request).quotas.unwrap().rooms;
    let described = Vec::from_iter(rooms.iter().map(|room| room.describe(999)));
    let expected = [
        "cannot add 999 B: the quota of directory /ada/p/d (500 B) has room for 490 B",
        "cannot add 999 files: the quota of directory /ada/p/d (3 files) has room for 2 files",
        "cannot add 999 B: the quota of directory /ada/p has room for 30 B",
    ];
    assert_eq!(described, expected);
}

#[test]
fn owner_sees_the_room_of_get_room_and_only_her_queue_leaves_the_reserved_bytes() {
    let mut group = with_project();
    // The owner's quota leaves as much as that of the project.
    ok(group.set_quota(group.user("ada").used_bytes + 40));
    group.tables.execute_batch("UPDATE users SET reserved_bytes = 15").unwrap();
    for path in ["/ada", "/ada/p"] {
        let inquiry = Demand::of_inquiry(0);
        let rooms = room::at_path(group.context(), group.as_caller("ada"), &path.parse().unwrap(), inquiry).unwrap();
        let tightest = rooms.bytes.unwrap();
        assert_eq!(df(&group, "ada", path), [tightest.limit.unwrap(), 40], "{path}");
    }
    let request = wire::GetSpaceRequest { omits_directory_quotas: true, ..Default::default() };
    assert_eq!(ask(&group, "ada", "/ada", request).free_bytes, 25);
}
