//! Who may set a quota, and which figures each caller learns (P9).

use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;

use super::*;
use crate::access::tests::shares::link;
use crate::machine::fixture::{only, refusal};
use crate::model::buckets::bucket;
use crate::model::buckets::update::Update;

pub(super) const MEMBER: Rights = Rights::ALL.without(Rights::MANAGE);

fn message(group: &mut TestGroup, user: &str, path: &str, size: usize) -> String {
    let refusal = group.run(Command::PutFile(group.put_command(user, path, &vec![1; size]))).unwrap_err();
    assert!(refusal.code() == "E_QUOTA" && !refusal.hint_text().is_empty(), "{refusal:?}");
    refusal.message().split(';').next().unwrap().to_owned()
}

pub(super) fn upload_link(group: &mut TestGroup, path: &str) -> String {
    let share = log::CreateShare { upload: true, ..link(1, path) };
    let name = format!("ada:{}", share.key_id);
    ok(group.change("ada", Change::CreateShare(share)));
    name
}

fn paths(group: &TestGroup, user: &str, path: &str) -> Vec<String> {
    group.path_quotas(user, path).into_iter().map(|quota| quota.path).collect()
}

#[test]
fn directory_needs_manage_on_its_parent_and_a_bucket_an_administrator() {
    let mut group = with_project();
    ok(group.make_directory("ada", "/ada/p/sub"));
    assert_eq!(group.set_path_quota("bob", "/ada/p", None, None), "E_NOT_FOUND");
    group.grant("ada", "/ada/p", "bob", Rights::ALL);
    for (user, path, expected) in [
        ("bob", "/ada/p", "E_DENIED"),
        ("bob", "/ada/p/sub", "ok"),
        ("ada", "/ada/p/f", "E_NOT_A_DIRECTORY"),
        ("ada", "/ada/missing", "E_NOT_FOUND"),
        ("ada", "/ada", "E_DENIED"),
        ("root", "/", "E_PATH"),
        ("root", "/missing", "E_BUCKET_NOT_FOUND"),
        ("root", "/ada", "ok"),
    ] {
        assert_eq!(group.set_path_quota(user, path, Some(500), Some(2)), expected, "{user} at {path}");
    }
    assert_eq!(group.set_path_quota("ada", "/ada/p", Some(u64::MAX), None), "E_NUMBER");
    let record = group.audit().filter(|it| it.action == "quota.set" && !it.denied).last().unwrap();
    assert_eq!((record.path.as_str(), record.detail.as_str()), ("/ada", "quota=500 files=2"));
    assert_eq!(group.byte_quotas(), ["/ada 60/500", "/ada/p 60/100", "/ada/p/sub 0/500"]);
    ok(group.try_put("ada", "/ada/second", 1));
    assert_eq!(
        message(&mut group, "ada", "/ada/third", 1),
        "cannot add 1 file: the quota of bucket ada (2 files) has room for 0 files"
    );
}

#[test]
fn number_of_quotas_in_a_bucket_is_limited() {
    let mut group = TestGroup::new();
    let codes = Vec::from_iter((0..9).map(|index| {
        ok(group.make_directory("ada", &format!("/ada/{index}")));
        group.set_path_quota("ada", &format!("/ada/{index}"), Some(1), None)
    }));
    assert_eq!(codes[7..], ["ok", "E_ACCESS_LIMIT"]);
    ok(group.set_path_quota("ada", "/ada/0", Some(2), None));
}

#[test]
fn refusal_has_the_limit_only_for_a_writer_who_may_list_all_that_it_counts() {
    let mut group = with_project();
    group.grant("ada", "/ada/p/bob", "bob", MEMBER);
    let key = group.create_key("ada", "/ada/p", MEMBER).unwrap();
    let sender = upload_link(&mut group, "/ada/p");
    let of_each = |group: &mut TestGroup, size: usize| {
        ["ada", key.as_str(), "bob", sender.as_str()].map(|user| message(group, user, "/ada/p/bob/x", size))
    };
    let full = "cannot add 41 B: the quota of directory /ada/p (100 B) has room for 40 B";
    let room = "cannot add 41 B: the quota of directory /ada/p has room for 40 B";
    assert_eq!(of_each(&mut group, 41), [full, full, room, "the file does not fit"]);

    group.set_bucket(only!(quota_bytes: Some(90)));
    let full = "cannot add 41 B: the quota of bucket ada (90 B) has room for 30 B";
    let room = "cannot add 41 B: the quota of bucket ada has room for 30 B";
    assert_eq!(of_each(&mut group, 41), [full, room, room, "the file does not fit"]);

    ok(group.set_quota(80));
    let full = "cannot add 41 B: the quota of the bucket's owner (80 B) has room for 20 B";
    let room = "cannot add 41 B: the quota of the bucket's owner has room for 20 B";
    assert_eq!(of_each(&mut group, 41), [full, room, room, "the file does not fit"]);
}

#[test]
fn refusal_shows_exact_sizes_if_the_rounded_ones_are_equal() {
    let mut group = with_project();
    ok(group.set_path_quota("ada", "/ada/p", Some(2108), None));
    assert_eq!(
        message(&mut group, "ada", "/ada/p/f", 2109),
        "cannot add 2049 B: the quota of directory /ada/p (2.1 KiB) has room for 2048 B"
    );
}

#[test]
fn ticket_of_a_member_or_a_link_has_neither_the_limit_nor_the_exact_room() {
    let mut group = with_project();
    group.grant("ada", "/ada/p", "bob", MEMBER);
    let sender = upload_link(&mut group, "/ada/p");
    group.set_bucket(only!(quota_bytes: Some(700_u64 << 20)));
    let limits = ["ada", "bob", sender.as_str()].map(|user| {
        let stream = log::OpenUpload { size_hint: None, ..group.open_command(user, "/ada/p/x") };
        let Ok(Reply::Upload(state)) = group.run(Command::OpenUpload(stream)) else { panic!("{user}") };
        [state.size_max.unwrap(), state.directory_size_max.unwrap()]
    });
    assert_eq!(limits, [[(700 << 20) - 60, 40], [1 << 30, 40], [1 << 30, 64 << 20]]);
}

#[test]
fn refusal_of_a_new_owner_names_her_quota() {
    let mut group = TestGroup::new();
    group.put("bob", "/bob/f");
    ok(group.set_quota(30));
    let mut update = Update::of(bucket::by_name(&group.tables, "bob").unwrap().unwrap());
    assert_eq!(
        refusal(update.set_owner(group.context(), "ada")).message(),
        "cannot add 100 B: the quota of user ada (30 B) has room for 30 B"
    );
}

#[test]
fn writer_who_may_not_see_a_file_gets_no_room_from_it() {
    let mut group = with_project();
    group.grant("ada", "/ada/p", "bob", Rights::WRITE);
    assert_eq!([41, 40].map(|size| group.try_put("bob", "/ada/p/f", size)), ["E_QUOTA", "ok"]);
}

#[test]
fn listing_has_the_quotas_above_and_below_a_path_in_pages() {
    let mut group = with_project();
    for path in ["/ada/p/a", "/ada/p/a/b", "/ada/p-2", "/ada/q", "/bob/r", "/root/s"] {
        ok(group.make_directory("root", path));
        ok(group.set_path_quota("root", path, Some(50), None));
    }
    let of_ada = ["/ada/p", "/ada/p-2", "/ada/p/a", "/ada/p/a/b", "/ada/q"];
    assert_eq!(paths(&group, "ada", "/"), of_ada);
    assert_eq!(paths(&group, "root", "/"), [&of_ada[..], &["/bob/r", "/root/s"]].concat());
    assert_eq!(paths(&group, "ada", "/ada/p/a"), ["/ada/p", "/ada/p/a", "/ada/p/a/b"]);
    assert_eq!(paths(&group, "ada", "/ada/p/f"), ["/ada/p"]);
    for (user, path) in [("ada", "/ada/missing"), ("bob", "/ada/p"), ("root", "/missing")] {
        let listed = read::list(group.context(), group.as_caller(user), &path.parse().unwrap(), "");
        assert_eq!(refusal(listed).code(), "E_NOT_FOUND", "{user} at {path}");
    }
}

#[test]
fn member_sees_only_the_room_of_quotas_above_her_paths_and_a_link_sees_none() {
    let mut group = with_project();
    group.set_bucket(only!(quota_bytes: Some(1000)));
    for path in ["/ada/p/bob", "/ada/p/inbox/hidden", "/ada/other"] {
        ok(group.make_directory("ada", path));
        ok(group.set_path_quota("ada", path, Some(50), None));
    }
    group.grant("ada", "/ada/p/bob", "bob", MEMBER);
    group.grant("ada", "/ada/p/inbox", "bob", Rights::WRITE);
    let room_alone = |path: &str, bytes| PathQuota {
        path: path.to_owned(),
        usage_hidden: true,
        room_bytes: Some(bytes),
        ..PathQuota::default()
    };
    let own = PathQuota {
        usage_hidden: false,
        limit_bytes: Some(50),
        used_bytes: Some(0),
        used_files: Some(0),
        ..room_alone("/ada/p/bob", 50)
    };
    assert_eq!(group.path_quotas("bob", "/"), [room_alone("/ada", 940), room_alone("/ada/p", 40), own]);
    let sender = upload_link(&mut group, "/ada/p");
    assert!(group.path_quotas(&sender, "/ada/p").is_empty());
}

#[test]
fn quota_on_a_file_is_refused_with_the_hint_to_name_a_directory() {
    let mut group = with_project();
    let command =
        log::SetPathQuota { caller: Some(group.caller("ada")), path: "/ada/p/f".to_owned(), ..Default::default() };
    assert_eq!(group.run(Command::SetPathQuota(command)).unwrap_err().hint_text(), "set the quota on a directory");
}
