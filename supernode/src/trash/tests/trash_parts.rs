//! Tests listing, restoring and purging individual files and subdirectories of a deleted directory.

use common::path::RemotePath;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;

use crate::files::tests::directories::all_files;
use crate::machine::fixture::{KEEP_MILLIS, TestGroup};
use crate::trash::read::{Listing, children, list};

const FILES: [&str; 5] = ["/ada/t/1", "/ada/t/u/2", "/ada/t/u/3", "/ada/t/u/v/4", "/ada/t/w/5"];

/// A group whose trash item 1 is the directory `/ada/t` with [`FILES`].
fn with_deleted_tree() -> TestGroup {
    let mut group = TestGroup::new();
    for path in FILES {
        group.put("ada", path);
    }
    assert_eq!(group.delete("ada", "/ada/t", true), "ok");
    group
}

fn purge(group: &mut TestGroup, path: &str) -> u64 {
    let caller = Some(group.caller("ada"));
    let command = log::EmptyTrash { caller, path: path.to_owned(), trash_ids: vec![1], parts: true };
    group.run(Command::EmptyTrash(command)).unwrap();
    group.expire(10).0
}

#[test]
fn parts_are_restored_and_the_rest_is_merged_later() {
    let mut group = with_deleted_tree();
    assert_eq!(group.restore("ada", 1, "/ada/t/u/2", ""), "ok");
    assert_eq!(group.restore("ada", 1, "/ada/t/w", "/ada/other"), "ok");
    assert_eq!(all_files(&group), ["/ada/other/5", "/ada/t/u/2"]);
    for missing in ["/ada/t/u/2", "/ada/t/1/x", "/ada/t", "/ada/x/1", "/bob/t/1"] {
        assert_eq!(group.restore("ada", 1, missing, ""), "E_NOT_FOUND", "{missing}");
    }
    group.check_accounts();

    group.put("ada", "/ada/t/new");
    assert_eq!(group.restore("ada", 1, "", ""), "ok");
    assert_eq!(
        all_files(&group),
        ["/ada/other/5", "/ada/t/1", "/ada/t/new", "/ada/t/u/2", "/ada/t/u/3", "/ada/t/u/v/4"]
    );
    assert_eq!(group.count("trash"), 0);
    group.check_accounts();
}

#[test]
fn a_restored_part_outlives_the_rest() {
    let mut group = with_deleted_tree();
    assert_eq!(group.restore("ada", 1, "/ada/t/u/v/4", ""), "ok");
    group.now += KEEP_MILLIS;
    assert_eq!(group.restore("ada", 1, "/ada/t/1", ""), "E_NOT_FOUND");
    assert_eq!(group.expire(2).0, 4);
    assert_eq!(all_files(&group), ["/ada/t/u/v/4"]);
    assert_eq!(group.count("recreated_directories"), 0);
    group.check_accounts();
}

#[test]
fn a_merge_never_replaces_a_file_and_is_bounded() {
    let mut group = with_deleted_tree();
    assert_eq!(group.restore("ada", 1, "/ada/t/1", ""), "ok");
    group.put("ada", "/ada/t/u/3");
    assert_eq!(group.restore("ada", 1, "", ""), "E_EXISTS");
    assert_eq!(group.restore("ada", 1, "/ada/t/u", ""), "E_EXISTS", "the user created this directory");
    assert_eq!(all_files(&group), ["/ada/t/1", "/ada/t/u/3"]);

    assert_eq!(group.delete("ada", "/ada/t/u", true), "ok");
    for name in 0..20 {
        group.put("ada", &format!("/ada/t/new-{name}"));
    }
    assert_eq!(group.restore("ada", 1, "", ""), "E_EXISTS");
    assert_eq!(group.restore("ada", 1, "", "/ada/rest"), "ok");
    group.check_accounts();
}

#[test]
fn a_purged_part_is_released_and_the_rest_stays() {
    let mut group = with_deleted_tree();
    assert_eq!(purge(&mut group, "/ada/t/1"), 1);
    assert_eq!(purge(&mut group, "/ada/t/u"), 3);
    assert_eq!(purge(&mut group, "/ada/t/u"), 0);
    assert_eq!(group.user("ada").used_bytes, 100);
    assert_eq!(group.restore("ada", 1, "", ""), "ok");
    assert_eq!(all_files(&group), ["/ada/t/w/5"]);
    group.check_accounts();
}

#[test]
fn parts_are_listed_only_for_their_owner() {
    let group = with_deleted_tree();
    let now = group.time();
    let path: RemotePath = "/ada/t/u".parse().unwrap();
    let listed = |parts| {
        let asked = Listing { path: &path, before: 100, limit: 10, rows_max: 10, parts };
        let page = list(&group.tables, group.as_caller("ada"), &asked, now).unwrap();
        page.items.into_iter().map(|listed| listed.part.unwrap()).collect::<Vec<_>>()
    };
    assert_eq!((listed(true), listed(false)), (vec!["/ada/t/u".to_owned()], vec![]));

    let below = |user: &str, path: &str, after: &str| {
        let found = children(&group.tables, group.as_caller(user), (1, &path.parse().unwrap()), (after, 2), now);
        found.ok().map(|found| found.into_iter().map(|listed| listed.part.unwrap()).collect::<Vec<_>>().join(" "))
    };
    assert_eq!(below("ada", "/ada/t", "").unwrap(), "/ada/t/1 /ada/t/u");
    assert_eq!(below("ada", "/ada/t", "u").unwrap(), "/ada/t/w");
    assert_eq!(below("ada", "/ada/t/u", "2").unwrap(), "/ada/t/u/3 /ada/t/u/v");
    assert_eq!((below("bob", "/ada/t", ""), below("bob", "/bob/t", "")), (None, None));
}
