//! Link counts, and the changes that add or remove a name.

use common::random::Random;
use proto::mounts::LINKS_MAX;

use super::*;
use crate::model::upgrade::old_levels;

fn newest_trash(group: &TestGroup) -> u64 {
    row::one(&group.tables, "SELECT coalesce(max(trash_id), 0) FROM trash", []).unwrap()
}

#[test]
fn count_follows_the_changes_of_every_interface() {
    let mut group = TestGroup::with_file(&["/ada/1", "/ada/2", "/ada/3", "/ada/4", "/ada/d/5", "/ada/f"]);
    let rename = wire::Rename { from: group.place("/ada/1"), to: group.place("/ada/2"), ..Default::default() };
    assert_eq!(group.act_in_place(SHARED, Action::Rename(rename)), "ok");
    assert_eq!(group.link_count("/ada/1"), 6);
    group.put("ada", "/ada/1");
    assert_eq!(["/ada/1", "/ada/f"].map(|it| group.link_count(it)), [1, 5]);
    group.rename("ada", "/ada/1", "/ada/2", true);
    assert_eq!(group.remove_link("/ada/3"), 3);
    for (path, count) in [("/ada/4", 2), ("/ada/d", 2)] {
        group.delete("ada", path, true);
        assert_eq!(group.link_count("/ada/f"), count);
        let item = newest_trash(&group);
        assert_eq!(group.restore("ada", item, "", ""), "ok");
        assert_eq!(group.link_count("/ada/f"), 3);
    }
    assert_eq!(["/ada/d/5", "/ada/f"].map(|it| group.shared_number(it)), [CHOSEN; 2]);
}

#[test]
fn restored_name_is_a_separate_file_if_the_content_has_changed() {
    let mut group = TestGroup::with_file(&["/ada/f", "/ada/g", "/ada/d/h"]);
    group.snapshot("s");
    assert_ne!(group.shared_number("/ada@s/f"), group.shared_number("/ada@s/g"));
    assert_eq!(group.link_count("/ada@s/f"), 1);
    group.delete("ada", "/ada/d", true);
    let item = newest_trash(&group);
    assert_eq!(group.writes_at("/ada/f").map(|it| group.act_in_place(SHARED, it)), ["ok"; 3]);
    assert_eq!(group.restore("ada", item, "", ""), "ok");
    assert!(group.begin_restore("s", "g", "").unwrap().finished);
    assert_eq!(["/ada/f", "/ada/g", "/ada/d/h"].map(|it| group.link_count(it)), [1; 3]);
    assert!(["/ada@s/f", "/ada/g", "/ada/d/h"].iter().all(|it| group.entry(it).digest == digest(b"old")));
    assert!(group.has_all_writes("/ada/f"));
    group.check_accounts();
}

#[test]
fn link_and_unlink_leave_no_more_than_a_rename() {
    for is_versioned in [false, true] {
        let mut group = TestGroup::with_file(&["/ada/tmp"]).with_versioning(is_versioned);
        for (from, to) in [("/ada/tmp", "/ada/new"), ("/ada/new", "/ada/cur")] {
            assert_eq!(group.link(SHARED, from, to), "ok");
            assert_eq!(group.remove_link(from), 1);
        }
        assert_eq!((group.count("trash") + group.count("history"), group.user("ada").used_bytes), (0, 3));
        assert_eq!(group.remove_link("/ada/cur"), 0);
        assert_eq!(group.count("trash") + group.count("history WHERE NOT marker"), 1);
    }
}

#[test]
fn removed_link_stays_in_the_trash_only_if_a_mount_would_lose_its_version() {
    // The file is written as `first`, and `second` shares its content.
    for (level, path, is_open, has_other_mount, kept) in [
        (old_levels::REMOVED_LINKS, "/ada/second", false, false, 0),
        (old_levels::REMOVED_LINKS, "/ada/second", true, false, 1),
        (old_levels::REMOVED_LINKS, "/ada/second", false, true, 1),
        (old_levels::REMOVED_LINKS, "/ada/first", true, true, 0),
        (old_levels::SAFEGUARDS, "/ada/second", true, true, 0),
    ] {
        let mut group = TestGroup::at_level(level);
        assert_eq!(group.write(SHARED, "/ada/first", CHOSEN, b"old"), "ok");
        assert_eq!(group.link(SHARED, "/ada/first", "/ada/second"), "ok");
        if has_other_mount {
            assert_eq!(group.mount(("ada", 3, false), Step::Begin, "/ada"), "ok");
        }
        let disposal = Some(wire::Disposal { discard_version: 0, is_open });
        let remove = wire::Remove { place: group.place(path), disposal, ..Default::default() };
        assert_eq!(group.act_in_place(SHARED, Action::Remove(remove)), "ok");
        assert_eq!(group.count("trash"), kept, "{level:?} {path} {is_open} {has_other_mount}");
        group.check_accounts();
    }
}

#[test]
fn link_needs_a_writable_file_and_a_free_name_in_its_bucket() {
    let mut group = TestGroup::with_file(&["/ada/d/f"]);
    assert_eq!(["/ada/d/f", "/ada/e"].map(|to| group.link(SHARED, "/ada/d/f", to)), ["E_EXISTS"; 2]);
    assert_eq!(group.link(SHARED, "/ada/d", "/ada/g"), "E_ABSENT");
    assert_eq!(group.link(("root", 0, false), "/ada/d/f", "/bob/f"), "E_OTHER_BUCKET");
    group.grant("ada", "/ada/e", "bob", Rights::ALL);
    group.grant("ada", "/ada/d", "bob", Rights::READ);
    assert_eq!(group.link(BOB, "/ada/d/f", "/ada/e/f"), "E_DENIED");
    group.mount(HOLDER, Step::Begin, "/ada/d");
    assert_eq!(group.link(SHARED, "/ada/d/f", "/ada/e/f"), "E_LEASED");
    assert_eq!(group.count("file_names"), 0);
}

#[test]
fn limit_counts_only_names_outside_the_trash() {
    let mut group = TestGroup::with_file(&["/ada/f", "/ada/d/f"]);
    // Rows without files are enough to reach the limit.
    let fill = "WITH RECURSIVE n(i) AS (SELECT 4 UNION ALL SELECT i + 1 FROM n WHERE i < ?1)
                INSERT INTO file_names SELECT number, bucket_id, file_id, directory_id, 'n' || i, i, 0, user_id, NULL, x''
                FROM n, file_names WHERE own_number = number";
    group.tables.execute(fill, [LINKS_MAX]).unwrap();
    assert_eq!(["/ada/g", "/ada/h"].map(|to| group.link(SHARED, "/ada/f", to)), ["ok", "E_TOO_MANY_LINKS"]);
    group.delete("ada", "/ada/d", true);
    assert_eq!(group.link(SHARED, "/ada/f", "/ada/h"), "ok");
    assert_eq!((group.link_count("/ada/f"), group.count("file_names")), (LINKS_MAX, LINKS_MAX.into()));
}

#[test]
fn names_of_a_file_agree_after_random_changes() {
    let seed = dbfs_tests::seed(1);
    let random = Random::seeded(seed);
    let mut group = TestGroup::with_file(&["/ada/a", "/ada/d/a"]);
    group.mount(SHARED, Step::Begin, "/ada");
    group.snapshot("s");
    let paths = ["/ada/a", "/ada/b", "/ada/c", "/ada/d/a", "/ada/d/b"];
    for step in 0..300 {
        let [from, to] = [(); 2].map(|()| paths[random.below(5) as usize]);
        let key = &from["/ada/".len()..];
        if step == 150 {
            group.enable_versioning();
        }
        group.make_directory("ada", "/ada/d");
        let version = group.node(from).map_or(0, |node| node.entry.unwrap().version);
        match random.below(12) {
            _ if version == 0 && group.node(to).is_some() => drop(group.link(SHARED, to, from)),
            _ if version == 0 => drop(group.put_key("ada", key, b"new")),
            0 => drop(group.put_key("ada", key, b"replaced")),
            1 | 2 => drop(group.rename("ada", from, to, true)),
            3 => drop(group.remove_link(from)),
            4 => drop(group.write(SHARED, from, group.inode(from).number, b"earlier mount")),
            5 => drop(group.set_attributes(SHARED, from, &[("step", &step.to_string())], &[])),
            6 => drop(group.change_key(key, Some(version), ObjectAction::Delete(Default::default()))),
            7 => drop(group.delete("ada", "/ada/d", true)),
            8 => drop(group.begin_restore("s", key, "")),
            // The file has an alias while a directory takes its name.
            9 => {
                let below = format!("{key}/below");
                group.put_key("ada", &below, b"").unwrap();
                group.delete_key(&below, None);
            }
            _ => assert_eq!(group.act_in_place(SHARED, append_to(group.target(from, group.shared_number(from)))), "ok"),
        }
        check_numbers(&group.tables);
        let nodes: Vec<Node> = paths.iter().filter_map(|path| group.find_file("ada", path, 0).node).collect();
        for node in &nodes {
            let names = nodes.iter().filter(|other| other.inode.unwrap().number == node.inode.unwrap().number);
            assert_eq!(names.count(), node.other_names as usize + 1, "seed {seed}, step {step}");
        }
    }
}
