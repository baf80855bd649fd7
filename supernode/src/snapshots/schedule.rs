//! Decides which snapshots a schedule takes and deletes, and names snapshots after their time.
//!
//! Retention counts snapshots rather than their age. An outage or a wrong clock therefore never deletes more than one
//! snapshot for each that it takes.

use common::time::ClusterTime;
use proto::objects::v1::SnapshotSchedule;
use proto::snapshots::Period;
use time::OffsetDateTime;

use crate::model::snapshots::snapshot::Snapshot;

const HOUR_MILLIS: u64 = 3_600_000;
/// A schedule is overdue once a snapshot is this late.
const LATE_MILLIS: u64 = 600_000;

fn utc(wall_millis: u64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp((wall_millis / 1000).cast_signed()).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// Formats a time for a name, as in `2026-12-31-235959`.
pub(super) fn stamp(wall_millis: u64) -> String {
    let time = utc(wall_millis);
    let ((year, month, day), (hour, minute, second)) = (time.to_calendar_date(), time.to_hms());
    format!("{year:04}-{:02}-{day:02}-{hour:02}{minute:02}{second:02}", u8::from(month))
}

/// Numbers the periods since 1970.
fn number(period: Period, wall_millis: u64) -> u64 {
    let days = wall_millis / HOUR_MILLIS / 24;
    match period {
        Period::Hourly => wall_millis / HOUR_MILLIS,
        Period::Daily => days,
        // 1970 began on a Thursday.
        Period::Weekly => (days + 3) / 7,
        Period::Monthly => {
            let time = utc(wall_millis);
            u64::from(time.year().unsigned_abs()) * 12 + u64::from(u8::from(time.month()))
        }
    }
}

/// The periods that have no snapshot yet. A snapshot from more than an hour in the future was taken by a wrong clock,
/// and does not count.
pub(super) fn due(schedule: SnapshotSchedule, snapshots: &[Snapshot], wall_millis: u64) -> Vec<Period> {
    let is_due = |period: &Period| {
        let last = snapshots.iter().rfind(|snapshot| snapshot.period == period.name()).map(|it| it.created_wall_millis);
        last.is_none_or(|last| {
            number(*period, last) < number(*period, wall_millis) || last > wall_millis.saturating_add(HOUR_MILLIS)
        })
    };
    schedule.periods().map(|(period, _)| period).filter(is_due).collect()
}

pub(super) fn is_overdue(schedule: SnapshotSchedule, snapshots: &[Snapshot], wall_millis: u64) -> bool {
    !due(schedule, snapshots, wall_millis.saturating_sub(LATE_MILLIS)).is_empty()
}

/// The unlocked snapshots that are older than those which the schedule keeps.
pub(super) fn surplus(schedule: SnapshotSchedule, snapshots: &[Snapshot], now: ClusterTime) -> Vec<&Snapshot> {
    let older = |(period, count): (Period, u32)| {
        snapshots.iter().rev().filter(move |snapshot| snapshot.period == period.name()).skip(count as usize)
    };
    schedule.periods().flat_map(older).filter(|snapshot| snapshot.locked_until <= now).collect()
}
