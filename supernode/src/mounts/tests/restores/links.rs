//! Restored names are hard links again.

use proto::rights::Rights;

use super::*;

const NAMES: [&str; 3] = ["/ada/home/sub/one", "/ada/home/two", "/ada/outside"];

fn with_links(is_versioned: bool) -> TestGroup {
    let mut group = TestGroup::with_home(is_versioned);
    assert_eq!(group.write(SHARED, NAMES[0], CHOSEN, b"old"), "ok");
    NAMES[1..].iter().for_each(|path| assert_eq!(group.link(SHARED, NAMES[0], path), "ok"));
    group
}

fn assert_linked(group: &TestGroup, names: &[&str]) {
    for name in names {
        assert_eq!(group.link_count(name) as usize, names.len(), "{name}");
        assert_eq!(group.shared_number(name), group.shared_number(names[0]));
        assert_eq!(group.entry(name).digest, digest(b"old"));
    }
    group.check_accounts();
}

fn restore_snapshot(group: &mut TestGroup, path: &str, to: &str) {
    group.now += 1000;
    group.begin_restore("s", path, to).unwrap();
    group.maintain_snapshots();
}

#[test]
fn snapshot_restores_links_after_a_change_or_a_deletion() {
    let mut group = with_links(false);
    group.snapshot("s");
    restore_snapshot(&mut group, "home", "/ada/copy");
    assert_linked(&group, &["/ada/copy/sub/one", "/ada/copy/two"]);
    assert_linked(&group, &NAMES);
    for _ in 0..2 {
        let target = group.target(NAMES[0], group.shared_number(NAMES[0]));
        assert_eq!(group.act_in_place(SHARED, put(target, b"new")), "ok");
        assert_eq!(group.entry(NAMES[2]).digest, digest(b"new"));
        restore_snapshot(&mut group, "", "");
        assert_linked(&group, &NAMES);
        group.remove_link(NAMES[1]);
        restore_snapshot(&mut group, "home/two", "");
        assert_linked(&group, &NAMES);
    }
    group.delete("ada", "/ada/home", true);
    group.delete("ada", NAMES[2], false);
    restore_snapshot(&mut group, "", "");
    assert_linked(&group, &NAMES);
}

#[test]
fn directory_returns_with_its_links() {
    for is_versioned in [false, true] {
        for deletion in [Deletion::Command, Deletion::Mount] {
            for names in [&NAMES[..], &NAMES[..2]] {
                let mut group = with_links(is_versioned);
                if names.len() == 2 {
                    group.remove_link(NAMES[2]);
                }
                group.delete_home(deletion, &[&FILES[..], &NAMES[..2]].concat());
                group.restore_all("/ada/home", "", "");
                assert_linked(&group, names);
            }
        }
    }
}

#[test]
fn restore_reports_a_link_whose_file_is_gone() {
    let mut group = with_links(false);
    group.delete_home(Deletion::Mount, &[&FILES[..], &NAMES[..2]].concat());
    assert_eq!(group.delete("ada", NAMES[2], false), "ok");
    group.restore_incomplete("/ada/home", "");
}

#[test]
fn single_names_return_as_links_from_the_trash_and_the_history() {
    for is_versioned in [false, true] {
        let mut group = with_links(is_versioned);
        let versions = NAMES.map(|path| group.entry(path).version);
        NAMES.iter().for_each(|path| assert_eq!(group.delete("ada", path, false), "ok"));
        for (path, version) in NAMES.into_iter().zip(versions) {
            if is_versioned {
                group.copy_file(path, Some(version), path).unwrap();
            } else {
                group.restore_all(path, "", "");
            }
        }
        assert_linked(&group, &NAMES);
    }
}

#[test]
fn name_stays_separate_if_its_restorer_may_not_write_the_file() {
    let mut group = with_links(false);
    group.grant("ada", "/ada/home", "bob", Rights::ALL.without(Rights::MANAGE));
    group.delete("ada", NAMES[1], false);
    let item = group.item(NAMES[1]).unwrap();
    group.rename("ada", NAMES[0], "/ada/hidden", false);
    assert_eq!(group.restore("bob", item, "", ""), "ok");
    assert_linked(&group, &[NAMES[1]]);
}
