//! Finds the place of a new version, and checks that the version may be stored there.

use common::ids::VersionId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::objects::PARTS_MAX;
use proto::objects::v1::{VersioningState, Write};

use crate::core::attributes;
use crate::core::permission::Caller;
use crate::core::publication::{Condition, Publication, Target, check_blind_condition, check_publication};
use crate::core::quota::Quota;
use crate::core::refusal::Refusal;
use crate::model::access::by_key;
use crate::model::access::rules::Permit;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::{settings, usage};
use crate::model::error::ApplyError;
use crate::model::fields::check_more_entries;
use crate::model::mounts::lease;
use crate::model::names::slot::Slot;
use crate::model::names::tree;
use crate::model::snapshots::snapshot;
use crate::model::versions::multipart::{self, Multipart};
use crate::model::versions::version;

pub(crate) enum Destination {
    File(Slot),
    /// A part of a multipart upload, with its number.
    Part(Box<Multipart>, u32),
}

/// A request to store a version at a path where the caller may write.
pub(crate) struct NewVersion<'a> {
    pub(crate) caller: Caller,
    pub(crate) permit: &'a Permit,
    pub(crate) path: &'a RemotePath,
    pub(crate) condition: Condition,
    /// The bytes that the version adds to the usage.
    pub(crate) size_bytes: u64,
    pub(crate) quota: Quota,
    /// The number of entries that the bucket's owner has.
    pub(crate) entries: u64,
    /// A version that is released at once if the new one replaces it.
    pub(crate) released: Option<VersionId>,
}

impl NewVersion<'_> {
    /// The destination of an upload.
    pub(crate) fn resolve_destination(
        &self,
        at: ApplyContext<'_>,
        write: Option<&Write>,
    ) -> Result<Destination, ApplyError> {
        let Some(write) = write.filter(|write| write.by_path.is_none()) else {
            return self.resolve_path(at).map(Destination::File);
        };
        if by_key::key_path(&self.permit.bucket.name, &write.key)? != *self.path {
            return Err(Refusal::invalid(ErrorCode::Path, "the upload's path is not the path of its key").into());
        }
        if let Some(versioning) = write.assumes_versioning {
            attributes::check_assumption(&settings::of_bucket(at.tables, self.permit.bucket.id)?, versioning)?;
        }
        let Some(id) = write.multipart_id else {
            return self.resolve_key(at, &write.key).map(Destination::File);
        };
        if !(1..=PARTS_MAX).contains(&write.part_number) {
            return Err(Refusal::invalid(ErrorCode::Part, format!("part numbers are 1 to {PARTS_MAX}")).into());
        }
        let upload = multipart::find(at.tables, self.permit.bucket.id, &write.key, id)?;
        self.check(at, Target::Nothing, 1)?;
        Ok(Destination::Part(Box::new(upload), write.part_number))
    }

    pub(crate) fn resolve_path(&self, at: ApplyContext<'_>) -> Result<Slot, ApplyError> {
        let found = tree::lookup(at.tables, &self.permit.bucket, self.path)?;
        let slot = Slot::of_path(at.tables, self.path, found.clone())?;
        self.check(at, slot.as_ref().map_or_else(|| found.target(), Slot::target), found.new_entry_count())?;
        Ok(slot.ok_or_else(|| Refusal::is_a_directory(self.path.as_str()))?)
    }

    pub(crate) fn resolve_key(&self, at: ApplyContext<'_>, key: &str) -> Result<Slot, ApplyError> {
        let slot = by_key::slot_for_write(at.tables, self.caller, &self.permit.bucket, key)?;
        self.check(at, slot.target(), slot.parents.len() + 1)?;
        Ok(slot)
    }

    fn check(&self, at: ApplyContext<'_>, target: Target, new_entries: usize) -> Result<(), ApplyError> {
        let Self { condition, size_bytes, quota, .. } = *self;
        // `Editor::vacate` ends an expired lease, because these checks also run on read-only connections.
        drop(lease::check(at, self.path.as_str())?);
        let quota = without_replaced(at, self.permit, quota, &target, self.released)?;
        if !self.permit.sees_entry {
            check_blind_condition(self.path.as_str(), condition, &target)?;
        }
        check_publication(&Publication { path: self.path.as_str(), target, condition, size_bytes, quota })?;
        check_more_entries(at, self.entries, new_entries)
    }
}

/// The quota that limits the size of an upload to `path`, for its ticket.
pub(crate) fn quota_at(
    at: ApplyContext<'_>,
    permit: &Permit,
    quota: Quota,
    path: &RemotePath,
    write: Option<&Write>,
) -> rusqlite::Result<Quota> {
    let target = match write.filter(|write| write.by_path.is_none()) {
        _ if !quota.is_limited() => Target::Nothing,
        None => tree::lookup(at.tables, &permit.bucket, path)?.target(),
        Some(write) if write.multipart_id.is_some() => Target::Nothing,
        Some(write) => Slot::of_key(at.tables, &permit.bucket, &write.key)?.target(),
    };
    without_replaced(at, permit, quota, &target, None)
}

/// Stops counting the version at `target` if it is `released`, or moves to a trash that may be purged. A caller who may
/// not see that version gets no such room, because the room would reveal its size (P9).
pub(crate) fn without_replaced(
    at: ApplyContext<'_>,
    permit: &Permit,
    quota: Quota,
    target: &Target,
    released: Option<VersionId>,
) -> rusqlite::Result<Quota> {
    let id = match target {
        Target::File(id) if quota.is_limited() && permit.sees_entry => *id,
        _ => return Ok(quota),
    };
    let (settings, replaced) = (settings::of_bucket(at.tables, permit.bucket.id)?, version::referenced(at.tables, id)?);
    let goes_to_trash = match settings.versioning() {
        VersioningState::Off => true,
        VersioningState::Suspended => !replaced.is_versioned(),
        VersioningState::Enabled => false,
    };
    let is_released = released == Some(id) && !snapshot::exists_in(at.tables, permit.bucket.id)?;
    let is_freed = is_released || (goes_to_trash && usage::may_purge(at.tables, permit.bucket.id, &settings)?);
    Ok(if is_freed { quota.without(replaced.size_bytes) } else { quota })
}
