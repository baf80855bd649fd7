//! The steps of an upload that differ if a mount writes the file.

use common::ids::Digest;
use common::path::RemotePath;
use proto::mounts::v1::{MountWrite, Place, SizeLimits};
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::quota::Quota;
use crate::core::refusal::Refusal;
use crate::model::access::rules::Permit;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::restrictions;
use crate::model::error::ApplyError;
use crate::model::mounts::{lease, place, registration};
use crate::model::names::tree;
use crate::model::uploads::session::UploadSession;
use crate::model::write::destination::without_replaced;
use crate::model::write::editor::Editor;
use crate::model::write::plan::Plan;
use crate::uploads::apply::mount_target::{self, NewFile};

/// Checks the leases for an upload that was opened at `path`, and returns the quota that limits its size. The target's
/// directory may not exist yet, so everything else is checked at publication. Writes nothing.
pub(crate) fn admit(
    at: ApplyContext<'_>,
    caller: Caller,
    write: &MountWrite,
    (path, permit): (&RemotePath, &Permit),
    quota: Quota,
) -> Result<Quota, ApplyError> {
    let at = registration::enter(at, caller, write.mount_id, write.exclusive)?;
    let place = write.target.as_ref().and_then(|target| target.place.as_ref());
    let (path, permit) = match place::authorize(at.tables, caller, place, Rights::WRITE) {
        Ok((path, found)) if found.bucket.id == permit.bucket.id => (path, found),
        Ok(_) | Err(ApplyError::Refused(_)) => (path.clone(), permit.clone()),
        Err(stop) => return Err(stop),
    };
    drop(lease::check(at, path.as_str())?);
    if !quota.is_limited() {
        return Ok(quota);
    }
    let editor = Editor::new(at, permit.bucket.clone(), caller.id, 0, 0)?;
    let asked = write.target.as_ref().and_then(|target| target.replaced);
    let released = mount_target::disposal(&editor, caller, &path, asked)?.released();
    Ok(without_replaced(at, &permit, quota, &tree::lookup(at.tables, &permit.bucket, &path)?.target(), released)?)
}

/// The sizes up to which `write` could be published at `place`. Reveals no more than the ticket of an upload (P9).
/// Writes nothing.
pub(crate) fn size_limits(
    at: ApplyContext<'_>,
    caller: Caller,
    place: Option<&Place>,
    write: &MountWrite,
) -> Result<SizeLimits, ApplyError> {
    let (path, permit) = place::authorize(at.tables, caller, place, Rights::WRITE)?;
    let restrictions = restrictions::of(at.tables, permit.bucket.id)?;
    restrictions.check_name(&path)?;
    let owner = user::by_id(at.tables, permit.bucket.owner)?.ok_or_else(|| Refusal::no_path(&path))?;
    // Reservations do not count, because they may end before the file is closed.
    let quota = admit(at, caller, write, (&path, &permit), permit.quota(at.tables, &owner, u64::MAX)?)?;
    Ok(SizeLimits { quota_bytes: quota.size_max(), file_bytes: restrictions.max_file_bytes })
}

/// Decides whether and where the upload of `session` may be published. Writes nothing.
pub(crate) fn plan<'a>(
    at: ApplyContext<'a>,
    caller: Caller,
    (session, write): (&UploadSession, &MountWrite),
    (item, digest): (&log::PublishItem, Digest),
    trash_keep_millis: u64,
) -> Result<Plan<'a>, ApplyError> {
    let at = registration::enter(at, caller, write.mount_id, write.exclusive)?;
    let new = NewFile {
        caller,
        entries: session.metadata.0.entries.clone(),
        size_bytes: item.size,
        digest,
        changed_nanos: proto::mounts::nanos(item.modified_wall_millis),
        wall_millis: item.modified_wall_millis,
        trash_keep_millis,
        session: Some(session),
    };
    Ok(mount_target::plan(at, write.target.as_ref(), new)?.0)
}
