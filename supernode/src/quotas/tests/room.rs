//! The room at a path, and whose limit it is.

use proto::buckets::v1::{Room, RoomLimit};
use proto::names_log::v1::change_access::Change;
use proto::quota_room::Amount;
use proto::rights::Rights;

use super::access::{MEMBER, upload_link};
use super::*;
use crate::machine::fixture::{only, refusal};
use crate::model::quotas::room::in_bucket;
use crate::quotas::room::inquire;

fn room(group: &TestGroup, user: &str, path: &str) -> Room {
    let inquiry = inquire(group.context(), group.as_caller(user), &path.parse().unwrap(), Amount::default()).unwrap();
    inquiry.map(|it| it.into_reply(None)).unwrap_or_default()
}

/// The limit on bytes, as `HOLDER NAME ROOM USED/LIMIT`. Hidden figures are left out.
fn bytes(group: &TestGroup, user: &str, path: &str) -> String {
    let limit: RoomLimit = room(group, user, path).bytes.unwrap();
    assert_eq!(limit.used.is_some(), limit.limit.is_some());
    let usage = limit.used.map(|used| format!(" {used}/{}", limit.limit())).unwrap_or_default();
    format!("{:?} {} {}{usage}", limit.holder(), limit.name, limit.room)
}

#[test]
fn tightest_limit_has_its_usage_only_for_those_who_may_list_it() {
    let mut group = with_project();
    group.grant("ada", "/ada/p/bob", "bob", MEMBER);
    let of_both = |group: &TestGroup| ["ada", "bob"].map(|user| bytes(group, user, "/ada/p/bob/not/yet"));
    assert_eq!(of_both(&group), ["Directory /ada/p 40 60/100", "Directory /ada/p 40"]);
    group.set_bucket(only!(quota_bytes: Some(90)));
    assert_eq!(of_both(&group), ["Bucket ada 30 60/90", "Bucket ada 30"]);
    ok(group.set_quota(50));
    assert_eq!(of_both(&group), ["Owner ada 0 60/50", "Owner ada 0"]);
}

#[test]
fn root_has_the_callers_own_quota_or_the_room_of_her_key() {
    let mut group = with_project();
    ok(group.set_quota(500));
    let key = group.create_key("ada", "/ada/p", Rights::WRITE).unwrap();
    assert_eq!(
        ["ada", key.as_str()].map(|user| bytes(&group, user, "/")),
        ["Owner ada 440 60/500", "Directory /ada/p 40"]
    );
    assert_eq!(room(&group, "bob", "/"), Room { writable: true, ..Room::default() });
}

#[test]
fn readers_links_and_missing_buckets_get_the_same_empty_reply() {
    let mut group = with_project();
    let sender = upload_link(&mut group, "/ada/p");
    assert_eq!(room(&group, "bob", "/ada/p"), Room::default());
    group.grant("ada", "/ada/p", "bob", Rights::LIST);
    for (user, path) in [("bob", "/ada/p"), ("bob", "/missing/x"), (sender.as_str(), "/ada/p"), (sender.as_str(), "/")]
    {
        assert_eq!(room(&group, user, path), Room::default(), "{user} at {path}");
    }
}

#[test]
fn member_of_an_owning_group_has_the_room_of_the_bucket_and_not_of_her_own_quota() {
    let mut group = TestGroup::new();
    ok(group.change("root", Change::CreateGroup("lab".into())));
    ok(group.set_member("lab", "ada", true));
    let bucket = log::CreateBucket { name: "project".into(), owner: "group:lab".into(), quota_bytes: None };
    ok(group.change("root", Change::CreateBucket(bucket)));
    ok(group.set_quota(0));
    group.put("ada", "/project/data");
    assert_eq!(room(&group, "ada", "/project"), Room { writable: true, ..Room::default() });
    ok(group.set_path_quota("root", "/project", Some(150), Some(3)));
    assert_eq!(bytes(&group, "ada", "/project/new"), "Bucket project 50 100/150");
    let files = room(&group, "ada", "/project/new").files.unwrap();
    assert_eq!((files.room, files.used, files.limit), (2, Some(1), Some(3)));
}

#[test]
fn growth_beyond_the_room_gets_the_refusal_of_a_write() {
    let group = with_project();
    let add = |bytes| {
        let added = Amount { bytes, files: 1 };
        inquire(group.context(), group.as_caller("ada"), &"/ada/p/new".parse().unwrap(), added).map(drop)
    };
    add(40).unwrap();
    assert_eq!(refusal(add(41)).message(), "cannot add 41 B: the quota of directory /ada/p (100 B) has room for 40 B");
}

#[test]
fn room_in_a_bucket_is_that_of_the_roomiest_granted_path() {
    let mut group = with_project();
    let in_ada = |group: &TestGroup| {
        in_bucket(group.context(), group.as_caller("bob"), "ada").unwrap().map(|room| room.bytes.map(|it| it.left))
    };
    group.grant("ada", "/ada/docs", "bob", Rights::LIST);
    assert_eq!(in_ada(&group), None);
    group.grant("ada", "/ada/p", "bob", MEMBER);
    assert_eq!(in_ada(&group), Some(Some(40)));
    group.grant("ada", "/ada/q", "bob", MEMBER);
    assert_eq!(in_ada(&group), Some(None));
    ok(group.set_quota(500));
    assert_eq!(in_ada(&group), Some(Some(440)));
}
