//! Tests of snapshots, on the tables of a single member.

mod model;
mod rules;
pub(crate) mod tables;

use proto::buckets::v1 as wire;
use proto::buckets::v1::change_snapshot_request::Action;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1::Unit;

use super::{diff, read};
use crate::machine::fixture::{KEEP_MILLIS, TestGroup};

/// These functions work on the bucket `ada`. An error is the code of the refusal.
impl TestGroup {
    pub(crate) fn change_snapshot(
        &mut self,
        user: &str,
        name: &str,
        action: Action,
    ) -> Result<wire::ChangeSnapshotReply, String> {
        let request =
            Some(wire::ChangeSnapshotRequest { bucket: "ada".into(), name: name.into(), action: Some(action) });
        let command = log::ChangeSnapshot {
            caller: Some(self.caller(user)),
            wall_millis: self.now,
            trash_keep_millis: KEEP_MILLIS,
            request,
        };
        match self.run(Command::ChangeSnapshot(command)) {
            Ok(Reply::SnapshotChanged(reply)) => Ok(reply),
            other => Err(other.unwrap_err().code().to_owned()),
        }
    }

    pub(crate) fn snapshot(&mut self, name: &str) {
        self.change_snapshot("ada", name, Action::Create(wire::SnapshotLock::default())).unwrap();
    }

    pub(crate) fn delete_snapshot(&mut self, user: &str, name: &str) -> Result<(), String> {
        self.change_snapshot(user, name, Action::Delete(Unit {})).map(drop)
    }

    pub(crate) fn begin_restore(&mut self, name: &str, path: &str, to: &str) -> Result<wire::Restore, String> {
        let action = Action::Restore(wire::RestoreSnapshot { path: path.into(), to: to.into() });
        Ok(self.change_snapshot("ada", name, action)?.restore.unwrap())
    }

    /// Does one step of the background loop, and returns whether more work is ready.
    fn maintain_once(&mut self) -> bool {
        let due = read::buckets_with_work(&self.tables, self.time(), self.now).unwrap();
        due.first().is_some_and(|bucket| {
            let command = log::MaintainSnapshots {
                bucket_id: bucket.get(),
                wall_millis: self.now,
                trash_keep_millis: KEEP_MILLIS,
            };
            matches!(self.run(Command::MaintainSnapshots(command)), Ok(Reply::Worked(log::Worked { more: true, .. })))
        })
    }

    pub(crate) fn maintain_snapshots(&mut self) {
        while self.maintain_once() {}
    }

    pub(crate) fn snapshots(&self) -> wire::ListSnapshotsReply {
        read::list(&self.tables, self.as_caller("ada"), "ada", (self.time(), self.now)).unwrap()
    }

    pub(crate) fn differences(&self, from: &str, to: &str, path: &str) -> Vec<wire::Difference> {
        let (bucket, from, to, path) = ("ada".into(), from.into(), to.into(), path.into());
        let (mut request, mut all) =
            (wire::DiffSnapshotsRequest { bucket, from, to, path, page_token: String::new() }, Vec::new());
        loop {
            let page = diff::page(&self.tables, self.as_caller("ada"), &request).unwrap();
            all.extend(page.differences);
            if page.next_page_token.is_empty() {
                return all;
            }
            request.page_token = page.next_page_token;
        }
    }
}

/// Checks that no row refers to a missing one, and that the totals are right.
pub(crate) fn check_tables(group: &TestGroup) {
    for wrong in [
        "saved_entries WHERE snapshot_id NOT IN (SELECT snapshot_id FROM snapshots)",
        "saved_entries WHERE version_id NOT NULL AND version_id NOT IN (SELECT version_id FROM versions)",
        "held_versions h WHERE NOT EXISTS (SELECT 1 FROM saved_entries WHERE version_id = h.version_id)",
        "bucket_usage u WHERE snapshot_bytes != (SELECT coalesce(sum(size_bytes), 0) FROM held_versions WHERE bucket_id = u.bucket_id)
         OR snapshot_bytes != (SELECT coalesce(sum(bytes), 0) FROM held_totals WHERE bucket_id = u.bucket_id)",
    ] {
        assert_eq!(group.count(wrong), 0, "{wrong}");
    }
}
