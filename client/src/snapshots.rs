//! Snapshots: fixed states of a whole bucket.
//!
//! To read a snapshot, pass a path of the form `/BUCKET@NAME/PATH` to any call that reads. Changes there fail with
//! `E_READ_ONLY`. Every call needs its rights at the whole bucket.

use std::time::Duration;

use common::path::RemotePath;
use common::time::WallTime;
use common::units::ByteCount;
use proto::buckets::v1::{self as wire, change_snapshot_request::Action};
use proto::snapshots::split_s3;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Error;
use crate::handles::Snapshots;
use crate::json;
use crate::model::Entry;

pub use crate::model::{SnapshotPath, check_writable, live_bucket};

/// How many snapshots of each period are kept. Its text form is `hourly=24,daily=30`, or `off` for the default.
pub type SnapshotSchedule = proto::objects::v1::SnapshotSchedule;

/// The pause between two requests for the progress of a restore. It doubles up to the maximum.
const POLL_MIN: Duration = Duration::from_millis(20);
const POLL_MAX: Duration = Duration::from_secs(1);
/// How long the supernodes may be unavailable while a caller waits for a restore.
const OUTAGE_MAX: Duration = Duration::from_secs(120);

/// One snapshot of a bucket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Snapshot {
    /// The name, which is unique in its bucket.
    pub name: String,
    /// When it was taken.
    #[serde(rename = "created_millis")]
    #[schema(value_type = u64)]
    pub created: WallTime,
    /// The user who took it, or that user's heir; null if the schedule did.
    #[schema(required)]
    pub user: Option<String>,
    /// `hourly`, `daily`, `weekly` or `monthly`; null if a user took it.
    #[schema(required)]
    pub period: Option<String>,
    /// The number of its files.
    pub files: u64,
    /// Their total size.
    #[serde(rename = "bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// The space that only this snapshot holds; 0 except in the list of snapshots.
    #[serde(rename = "exclusive_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub exclusive: ByteCount,
    /// The time before which nobody can delete it. Null if it is not locked.
    #[serde(rename = "locked_until_millis")]
    #[schema(value_type = Option<u64>, required)]
    pub locked_until: Option<WallTime>,
}

/// The snapshots of a bucket.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct SnapshotList {
    /// Oldest first.
    pub snapshots: Vec<Snapshot>,
    /// The space that only snapshots hold, including what several of them share.
    pub held: ByteCount,
    /// The latest restore, which may have finished.
    pub restore: Option<SnapshotRestore>,
    /// The bucket's schedule.
    pub schedule: SnapshotSchedule,
    /// Whether the schedule should have taken a snapshot ten minutes ago.
    pub overdue: bool,
}

/// The progress of a restore. The supernodes finish it on their own.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct SnapshotRestore {
    /// The source, as `/BUCKET@NAME/PATH`.
    pub from: String,
    /// The target.
    pub to: String,
    /// The name of the snapshot that was taken first. It identifies the restore.
    pub undo_snapshot: String,
    /// Whether the restore has ended.
    pub finished: bool,
    /// The number of files that were brought back.
    pub restored_files: u64,
    /// Their total size.
    #[serde(rename = "restored_bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub restored: ByteCount,
    /// The number of files that were deleted because the snapshot lacks them.
    pub deleted_files: u64,
    /// The number of files that were not brought back because their content is lost.
    pub lost_files: u64,
    /// Why the restore cannot continue now; otherwise null.
    #[schema(required)]
    pub waits_for: Option<String>,
}

/// Two states of a bucket to compare, in either order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct DiffRequest {
    /// The name of the bucket.
    pub bucket: String,
    /// The snapshot to compare from; `None` for the current state.
    pub from: Option<String>,
    /// The snapshot to compare to; `None` for the current state.
    pub to: Option<String>,
    /// The file or directory to compare, relative to the bucket; empty for the whole bucket.
    pub path: String,
}

impl DiffRequest {
    /// Compares the whole bucket.
    pub fn new(bucket: &str, from: Option<&str>, to: Option<&str>) -> Self {
        Self { bucket: bucket.into(), from: from.map(Into::into), to: to.map(Into::into), path: String::new() }
    }
}

/// One page of differences. It may be empty and still have a next one.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiffPage {
    /// The differences of this page.
    pub differences: Vec<Difference>,
    /// `None` after the last page.
    pub next_page_token: Option<String>,
}

/// How a file or directory differs between two states. An added or deleted directory is followed by all of its content,
/// and a moved one only by the changes in it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Difference {
    /// `added`, `changed`, `moved` or `deleted`.
    #[schema(value_type = String)]
    pub kind: DifferenceKind,
    /// The absolute path, without the name of a snapshot.
    pub path: String,
    /// The earlier path of a moved entry; otherwise null.
    #[schema(required)]
    pub from_path: Option<String>,
    /// Whether it is a directory.
    pub directory: bool,
    /// The size of a file; the last size for a deleted one.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
}

impl Difference {
    /// The difference that a copy of `entry` at `path` makes.
    pub fn added(path: &RemotePath, entry: &Entry) -> Self {
        let (kind, path) = (DifferenceKind::Added, path.to_string());
        Self { kind, path, from_path: None, directory: !entry.is_file(), size: entry.size() }
    }
}

/// The kind of a [`Difference`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum DifferenceKind {
    /// Only the second state has it.
    Added,
    /// The content or the metadata differs.
    Changed,
    /// It has another path.
    Moved,
    /// Only the first state has it.
    Deleted,
}

impl Snapshots<'_> {
    /// Lists the snapshots of `bucket`. Needs the right `list`.
    ///
    /// # Errors
    /// `NotFound`, `Denied`.
    pub async fn list(self, bucket: &str) -> Result<SnapshotList, Error> {
        let reply = self.0.read("list snapshots", wire::ListSnapshotsRequest { bucket: bucket.to_owned() }).await?;
        Ok(SnapshotList {
            snapshots: reply.snapshots.into_iter().map(Snapshot::from).collect(),
            held: ByteCount::new(reply.held_bytes),
            restore: reply.restore.map(SnapshotRestore::from),
            schedule: reply.schedule.unwrap_or_default(),
            overdue: reply.overdue,
        })
    }

    /// Captures `bucket` atomically. The default name is the time in UTC. Needs the right `write`, and `manage` for a
    /// lock.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Invalid`, `Conflict` if the name is taken, `Full` at the limit on snapshots.
    pub async fn create(
        self,
        bucket: &str,
        name: Option<&str>,
        locked_until: Option<WallTime>,
    ) -> Result<Snapshot, Error> {
        let lock = wire::SnapshotLock { until_wall_millis: locked_until.map(WallTime::as_millis) };
        required(self.change_snapshot(bucket, name.unwrap_or_default(), Action::Create(lock)).await?.snapshot)
    }

    /// Forbids the deletion of a snapshot before `until`. Nobody can shorten a lock. Needs the right `manage`.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Invalid` unless `until` is in the next 100 years, `Conflict` if the lock is longer.
    pub async fn lock(self, bucket: &str, name: &str, until: WallTime) -> Result<Snapshot, Error> {
        let lock = wire::SnapshotLock { until_wall_millis: Some(until.as_millis()) };
        required(self.change_snapshot(bucket, name, Action::Lock(lock)).await?.snapshot)
    }

    /// Deletes a snapshot permanently. Its space returns in the background. Needs the right `manage`.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Conflict` if it is locked or a restore uses it.
    pub async fn delete(self, bucket: &str, name: &str) -> Result<(), Error> {
        self.change_snapshot(bucket, name, Action::Delete(proto::objects::v1::Unit {})).await.map(drop)
    }

    /// Returns one page of differences; the first for a `page_token` of `None`. Needs the right `list`.
    ///
    /// # Errors
    /// `NotFound`, `Denied`.
    pub async fn diff(self, request: &DiffRequest, page_token: Option<&str>) -> Result<DiffPage, Error> {
        let DiffRequest { bucket, from, to, path } = request.clone();
        let [from, to, page_token] = [from, to, page_token.map(str::to_owned)].map(Option::unwrap_or_default);
        let reply =
            self.0.read("compare snapshots", wire::DiffSnapshotsRequest { bucket, from, to, page_token, path }).await?;
        let differences = reply.differences.into_iter().map(Difference::from).collect();
        Ok(DiffPage { differences, next_page_token: non_empty(reply.next_page_token) })
    }

    /// Takes a snapshot, and starts to make the original path of `from` equal to `from`, which is
    /// `/BUCKET@NAME[/PATH]`. Files that are replaced, or that `from` lacks, go to the trash or the history. `to` is
    /// another target: a new path in the same bucket. If the same restore is in progress, returns its progress. Needs
    /// the rights `list` and `read`, and `write` and `delete` at the target.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Invalid`, `Full`, `Conflict` if `to` exists or another restore is in progress.
    pub async fn begin_restore(self, from: &RemotePath, to: Option<&RemotePath>) -> Result<SnapshotRestore, Error> {
        let source = SnapshotPath::of(from).or_else(|| SnapshotPath::split_with(from, split_s3));
        let source = source.ok_or_else(|| Error::Invalid(format!("{from} does not begin with /BUCKET@NAME")))?;
        let restore = wire::RestoreSnapshot {
            path: source.below.to_owned(),
            to: to.map(ToString::to_string).unwrap_or_default(),
        };
        required(self.change_snapshot(source.bucket, source.name, Action::Restore(restore)).await?.restore)
    }

    /// Waits until `restore` has finished, also across changes of leader, and passes its progress to `report`. If a
    /// later restore has already replaced it, the result has the last counts that were seen.
    ///
    /// # Errors
    /// The supernodes were unavailable for two minutes, or the caller has lost the right `list`. The restore continues.
    pub async fn wait_for_restore(
        self,
        mut restore: SnapshotRestore,
        mut report: impl FnMut(&SnapshotRestore) + Send,
    ) -> Result<SnapshotRestore, Error> {
        let clock = &self.0.0.settings.seams.clock;
        let bucket = restore.to.split('/').nth(1).unwrap_or_default();
        let (bucket, mut pause, mut answered) = (bucket.to_owned(), POLL_MIN, clock.now());
        while !restore.finished {
            report(&restore);
            clock.sleep(pause).await;
            pause = POLL_MAX.min(pause * 2);
            match self.list(&bucket).await.map(|list| list.restore) {
                Ok(Some(latest)) if latest.undo_snapshot == restore.undo_snapshot => restore = latest,
                Ok(_) => (restore.finished, restore.waits_for) = (true, None),
                Err(error) if error.kind().is_passing() && clock.now().since(answered) < OUTAGE_MAX => continue,
                Err(error) => return Err(error),
            }
            answered = clock.now();
        }
        Ok(restore)
    }

    /// Calls [`Snapshots::begin_restore`] and [`Snapshots::wait_for_restore`]. Check `lost_files` in the result.
    ///
    /// # Errors
    /// Those of the two calls.
    pub async fn restore(self, from: &RemotePath, to: Option<&RemotePath>) -> Result<SnapshotRestore, Error> {
        self.wait_for_restore(self.begin_restore(from, to).await?, |_| {}).await
    }

    async fn change_snapshot(
        self,
        bucket: &str,
        name: &str,
        action: Action,
    ) -> Result<wire::ChangeSnapshotReply, Error> {
        let request = wire::ChangeSnapshotRequest { bucket: bucket.into(), name: name.into(), action: Some(action) };
        self.0.change("change a snapshot", request).await
    }
}

fn required<T>(field: Option<impl Into<T>>) -> Result<T, Error> {
    field.map(Into::into).ok_or_else(|| Error::protocol("a reply without its result"))
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

impl From<wire::Snapshot> for Snapshot {
    fn from(wire: wire::Snapshot) -> Self {
        Self {
            name: wire.name,
            created: WallTime::from_millis(wire.created_wall_millis),
            user: non_empty(wire.user),
            period: non_empty(wire.period),
            files: wire.files,
            size: ByteCount::new(wire.bytes),
            exclusive: ByteCount::new(wire.exclusive_bytes),
            locked_until: wire.locked_until_wall_millis.map(WallTime::from_millis),
        }
    }
}

impl From<wire::Restore> for SnapshotRestore {
    fn from(wire: wire::Restore) -> Self {
        Self {
            from: wire.from,
            to: wire.to,
            undo_snapshot: wire.undo_snapshot,
            finished: wire.finished,
            restored_files: wire.restored_files,
            restored: ByteCount::new(wire.restored_bytes),
            deleted_files: wire.deleted_files,
            lost_files: wire.lost_files,
            waits_for: non_empty(wire.waits_for),
        }
    }
}

impl From<wire::Difference> for Difference {
    fn from(wire: wire::Difference) -> Self {
        let kind = match wire.kind() {
            wire::difference::Kind::Added => DifferenceKind::Added,
            wire::difference::Kind::Moved => DifferenceKind::Moved,
            wire::difference::Kind::Deleted => DifferenceKind::Deleted,
            wire::difference::Kind::Changed | wire::difference::Kind::Unspecified => DifferenceKind::Changed,
        };
        let wire::Difference { path, from_path, directory, size, .. } = wire;
        Self { kind, path, from_path: non_empty(from_path), directory, size: ByteCount::new(size) }
    }
}
