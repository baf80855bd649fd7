//! A quota stays with its directory.

use proto::rights::Rights;

use super::*;
use crate::model::levels;
use crate::model::quotas::table;

#[test]
fn quota_follows_its_directory_until_that_is_released() {
    let mut group = with_project();
    ok(group.rename("ada", "/ada/p", "/ada/a/q", false));
    assert_eq!(group.byte_quotas(), ["/ada/a/q 60/100"]);
    ok(group.delete("ada", "/ada/a", true));
    assert!(group.byte_quotas().is_empty());
    ok(group.restore("ada", group.newest_trash(), "", ""));
    assert_eq!(group.byte_quotas(), ["/ada/a/q 60/100"]);
    ok(group.delete("ada", "/ada/a", true));
    group.empty_trash_fully();
    assert_eq!(group.count("directory_quotas"), 0);
}

#[test]
fn directory_with_a_quota_outlives_its_last_object_and_its_marker() {
    let mut group = with_project();
    group.put_key("ada", "p/", b"").unwrap();
    for key in ["p/f", "p/"] {
        group.delete_key(key, None);
        assert_eq!(group.byte_quotas(), ["/ada/p 0/100"], "{key}");
    }
    ok(group.delete("ada", "/ada/p", false));
    ok(group.restore("ada", group.newest_trash(), "", ""));
    assert_eq!(group.byte_quotas(), ["/ada/p 0/100"]);
}

#[test]
fn restore_of_a_part_brings_back_the_quota_of_its_parent() {
    let mut group = with_project();
    ok(group.try_put("ada", "/ada/p/g", 30));
    ok(group.delete("ada", "/ada/p", true));
    let item = group.newest_trash();
    ok(group.restore("ada", item, "/ada/p/g", ""));
    assert_eq!(group.byte_quotas(), ["/ada/p 30/100"]);
    ok(group.set_path_quota("ada", "/ada/p", Some(70), None));
    ok(group.restore("ada", item, "", ""));
    assert_eq!(group.byte_quotas(), ["/ada/p 90/70"]);
}

#[test]
fn snapshot_restores_the_quota_only_with_its_directory() {
    let mut group = with_project();
    group.snapshot("s");
    ok(group.set_path_quota("ada", "/ada/p", Some(70), None));
    let restore = |group: &mut TestGroup, to: &str| {
        group.begin_restore("s", "p", to).unwrap();
        group.maintain_snapshots();
        group.byte_quotas()
    };
    assert_eq!(restore(&mut group, ""), ["/ada/p 60/70"]);
    assert_eq!(restore(&mut group, "/ada/copy"), ["/ada/p 60/70"]);
    ok(group.delete("ada", "/ada/p", true));
    group.empty_trash_fully();
    assert_eq!(restore(&mut group, ""), ["/ada/p 60/100"]);
}

#[test]
fn member_who_may_not_write_beside_the_directory_cannot_shed_its_quota() {
    let mut group = with_project();
    group.grant("ada", "/ada/p", "bob", Rights::ALL);
    group.grant("ada", "/ada/own", "bob", Rights::ALL);
    let key = group.create_key("ada", "/ada/p", Rights::ALL).unwrap();
    assert_eq!(group.rename("bob", "/ada/p", "/ada/own/p", false), "E_DENIED");
    for member in ["bob", key.as_str()] {
        ok(group.delete(member, "/ada/p", true));
        let item = group.newest_trash();
        assert_eq!(group.byte_quotas(), ["/ada/p 0/100"]);
        assert_eq!(group.delete(member, "/ada/p", true), "E_DENIED");
        assert_eq!(group.try_put(member, "/ada/p/new", 101), "E_QUOTA");
        ok(group.restore(member, item, "", ""));
        assert_eq!(group.byte_quotas(), ["/ada/p 60/100"]);
        group.check_accounts();
    }
    group.grant("ada", "/ada", "bob", Rights::WRITE);
    ok(group.delete("bob", "/ada/p", true));
    assert!(group.byte_quotas().is_empty());
}

#[test]
fn member_restores_the_earlier_of_two_deletions_of_her_directory() {
    let mut group = with_project();
    group.grant("ada", "/ada/p", "bob", Rights::ALL);
    ok(group.delete("bob", "/ada/p", true));
    let earlier = group.newest_trash();
    ok(group.try_put("bob", "/ada/p/g", 1));
    ok(group.delete("bob", "/ada/p", true));
    ok(group.set_path_quota("ada", "/ada/p", Some(50), None));
    ok(group.restore("bob", earlier, "", ""));
    assert_eq!(group.byte_quotas(), ["/ada/p 60/50"]);
    group.check_accounts();
}

#[test]
fn metric_counts_the_live_directories_above_90_percent() {
    let mut group = with_project();
    let counts = [30, 31].map(|size| {
        ok(group.try_put("ada", "/ada/p/g", size));
        table::count_nearly_full(&group.tables).unwrap()
    });
    assert_eq!(counts, [0, 1]);
    ok(group.delete("ada", "/ada/p", true));
    assert_eq!(table::count_nearly_full(&group.tables).unwrap(), 0);
}

#[test]
fn quota_needs_the_feature_level() {
    let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    ok(group.make_directory("ada", "/ada/p"));
    assert_eq!(group.set_path_quota("ada", "/ada/p", Some(1), None), "E_FEATURE_LEVEL");
    assert!(group.byte_quotas().is_empty());
    group.migrate(levels::LATEST);
    ok(group.set_path_quota("ada", "/ada/p", Some(1), None));
}
