//! The space that writes to a directory may use.
//!
//! Invariant (P9): only a bucket's owner, the members of an owning group and administrators learn its usage. An access
//! key of an owner or member does if it may list everything that the figure counts. Any other writer learns only how
//! much fits, as refusals would tell her. Only administrators learn the exact room on the disks.

use proto::mounts::v1::{GetSpaceRequest, Space};
use proto::objects::v1::VersioningState;
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::quota::{Quota, Scope};
use crate::core::room::{Redundancy, Room};
use crate::model::access::{group, rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::{settings, usage};
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::policy;
use crate::model::error::ApplyError;
use crate::model::mounts::place::Directory;
use crate::model::quotas;
use crate::model::trash::purger::{self, Demand, Purger};

/// The size that is shown to a caller who sees neither a quota nor the room on the disks.
const NOMINAL_BYTES: u64 = 1 << 50;

/// The space according to the tables.
pub(crate) struct Allowance {
    pub(crate) space: Space,
    has_quota: bool,
    /// The copies of a new file. `None` if the caller may not write.
    pub(crate) redundancy: Option<Redundancy>,
    /// The clusters whose room counts.
    pub(crate) clusters: AllowedClusters,
    is_exact: bool,
}

impl Allowance {
    /// Limits the space to the `room` on the disks.
    pub(crate) fn within(self, room: Room) -> Space {
        let room = if self.is_exact { room } else { room.coarse() };
        let free_bytes = self.space.free_bytes.min(room.now);
        let total_bytes = match self.has_quota {
            true => self.space.total_bytes - (self.space.free_bytes - free_bytes),
            false => room.capacity,
        };
        Space { total_bytes, free_bytes, ..self.space }
    }
}

pub(crate) fn of_directory(
    at: ApplyContext<'_>,
    caller: Caller,
    request: GetSpaceRequest,
) -> Result<Allowance, ApplyError> {
    let ApplyContext { tables, now, entries_max, .. } = at;
    let path = Directory::find(tables, caller, request.directory)?.path;
    let bucket = bucket::resolve(tables, &path)?;
    let owner = bucket.as_ref().map_or(caller.id, |bucket| bucket.owner);
    let (scope, rights) = rules::key_scope(tables, caller)?;
    let is_own = caller.id == owner || group::has_member(tables, owner, caller.id)?;
    let is_owner = caller.controls(owner) || (is_own && rights.contains(Rights::LIST));
    let narrow = |usage, bucket: &Bucket| {
        let scope = &purger::Scope::in_command(tables, || purger::Scope::of_writer(tables, caller, bucket, &path))?;
        Purger { tables, now, bucket: bucket.id, scope }.narrow(usage, u64::MAX)
    };
    let (mut quota, mut used, mut entries) = (Quota::new(None, 0, 0), 0, 0);
    if let Some(owner) = user::by_id(tables, owner)?.filter(|_| is_owner && scope.is_root()) {
        (used, entries) = (owner.used_bytes, owner.entries);
        if owner.quota_bytes.is_some() {
            let usage = match &bucket {
                Some(bucket) => narrow(usage::of_owner_for(tables, bucket)?, bucket),
                None => usage::of_owner(tables, owner.id),
            };
            quota = owner.quota(0).with_usage(Scope::Owner, usage?);
        }
    }
    if let Some(bucket) = bucket.as_ref().filter(|_| is_owner && scope.components().count() <= 1) {
        let details = bucket::details(tables, bucket.id)?.unwrap_or_default();
        let of_bucket = Quota::new(details.quota_bytes, details.used_bytes, 0);
        quota = quota.tighter(of_bucket.with_usage(Scope::Bucket, narrow(usage::of_bucket(tables, bucket)?, bucket)?));
        (used, entries) = (details.used_bytes, entries.max(details.entries));
    }
    let settings = bucket.as_ref().map(|bucket| settings::of_bucket(tables, bucket.id)).transpose()?;
    let room = quotas::room::at_path(at, caller, &path, Demand::of_inquiry(request.wanted_bytes))?;
    let [left_bytes, left_files] = [room.bytes, room.files].map(|room| room.map_or(u64::MAX, |it| it.left));
    let space = Space {
        total_bytes: quota.limit().unwrap_or(NOMINAL_BYTES),
        free_bytes: quota.room().unwrap_or(NOMINAL_BYTES.saturating_sub(used)).min(left_bytes),
        total_entries: entries_max,
        free_entries: entries_max.saturating_sub(entries).min(left_files),
        keeps_history: settings.is_some_and(|it| it.versioning() != VersioningState::Off),
    };
    let redundancy = match bucket {
        Some(bucket) => Redundancy { copies: bucket.copies, clusters: policy::of(tables, bucket.id)?.clusters },
        None => Redundancy::DEFAULT,
    };
    let redundancy = rights.contains(Rights::WRITE).then_some(redundancy);
    let clusters = AllowedClusters::at_path(tables, &path)?;
    Ok(Allowance {
        space,
        has_quota: quota.is_limited(),
        redundancy,
        clusters,
        is_exact: caller.admin && caller.key.is_none(),
    })
}
