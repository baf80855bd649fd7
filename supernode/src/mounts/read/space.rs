//! The space that writes to a directory may use.
//!
//! Invariant (P9): a caller learns a limit only if she may list all that it counts. Only a bucket's owner, the members
//! of an owning group and administrators learn the owner's usage. Any other writer learns how much fits, as refusals
//! would tell her, and a size that adds only her own directory's usage. A link learns nothing. Only administrators
//! learn the exact room on the disks.
//!
//! A writer's room comes from `model/quotas/room.rs`, like that of `GetRoom`.

use common::path::RemotePath;
use proto::mounts::v1::{GetSpaceRequest, Quotas, Space};
use proto::objects::v1::VersioningState;
use proto::quota_room::Amount;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::headroom::{Headroom, Unit};
use crate::core::permission::Caller;
use crate::core::quota::{Quota, Scope};
use crate::core::room::{Redundancy, Room};
use crate::model::access::{group, rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::{settings, usage};
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::policy;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::mounts::place::Directory;
use crate::model::mounts::registration::is_share_link;
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};
use crate::model::quotas::room::{self, PlacedRoom, Viewer};
use crate::model::quotas::table;
use crate::model::trash::purger::Demand;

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

/// A limit as `df` shows it.
#[derive(Clone, Copy)]
struct Figures {
    total: u64,
    free: u64,
}

/// The usage that a caller sees as the owner of the bucket.
#[derive(Default)]
struct OwnersView {
    used_bytes: u64,
    entries: u64,
}

pub(crate) fn of_directory(
    at: ApplyContext<'_>,
    caller: Caller,
    request: GetSpaceRequest,
) -> Result<Allowance, ApplyError> {
    let ApplyContext { tables, entries_max, .. } = at;
    let directory = Directory::find(tables, caller, request.directory)?;
    let path = &directory.path;
    let bucket = bucket::resolve(tables, path)?;
    let is_link = is_share_link(tables, caller)?;
    let viewer = bucket.as_ref().filter(|_| !is_link).map(|bucket| Viewer { tables, caller, bucket, path });
    let may_write = !is_link && rules::key_scope(tables, caller)?.1.contains(Rights::WRITE);
    let OwnersView { used_bytes, entries } = read_as_owner(tables, caller, bucket.as_ref())?;
    let mut bytes = None;
    let mut files = Figures { total: entries_max, free: entries_max.saturating_sub(entries) };
    let mut quotas = None;
    if let Some(viewer) = viewer {
        let rooms = room::at_path(at, caller, path, Demand::of_inquiry(request.wanted_bytes))?;
        quotas = rooms.all.as_ref().map(|all| describe(viewer, &directory, all, request.with_tree)).transpose()?;
        let writable = if rooms.all.is_none() { find_writable(viewer)? } else { None };
        let rooms = match rooms.all {
            all if request.omits_directory_quotas => {
                let of_bucket = all.into_iter().flatten().filter(|it| it.counts_versions).map(|it| it.room);
                // A queued file must also leave the room that open uploads have reserved.
                of_bucket.chain(viewer.of_bucket(quota_of_owner(at, viewer, 0)?)?).collect()
            }
            Some(_) => rooms.bytes.into_iter().chain(rooms.files).collect(),
            None => rooms_of_reader(at, viewer, writable.as_ref())?,
        };
        let viewer = Viewer { path: writable.as_ref().unwrap_or(path), ..viewer };
        for room in rooms {
            match room.unit {
                Unit::Bytes if bytes.is_none_or(|it: Figures| room.left < it.free) => {
                    bytes = Some(to_figures(viewer, &room)?);
                }
                Unit::Files if room.left <= files.free => files = to_figures(viewer, &room)?,
                Unit::Bytes | Unit::Files => {}
            }
        }
    } else if !is_link {
        let room = room::of_caller(at, caller)?.filter(|it| may_write || it.limit.is_some());
        bytes = room.map(|it| Figures { total: it.limit.unwrap_or(it.left), free: it.left });
    }
    let settings = bucket.as_ref().map(|bucket| settings::of_bucket(tables, bucket.id)).transpose()?;
    let space = Space {
        total_bytes: bytes.map_or(NOMINAL_BYTES, |it| it.total),
        free_bytes: bytes.map_or(NOMINAL_BYTES.saturating_sub(used_bytes), |it| it.free),
        total_entries: files.total,
        free_entries: files.free,
        keeps_history: settings.is_some_and(|it| it.versioning() != VersioningState::Off),
        quotas,
    };
    let redundancy = match &bucket {
        Some(bucket) => policy::redundancy(tables, bucket)?,
        None => Redundancy::DEFAULT,
    };
    Ok(Allowance {
        space,
        has_quota: bytes.is_some(),
        redundancy: may_write.then_some(redundancy),
        clusters: AllowedClusters::at_path(tables, path)?,
        is_exact: caller.is_unrestricted_admin(),
    })
}

/// Has no usage for any other caller. An access key must be able to list all that a figure counts.
fn read_as_owner(tables: &Connection, caller: Caller, bucket: Option<&Bucket>) -> rusqlite::Result<OwnersView> {
    let mut view = OwnersView::default();
    let owner = bucket.map_or(caller.id, |bucket| bucket.owner);
    let (scope, rights) = rules::key_scope(tables, caller)?;
    let is_own = caller.id == owner || group::has_member(tables, owner, caller.id)?;
    let is_owner = caller.controls(owner) || (is_own && rights.contains(Rights::LIST));
    if !is_owner || is_share_link(tables, caller)? {
        return Ok(view);
    }
    if let Some(owner) = user::by_id(tables, owner)?.filter(|_| scope.is_root()) {
        view.used_bytes = owner.used_bytes;
        view.entries = owner.entries;
    }
    if let Some(bucket) = bucket.filter(|_| scope.components().count() <= 1) {
        let details = bucket::details(tables, bucket.id)?.unwrap_or_default();
        view.used_bytes = details.used_bytes;
        view.entries = view.entries.max(details.entries);
    }
    Ok(view)
}

/// A path further down at which the caller may write.
fn find_writable(viewer: Viewer<'_>) -> rusqlite::Result<Option<RemotePath>> {
    let Viewer { tables, caller, bucket, path } = viewer;
    if !bucket.view.is_live() {
        return Ok(None);
    }
    let writable = split_refusal(rules::visible(tables, caller, path, Rights::WRITE))?.ok();
    Ok(writable.and_then(|it| it.subtrees().find_map(|below| path.join(below.trim_end_matches('/')).ok())))
}

/// The limits at a path where the caller may not write: those whose usage she may list, and those that she meets at
/// the `writable` path further down.
fn rooms_of_reader(
    at: ApplyContext<'_>,
    viewer: Viewer<'_>,
    writable: Option<&RemotePath>,
) -> rusqlite::Result<Vec<Headroom>> {
    let Viewer { tables, caller, bucket, path } = viewer;
    let met = writable.map(|it| room::at_path(at, caller, it, Demand::of_inquiry(0))).transpose()?;
    if let Some(met) = met.and_then(|rooms| rooms.all) {
        return Ok(met.into_iter().filter(|it| it.depth <= path.components().count()).map(|it| it.room).collect());
    }
    let mut quota = quota_of_owner(at, viewer, u64::MAX)?;
    if room::may_list(tables, caller, &format!("/{}", bucket.name))? {
        quota = quota.tighter(quota_of_bucket(at, viewer)?);
    }
    Ok(viewer.list_rooms(quota)?.into_iter().map(|it| it.room).filter(|room| room.limit.is_some()).collect())
}

/// Has no limit unless the caller may list all buckets of the owner. The usage excludes `reserved_bytes`.
fn quota_of_owner(at: ApplyContext<'_>, viewer: Viewer<'_>, reserved_bytes: u64) -> rusqlite::Result<Quota> {
    match user::by_id(at.tables, viewer.bucket.owner)? {
        Some(owner) if owner.quota_bytes.is_some() && viewer.may_list_all_of_owner()? => {
            let usage = viewer.narrow(at, usage::of_owner_for(at.tables, viewer.bucket)?)?;
            Ok(owner.quota(reserved_bytes).with_usage(Scope::Owner, usage))
        }
        _ => Ok(Quota::new(None, 0, 0)),
    }
}

fn quota_of_bucket(at: ApplyContext<'_>, viewer: Viewer<'_>) -> rusqlite::Result<Quota> {
    let details = bucket::details(at.tables, viewer.bucket.id)?.unwrap_or_default();
    let usage = viewer.narrow(at, usage::of_bucket(at.tables, viewer.bucket)?)?;
    Ok(Quota::new(details.quota_bytes, details.used_bytes, 0).with_usage(Scope::Bucket, usage))
}

/// If the limit is hidden, the total is the caller's own usage plus the room.
fn to_figures(viewer: Viewer<'_>, room: &Headroom) -> rusqlite::Result<Figures> {
    let total = match room.limit {
        Some(limit) => limit,
        None => room.unit.count(own_usage(viewer)?).saturating_add(room.left),
    };
    Ok(Figures { total, free: room.left })
}

/// The usage of the caller's project: the nearest directory with a quota, or else the highest one that she may list.
fn own_usage(viewer: Viewer<'_>) -> rusqlite::Result<Amount> {
    let Viewer { tables, caller, bucket, path } = viewer;
    let mut project = None;
    let mut next = Some(path.clone());
    while let Some(path) = next.filter(|path| !path.is_root())
        && room::may_list(tables, caller, path.as_str())?
        && let PathLookup::Directory(id) = tree::lookup(tables, bucket, &path)?
    {
        project = Some(id);
        next = if table::is_limited(tables, bucket.id, id)? { None } else { path.parent() };
    }
    project.map_or(Ok(Amount::default()), |id| table::usage(tables, id))
}

fn describe(
    viewer: Viewer<'_>,
    directory: &Directory,
    rooms: &[PlacedRoom],
    with_tree: bool,
) -> rusqlite::Result<Quotas> {
    let Viewer { tables, caller, bucket, path } = viewer;
    let mut quotas = room::to_wire(tables, rooms)?;
    if with_tree && room::may_list(tables, caller, path.as_str())? {
        for limited in table::below(tables, bucket.id, directory.id)? {
            quotas.limited_below.push(inode::of_directory(tables, limited)?.number);
        }
        let used = table::usage(tables, directory.id)?;
        quotas.used_bytes = used.bytes;
        quotas.used_files = used.files;
    }
    Ok(quotas)
}

/// Whether a move within the tree at `path` can enter a quota.
pub(crate) fn has_quotas_below(tables: &Connection, path: &RemotePath) -> rusqlite::Result<bool> {
    let Some(bucket) = bucket::resolve(tables, path)? else { return Ok(false) };
    let PathLookup::Directory(id) = tree::lookup(tables, &bucket, path)? else { return Ok(false) };
    Ok(!table::below(tables, bucket.id, id)?.is_empty())
}
