//! The room for new files at any path.
//!
//! Invariant (P9): the reply is the same for a path where the caller may not write, and for a bucket that does not
//! exist. A link gets no figure. Only administrators learn the exact room on the disks.

use common::ids::UserId;
use common::path::RemotePath;
use proto::buckets::v1 as wire;
use proto::buckets::v1::room_limit::Holder as WireHolder;
use proto::quota_room::Amount;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::headroom::{Headroom, Holder, Unit};
use crate::core::permission::Caller;
use crate::core::room::{Redundancy, Room};
use crate::model::access::{rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::policy;
use crate::model::error::ApplyError;
use crate::model::mounts::registration::is_share_link;
use crate::model::quotas::room;
use crate::model::trash::purger::Demand;

/// The room that the quotas leave, and the disks that new files would take.
pub(super) struct Inquiry {
    quotas: wire::Room,
    pub(super) clusters: AllowedClusters,
    pub(super) redundancy: Redundancy,
    is_exact: bool,
}

impl Inquiry {
    pub(super) fn into_reply(self, disks: Option<Room>) -> wire::Room {
        let disks = disks.map(|room| if self.is_exact { room } else { room.coarse() });
        let disks = disks.map(|room| wire::RoomLimit {
            holder: WireHolder::Disks.into(),
            name: String::new(),
            room: room.now,
            limit: Some(room.capacity),
            used: self.is_exact.then(|| room.capacity.saturating_sub(room.now)),
        });
        wire::Room { disks, ..self.quotas }
    }
}

/// `None` if `caller` may not write at `path`, or is a link. At `/`, an access key gets the room at its own path.
/// Errors: a quota at a path in a bucket has no room for `added`.
pub(super) fn inquire(
    at: ApplyContext<'_>,
    caller: Caller,
    path: &RemotePath,
    added: Amount,
) -> Result<Option<Inquiry>, ApplyError> {
    let tables = at.tables;
    let (scope, key_rights) = rules::key_scope(tables, caller)?;
    if !key_rights.contains(Rights::WRITE) || is_share_link(tables, caller)? {
        return Ok(None);
    }
    let is_exact = caller.is_unrestricted_admin();
    let path = if path.is_root() { &scope } else { path };
    if path.is_root() {
        let bytes = room::of_caller(at, caller)?.map(|it| describe_account(tables, caller.id, &it)).transpose()?;
        let quotas = wire::Room { writable: true, bytes, ..Default::default() };
        let clusters = AllowedClusters::default();
        return Ok(Some(Inquiry { quotas, clusters, redundancy: Redundancy::DEFAULT, is_exact }));
    }
    let (bucket, rules) = rules::rules(tables, caller, path)?;
    let Some(bucket) = bucket.filter(|_| rules.rights(caller).contains(Rights::WRITE)) else { return Ok(None) };
    let room = room::at_path(at, caller, path, Demand::of_inquiry(0))?;
    if let Some(short) = room.bytes.iter().chain(&room.files).find(|it| it.unit.count(added) > it.left) {
        return Err(short.refuse(short.unit.count(added)).into());
    }
    let describe = |headroom: Option<Headroom>| headroom.map(|it| describe(tables, &bucket, path, &it)).transpose();
    Ok(Some(Inquiry {
        quotas: wire::Room { writable: true, bytes: describe(room.bytes)?, files: describe(room.files)?, disks: None },
        clusters: AllowedClusters::of(tables, bucket.id)?,
        redundancy: policy::redundancy(tables, &bucket)?,
        is_exact,
    }))
}

/// Names the holder, and adds the usage for a caller who may see the limit.
fn describe(
    tables: &Connection,
    bucket: &Bucket,
    path: &RemotePath,
    headroom: &Headroom,
) -> rusqlite::Result<wire::RoomLimit> {
    let used_below = |directory: &str| {
        let quota = room::quotas_at(tables, bucket, path)?.into_iter().find(|it| it.path == directory);
        Ok::<_, rusqlite::Error>(quota.map(|it| headroom.unit.count(it.used)))
    };
    let described = match &headroom.holder {
        Holder::Directory(directory) => {
            to_wire(WireHolder::Directory, directory.clone(), headroom, used_below(directory)?)
        }
        Holder::OtherLink => to_wire(WireHolder::Directory, String::new(), headroom, None),
        Holder::Bucket(name) => {
            let used = match headroom.unit {
                Unit::Bytes => bucket::details(tables, bucket.id)?.map(|it| it.used_bytes),
                Unit::Files => used_below(&format!("/{name}"))?,
            };
            to_wire(WireHolder::Bucket, name.clone(), headroom, used)
        }
        Holder::Owner | Holder::User(_) => describe_account(tables, bucket.owner, headroom)?,
    };
    Ok(described)
}

/// Like [`describe`], for the quota of the user `id`.
fn describe_account(tables: &Connection, id: UserId, headroom: &Headroom) -> rusqlite::Result<wire::RoomLimit> {
    let user = user::by_id(tables, id)?;
    let used = user.as_ref().map(|it| it.used_bytes);
    Ok(to_wire(WireHolder::Owner, user.map(|it| it.name).unwrap_or_default(), headroom, used))
}

fn to_wire(holder: WireHolder, name: String, headroom: &Headroom, used: Option<u64>) -> wire::RoomLimit {
    let Headroom { left, limit, .. } = *headroom;
    wire::RoomLimit { holder: holder.into(), name, room: left, limit, used: limit.and(used) }
}
