//! Tests the trash period of a bucket, and purging the trash to stay within a quota.

use proto::buckets::v1::BucketConfig;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1::VersioningState;
use proto::rights::Rights;
use raft_server::row::{self, sql};

use crate::machine::fixture::{KEEP_MILLIS, TestGroup, only};
use crate::model::levels;
use crate::model::upgrade::old_levels;

pub(crate) fn with_quota(bytes: u64) -> TestGroup {
    let mut group = TestGroup::new();
    group.set_bucket(only!(quota_bytes: Some(bytes)));
    group
}

pub(crate) fn put_and_delete(group: &mut TestGroup, path: &str, size: usize) {
    assert_eq!([group.try_put("ada", path, size), group.delete("ada", path, false)], ["ok"; 2], "{path}");
}

/// The items that can be restored, oldest first.
pub(super) fn trash(group: &TestGroup) -> Vec<String> {
    let query = "SELECT path FROM trash WHERE path != '' AND due_millis > ?1 ORDER BY trash_id";
    row::all(&group.tables, query, [sql(group.time())]).unwrap()
}

fn purges(group: &TestGroup) -> Vec<String> {
    let purges = group.audit().filter(|it| it.action == "trash.purge");
    purges.map(|it| format!("{} {} {}", it.user, it.path, it.detail)).collect()
}

fn refusal(group: &mut TestGroup, user: &str, path: &str, size: usize) -> String {
    group.run(Command::PutFile(group.put_command(user, path, &vec![1; size]))).unwrap_err().to_string()
}

/// Uploads a part of 100 bytes.
fn put_part(group: &mut TestGroup) {
    let multipart = group.begin_multipart();
    group.put_part(multipart, 1, 100);
}

#[test]
fn every_kind_of_write_purges_only_the_oldest_trash_that_it_needs() {
    let mut group = with_quota(500);
    for name in ["a", "b", "c", "d", "e"] {
        put_and_delete(&mut group, &format!("/ada/{name}"), 100);
    }
    assert_eq!(group.try_put("ada", "/ada/huge", 501), "E_QUOTA");
    let opened = group.open("ada", "/ada/chunked");
    assert_eq!(trash(&group).len(), 5, "refused and unfinished writes purge nothing");
    assert_eq!(group.publish(opened, 100), "ok");
    assert_eq!(group.try_put("ada", "/ada/inline", 100), "ok");
    group.copy_file("/ada/inline", None, "/ada/copy").unwrap();
    put_part(&mut group);
    assert_eq!(trash(&group), ["/ada/e"]);
    assert_eq!(purges(&group), ["a", "b", "c", "d"].map(|name| format!("ada /ada/{name} size=100 quota=bucket")));
    assert_eq!(group.user("ada").used_bytes, 500);
    group.check_accounts();
}

#[test]
fn owner_quota_purges_only_the_written_bucket_and_never_strict_trash() {
    let mut group = TestGroup::at_level(old_levels::BUCKET_CONFIG);
    group.migrate(levels::LATEST);
    group.tables.execute("UPDATE users SET quota_bytes = 300 WHERE name = 'ada'", []).unwrap();
    assert_eq!(group.create_configured("one", BucketConfig::default()), "ok");
    assert_eq!(group.create_configured("two", only!(keep_versions: Some(1))), "ok");
    for path in ["/ada/old", "/two/x", "/one/y"] {
        put_and_delete(&mut group, path, 100);
    }
    assert_eq!([group.try_put("ada", "/ada/new", 1), group.try_put("ada", "/one/new", 101)], ["E_QUOTA"; 2]);
    assert_eq!(group.try_put("ada", "/one/new", 1), "ok");
    assert_eq!(trash(&group), ["/ada/old", "/two/x"]);
    assert_eq!(purges(&group), ["ada /one/y size=100 quota=owner"]);
    group.check_accounts();
}

#[test]
fn trash_that_no_snapshot_has_gives_way() {
    let mut group = with_quota(300);
    group.put("ada", "/ada/saved");
    group.snapshot("s");
    group.delete("ada", "/ada/saved", false);
    (0..5).for_each(|_| assert_eq!(group.try_put("ada", "/ada/object", 100), "ok"));
    assert_eq!(trash(&group), ["/ada/saved", "/ada/object"]);
    assert_eq!(group.try_put("ada", "/ada/large", 101), "E_QUOTA");
    group.check_accounts();
}

#[test]
fn purge_for_the_disks_frees_what_is_asked_from_one_bucket_unless_it_is_strict() {
    let mut group = TestGroup::new();
    group.put("bob", "/bob/other");
    group.delete("bob", "/bob/other", false);
    ["a", "b", "c"].iter().for_each(|name| put_and_delete(&mut group, &format!("/ada/{name}"), 100));
    let purge = |group: &mut TestGroup, bytes| {
        let bucket_id = group.bucket("ada").id.get();
        let purge = Some(log::PurgeForDisks { bucket_id, bytes, ..Default::default() });
        group.work(Command::ExpireTrash(log::ExpireTrash { limit: 10, purge, ..Default::default() })).bytes
    };
    assert_eq!(purge(&mut group, 101), 200);
    assert_eq!(purges(&group), ["a", "b"].map(|name| format!(" /ada/{name} size=100 limit=disks")));
    group.set_bucket(only!(trash_strict: true));
    assert_eq!(purge(&mut group, 1000), 0);
    assert_eq!(trash(&group), ["/bob/other", "/ada/c"]);
    group.check_accounts();
}

#[test]
fn trash_gives_way_to_the_limit_on_entries() {
    let mut group = TestGroup::new();
    ["a", "b"].iter().for_each(|name| put_and_delete(&mut group, &format!("/ada/{name}"), 1));
    let entries_max = group.user("ada").entries;
    let put = |group: &mut TestGroup, path| {
        group.code_within(entries_max, Command::PutFile(group.put_command("ada", path, b"x")))
    };
    assert_eq!(put(&mut group, "/ada/file"), "ok");
    assert_eq!(trash(&group), ["/ada/b"]);
    assert_eq!(group.code_within(entries_max, Command::MakeDirectory(group.directory_command("ada", "/ada/d"))), "ok");
    assert_eq!(put(&mut group, "/ada/more"), "E_TOO_MANY_ENTRIES");
    assert_eq!((trash(&group).len(), group.user("ada").entries), (0, entries_max));
}

#[test]
fn overwrite_may_use_the_space_of_a_version_that_it_can_purge() {
    for (config, code) in [
        (only!(trash_strict: false), "ok"),
        (only!(trash_strict: true, trash_millis: 0_u64), "ok"),
        (only!(versioning: VersioningState::Suspended), "ok"),
        (only!(trash_strict: true), "E_QUOTA"),
        (only!(versioning: VersioningState::Enabled), "E_QUOTA"),
    ] {
        let mut group = with_quota(150);
        group.set_bucket(config.clone());
        group.put("ada", "/ada/f");
        group.grant("ada", "/ada", "bob", Rights::WRITE);
        assert_eq!(group.try_put("bob", "/ada/f", 100), "E_QUOTA", "the size of a hidden file stays hidden");
        let stream = log::OpenUpload { size_hint: None, ..group.open_command("ada", "/ada/f") };
        let Ok(Reply::Upload(opened)) = group.run(Command::OpenUpload(stream)) else { panic!("refused") };
        assert_eq!(opened.size_max, Some(if code == "ok" { 150 } else { 50 }), "{config:?}");
        assert_eq!(group.try_put("ada", "/ada/f", 100), code, "{config:?}");
        assert_eq!(group.user("ada").used_bytes, 100);
        group.check_accounts();
    }
}

#[test]
fn large_purge_continues_in_the_background_and_cannot_be_undone_by_a_restore() {
    let mut group = with_quota(400);
    for number in 0..20 {
        group.put_small("ada", &format!("/ada/tree/{}/{number}", number % 2), &[1; 10]);
    }
    group.delete("ada", "/ada/tree", true);
    put_and_delete(&mut group, "/ada/second", 100);
    put_and_delete(&mut group, "/ada/third", 100);
    assert_eq!(group.try_put("ada", "/ada/new", 300), "ok");
    assert!(group.user("ada").used_bytes > 400, "one write does bounded work");
    assert_eq!([group.restore("ada", 3, "", ""), group.restore("ada", 2, "", "")], ["ok", "E_QUOTA"]);
    group.expire(1);
    assert_eq!((group.user("ada").used_bytes, group.count("trash_purges")), (400, 0));
    assert_eq!(purges(&group), ["ada /ada/tree size=200 quota=bucket", "ada /ada/second size=100 quota=bucket"]);
    group.check_accounts();
}

#[test]
fn new_period_extends_but_never_shortens_the_items_in_the_trash() {
    let mut group = TestGroup::new();
    put_and_delete(&mut group, "/ada/expired", 1);
    group.now += KEEP_MILLIS;
    (0..20).for_each(|number| put_and_delete(&mut group, &format!("/ada/{number}"), 1));
    group.set_bucket(only!(trash_millis: 3 * KEEP_MILLIS));
    put_and_delete(&mut group, "/ada/later", 1);
    group.put("ada", "/ada/gone");
    let (caller, path) = (Some(group.caller("ada")), "/ada/gone".to_owned());
    group.run(Command::Delete(log::Delete { caller, path, permanent: true, ..Default::default() })).unwrap();
    assert_eq!(group.expire(5).0, 2);
    group.now += 3 * KEEP_MILLIS - 1;
    assert_eq!(trash(&group).len(), 21);

    group.set_bucket(only!(trash_millis: 0_u64));
    put_and_delete(&mut group, "/ada/off", 1);
    assert_eq!((group.expire(5).0, trash(&group).len()), (1, 21));
    group.now += 1;
    assert_eq!((group.expire(5).0, group.count("trash")), (21, 0));
    group.check_accounts();
}

#[test]
fn key_with_the_default_rights_cannot_weaken_the_trash() {
    let mut group = TestGroup::new();
    let default = group.create_key("ada", "/", Rights::ALL.without(Rights::MANAGE)).unwrap();
    let managing = group.create_key("ada", "/ada", Rights::ALL).unwrap();
    for config in [only!(trash_millis: 0_u64), only!(trash_strict: false)] {
        let codes =
            [default.as_str(), &managing, "ada"].map(|user| group.configure_bucket(user, "ada", config.clone()));
        assert_eq!(codes, ["E_DENIED", "ok", "ok"]);
    }
}

#[test]
fn quota_error_names_the_holders_only_to_the_owner() {
    let mut group = TestGroup::at_level(old_levels::BUCKET_CONFIG);
    group.set_bucket(only!(quota_bytes: Some(200)));
    put_and_delete(&mut group, "/ada/deleted", 30);
    group.set_bucket(only!(versioning: VersioningState::Enabled));
    group.put_small("ada", "/ada/f", &[1; 20]);
    group.put_small("ada", "/ada/f", &[1; 10]);
    put_part(&mut group);
    assert_eq!(refusal(&mut group, "ada", "/ada/g", 41), "41 B do not fit: 40 B of the quota of 200 B are left");
    group.migrate(levels::LATEST);
    assert_eq!(
        refusal(&mut group, "ada", "/ada/g", 41),
        "cannot add 41 B: the quota of bucket ada (200 B) has room for 40 B; the bucket holds 10 B of current files, \
         20 B of earlier versions, 30 B of trash that writes cannot purge, 100 B of parts of unfinished uploads"
    );
    group.grant("ada", "/ada", "bob", Rights::WRITE);
    assert_eq!(refusal(&mut group, "bob", "/ada/g", 41).matches(char::is_numeric).collect::<String>(), "4140");
    group.check_accounts();
}
