//! The steps of an upload that differ if a mount writes the file.

use common::ids::Digest;
use proto::mounts::v1::{LookupRequest, MountWrite, SizeLimits};
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::directory_quota::Charges;
use crate::core::permission::Caller;
use crate::core::quota::Quota;
use crate::model::apply_context::ApplyContext;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::mounts::registration;
use crate::model::quotas;
use crate::model::quotas::room::Viewer;
use crate::model::uploads::session::UploadSession;
use crate::model::write::author::{Address, Author, Authorized};
use crate::model::write::edits::Basis;
use crate::model::write::growth::Derivation;
use crate::model::write::other_names::Replacement;
use crate::model::write::writer::Timing;
use crate::uploads::apply::mount_target::{self, NewFile};
use crate::uploads::apply::plan::Plan;

/// The quotas that limit the size of an upload.
pub(super) struct UploadRoom {
    pub(super) quota: Quota,
    pub(super) charges: Charges,
}

/// Checks the leases for an upload that was opened at `opened`, and returns the quotas that limit its size. The
/// target's directory may not exist yet, so everything else is checked at publication. Writes nothing.
pub(super) fn admit(opened: &Authorized<'_>, write: &MountWrite, quota: Quota) -> Result<UploadRoom, ApplyError> {
    let at =
        registration::enter(opened.at, opened.caller, write.mount_id, write.exclusive)?.with_in_place(write.in_place);
    let author = Author { at, caller: opened.caller, timing: Timing::default() };
    let address = write.target.as_ref().map_or(Address::Place(None), mount_target::address_of);
    let target = match split_refusal(author.authorize(address, Rights::WRITE))? {
        Ok(found) if found.bucket.id == opened.bucket.id => found,
        _ => author.authorize(Address::Path(&opened.path), Rights::WRITE)?,
    };
    target.admit_entry()?;
    if !quota.is_limited() && !quotas::table::exists_in(at.tables, target.bucket.id)? {
        return Ok(UploadRoom { quota, charges: Charges::default() });
    }
    let disposal = write.target.as_ref().map(|asked| target.disposal_for(asked, Derivation::Whole)).transpose()?;
    let replacement = write.target.as_ref().map(|target| Replacement { target, derivation: Derivation::Whole });
    let edit = target.foresee_edit(false, write.target.as_ref())?;
    let others = target.admit_other_names(replacement)?;
    let quota = others.quota_without(quota, edit.as_ref())?;
    let quota = target.quota_without(quota, &target.lookup()?.target(), disposal.unwrap_or_default(), edit.as_ref())?;
    let mut charges = target.charges_of_upload(None)?;
    charges.merge(others.charges()?);
    Ok(UploadRoom { quota, charges })
}

/// The sizes up to which `write` could be published at the place of `request`. A writer could find them out from
/// refusals (P9). The holder of a share link cannot mount, and learns no quota. Writes nothing.
pub(crate) fn size_limits(
    at: ApplyContext<'_>,
    caller: Caller,
    request: &LookupRequest,
    write: &MountWrite,
) -> Result<SizeLimits, ApplyError> {
    let tables = at.tables;
    let at = registration::enter(at, caller, write.mount_id, write.exclusive)?.with_in_place(write.in_place);
    let number = write.target.as_ref().and_then(|target| target.inode).unwrap_or_default().number;
    let author = Author { at, caller, timing: Timing::default() };
    let target = author.authorize(Address::File { place: request.place.as_ref(), number }, Rights::WRITE)?;
    let names = 1 + target.admit_other_names(None)?.count() as u64;
    let restrictions = target.restrictions()?;
    restrictions.check_name(&target.path)?;
    let of_bucket = target.quota_up_to(request.wanted_bytes.saturating_mul(names))?;
    let UploadRoom { quota, charges } = admit(&target, write, of_bucket)?;
    let mut limits = SizeLimits {
        file_bytes: restrictions.max_file_bytes,
        keeps_versions: target.settings.object_lock.is_some(),
        ..SizeLimits::default()
    };
    if registration::is_share_link(tables, caller)? {
        return Ok(limits);
    }
    limits.quota_bytes = quota.room().map(|bytes| bytes / names).into_iter().chain(charges.size_max()).min();
    let size_bytes = request.size_bytes;
    if limits.quota_bytes.is_some_and(|max| size_bytes > max) {
        let checked = split_refusal(target.check_room(quota, size_bytes.saturating_mul(names), &charges, size_bytes))?;
        limits.refusal = checked.err().map(|refusal| refusal.message().to_owned()).unwrap_or_default();
    }
    let viewer = Viewer { tables, caller, bucket: &target.bucket, path: &target.path };
    limits.quotas = Some(quotas::room::to_wire(tables, &viewer.list_rooms(of_bucket)?)?);
    Ok(limits)
}

/// Decides whether and where the upload of `session` may be published. Writes nothing.
pub(super) fn plan<'a>(
    author: Author<'a>,
    session: &UploadSession,
    write: &MountWrite,
    item: &log::PublishItem,
    digest: Digest,
) -> Result<Plan<'a>, ApplyError> {
    let at =
        registration::enter(author.at, author.caller, write.mount_id, write.exclusive)?.with_in_place(write.in_place);
    let new = NewFile {
        entries: session.metadata.0.entries.clone(),
        size_bytes: item.size,
        digest,
        changed_nanos: proto::mounts::nanos(author.timing.wall_millis),
        session: Some(session),
        basis: Basis::of_upload(item.kept.as_ref()),
    };
    Ok(mount_target::plan(Author { at, ..author }, write.target.as_ref(), new)?.0)
}
