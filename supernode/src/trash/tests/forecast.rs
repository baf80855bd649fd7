//! Compares each forecast with what the write then does.

use proto::buckets::v1::BucketConfig;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1::VersioningState;
use proto::rights::Rights;
use proto::trash::v1::{Fate, ForecastRequest};

use super::rules::trash;
use crate::machine::fixture::{KEEP_MILLIS, TestGroup};
use crate::model::apply_context::ApplyContext;
use crate::model::error::split_refusal;
use crate::model::write::author::Author;
use crate::model::write::writer::Timing;
use crate::trash::api::forecast::find;

const FILE: &str = "/ada/file";

fn replacing(bytes: u64) -> ForecastRequest {
    ForecastRequest { path: FILE.to_owned(), written_bytes: bytes, written_files: 1, ..ForecastRequest::default() }
}

/// Returns the fate, or the code of the refusal.
fn ask(group: &TestGroup, user: &str, request: &ForecastRequest, entries_max: u64) -> Result<Fate, String> {
    let at = ApplyContext::new(&group.tables, group.time(), entries_max);
    let timing = Timing { trash_keep_millis: KEEP_MILLIS, ..Timing::default() };
    let found = find(Author { at, caller: group.as_caller(user), timing }, request);
    split_refusal(found).unwrap().map_err(|refusal| refusal.code().to_owned())
}

fn fate(group: &TestGroup, request: &ForecastRequest) -> Fate {
    ask(group, "ada", request, u64::MAX).unwrap()
}

/// A file of 400 bytes and 200 bytes of older trash, under a quota of 1000 bytes.
fn crowded(config: BucketConfig) -> TestGroup {
    let mut group = TestGroup::new();
    group.set_bucket(BucketConfig { quota_bytes: Some(Some(1000).into()), ..config });
    assert_eq!([group.try_put("ada", "/ada/old", 200), group.delete("ada", "/ada/old", false)], ["ok"; 2]);
    assert_eq!(group.try_put("ada", FILE, 400), "ok");
    group
}

fn is_in_trash(group: &TestGroup) -> bool {
    trash(group).iter().any(|path| path == FILE)
}

#[test]
fn quota_is_the_cause_exactly_if_the_write_purges_the_replaced_file() {
    for (size, expected) in [(400, Fate::Trash), (600, Fate::Trash), (601, Fate::Quota), (1000, Fate::Quota)] {
        let mut group = crowded(BucketConfig::default());
        assert_eq!(fate(&group, &replacing(size)), expected, "{size}");
        assert_eq!(group.try_put("ada", FILE, size as usize), "ok");
        assert_eq!(is_in_trash(&group), expected == Fate::Trash, "{size}");
    }
}

#[test]
fn strict_trash_is_never_purged() {
    let mut group = crowded(BucketConfig { trash_strict: Some(true), ..BucketConfig::default() });
    assert_eq!(fate(&group, &replacing(601)), Fate::Trash);
    assert_eq!(group.try_put("ada", FILE, 601), "E_QUOTA");
}

/// Stores one byte. Returns whether the write was admitted.
fn put_within(group: &mut TestGroup, path: &str, entries_max: u64) -> bool {
    group.code_within(entries_max, Command::PutFile(group.put_command("ada", path, b"x"))) == "ok"
}

#[test]
fn limit_on_entries_is_the_cause_if_a_later_write_of_the_operation_purges_the_file() {
    let mut without_trash = TestGroup::new();
    assert_eq!(without_trash.try_put("ada", FILE, 1), "ok");
    let two_files = ForecastRequest { several: true, written_files: 2, ..replacing(2) };
    let entries = without_trash.user("ada").entries;
    assert_eq!(ask(&without_trash, "ada", &two_files, entries), Ok(Fate::Trash));
    assert!(!put_within(&mut without_trash, FILE, entries));

    for (mut group, expected) in [(crowded(BucketConfig::default()), Fate::Trash), (without_trash, Fate::EntryLimit)] {
        let entries_max = group.user("ada").entries + 1;
        assert_eq!(ask(&group, "ada", &two_files, entries_max), Ok(expected));
        assert!(put_within(&mut group, FILE, entries_max) && put_within(&mut group, "/ada/other", entries_max));
        assert_eq!(is_in_trash(&group), expected == Fate::Trash);
    }
}

#[test]
fn fate_follows_the_versioning_the_history_limits_and_the_trash_period() {
    struct Row {
        versioning: VersioningState,
        keep_versions: Option<u64>,
        trash_millis: u64,
        of_file: Fate,
        of_several: Fate,
    }
    let row = |versioning, keep_versions, trash_millis, of_file, of_several| Row {
        versioning,
        keep_versions,
        trash_millis,
        of_file,
        of_several,
    };
    for row in [
        row(VersioningState::Enabled, None, 0, Fate::History, Fate::History),
        row(VersioningState::Enabled, Some(1), 0, Fate::History, Fate::History),
        row(VersioningState::Enabled, Some(0), 0, Fate::HistoryLimit, Fate::HistoryLimit),
        row(VersioningState::Enabled, Some(0), KEEP_MILLIS, Fate::Trash, Fate::Trash),
        row(VersioningState::Suspended, None, KEEP_MILLIS, Fate::History, Fate::HistoryOrTrash),
        row(VersioningState::Suspended, None, 0, Fate::History, Fate::TrashOff),
    ] {
        let mut group = TestGroup::new();
        group.set_bucket(BucketConfig { versioning: Some(VersioningState::Enabled.into()), ..BucketConfig::default() });
        assert_eq!(group.try_put("ada", FILE, 1), "ok");
        let config = BucketConfig {
            versioning: Some(row.versioning.into()),
            keep_versions: Some(row.keep_versions.into()),
            trash_millis: Some(row.trash_millis),
            ..BucketConfig::default()
        };
        group.set_bucket(config);
        assert_eq!(fate(&group, &replacing(1)), row.of_file);
        assert_eq!(fate(&group, &ForecastRequest { several: true, ..replacing(1) }), row.of_several);
        let of_version = if row.trash_millis == 0 { Fate::TrashOff } else { Fate::Trash };
        assert_eq!(fate(&group, &ForecastRequest { from_history: true, ..replacing(0) }), of_version);
    }
}

#[test]
fn trash_that_is_off_keeps_nothing() {
    let mut group = crowded(BucketConfig { trash_millis: Some(0), ..BucketConfig::default() });
    assert_eq!(fate(&group, &replacing(1)), Fate::TrashOff);
    assert_eq!(group.delete("ada", FILE, false), "ok");
    assert!(!is_in_trash(&group));
    assert_eq!(fate(&group, &replacing(1)), Fate::Nothing);
}

#[test]
fn only_a_writer_who_may_delete_learns_whether_a_size_fits() {
    let mut group = crowded(BucketConfig::default());
    let changes = Rights::WRITE.union(Rights::DELETE);
    for (rights, expected) in [
        (Rights::NONE, Err("E_NOT_FOUND".to_owned())),
        (changes, Err("E_NOT_FOUND".to_owned())),
        (Rights::READ, Ok(Fate::Trash)),
        (Rights::LIST.union(Rights::WRITE), Ok(Fate::Trash)),
        (Rights::LIST.union(Rights::DELETE), Ok(Fate::Trash)),
        (Rights::LIST.union(changes), Ok(Fate::Quota)),
    ] {
        group.grant("ada", "/ada", "bob", rights);
        assert_eq!(ask(&group, "bob", &replacing(601), u64::MAX), expected, "{rights:?}");
    }
}
