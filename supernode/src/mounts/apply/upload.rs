//! The steps of an upload that differ if a mount writes the file.

use common::ids::{Digest, UploadId};
use common::lifecycle::Session as State;
use common::path::RemotePath;
use proto::mounts::v1::{MountWrite, Place, SetTarget, SizeLimits};
use proto::names_log::v1 as log;
use proto::rights::Rights;
use service::row::NUMBER_MAX;

use super::request::{Applied, Request, parse_metadata};
use super::target::{self, NewFile};
use crate::access::core::permission::{Action, Caller, check};
use crate::access::core::quota::Quota;
use crate::access::rules::Permit;
use crate::access::user;
use crate::buckets::restrictions;
use crate::core::refusal::Refusal;
use crate::files::apply::editor::Editor;
use crate::files::tree;
use crate::machine::context::ApplyContext;
use crate::machine::error::ApplyError;
use crate::mounts::{lease, place, registration};
use crate::uploads::apply::destination::without_replaced;
use crate::uploads::apply::plan::Plan;
use crate::uploads::session::{self, UploadSession};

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
    let released = target::disposal(&editor, caller, &path, asked)?.released();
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
    Ok(target::plan(at, write.target.as_ref(), new)?.0)
}

pub(super) fn set_target(Request { at, caller, .. }: Request<'_>, new: &SetTarget) -> Result<Applied, ApplyError> {
    let id = UploadId::new(new.upload_id.min(NUMBER_MAX));
    let found = session::by_id(at.tables, id)?.filter(|upload| upload.state == State::Open);
    let (owner, login) = found.as_ref().map(|upload| (upload.user, upload.login)).unzip();
    check(caller, Action::Upload { id, owner, login })?;
    let mut metadata = found.map(|upload| upload.metadata.0).unwrap_or_default();
    let write = metadata.write.as_mut().and_then(|write| write.mount.as_mut()).ok_or_else(|| Refusal::no_upload(id))?;
    new.target.iter().try_for_each(target::validate)?;
    write.target.clone_from(&new.target);
    metadata.entries = parse_metadata(&new.metadata)?;
    session::set_metadata(at.tables, id, metadata)?;
    Ok(Applied::default())
}
