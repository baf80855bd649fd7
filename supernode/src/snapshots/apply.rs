//! Creates, locks, deletes and restores snapshots, on request and by schedule.

use std::time::Duration;

use common::error::Kind;
use common::ids::{BucketId, UserId};
use consensus::{FeatureLevel, SpaceUse};
use proto::buckets::v1 as wire;
use proto::buckets::v1::change_snapshot_request::Action;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;
use proto::snapshots::{SNAPSHOTS_MAX, check_name};

use super::read::{authorize, describe, expired, find, schedule_of};
use super::{restore, schedule};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_log;
use crate::model::audit::event::{Event, Topic};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::update::SPAN_MILLIS_MAX;
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::snapshots::held;
use crate::model::snapshots::snapshot::{self, NewSnapshot, SLOT_MAX, Snapshot};
use crate::model::write::author::Author;
use crate::model::write::writer::Timing;

/// The saved entries of a deleted snapshot that one command handles.
const ROWS_PER_STEP: u32 = if cfg!(test) { 4 } else { 500 };

impl LogCommand for log::ChangeSnapshot {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, wall_millis, trash_keep_millis: _, ref request } = *self;
        let (space, until) = match request.as_ref().and_then(|request| request.action.as_ref()) {
            Some(Action::Create(lock)) => (SpaceUse::Adds, lock.until_wall_millis),
            Some(Action::Lock(lock)) => (SpaceUse::Frees, lock.until_wall_millis),
            Some(Action::Delete(_)) => (SpaceUse::Frees, None),
            Some(Action::Restore(_)) | None => (SpaceUse::Adds, None),
        };
        Declaration {
            level: FeatureLevel::FIRST,
            space,
            largest_number: largest(caller, [wall_millis, until.unwrap_or(0)]),
            audit: Audit::of(caller, move |_| Ok(request.as_ref().map_or_else(Event::empty, describe_change))),
            effects: Effects::WATCHED,
            reply: RpcReply::Proposed,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let caller = caller(at, self.caller)?;
        let wall_millis = self.wall_millis;
        let wire::ChangeSnapshotRequest { bucket, name, action } = self.request.clone().unwrap_or_default();
        let action = action.ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the request has no action"))?;
        let needs = match &action {
            Action::Create(wire::SnapshotLock { until_wall_millis: None }) => Rights::WRITE,
            Action::Create(_) | Action::Lock(_) | Action::Delete(_) => Rights::MANAGE,
            Action::Restore(_) => Rights::LIST.union(Rights::READ),
        };
        let permit = authorize(at.tables, caller, &bucket, needs)?;
        let bucket = &permit.bucket;
        let mut reply = wire::ChangeSnapshotReply::default();
        let changed = match action {
            Action::Create(asked) => {
                let until = asked.until_wall_millis.map(|until| check_lock(until, wall_millis)).transpose()?;
                let name =
                    if name.is_empty() { schedule::stamp(wall_millis) } else { check_new_name(at, bucket, name)? };
                let snapshot = take(at, bucket, caller.id, &name, wall_millis)?;
                until.map_or(Ok(snapshot.clone()), |until| lock(at, snapshot, until, wall_millis))?
            }
            Action::Lock(asked) => {
                let until = check_lock(asked.until_wall_millis.unwrap_or(0), wall_millis)?;
                lock(at, find(at.tables, bucket, &name)?, until, wall_millis)?
            }
            Action::Delete(_) => {
                return delete(at, &find(at.tables, bucket, &name)?).map(|()| Reply::SnapshotChanged(reply));
            }
            Action::Restore(asked) => {
                let author =
                    Author { at, caller, timing: Timing { wall_millis, trash_keep_millis: self.trash_keep_millis } };
                let name_before = format!("before-restore-{}", schedule::stamp(wall_millis));
                let take = || take(at, bucket, caller.id, &name_before, wall_millis);
                reply.restore = Some(restore::begin(author, bucket, &find(at.tables, bucket, &name)?, &asked, take)?);
                return Ok(Reply::SnapshotChanged(reply));
            }
        };
        let described = describe(at.tables, bucket, changed, at.now)?;
        reply.snapshot =
            Some(if permit.sees_entry { described } else { wire::Snapshot { files: 0, bytes: 0, ..described } });
        Ok(Reply::SnapshotChanged(reply))
    }
}

fn describe_change(request: &wire::ChangeSnapshotRequest) -> Event {
    let path = format!("/{}@{}", request.bucket, request.name);
    let event = |action, path: &str, to: &str, until: Option<u64>| {
        Topic::Settings.event(action, path, to, &until.map(|until| format!("locked_until={until}")).unwrap_or_default())
    };
    match &request.action {
        Some(Action::Create(lock)) => event("snapshot.create", path.trim_end_matches('@'), "", lock.until_wall_millis),
        Some(Action::Lock(lock)) => event("snapshot.lock", &path, "", lock.until_wall_millis),
        Some(Action::Restore(it)) => {
            event("snapshot.restore", format!("{path}/{}", it.path).trim_end_matches('/'), &it.to, None)
        }
        Some(Action::Delete(_)) | None => event("snapshot.delete", &path, "", None),
    }
}

fn check_new_name(at: ApplyContext<'_>, bucket: &Bucket, name: String) -> Result<String, ApplyError> {
    check_name(&name).map_err(|message| Refusal::invalid(ErrorCode::SnapshotName, message))?;
    if snapshot::by_name(at.tables, bucket.id, &name)?.is_some() {
        let message = format!("bucket '{}' already has a snapshot '{name}'", bucket.name);
        return Err(Refusal::new(Kind::Conflict, ErrorCode::Exists, message).hint("choose another name").into());
    }
    Ok(name)
}

/// Takes a snapshot for `user`. Those of the schedule do not count, so that users cannot crowd them out.
fn take(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    user: UserId,
    name: &str,
    wall_millis: u64,
) -> Result<Snapshot, ApplyError> {
    let others = snapshot::of_bucket(at.tables, bucket.id)?;
    let of_users = others.iter().filter(|other| other.period.is_empty()).count();
    if of_users >= SNAPSHOTS_MAX as usize || others.len() >= SLOT_MAX as usize {
        let message = format!(
            "bucket '{}' already has {} snapshots; users can take at most {SNAPSHOTS_MAX}",
            bucket.name,
            others.len()
        );
        return Err(Refusal::access_limit(message).hint("delete one with `dbfs snapshot delete`").into());
    }
    at.demand_snapshot(bucket)?;
    let new = NewSnapshot { bucket: bucket.id, user: Some(user), name, period: "", wall_millis };
    Ok(snapshot::insert(at.tables, &others, new)?)
}

fn check_lock(until: u64, wall_millis: u64) -> Result<u64, Refusal> {
    let invalid = || Refusal::invalid(ErrorCode::Invalid, "a lock must end in the future, and within 100 years");
    (1..=SPAN_MILLIS_MAX).contains(&until.saturating_sub(wall_millis)).then_some(until).ok_or_else(invalid)
}

fn lock(at: ApplyContext<'_>, old: Snapshot, until: u64, wall_millis: u64) -> Result<Snapshot, ApplyError> {
    if at.now < old.locked_until && until < old.locked_until_wall_millis {
        return Err(locked(&old).hint("a lock can only be extended").into());
    }
    let locked_until = old.locked_until.max(at.now + Duration::from_millis(until - wall_millis));
    let new = Snapshot { locked_until, locked_until_wall_millis: until, ..old };
    Ok(snapshot::store_lock(at.tables, &new).map(|()| new)?)
}

fn locked(snapshot: &Snapshot) -> Refusal {
    let stamp = schedule::stamp(snapshot.locked_until_wall_millis);
    let date = stamp.rsplit_once('-').unwrap_or_default().0;
    Refusal::new(
        Kind::Conflict,
        ErrorCode::Locked,
        format!("snapshot '{}' is locked until {date} (UTC)", snapshot.name),
    )
}

fn delete(at: ApplyContext<'_>, snapshot: &Snapshot) -> Result<(), ApplyError> {
    if at.now < snapshot.locked_until {
        return Err(locked(snapshot).hint("nobody can delete it before then").into());
    }
    if restore::is_in_use(at.tables, snapshot)? {
        let message = format!("a restore in progress uses snapshot '{}'", snapshot.name);
        return Err(Refusal::new(Kind::Conflict, ErrorCode::BucketState, message)
            .hint("wait until it has finished")
            .into());
    }
    Ok(snapshot::delete(at.tables, snapshot.id)?)
}

/// The reply counts the snapshots that were taken.
impl LogCommand for log::MaintainSnapshots {
    fn declare(&self) -> Declaration<'_> {
        let numbers = [self.bucket_id, self.wall_millis];
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Concludes, numbers, Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let id = BucketId::new(self.bucket_id);
        let mut worked = log::Worked::default();
        if let Some(bucket) = bucket::by_id(at.tables, id)? {
            worked.count = apply_schedule(at, &bucket, self.wall_millis)?;
            if let Some(restore) = restore::unfinished(at.tables, id)? {
                let timing = Timing { wall_millis: self.wall_millis, trash_keep_millis: self.trash_keep_millis };
                let progress = restore::step(at, &bucket, timing, restore)?;
                worked.more = !progress.finished && progress.waits_for.is_empty();
            }
        }
        if let Some(deleted) = snapshot::first_deleted(at.tables, id)? {
            held::hand_over(at.tables, id, deleted, ROWS_PER_STEP)?;
            worked.more |= snapshot::first_deleted(at.tables, id)?.is_some();
        }
        Ok(Reply::Worked(worked))
    }
}

/// Returns the number of snapshots that it has taken.
fn apply_schedule(at: ApplyContext<'_>, bucket: &Bucket, wall_millis: u64) -> rusqlite::Result<u64> {
    let schedule = schedule_of(at.tables, bucket.id)?;
    let mut taken = 0;
    let mut snapshots = snapshot::of_bucket(at.tables, bucket.id)?;
    for period in schedule::due(schedule, &snapshots, wall_millis) {
        if snapshots.len() < SLOT_MAX as usize {
            let name = format!("{}-{}", period.name(), schedule::stamp(wall_millis));
            let new = NewSnapshot { bucket: bucket.id, user: None, name: &name, period: period.name(), wall_millis };
            at.demand_snapshot(bucket)?;
            snapshots.push(snapshot::insert(at.tables, &snapshots, new)?);
            taken += 1;
        }
    }
    for surplus in expired(at.tables, schedule, &snapshots, at.now)? {
        if !restore::is_in_use(at.tables, surplus)? {
            snapshot::delete(at.tables, surplus.id)?;
            let path = format!("/{}@{}", bucket.name, surplus.name);
            let event = Topic::Settings.event("snapshot.delete", &path, "", "schedule");
            audit_log::append(at.tables, event.with_time(wall_millis))?;
        }
    }
    Ok(taken)
}
