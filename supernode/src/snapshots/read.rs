//! Lists snapshots, and checks who may use them.
//!
//! Invariant (P9): only the current rights at the whole bucket count. Grants follow paths, and a snapshot may have had
//! other files at a path. Grants to everyone do not count.

use std::collections::BTreeSet;

use common::error::Kind;
use common::ids::BucketId;
use common::time::ClusterTime;
use proto::account::REMOVED_NAME;
use proto::buckets::v1 as wire;
use proto::error::ErrorCode;
use proto::names::v1::SnapshotStatus;
use proto::objects::v1::SnapshotSchedule;
use proto::rights::Rights;
use rusqlite::Connection;

use super::{restore, schedule};
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::by_key::bucket_path;
use crate::model::access::heirs;
use crate::model::access::rules::{self, Permit};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::{kv_store, settings};
use crate::model::error::ApplyError;
use crate::model::safeguard::{self, Target};
use crate::model::snapshots::held;
use crate::model::snapshots::snapshot::{self, Snapshot, View};

/// Checks that `caller` has the rights `needs` at the whole bucket `name`.
pub(super) fn authorize(tables: &Connection, caller: Caller, name: &str, needs: Rights) -> Result<Permit, ApplyError> {
    let (caller, path) = (caller.with_public(false), bucket_path(name)?);
    let (bucket, rules) = rules::rules(tables, caller, &path)?;
    if bucket.is_none_or(|bucket| !bucket.view.is_live()) {
        return Err(Refusal::no_bucket(name).into());
    }
    if !rules::has_any_below(tables, caller, &path, Rights::ALL)? {
        return Err(Refusal::no_bucket(name).mark_denied(path.as_str()).into());
    }
    if !rules.rights(caller).contains(needs) {
        return Err(Refusal::needs_rights(path.as_str(), needs.without(rules.rights(caller))).into());
    }
    let permit = rules::authorize(tables, caller, &path, needs)?;
    kv_store::require_file_bucket(tables, &permit.bucket).map(|()| permit)
}

pub(super) fn find(tables: &Connection, bucket: &Bucket, name: &str) -> Result<Snapshot, ApplyError> {
    proto::snapshots::check_name(name).map_err(|message| Refusal::invalid(ErrorCode::SnapshotName, message))?;
    let missing = || {
        Refusal::new(Kind::NotFound, ErrorCode::NotFound, format!("bucket '{}' has no snapshot '{name}'", bucket.name))
            .hint(format!("`dbfs snapshot list {}` shows its snapshots", bucket.name))
    };
    Ok(snapshot::by_name(tables, bucket.id, name)?.ok_or_else(missing)?)
}

pub(super) fn schedule_of(tables: &Connection, bucket: BucketId) -> rusqlite::Result<SnapshotSchedule> {
    Ok(settings::of_bucket(tables, bucket)?.snapshots.unwrap_or_default())
}

pub(super) fn describe(
    tables: &Connection,
    bucket: &Bucket,
    snapshot: Snapshot,
    now: ClusterTime,
) -> rusqlite::Result<wire::Snapshot> {
    let top = View::of(&snapshot).directory(tables, bucket.directory)?;
    let user = snapshot.user.map(|id| heirs::owner_name(tables, id)).transpose()?;
    Ok(wire::Snapshot {
        name: snapshot.name,
        created_wall_millis: snapshot.created_wall_millis,
        user: user.map(|name| name.unwrap_or_else(|| REMOVED_NAME.to_owned())).unwrap_or_default(),
        period: snapshot.period,
        files: top.files_below.saturating_sub(top.markers_below),
        bytes: top.bytes_below,
        exclusive_bytes: 0,
        locked_until_wall_millis: (now < snapshot.locked_until).then_some(snapshot.locked_until_wall_millis),
    })
}

pub(super) fn list(
    tables: &Connection,
    caller: Caller,
    name: &str,
    (now, wall_millis): (ClusterTime, u64),
) -> Result<wire::ListSnapshotsReply, ApplyError> {
    let bucket = authorize(tables, caller, name, Rights::LIST)?.bucket;
    let (snapshots, schedule) = (snapshot::of_bucket(tables, bucket.id)?, schedule_of(tables, bucket.id)?);
    let sizes = held::exclusive_bytes(tables, bucket.id, &snapshots)?;
    let overdue = schedule::is_overdue(schedule, &snapshots, wall_millis);
    let with_size = |(snapshot, exclusive_bytes)| {
        describe(tables, &bucket, snapshot, now).map(|it| wire::Snapshot { exclusive_bytes, ..it })
    };
    Ok(wire::ListSnapshotsReply {
        snapshots: snapshots.into_iter().zip(sizes).map(with_size).collect::<Result<_, _>>()?,
        held_bytes: held::bytes(tables, bucket.id)?,
        restore: restore::latest(tables, bucket.id)?.map(|restore| restore.progress.0),
        schedule: Some(schedule),
        overdue,
    })
}

/// The buckets that have a schedule.
fn schedules(tables: &Connection) -> rusqlite::Result<Vec<(BucketId, SnapshotSchedule)>> {
    let (mut last, mut found) = (BucketId::new(0), Vec::new());
    while let Some((bucket, settings)) = settings::settings_after(tables, last)? {
        found.extend(settings.snapshots.map(|schedule| (bucket, schedule)));
        last = bucket;
    }
    Ok(found)
}

/// The buckets for which `MaintainSnapshots` has work.
pub(super) fn buckets_with_work(
    tables: &Connection,
    now: ClusterTime,
    wall_millis: u64,
) -> rusqlite::Result<BTreeSet<BucketId>> {
    let mut buckets = BTreeSet::from_iter(snapshot::buckets_with_deleted(tables)?);
    buckets.extend(restore::buckets_with_unfinished(tables)?);
    for (bucket, schedule) in schedules(tables)? {
        let snapshots = snapshot::of_bucket(tables, bucket)?;
        if !schedule::due(schedule, &snapshots, wall_millis).is_empty()
            || !expired(tables, schedule, &snapshots, now)?.is_empty()
        {
            buckets.insert(bucket);
        }
    }
    Ok(buckets)
}

/// The snapshots that `schedule` may delete now.
pub(super) fn expired<'a>(
    tables: &Connection,
    schedule: SnapshotSchedule,
    snapshots: &'a [Snapshot],
    now: ClusterTime,
) -> rusqlite::Result<Vec<&'a Snapshot>> {
    let mut expired = Vec::new();
    for surplus in schedule::surplus(schedule, snapshots, now) {
        if safeguard::allows(tables, Target::Snapshot(surplus))? {
            expired.push(surplus);
        }
    }
    Ok(expired)
}

/// The totals of all buckets.
pub(crate) fn status(tables: &Connection, wall_millis: u64) -> rusqlite::Result<SnapshotStatus> {
    let mut status = held::totals(tables)?;
    let name_of = |id| bucket::by_id(tables, id).map(|bucket| bucket.map(|bucket| bucket.name));
    for (bucket, schedule) in schedules(tables)? {
        if schedule::is_overdue(schedule, &snapshot::of_bucket(tables, bucket)?, wall_millis) {
            status.overdue_buckets.extend(name_of(bucket)?);
        }
    }
    for bucket in restore::buckets_with_unfinished(tables)? {
        status.restoring_buckets.extend(name_of(bucket)?);
    }
    Ok(status)
}
