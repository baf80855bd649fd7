//! Delayed changes, which may replace or remove only the file that their mount knows.

use proto::mounts::v1::ExpectedFile;
use proto::rights::Rights;

use super::*;

const FILE: &str = "/ada/d/f";
const COPY: &str = "/ada/d/f.conflict";
const NEW_NUMBER: u64 = CHOSEN + 1;

fn file(number: u64, content: &[u8]) -> ExpectedFile {
    ExpectedFile { number, digest: digest(content) }
}

/// Conditions, and whether the file of [`TestGroup::with_file`] meets them.
fn conditions() -> [(ExpectedFile, bool); 5] {
    [
        (file(CHOSEN, b"old"), true),
        (ExpectedFile { number: CHOSEN, ..ExpectedFile::default() }, true),
        (file(CHOSEN, b"older"), false),
        (file(CHOSEN + 7, b"old"), false),
        (ExpectedFile::default(), false),
    ]
}

fn new_file(group: &TestGroup, expected: ExpectedFile) -> Target {
    Target { expected: Some(expected), conflict_path: COPY.into(), ..group.target(FILE, NEW_NUMBER) }
}

fn removal(group: &TestGroup, path: &str, expected: ExpectedFile) -> wire::Remove {
    wire::Remove { place: group.place(path), expected: Some(expected), ..Default::default() }
}

fn rename_over(group: &TestGroup, expected: ExpectedFile) -> Action {
    let from = group.place("/ada/source");
    Action::Rename(wire::Rename { from, to: group.place(FILE), expected: Some(expected), ..Default::default() })
}

#[test]
fn new_file_replaces_the_expected_file_and_else_becomes_a_conflict_copy() {
    for (expected, is_met) in conditions() {
        for is_upload in [false, true] {
            let mut group = TestGroup::with_file(&[FILE]);
            let target = new_file(&group, expected.clone());
            if is_upload {
                let id = uploads::open(&mut group, SHARED, FILE, Some(target));
                assert_eq!(group.publish(id, 100), "ok");
            } else {
                assert_eq!(group.outcome_in_place(SHARED, put(target, b"new")).unwrap().is_conflict, !is_met);
            }
            assert_eq!(group.inode(FILE).number, if is_met { NEW_NUMBER } else { CHOSEN }, "{expected:?}");
            assert_eq!(group.node(COPY).is_some(), !is_met, "{expected:?}");
        }
    }
}

#[test]
fn rename_and_removal_destroy_only_the_expected_file() {
    for (expected, is_met) in conditions() {
        for is_rename in [false, true] {
            let mut group = TestGroup::with_file(&[FILE]);
            group.put("ada", "/ada/source");
            let action = match is_rename {
                true => rename_over(&group, expected.clone()),
                false => Action::Remove(removal(&group, FILE, expected.clone())),
            };
            assert_eq!(group.act_in_place(SHARED, action), if is_met { "ok" } else { "E_VERSION" }, "{expected:?}");
            assert_eq!(group.count("trash"), i64::from(is_met));
        }
    }
}

#[test]
fn unused_name_meets_every_condition() {
    let mut group = TestGroup::new();
    group.make_directory("ada", "/ada/d");
    for (expected, _) in conditions() {
        group.put("ada", "/ada/source");
        assert_eq!(group.act(SHARED, Action::Remove(removal(&group, FILE, expected.clone()))), "E_ABSENT");
        for action in [rename_over(&group, expected.clone()), put(new_file(&group, expected), b"new")] {
            assert_eq!(group.act_in_place(SHARED, action), "ok");
            assert_eq!(group.unlink(SHARED, FILE, false), "ok");
        }
    }
}

#[test]
fn new_file_becomes_a_conflict_copy_if_a_directory_has_its_name_or_its_own_is_gone() {
    let mut group = TestGroup::new();
    group.make_directory("ada", FILE);
    let target = new_file(&group, ExpectedFile::default());
    assert_eq!(group.act(SHARED, put(Target { conflict_path: String::new(), ..target.clone() }, b"new")), "E_VERSION");
    for content in [b"beside", b"orphan"] {
        assert!(group.outcome(SHARED, put(target.clone(), content)).unwrap().is_conflict);
        assert_eq!(group.entry(COPY).digest, digest(content));
        assert_eq!(group.delete("ada", "/ada/d", true), "ok");
    }
}

#[test]
fn directory_is_expected_by_its_number() {
    let mut group = TestGroup::new();
    group.mkdir(SHARED, "/ada/d", CHOSEN);
    for (number, code) in [(0, "E_VERSION"), (NEW_NUMBER, "E_VERSION"), (CHOSEN, "ok")] {
        let asked = removal(&group, "/ada/d", ExpectedFile { number, ..ExpectedFile::default() });
        assert_eq!(group.act(SHARED, Action::Remove(wire::Remove { is_directory: true, ..asked })), code);
    }
}

#[test]
fn condition_applies_to_one_name_of_a_linked_file() {
    let mut group = TestGroup::with_file(&[FILE, "/ada/e/second", "/ada/e/third"]);
    assert_eq!(group.act_in_place(SHARED, put(new_file(&group, file(CHOSEN, b"old")), b"new")), "ok");
    assert_eq!([FILE, "/ada/e/second"].map(|path| group.entry(path).digest), [digest(b"new"), digest(b"old")]);
    // A mount without hard links knows each name under a number of its own.
    let expected = file(group.inode("/ada/e/third").number, b"old");
    assert_eq!(group.act(SHARED, Action::Remove(removal(&group, "/ada/e/third", expected))), "ok");
}

#[test]
fn right_guess_of_a_hidden_file_fails_like_a_wrong_one() {
    let mut group = TestGroup::with_file(&[FILE]);
    group.grant("ada", "/ada", "bob", Rights::WRITE.union(Rights::DELETE));
    for (expected, _) in conditions() {
        let target = Target { conflict_path: String::new(), ..new_file(&group, expected.clone()) };
        for action in [put(target, b"new"), Action::Remove(removal(&group, FILE, expected))] {
            assert_eq!(group.act(("bob", 3, false), action), "E_VERSION");
        }
    }
}

#[test]
fn condition_needs_a_whole_digest() {
    let mut group = TestGroup::new();
    group.put("ada", FILE);
    group.put("ada", "/ada/source");
    let short = ExpectedFile { number: u64::MAX, digest: vec![1].into() };
    let target = new_file(&group, short.clone());
    let actions =
        [put(target, b"new"), rename_over(&group, short.clone()), Action::Remove(removal(&group, FILE, short))];
    assert_eq!(actions.map(|action| group.act(SHARED, action)), ["E_DIGEST"; 3]);
}
