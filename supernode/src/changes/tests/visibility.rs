//! A watcher learns nothing that a listing would hide (P9).

use proto::rights::Rights;

use super::{Watcher, fill, set_feed};
use crate::machine::fixture::TestGroup;
use crate::model::changes::subtree::ENTRIES_MAX;

/// A feed in which `bob` may list only `/ada/p/in`.
fn with_grant() -> (TestGroup, Watcher) {
    let mut group = TestGroup::new();
    Watcher::of_owner(&mut group, "ada");
    assert_eq!(group.make_directory("ada", "/ada/p/in"), "ok");
    assert_eq!(group.grant("ada", "/ada/p/in", "bob", Rights::LIST), "ok");
    let watcher = Watcher::at(&group, "bob", "/ada").unwrap();
    (group, watcher)
}

#[test]
fn grantee_sees_only_its_side_of_a_move() {
    let (mut group, mut watcher) = with_grant();
    group.put("ada", "/ada/p/inner/f");
    assert_eq!(group.rename("ada", "/ada/p/inner", "/ada/p/in/d", false), "ok");
    assert_eq!(watcher.lines(&group), ["Created /ada/p/in/d/", "Created /ada/p/in/d/f"]);
    assert_eq!(group.rename("ada", "/ada/p", "/ada/secret", false), "ok");
    let changes = watcher.changes(&group);
    let paths: Vec<_> = changes.iter().map(|change| change.path.as_str()).collect();
    assert_eq!(paths, ["/ada/p/in/d/f", "/ada/p/in/d", "/ada/p/in", "/ada/p"]);
    assert!(!format!("{changes:?}").contains("secret"));
}

#[test]
fn replies_do_not_show_whether_hidden_changes_exist() {
    let (mut group, mut watcher) = with_grant();
    assert_ne!(watcher.poll(&group).unwrap().cursor, watcher.poll(&group).unwrap().cursor);
    watcher.request.limit = 1;
    for path in ["/ada/x", "/ada/p/in/a", "/ada/y", "/ada/p/in/b", "/ada/z"] {
        group.put("ada", path);
    }
    for more in [true, false] {
        let reply = watcher.poll(&group).unwrap();
        assert_eq!((reply.events.len(), reply.more), (1, more));
    }
}

#[test]
fn rescan_reaches_only_the_watchers_whose_listing_it_changes() {
    let (mut group, mut watcher) = with_grant();
    let mut inner = Watcher::at(&group, "bob", "/ada/p/in").unwrap();
    fill(&mut group, "ada", "/ada/big", ENTRIES_MAX + 1);
    assert_eq!(group.rename("ada", "/ada/big", "/ada/p/big", false), "ok");
    assert_eq!(group.rename("ada", "/ada/p", "/ada/q", false), "ok");
    assert_eq!(watcher.lines(&group), ["Rescan /ada/p/"]);
    assert_eq!(inner.lines(&group), ["Rescan /ada/p/in/"]);
}

#[test]
fn watching_needs_the_right_to_list_at_every_poll() {
    let (mut group, mut watcher) = with_grant();
    for hidden in ["/ada/other", "/root", "/missing"] {
        assert_eq!(Watcher::at(&group, "bob", hidden).err().unwrap(), "E_NOT_FOUND");
    }
    assert_eq!(set_feed(&mut group, "bob", "ada", false), "E_DENIED");
    let key = group.create_key("ada", "/ada/k", Rights::LIST).unwrap();
    let mut by_key = Watcher::at(&group, &key, "/ada").unwrap();
    group.put("ada", "/ada/k");
    group.put("ada", "/ada/p/in/f");
    assert_eq!(by_key.lines(&group), ["Created /ada/k"]);
    assert_eq!(group.grant("ada", "/ada/p/in", "bob", Rights::WRITE), "ok");
    assert_eq!(watcher.poll(&group).unwrap_err(), "E_NOT_FOUND");
}

#[test]
fn entry_grant_shows_no_change_of_another_entry_at_its_path() {
    let mut group = TestGroup::new();
    Watcher::of_owner(&mut group, "ada");
    group.put("ada", "/ada/other/f");
    assert_eq!(group.share("ada", "/ada/other", "bob", Rights::LIST), "ok");
    let mut bob = Watcher::at(&group, "bob", "/ada").unwrap();
    group.put("ada", "/ada/hr/secret");
    assert_eq!(group.delete("ada", "/ada/hr", true), "ok");
    group.put("ada", "/ada/other/g");
    assert_eq!(group.make_directory("ada", "/ada/hr"), "ok");
    assert_eq!(group.share("ada", "/ada/hr", "bob", Rights::LIST), "ok");
    group.put("ada", "/ada/hr/open");
    assert_eq!(bob.lines(&group), ["Created /ada/other/g", "Created /ada/hr/open"]);
}
