//! The audit records of mounts that begin or end.

use proto::mounts::v1::{MountDescription, Step};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change;

use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::add_caller;
use crate::model::audit::event::{Event, Topic};
use crate::model::mounts::registration;

/// The audit record of `command`, before it is applied. Renewals have none.
pub(super) fn describe(at: ApplyContext<'_>, command: &log::ChangeMounts) -> rusqlite::Result<Option<Event>> {
    let stored = |id| registration::by_id(at.tables, id).map(|mount| mount.map(|mount| mount.description.0));
    let (topic, action, id, description) = match &command.change {
        Some(Change::Register(it)) => match it.step() {
            Step::Begin => (Topic::Reads, "mount.begin", it.mount_id, it.mount.clone()),
            Step::End => (Topic::Reads, "mount.end", it.mount_id, stored(it.mount_id)?),
            Step::Renew => return Ok(None),
        },
        Some(Change::BreakLease(id)) => (Topic::Settings, "lease.break", *id, stored(*id)?),
        Some(Change::ForgetSilentMillis(_)) | None => return Ok(None),
    };
    let MountDescription { path, exclusive, host, directory, lock, .. } = description.unwrap_or_default();
    let mode = lock.map_or(if exclusive { "exclusive" } else { "shared" }, |_| "webdav");
    let event = topic.event(action, &path, &format!("mount:{id:016x}"), &format!("{mode} at={host}:{directory}"));
    command.caller.map(|caller| add_caller(at, caller, None, event)).transpose()
}
