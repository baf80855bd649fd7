//! The records that each kind of write leaves.

use proto::names_log::v1::PutFile;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Tags, Unit};

use super::Watcher;
use crate::machine::fixture::TestGroup;

#[test]
fn only_published_writes_are_recorded_with_their_author_and_version() {
    let mut group = TestGroup::new();
    let mut watcher = Watcher::of_owner(&mut group, "ada");
    let upload = group.open("root", "/ada/a");
    assert_eq!(group.try_put("bob", "/ada/b", 1), "E_NOT_FOUND");
    group.put("bob", "/bob/b");
    assert_eq!(watcher.changes(&group), []);
    assert_eq!(group.publish(upload, 70), "ok");
    let [change] = watcher.changes(&group).try_into().unwrap();
    assert_eq!(
        (change.user.as_str(), change.key.as_str(), change.version, change.size),
        ("root", "a", upload.get(), 70)
    );
    group.put("ada", "/ada/a");
    group.put("ada", "/ada/a");
    assert_eq!(watcher.lines(&group), ["Modified /ada/a"; 2]);
}

#[test]
fn operations_on_a_directory_record_each_entry_in_an_order_that_a_file_system_can_follow() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/a/f");
    group.put("ada", "/ada/a/s/g");
    let mut watcher = Watcher::of_owner(&mut group, "ada");
    assert_eq!(group.rename("ada", "/ada/a", "/ada/b", false), "ok");
    let moved = [
        "Created /ada/b/",
        "Created /ada/b/s/",
        "Moved /ada/a/f /ada/b/f",
        "Moved /ada/a/s/g /ada/b/s/g",
        "Deleted /ada/a/s/",
        "Deleted /ada/a/",
    ];
    assert_eq!(watcher.lines(&group), moved);
    assert_eq!(group.delete("ada", "/ada/b", true), "ok");
    assert_eq!(
        watcher.lines(&group),
        ["Deleted /ada/b/f", "Deleted /ada/b/s/g", "Deleted /ada/b/s/", "Deleted /ada/b/"]
    );
    group.restore("ada", 1, "/ada/b/f", "");
    assert_eq!(watcher.lines(&group), ["Created /ada/b/", "Created Restore /ada/b/f"]);
    group.restore("ada", 1, "", "");
    assert_eq!(watcher.lines(&group), ["Created /ada/b/s/", "Created Restore /ada/b/s/g"]);
}

#[test]
fn removed_marker_or_version_reveals_the_one_before() {
    let mut group = TestGroup::new().with_versioning(true);
    let [first, _, third] = [b"1", b"2", b"3"].map(|content| group.put_key("ada", "k", content).unwrap());
    let mut watcher = Watcher::of_owner(&mut group, "ada");
    let mut apply = |version, action| group.change_key("k", version, action).unwrap().version;
    let marker = apply(None, Action::Delete(Unit {}));
    for version in [first, marker, third] {
        apply(Some(version), Action::Delete(Unit {}));
    }
    apply(None, Action::SetTags(Tags::default()));
    let expected = [
        "Deleted marker /ada/k",
        "VersionDeleted /ada/k",
        "VersionDeleted marker /ada/k",
        "Created Reveal /ada/k",
        "Deleted /ada/k",
        "Created Reveal /ada/k",
        "Attributes TagsDeleted /ada/k",
    ];
    assert_eq!(watcher.lines(&group), expected);
}

#[test]
fn sequence_numbers_are_nanoseconds_and_increase_while_the_clock_goes_back() {
    let mut group = TestGroup::new();
    Watcher::of_owner(&mut group, "ada");
    for (modified_wall_millis, sequence) in [(5000, 5_000_000_000_u64), (4000, 5_000_000_001)] {
        let command = PutFile { modified_wall_millis, ..group.put_command("ada", "/ada/f", b"x") };
        group.run(Command::PutFile(command)).unwrap();
        assert_eq!(group.count(&format!("changes WHERE sequence = {sequence}")), 1);
    }
}
