//! Tests the state of lost content, the mapping to its names, and write-offs.

use common::ids::VersionId;
use proto::buckets::v1::SnapshotLock;
use proto::buckets::v1::change_snapshot_request::Action as SnapshotAction;
use proto::loss::v1::{Cause, Holder, Kind};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::PART_BYTES_MIN;
use proto::objects::v1::CompleteMultipart;
use proto::objects::v1::change::Action;

use super::api::list::list_recorded;
use crate::machine::fixture::{ALPHA, TestGroup};
use crate::model::counter::{LOCATIONS_IN_DOUBT, LOSS_CHANGES};
use crate::model::upgrade::old_levels;
use crate::model::versions::{loss, loss_check};

impl TestGroup {
    pub(crate) fn find(&mut self, blob: u64, cause: Cause) {
        let findings = vec![log::LossFinding { version: blob, stored_as: vec![blob], cause: cause.into() }];
        self.run(Command::RecordLosses(log::RecordLosses { findings, check: None })).unwrap();
    }

    fn unreadable(&self) -> Vec<(Kind, String)> {
        let all = list_recorded(&self.tables, self.time());
        let mut names: Vec<_> = all.into_iter().map(|reference| (reference.kind(), reference.path)).collect();
        names.sort();
        names
    }

    pub(crate) fn holders(&self) -> Vec<Holder> {
        list_recorded(&self.tables, self.time()).into_iter().filter_map(|it| it.holder).collect()
    }

    pub(crate) fn write_off(&mut self, user: &str, holders: Vec<Holder>) -> Result<u64, String> {
        match self.run(Command::WriteOff(log::WriteOff { caller: Some(self.caller(user)), source: None, holders })) {
            Ok(Reply::Worked(worked)) => Ok(worked.count),
            other => Err(other.unwrap_err().code().to_owned()),
        }
    }

    fn complete_multipart(&mut self, multipart_id: u64, parts: Vec<u64>) -> Result<u64, String> {
        let complete = CompleteMultipart { multipart_id, parts, ..Default::default() };
        self.change_key("big", None, Action::CompleteMultipart(complete)).map(|it| it.version)
    }

    fn shows_lost(&self, path: &str) -> bool {
        let found = self.stat(path).unwrap();
        found.metadata.iter().any(|one| one.key == proto::metadata::LOST)
    }
}

/// Adds a row to each table of this feature.
pub(crate) fn fill_tables(group: &mut TestGroup) {
    let blob = group.put("ada", "/ada/damaged").get();
    group.find(blob, Cause::Damaged);
    let check = Some(log::LossCheck { cluster_id: ALPHA.to_vec().into(), round: None, position: 0 });
    group.run(Command::RecordLosses(log::RecordLosses { findings: Vec::new(), check })).unwrap();
}

pub(crate) fn read_tables(tables: &rusqlite::Connection) -> rusqlite::Result<()> {
    for blob in loss::page(tables, VersionId::new(0), 10)? {
        loss::of_blob(tables, blob)?;
    }
    loss::open_totals(tables)?;
    loss_check::running(tables).map(drop)
}

#[test]
fn every_name_of_a_lost_blob_is_listed_and_written_off() {
    let mut group = TestGroup::new();
    let blob = group.put("ada", "/ada/original").get();
    group.put("ada", "/ada/dir/intact");
    for path in ["/ada/copy", "/ada/deleted", "/ada/dir/sub/inside", "/ada/replaced"] {
        group.copy_file("/ada/original", None, path).unwrap();
    }
    for path in ["/ada/original", "/ada/deleted", "/ada/dir"] {
        assert_eq!(group.delete("ada", path, true), "ok");
    }
    group.enable_versioning();
    group.put("ada", "/ada/replaced");
    let upload = group.begin_multipart();
    let parts = vec![group.put_part(upload, 1, PART_BYTES_MIN), group.put_part(upload, 2, 10)];
    group.complete_multipart(upload, parts.clone()).unwrap();
    let unfinished = group.begin_multipart();
    let (kept, part) = (group.put_part(unfinished, 1, PART_BYTES_MIN), group.put_part(unfinished, 2, 10));

    [blob, parts[1], part].into_iter().for_each(|id| group.find(id, Cause::Missing));
    let expected = [
        (Kind::Current, "/ada/big"),
        (Kind::Current, "/ada/copy"),
        (Kind::Earlier, "/ada/replaced"),
        (Kind::Trash, "/ada/deleted"),
        (Kind::Trash, "/ada/dir/sub/inside"),
        (Kind::Trash, "/ada/original"),
        (Kind::Upload, "/ada/big"),
    ];
    assert_eq!(group.unreadable(), expected.map(|(kind, path)| (kind, path.to_owned())));
    assert_eq!(loss::totals(&group.tables).unwrap().0, 3);
    assert_eq!(["/ada/big", "/ada/copy", "/ada/replaced"].map(|path| group.shows_lost(path)), [true, true, false]);
    assert_eq!(group.complete_multipart(unfinished, vec![kept, part]).unwrap_err(), "E_PART");

    let records = group.count("audit");
    assert_eq!(group.write_off("ada", group.holders()).unwrap_err(), "E_DENIED");
    assert_eq!(group.write_off("root", group.holders()), Ok(7));
    assert_eq!(group.count("audit"), records + 7);
    group.expire(7);
    assert_eq!((group.unreadable(), loss::totals(&group.tables).unwrap()), (Vec::new(), (0, 0)));
    assert!(!group.shows_lost("/ada/replaced"));
    group.complete_multipart(unfinished, vec![kept]).unwrap();
}

#[test]
fn loss_stops_counting_once_all_its_files_are_replaced_or_deleted() {
    let mut group = TestGroup::new();
    let blob = group.put("ada", "/ada/lost").get();
    group.copy_file("/ada/lost", None, "/ada/copy").unwrap();
    group.find(blob, Cause::Missing);
    group.put("ada", "/ada/lost");
    assert_eq!(loss::open_totals(&group.tables).unwrap(), (1, 100));
    assert_eq!(group.delete("ada", "/ada/copy", false), "ok");
    assert_eq!((loss::open_totals(&group.tables).unwrap(), group.unreadable().len()), ((0, 0), 2));
}

#[test]
fn lost_file_of_snapshots_counts_and_is_listed_once_until_it_is_written_off() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/dir/intact");
    group.snapshot("before");
    let blob = group.put("ada", "/ada/dir/sub/lost").get();
    group.copy_file("/ada/dir/sub/lost", None, "/ada/copy").unwrap();
    for name in ["first", "second", "deleted"] {
        group.snapshot(name);
    }
    group.put("ada", "/ada/dir/sub/lost");
    assert_eq!(group.delete("ada", "/ada/copy", false), "ok");
    group.snapshot("after");
    group.delete_snapshot("ada", "deleted").unwrap();
    group.find(blob, Cause::Missing);
    assert_eq!((loss::open_totals(&group.tables).unwrap(), group.unreadable().len()), ((1, 100), 4));
    group.empty_trash_fully();
    let expected = ["/ada@second/copy", "/ada@second/dir/sub/lost"];
    assert_eq!(group.unreadable(), expected.map(|path| (Kind::Snapshot, path.to_owned())));
    assert_eq!(loss::open_totals(&group.tables).unwrap(), (1, 100));

    assert_eq!(group.write_off("root", group.holders()), Ok(2));
    group.maintain_snapshots();
    group.expire(10);
    assert_eq!((group.unreadable(), loss::totals(&group.tables).unwrap()), (Vec::new(), (0, 0)));
    let list = group.snapshots();
    let totals = Vec::from_iter(list.snapshots.iter().map(|it| (it.files, it.bytes)));
    assert_eq!((totals, list.held_bytes), (vec![(1, 100), (1, 100), (1, 100), (2, 200)], 0));
    group.check_accounts();
}

#[test]
fn only_the_beginning_and_the_end_of_a_loss_are_announced_to_mounts() {
    let mut group = TestGroup::new();
    let blob = group.put("ada", "/ada/lost").get();
    let counts = [Cause::Offline, Cause::Missing, Cause::Damaged, Cause::Unspecified].map(|cause| {
        group.find(blob, cause);
        LOSS_CHANGES.get(&group.tables).unwrap()
    });
    assert_eq!(counts, [0, 1, 1, 2]);
}

#[test]
fn write_off_of_a_current_file_removes_it_from_a_locked_snapshot() {
    let mut group = TestGroup::new();
    let blob = group.put("ada", "/ada/lost").get();
    let lock = SnapshotLock { until_wall_millis: Some(group.now + 1_000_000) };
    group.change_snapshot("ada", "locked", SnapshotAction::Create(lock)).unwrap();
    group.find(blob, Cause::Retired);
    assert_eq!(group.write_off("root", group.holders()), Ok(1));
    group.expire(10);
    assert!(!loss::exists(&group.tables).unwrap());
    assert!(group.stat("/ada@locked/lost").is_err());
    assert_eq!(group.snapshots().snapshots[0].files, 0);
    group.check_accounts();
}

#[test]
fn lost_file_is_not_copied_and_replaces_no_readable_file() {
    let mut group = TestGroup::new();
    let blob = group.put("ada", "/ada/lost").get();
    group.put("ada", "/ada/good");
    group.find(blob, Cause::Damaged);
    assert_eq!(group.copy_file("/ada/lost", None, "/ada/good").unwrap_err(), "E_CONTENT_LOST");
    assert_eq!(group.rename("ada", "/ada/lost", "/ada/good", true), "E_CONTENT_LOST");
    assert_eq!(group.rename("ada", "/ada/lost", "/ada/moved", false), "ok");
    assert!(group.shows_lost("/ada/moved"));
    group.copy_file("/ada/good", None, "/ada/moved").unwrap();
    group.empty_trash_fully();
    assert!(!loss::exists(&group.tables).unwrap());
}

#[test]
fn only_lost_content_is_written_off_and_not_during_a_recovery() {
    let mut group = TestGroup::new();
    let blob = group.put("ada", "/ada/file").get();
    group.find(blob, Cause::Offline);
    let holders = group.holders();
    assert!(!group.shows_lost("/ada/file"));
    assert_eq!((holders.len(), group.write_off("root", holders.clone())), (1, Ok(0)));

    group.find(blob, Cause::Damaged);
    group.find(blob, Cause::Offline);
    assert!(group.shows_lost("/ada/file"), "a loss lasts until the content is readable");
    LOCATIONS_IN_DOUBT.set(&group.tables, 1).unwrap();
    assert_eq!(group.write_off("root", holders.clone()).unwrap_err(), "E_RECOVERY_UNCONFIRMED");
    LOCATIONS_IN_DOUBT.set(&group.tables, 0).unwrap();
    group.find(blob, Cause::Unspecified);
    assert_eq!(group.write_off("root", holders), Ok(0));
    assert!(!group.shows_lost("/ada/file"));
}

#[test]
fn finding_about_a_former_location_is_ignored() {
    let mut group = TestGroup::new();
    let blob = group.put("ada", "/ada/file").get();
    let finding = |version, stored_as| log::LossFinding { version, stored_as, cause: Cause::Missing.into() };
    let findings = vec![finding(blob, vec![blob + 1]), finding(blob + 1, vec![blob + 1])];
    group.run(Command::RecordLosses(log::RecordLosses { findings, check: None })).unwrap();
    assert_eq!(loss::of_blob(&group.tables, VersionId::new(blob)).unwrap(), None);
    assert!(!loss::exists(&group.tables).unwrap());
}

#[test]
fn upgrade_and_retirement_begin_checks_that_an_earlier_round_cannot_end() {
    let mut group = TestGroup::at_level(old_levels::TRASH_RULES);
    group.put("ada", "/ada/file");
    group.migrate(old_levels::LOST_CONTENT);
    let rounds =
        |group: &TestGroup| Vec::from_iter(loss_check::running(&group.tables).unwrap().iter().map(|it| it.round));
    assert_eq!(rounds(&group), [0]);
    assert_eq!(group.retire("root", "alpha"), "ok");
    for (round, left) in [(0, vec![1]), (1, vec![])] {
        let check = Some(log::LossCheck { cluster_id: ALPHA.to_vec().into(), round: Some(round), position: 0 });
        group.run(Command::RecordLosses(log::RecordLosses { findings: Vec::new(), check })).unwrap();
        assert_eq!(rounds(&group), left);
    }
}

#[test]
fn listing_continues_across_pages() {
    let mut group = TestGroup::new();
    let blob = group.put("ada", "/ada/original").get();
    for number in 0..2100 {
        group.copy_file("/ada/original", None, &format!("/ada/{number:0>250}")).unwrap();
    }
    group.find(blob, Cause::Retired);
    let mut names = group.unreadable();
    assert_eq!(names.len(), 2101);
    names.dedup();
    assert_eq!(names.len(), 2101);
}
