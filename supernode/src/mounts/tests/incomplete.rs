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

#[test]
fn removal_discards_only_an_empty_version_that_is_incomplete() {
    struct Row {
        content: &'static [u8],
        is_marked: bool,
        is_kept: bool,
    }
    for Row { content, is_marked, is_kept } in [
        Row { content: b"", is_marked: true, is_kept: false },
        Row { content: b"", is_marked: false, is_kept: true },
        Row { content: b"first part", is_marked: true, is_kept: true },
    ] {
        let mut group = TestGroup::new();
        assert_eq!(group.write(SHARED, FRAGMENT, CHOSEN, content), "ok");
        if is_marked {
            let place = group.place(FRAGMENT);
            let mark =
                wire::SetAttributes { place, number: CHOSEN, incomplete_digest: digest(content), ..Default::default() };
            assert_eq!(group.act(SHARED, Action::SetAttributes(mark)), "ok");
        }
        let disposal = Some(wire::Disposal { discard_version: group.entry(FRAGMENT).version, is_open: false });
        let removal = wire::Remove { place: group.place(FRAGMENT), disposal, ..Default::default() };
        assert_eq!(group.act(SHARED, Action::Remove(removal)), "ok");
        assert_eq!(group.count("trash") > 0, is_kept, "{content:?}, marked: {is_marked}");
    }
}
