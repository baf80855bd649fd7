//! Tests that an entry grant shows the trash and the history of its own entry, and of no other one at that path (P9).

use common::ids::VersionId;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1 as objects;
use proto::objects::v1::ListObjectsRequest;
use proto::objects::v1::change::Action;
use raft_server::row::NUMBER_MAX;

use super::entry_grants::{EDITOR, HR, PAY, delete_key, restore_version, shared, trash};
use crate::machine::fixture::{TestGroup, ok};
use crate::objects::read::list;
use crate::objects::tests::objects::change;
use crate::trash::read::{self, Listing};

/// The ids of the trash items that bob sees at `path`.
fn items(group: &TestGroup, path: &str) -> Vec<u64> {
    let asked = Listing { path: &path.parse().unwrap(), before: NUMBER_MAX, limit: 100, rows_max: 100, parts: true };
    let page = read::list(&group.tables, group.as_caller("bob"), &asked, group.time());
    page.unwrap().items.iter().map(|listed| listed.item.id).collect()
}

fn sees_children(group: &TestGroup, item: u64) -> bool {
    read::children(&group.tables, group.as_caller("bob"), (item, &HR.parse().unwrap()), ("", 10), group.time()).is_ok()
}

/// The versions, delete markers and common prefixes that bob sees in [`HR`].
fn versions(group: &TestGroup) -> (Vec<u64>, Vec<String>) {
    let request = ListObjectsRequest {
        bucket: "ada".into(),
        prefix: "a/hr/".into(),
        delimiter: "/".into(),
        limit: 100,
        versions: true,
        ..Default::default()
    };
    let (objects, pager) = list::objects(&group.tables, group.as_caller("bob"), &request).unwrap();
    (objects.iter().map(|object| object.version.get()).collect(), pager.common_prefixes)
}

fn can_read(group: &TestGroup, version: VersionId) -> bool {
    group.resolve("bob", PAY, Some(version)).is_ok()
}

#[test]
fn holder_of_the_old_entry_sees_only_its_trash() {
    let mut group = shared(false);
    let old = trash(&mut group, HR);
    let replaced = group.put("ada", PAY);
    group.put("ada", PAY);
    let new = trash(&mut group, HR);
    for _ in 0..2 {
        for path in ["/", "/ada", HR, PAY] {
            assert_eq!(items(&group, path), [old], "{path}");
        }
        assert!(sees_children(&group, old) && !sees_children(&group, new) && !can_read(&group, replaced));
        group.put("ada", "/ada/a/hr/secret");
    }
    trash(&mut group, HR);
    ok(group.restore("bob", old, "", ""));
    assert!(items(&group, "/").is_empty() && !can_read(&group, replaced));
}

#[test]
fn holder_of_the_new_entry_cannot_use_the_old_trash() {
    for is_moved in [false, true] {
        let mut group = TestGroup::new();
        let old_version = group.put("ada", PAY);
        let file = trash(&mut group, PAY);
        group.put("ada", "/ada/a/hr/secret");
        let directory = trash(&mut group, HR);
        let first = if is_moved { "/ada/first" } else { HR };
        ok(group.make_directory("ada", first));
        ok(group.share("ada", first, "bob", EDITOR));
        ok(group.rename("ada", first, HR, false));
        let own_version = group.put("bob", PAY);
        let own = trash(&mut group, PAY);

        assert_eq!(items(&group, "/"), [own]);
        assert!(can_read(&group, own_version) && !can_read(&group, old_version) && !sees_children(&group, directory));
        assert_ne!(group.restore("bob", file, "", ""), "ok");
        assert_ne!(group.restore("bob", directory, "/ada/a/hr/secret", ""), "ok");
        let caller = Some(group.caller("bob"));
        let trash_ids = vec![file, directory, own];
        ok(group.code(Command::EmptyTrash(log::EmptyTrash { caller, path: HR.into(), trash_ids, parts: true })));
        assert_eq!(group.count("trash WHERE path != ''"), 2);
    }
}

#[test]
fn holder_of_the_old_entry_sees_only_its_history() {
    let mut group = shared(true);
    delete_key(&mut group, "ada", "a/hr/pay", None).unwrap();
    trash(&mut group, HR);
    let before = versions(&group);
    let new = group.put("ada", PAY);
    group.put("ada", PAY);
    group.put("ada", "/ada/a/hr/secret/plan");
    assert_eq!((before.0.len(), &before), (2, &versions(&group)));
    assert!(restore_version(&mut group, "bob", PAY, before.0[1]).is_err());
    for key in ["a/hr/pay", "a/hr/secret/plan"] {
        delete_key(&mut group, "ada", key, None).unwrap();
    }
    assert!(restore_version(&mut group, "bob", PAY, new.get()).is_err());
    restore_version(&mut group, "bob", PAY, before.0[1]).unwrap();
    assert!(!can_read(&group, new) && versions(&group).1.is_empty());
}

#[test]
fn holder_of_the_new_entry_cannot_use_the_old_history() {
    let mut group = TestGroup::new().with_versioning(true);
    let old = group.put("ada", PAY);
    group.put("ada", "/ada/a/hr/secret/plan");
    delete_key(&mut group, "ada", "a/hr/secret/plan", None).unwrap();
    let marker = delete_key(&mut group, "ada", "a/hr/pay", None).unwrap();
    ok(group.make_directory("ada", HR));
    ok(group.share("ada", HR, "bob", EDITOR));
    assert_eq!(versions(&group), (Vec::new(), Vec::new()));
    for version in [marker, old.get()] {
        assert_eq!(delete_key(&mut group, "bob", "a/hr/pay", Some(version)), Ok(0));
    }
    let copy = objects::CopyObject { source_key: "a/hr/pay".into(), source_version: old.get(), description: None };
    let change = change("a/hr/copy", None, Action::CopyObject(copy));
    assert!(group.change_object("bob", change).is_err() && restore_version(&mut group, "bob", PAY, old.get()).is_err());

    let own = [group.put("bob", PAY), group.put("bob", PAY)];
    assert_eq!(versions(&group).0, [own[1].get(), own[0].get()]);
    assert!(can_read(&group, own[0]) && !can_read(&group, old));
}

#[test]
fn holder_cannot_uncover_the_file_that_a_move_has_replaced() {
    let mut group = TestGroup::new().with_versioning(true);
    let secret = group.put("ada", PAY);
    let moved = group.put("ada", "/ada/draft");
    ok(group.share("ada", "/ada/draft", "bob", EDITOR));
    ok(group.rename("ada", "/ada/draft", PAY, true));
    assert_eq!(delete_key(&mut group, "bob", "a/hr/pay", Some(moved.get())), Err("E_DENIED".into()));
    assert!(can_read(&group, moved) && !can_read(&group, secret));
}

#[test]
fn grant_of_a_deleted_file_shows_nothing_of_a_directory_of_that_name() {
    let mut group = TestGroup::new();
    group.put("ada", HR);
    ok(group.share("ada", HR, "bob", EDITOR));
    let file = trash(&mut group, HR);
    group.put("ada", PAY);
    group.put("ada", PAY);
    assert_eq!((items(&group, "/"), versions(&group).0), (vec![file], Vec::new()));
}
