//! The mark of a file whose content was refused.

use super::*;

const FRAGMENT: &str = "/ada/fragment";

#[track_caller]
fn assert_replaces_nothing(group: &mut TestGroup, path: &str) {
    assert_eq!(group.rename("ada", path, "/ada/good", true), "E_INCOMPLETE");
}

#[test]
fn copies_and_restores_of_an_incomplete_file_replace_nothing() {
    let mut group = TestGroup::with_file(&[FRAGMENT]);
    group.put("ada", "/ada/good");
    let mark = wire::SetAttributes {
        place: group.place(FRAGMENT),
        number: CHOSEN,
        incomplete_digest: digest(b"old"),
        ..Default::default()
    };
    assert_eq!(group.act(SHARED, Action::SetAttributes(mark)), "ok");

    assert_eq!(group.delete("ada", FRAGMENT, false), "ok");
    assert_eq!(group.restore("ada", 1, "", ""), "ok");
    assert_replaces_nothing(&mut group, FRAGMENT);

    for to in ["/ada/copy", FRAGMENT] {
        group.copy_file(FRAGMENT, None, to).unwrap();
        assert_replaces_nothing(&mut group, to);
    }

    group.snapshot("before");
    assert_eq!(group.delete("ada", FRAGMENT, false), "ok");
    group.begin_restore("before", "", "").unwrap();
    group.maintain_snapshots();
    assert_replaces_nothing(&mut group, FRAGMENT);
    group.check_accounts();
}
