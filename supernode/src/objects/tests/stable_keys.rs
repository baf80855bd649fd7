//! Commands by path keep the keys, the directories and the histories that S3 sees (P13).

use proto::metadata::{CONTENT_TYPE, MODIFIED_NANOS, S3_MD5, S3_MODIFIED};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Attributes, Pair};
use proto::objects::{alias, v1 as wire};

use super::objects::versioned;
use crate::files::read::list::{Listing, recursive};
use crate::machine::fixture::{TestGroup, to_metadata};
use crate::model::names::below::KEYS_MAX;
use crate::model::upgrade::old_levels;
use crate::objects::read::{Object, list};

fn with_keys(mut group: TestGroup, keys: &[&str]) -> TestGroup {
    for key in keys {
        group.put_key("ada", key, if key.ends_with('/') { b"" } else { key.as_bytes() }).unwrap();
    }
    group
}

/// Each version as `KEY=CONTENT`, and each delete marker as `KEY deleted`.
fn objects(group: &TestGroup) -> Vec<String> {
    group.check_accounts();
    let describe = |it: Object| match group.read(&it.entry.path, Some(it.version.get())) {
        Some(content) => format!("{}={}", it.key, String::from_utf8(content).unwrap()),
        None => format!("{} deleted", it.key),
    };
    group.versions("ada").into_iter().map(describe).collect()
}

fn paths(group: &TestGroup) -> Vec<String> {
    let path = "/ada".parse().unwrap();
    let asked = Listing { directories: true, ..Listing::first_page(&path, 100, 1000) };
    recursive(&group.tables, group.as_caller("ada"), &asked).unwrap().entries.into_iter().map(|it| it.path).collect()
}

fn aliased(directory: &str, rest: &str) -> String {
    format!("/ada/{directory}/{}", alias(rest, 0))
}

#[test]
fn file_that_keeps_its_alias_keeps_its_key() {
    let mut group = with_keys(TestGroup::new(), &["d/k", "d/k/x", "d//b"]);
    assert_eq!(group.copy_file(&aliased("d", "k"), None, &aliased("e", "k")).unwrap().path, "/ada/e/k");
    assert_eq!(group.rename("ada", &aliased("d", "k"), &aliased("e", "k"), false), "E_EXISTS");
    let below_itself = format!("{}/{}", aliased("d", "k"), alias("k", 0));
    assert_eq!(group.rename("ada", &aliased("d", "k"), &below_itself, false), "E_NOT_A_DIRECTORY");
    assert_eq!(group.rename("ada", &aliased("d", "/b"), &aliased("f", "/b"), false), "ok");
    assert_eq!(group.rename("ada", &aliased("d", "k"), "/ada/renamed", false), "ok");
    assert_eq!(objects(&group), ["d/k/x=d/k/x", "e/k=d/k", "f//b=d//b", "renamed=d/k"]);
}

#[test]
fn trash_restores_keys_in_any_order() {
    let all = ["d//b=d//b", "d/k=d/k", "d/k/x=d/k/x"];
    for order in [["d/k", "d/k/x", "d//b"], ["d/k/x", "d//b", "d/k"]] {
        for is_reversed in [false, true] {
            let mut group = with_keys(TestGroup::new(), &order);
            let mut items = order.map(|key| {
                group.delete_key(key, None);
                group.newest_trash()
            });
            items.sort_by_key(|id| if is_reversed { u64::MAX - id } else { *id });
            assert_eq!(items.map(|id| group.restore("ada", id, "", "")), ["ok"; 3]);
            assert_eq!(objects(&group), all);
        }
    }
    for part in [aliased("d", "k"), aliased("d", "/b"), "/ada/d/k".to_owned()] {
        let mut group = with_keys(TestGroup::new(), &["d//b", "d/k", "d/k/x"]);
        assert_eq!(group.delete("ada", "/ada/d", true), "ok");
        let id = group.newest_trash();
        assert_eq!([part.as_str(), ""].map(|part| group.restore("ada", id, part, "")), ["ok"; 2], "{part}");
        assert_eq!(objects(&group), all, "{part}");
    }
}

#[test]
fn file_gets_its_name_when_the_directory_leaves_and_an_upload_replaces_it() {
    let mut group = with_keys(TestGroup::new(), &["d/k", "d/k/x"]);
    assert_eq!(group.delete("ada", "/ada/d/k", true), "ok");
    assert_eq!(paths(&group), ["/ada/d", "/ada/d/k"]);
    let id = group.newest_trash();
    assert_eq!(group.restore("ada", id, "", ""), "ok");
    assert_eq!(group.rename("ada", "/ada/d/k", "/ada/moved", false), "ok");
    group.put_small("ada", "/ada/d/k", b"new");
    assert_eq!(objects(&group), ["d/k=new", "moved/x=d/k/x"]);
}

#[test]
fn migration_keeps_earlier_keys_and_empty_directories() {
    let mut group = with_keys(TestGroup::at_level(old_levels::BUCKET_CONFIG), &["d//b", "d/k", "d/k/x"]);
    assert_eq!([group.make_directory("ada", "/ada/kept"), group.delete("ada", "/ada/d/k", true)], ["ok"; 2]);
    group.delete_key("d//b", None);
    group.migrate(old_levels::STABLE_KEYS);
    let id = group.newest_trash();
    assert_eq!(group.restore("ada", id, "", ""), "ok");
    group.put_small("ada", "/ada/d/k", b"new");
    group.put_key("ada", "kept/x", b"x").unwrap();
    group.delete_key("kept/x", None);
    assert_eq!(objects(&group), ["d//b=d//b", "d/k=new"]);
    assert!(paths(&group).contains(&"/ada/kept".to_owned()));
}

#[test]
fn empty_marker_is_its_directory() {
    for group in [TestGroup::new(), versioned()] {
        let mut group = with_keys(group, &["a/", "b/", "b/c/", "s3/"]);
        group.put_key("ada", "full/", b"content").unwrap();
        assert_eq!(paths(&group), ["/ada/a", "/ada/b", "/ada/b/c", "/ada/full", &aliased("full", ""), "/ada/s3"]);
        for (path, recursive, code) in [
            ("/ada/a", false, "ok"),
            ("/ada/b", false, "E_NOT_EMPTY"),
            ("/ada/b", true, "ok"),
            ("/ada/full", false, "E_NOT_EMPTY"),
        ] {
            assert_eq!(group.delete("ada", path, recursive), code, "{path}");
        }
        assert_eq!(group.make_directory("ada", "/ada/s3"), "ok");
        group.delete_key("s3/", None);
        assert_eq!(paths(&group), ["/ada/full", &aliased("full", "")]);
        let request = wire::ListObjectsRequest { bucket: "ada".into(), limit: 9, ..Default::default() };
        assert_eq!(list::objects(&group.tables, group.as_caller("ada"), &request).unwrap().0.len(), 1);
    }
}

#[test]
fn deleting_the_last_object_keeps_the_directories_that_a_user_made() {
    let mut group = with_keys(TestGroup::new(), &["later/x"]);
    assert_eq!(["/ada/a/b", "/ada/later"].map(|path| group.make_directory("ada", path)), ["ok"; 2]);
    assert_eq!(group.delete("ada", "/ada/a/b", false), "ok");
    group.put_key("ada", "a/implied/x", b"x").unwrap();
    group.delete_key("a/implied/x", None);
    group.delete_key("later/x", None);
    assert_eq!(paths(&group), ["/ada/a", "/ada/later"]);
}

#[test]
fn moved_key_keeps_its_last_version_below_a_delete_marker() {
    for (from, to) in [("/ada/dir", "/ada/new"), ("/ada/dir/doc", "/ada/new/doc")] {
        let mut group = versioned();
        let ids = [b"1", b"2", b"3"].map(|content| group.put_small("ada", "/ada/dir/doc", content).get());
        let written = group.now;
        group.now += 5;
        assert_eq!(group.rename("ada", from, to, false), "ok");
        assert_eq!(objects(&group), ["dir/doc deleted", "dir/doc=3", "dir/doc=2", "dir/doc=1", "new/doc=3"]);
        assert_eq!(group.read("/ada/dir/doc", Some(ids[2])), Some(b"3".to_vec()));
        let moved = group.stat("/ada/new/doc").unwrap();
        assert_eq!(moved.modified_wall_millis, written);
    }
}

#[test]
fn permanently_deleted_directory_leaves_delete_markers() {
    let mut group = with_keys(versioned(), &["d/twice", "d/twice", "d/once"]);
    let (caller, path) = (Some(group.caller("ada")), "/ada/d".to_owned());
    let command = log::Delete { caller, path, recursive: true, permanent: true, ..Default::default() };
    assert_eq!(group.code(Command::Delete(command)), "ok");
    assert_eq!(objects(&group), ["d/twice deleted", "d/twice=d/twice"]);
}

#[test]
fn only_a_directory_with_too_many_histories_cannot_move_at_once() {
    let mut group = versioned();
    for number in 0..=KEYS_MAX {
        let [many, new, gone] = ["many", "new", "gone"].map(|directory| format!("{directory}/{number}"));
        group = with_keys(group, &[&many, &many, &new, &gone, "gone/kept"]);
        group.delete_key(&gone, None);
    }
    let before = objects(&group);
    assert_eq!(group.rename("ada", "/ada/many", "/ada/to", false), "E_VERSIONED");
    assert_eq!(objects(&group), before);
    assert_eq!(
        ["new", "gone"].map(|name| group.rename("ada", &format!("/ada/{name}"), &format!("/ada/to/{name}"), false)),
        ["ok"; 2]
    );
}

#[test]
fn copy_by_key_finds_a_source_that_was_just_replaced() {
    let mut group = TestGroup::new();
    let [old, other] = ["source", "other"].map(|key| group.put_key("ada", key, b"old").unwrap());
    let mut group = with_keys(group, &["source", "other"]);
    let mut copy = |source_version| {
        let copy = wire::CopyObject { source_key: "source".into(), source_version, description: None };
        group.change_key("copy", None, Action::CopyObject(copy)).map(drop)
    };
    assert_eq!([copy(other), copy(old)], [Err("E_NOT_FOUND".to_owned()), Ok(())]);
    assert_eq!(group.read("/ada/copy", None), Some(b"old".to_vec()));
}

#[test]
fn update_keeps_attributes_and_drops_what_describes_the_old_content() {
    let old = to_metadata(&[("color", "red"), (CONTENT_TYPE, "a/b"), (S3_MD5, "old"), (S3_MODIFIED, "5")]);
    let digests = |md5: &[u8]| Some(wire::Digests { md5: md5.to_vec().into(), checksum: None });
    let stored = Attributes { digests: digests(b"old"), tags: vec![Pair::new("a", "b")], ..Default::default() };
    let update = |hashed: &[u8]| wire::Write {
        attributes: Some(Attributes { digests: digests(b"new"), ..Default::default() }),
        by_path: Some(wire::ByPath {
            update: true,
            digest: blake3::hash(hashed).as_bytes().to_vec().into(),
            seen: None,
        }),
        ..Default::default()
    };
    // The file has changed after the client hashed it in the second case. An earlier client sends the third.
    for (write, md5) in [(Some(update(b"new")), Some(&b"new"[..])), (Some(update(b"other")), Some(b"")), (None, None)] {
        let mut group = TestGroup::new();
        let first = wire::Write { key: "f".into(), attributes: Some(stored.clone()), ..Default::default() };
        let mut put = |content: &[u8], write, if_present| {
            let mut command = group.put_command("ada", "/ada/f", content);
            let upload = command.upload.as_mut().unwrap();
            (upload.metadata, upload.write) = (old.clone(), write);
            upload.condition = Some(log::Condition { if_present, ..Default::default() });
            assert_eq!(group.code(Command::PutFile(command)), "ok");
            group.stat("/ada/f").unwrap()
        };
        assert_eq!(put(b"old", Some(first), false).metadata[4..], to_metadata(&[(MODIFIED_NANOS, "5000000000")]));
        let entry = put(b"new", write, true);
        assert_eq!(entry.metadata, old[..2]);
        let expected = md5.map(|md5| Box::new(Attributes { digests: digests(md5), ..stored.clone() }));
        assert_eq!(entry.file.unwrap().attributes, expected);
    }
}

#[test]
fn key_that_equals_an_alias_survives_a_write_to_the_aliased_key() {
    let mut group = TestGroup::new();
    let lookalike = proto::objects::alias("a", 0);
    for key in ["a/b", "a", &lookalike, "a"] {
        group.put_key("ada", key, b"x").unwrap();
    }
    assert_eq!(group.count(&format!("aliases WHERE rest = '{lookalike}'")), 1);
    group.check_accounts();
}

#[test]
fn copy_of_a_purged_version_that_awaits_its_release_is_refused() {
    let mut group = TestGroup::new();
    let [purged, _] = [b"1", b"2"].map(|content| group.put_key("ada", "k", content).unwrap());
    group.tables.execute_batch("UPDATE trash SET path = ''").unwrap();
    let by_key = wire::CopyObject { source_key: "k".into(), source_version: purged, description: None };
    let by_path = wire::CopyFile { from: "/ada/k".into(), from_version: Some(purged), to: "/ada/copy".into() };
    for action in [Action::CopyObject(by_key), Action::CopyFile(by_path)] {
        assert!(group.change_key("copy", None, action).is_err());
    }
}

#[test]
fn versioned_file_and_directory_of_one_name_are_restored_in_any_order() {
    for source in ["history", "trash"] {
        for [first, second] in [["d/k", "d/k/x"], ["d/k/x", "d/k"]] {
            let mut group = versioned();
            let path = format!("/ada/{first}");
            let id = group.put_small("ada", &path, b"first").get();
            group.delete_key(first, (source == "trash").then_some(id));
            group.put_small("ada", &format!("/ada/{second}"), b"second");
            if source == "trash" {
                let item = group.newest_trash();
                assert_eq!(group.restore("ada", item, "", ""), "ok");
            } else {
                group.copy_file(&path, Some(id), &path).unwrap();
            }
            assert_eq!(paths(&group), ["/ada/d", "/ada/d/k", "/ada/d/k/x", &aliased("d", "k")]);
            assert!(objects(&group).contains(&format!("{first}=first")));
        }
    }
}

#[test]
fn snapshot_restores_a_file_below_a_versioned_file() {
    let mut group = with_keys(versioned(), &["d/k/x"]);
    group.snapshot("one");
    group.delete_key("d/k/x", None);
    group.put_small("ada", "/ada/d/k", b"file");
    assert_eq!(group.begin_restore("one", "d/k/x", "").unwrap().restored_files, 1);
    assert_eq!(paths(&group), ["/ada/d", "/ada/d/k", "/ada/d/k/x", &aliased("d", "k")]);
}

#[test]
fn versions_are_found_by_the_key_and_by_a_former_alias() {
    let mut group = with_keys(versioned(), &["d/k/x"]);
    let id = group.put_key("ada", "d/k", b"file").unwrap();
    assert_eq!(group.read("/ada/d/k", Some(id)), Some(b"file".to_vec()));
    group.delete_key("d/k", None);
    let path = aliased("d", "k");
    let request = wire::ListObjectsRequest { path: path.clone(), limit: 9, versions: true, ..Default::default() };
    assert_eq!(list::objects(&group.tables, group.as_caller("ada"), &request).unwrap().0.len(), 2);
    group.copy_file(&path, Some(id), &path).unwrap();
    assert_eq!(objects(&group), ["d/k=file", "d/k deleted", "d/k=file", "d/k/x=d/k/x"]);
}

#[test]
fn moved_directory_stays_implicit() {
    let mut group = with_keys(TestGroup::new(), &["d/x"]);
    assert_eq!(group.rename("ada", "/ada/d", "/ada/e", false), "ok");
    group.delete_key("e/x", None);
    assert!(paths(&group).is_empty());
}
