//! The audit records of mounts that begin or end.

use proto::audit::v1::Record;
use proto::mounts::v1::{MountDescription, Step};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change;

use crate::model::apply_context::ApplyContext;
use crate::model::mounts::registration;

/// The audit record of `command`, before it is applied. Renewals have none.
pub(crate) fn describe(at: ApplyContext<'_>, command: &log::ChangeMounts) -> rusqlite::Result<Option<Record>> {
    let stored = |id| registration::by_id(at.tables, id).map(|mount| mount.map(|mount| mount.description.0));
    let (action, id, description) = match &command.change {
        Some(Change::Register(it)) if it.step() == Step::Begin => ("mount.begin", it.mount_id, it.mount.clone()),
        Some(Change::Register(it)) if it.step() == Step::End => ("mount.end", it.mount_id, stored(it.mount_id)?),
        Some(Change::BreakLease(id)) => ("lease.break", *id, stored(*id)?),
        _ => return Ok(None),
    };
    let MountDescription { path, exclusive, host, directory, lock, .. } = description.unwrap_or_default();
    let mode = lock.map_or(if exclusive { "exclusive" } else { "shared" }, |_| "webdav");
    let detail = format!("{mode} at={host}:{directory}");
    Ok(Some(Record { action: action.into(), path, target: format!("mount:{id:016x}"), detail, ..Record::default() }))
}
