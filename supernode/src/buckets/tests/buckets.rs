//! Several buckets per user: quotas, transfers, deletion, the removal of users, and the migration.

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::rights::{self, Rights};

use crate::machine::fixture::{TestGroup, user_command};
use crate::model::levels;
use crate::model::upgrade::old_levels;

fn create(name: &str, quota_bytes: Option<u64>) -> Change {
    Change::CreateBucket(log::CreateBucket { name: name.into(), owner: String::new(), quota_bytes })
}

fn transfer(name: &str, owner: &str) -> Change {
    Change::UpdateBucket(log::UpdateBucket { name: name.into(), owner: Some(owner.into()), ..Default::default() })
}

fn delete(name: &str) -> Change {
    Change::DeleteBucket(name.into())
}

#[test]
fn a_bucket_quota_counts_all_writers_and_strict_trash() {
    let mut group = TestGroup::at_level(old_levels::BUCKET_CONFIG);
    assert_eq!(group.change("ada", create("lab", Some(150))), "ok");
    group.migrate(levels::LATEST);
    group.grant("ada", "/lab", "bob", Rights::WRITE);
    let (first, second) = (group.open("ada", "/lab/a"), group.open("bob", "/lab/b"));
    assert_eq!([group.publish(first, 100), group.publish(second, 100)], ["ok", "E_QUOTA"]);
    assert_eq!(group.try_put("ada", "/ada/elsewhere", 500), "ok");
    group.delete("ada", "/lab/a", false);
    assert_eq!(group.try_put("bob", "/lab/b", 51), "E_QUOTA");
    group.empty_trash_fully();
    assert_eq!(group.try_put("bob", "/lab/b", 150), "ok");
    group.check_accounts();
}

#[test]
fn a_bucket_is_deleted_only_when_empty_and_its_successor_inherits_nothing() {
    let mut group = TestGroup::new();
    group.change("ada", create("lab", None));
    group.grant("ada", "/lab", "bob", Rights::ALL);
    group.write_directory("/lab", 1, &[("k", &"v".repeat(3000))]);
    group.put("bob", "/lab/file");
    let late = [group.open("bob", "/lab/late"), group.open("ada", "/lab/later")];
    assert_eq!(group.change("ada", delete("lab")), "E_NOT_EMPTY");
    group.delete("ada", "/lab/file", false);
    assert_eq!(group.change("ada", delete("lab")), "E_NOT_EMPTY");
    group.empty_trash_fully();
    assert_eq!(group.change("bob", delete("lab")), "E_BUCKET_NOT_FOUND");
    assert_eq!(group.change("ada", delete("lab")), "ok");
    assert_eq!(group.publish(late[1], 100), "E_NOT_FOUND");
    assert_eq!(group.change("root", create("lab", None)), "ok");
    assert_eq!(group.publish(late[0], 100), "E_NOT_FOUND");
    group.check_accounts();
}

#[test]
fn a_transfer_moves_the_usage_of_a_migrated_bucket() {
    let mut group = TestGroup::at_level(old_levels::TRASH_PARTS);
    group.put("ada", "/ada/d/kept");
    group.put("ada", "/ada/e/deleted");
    group.delete("ada", "/ada/e", true);
    let open = [group.open("ada", "/ada/x"), group.open("root", "/ada/y")];
    assert_eq!(group.try_put("bob", "/ada/z", 1), "E_NOT_FOUND");
    group.migrate(old_levels::SHARING);
    assert_eq!(group.try_put("bob", "/ada/z", 1), "E_NOT_FOUND");
    assert_eq!(group.change("ada", transfer("ada", "bob")), "E_DENIED");
    assert_eq!(group.change("root", transfer("ada", "bob")), "ok");
    assert_eq!((group.user("ada").used_bytes, group.user("bob").used_bytes), (0, 200));
    assert_eq!(open.map(|upload| group.publish(upload, 100)), ["E_NOT_FOUND", "ok"]);
    group.empty_trash_fully();
}

#[test]
fn a_removed_user_leaves_their_files_and_none_of_their_access() {
    let mut group = TestGroup::new();
    group.change("root", Change::CreateGroup("team".into()));
    group.set_member("team", "bob", true);
    group.grant("ada", "/ada", "bob", Rights::WRITE);
    group.create_key("bob", "/", Rights::ALL).unwrap();
    group.put("bob", "/ada/file");
    let open = group.open("bob", "/ada/late");
    assert_eq!(group.change("root", Change::RemoveUser("bob".into())), "E_USER_OWNS_BUCKETS");
    assert_eq!(group.change("bob", delete("bob")), "ok");
    assert_eq!(group.change("ada", create("bob", None)), "E_BUCKET_EXISTS");
    assert_eq!(group.change("root", Change::RemoveUser("root".into())), "E_INVALID");
    assert_eq!(group.change("root", Change::RemoveUser("bob".into())), "ok");
    assert_eq!(["grants", "group_members", "access_keys"].map(|table| group.count(table)), [0; 3]);
    assert_eq!(group.publish(open, 100), "E_DENIED");
    group.run(Command::CreateUser(user_command("bob", false, false, Some(group.caller("root"))))).unwrap();
    assert_eq!(group.stat("/ada/file").unwrap().owner, "(removed)");
    assert_eq!(group.try_put("bob", "/ada/again", 1), "E_NOT_FOUND");
    group.check_accounts();
}

#[test]
fn invalid_and_excess_buckets_are_refused() {
    let mut group = TestGroup::new();
    assert_eq!(group.change("ada", create("a/b", None)), "E_BUCKET_NAME");
    assert_eq!(group.change("ada", create("huge", Some(u64::MAX))), "E_NUMBER");
    for number in 1..rights::BUCKETS_PER_USER_MAX {
        assert_eq!(group.change("ada", create(&format!("b{number}"), None)), "ok");
    }
    assert_eq!(group.change("ada", create("more", None)), "E_ACCESS_LIMIT");
    assert_eq!(group.change("root", transfer("bob", "ada")), "E_ACCESS_LIMIT");
    let mut refusal_at = |max, change| {
        let change = log::ChangeAccess { caller: Some(group.caller("ada")), wall_millis: 7, change: Some(change) };
        let body = Some(log::command::Body::ChangeAccess(change));
        group.apply(log::Command { body, buckets_per_user_max: Some(max), ..Default::default() }).refusal
    };
    assert_eq!(refusal_at(101, create("more", None)), None);
    assert!(refusal_at(50, create("most", None)).unwrap().message.contains("buckets_per_user_max is 50"));
}
