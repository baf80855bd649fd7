//! Reports the room for new files, and what holds the space.
//!
//! Invariants: the parts add up to the used space. Only administrators get exact figures of the disks (P9).

use proto::error::RpcError;
use proto::names::v1::{BucketTrash, ClusterStatus, LimitingDisk, RefusedWrites, SpaceStatus};
use proto::rights::Rights;
use raft_server::row;
use rusqlite::Connection;

use crate::context::Context;
use crate::context::login_session::LoginSession;
use crate::core::headroom::Headroom;
use crate::core::permission::{Action, Caller, check};
use crate::core::quota::Usage;
use crate::core::room::{self, Redundancy, Room};
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::{bucket, owner, usage};
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::quotas;

/// The part of the view that comes from the tables.
pub(crate) struct Rows {
    usage: Usage,
    /// The size of one supernode's tables. Only for administrators.
    database_bytes: Option<u64>,
    /// Only for administrators.
    largest_trash: Vec<BucketTrash>,
    /// The room that the caller's quota leaves. Never for administrators.
    quota: Option<Headroom>,
}

impl Rows {
    /// Returns `None` if `caller` may not write.
    pub(crate) fn read(at: ApplyContext<'_>, caller: Caller) -> rusqlite::Result<Option<Self>> {
        let tables = at.tables;
        if check(caller, Action::Administer("see the usage of other users")).is_ok() {
            return Ok(Some(Self { largest_trash: usage::largest_trash(tables)?, ..Self::of_installation(tables)? }));
        }
        // A caller with an access key sees no usage.
        let own = if caller.controls(caller.id) { usage::total(tables, Some(caller.id))? } else { Usage::default() };
        let may_write = rules::key_scope(tables, caller)?.1.contains(Rights::WRITE);
        let quota = quotas::room::of_caller(at, caller)?;
        Ok(may_write.then_some(Self { usage: own, database_bytes: None, largest_trash: Vec::new(), quota }))
    }

    pub(crate) fn of_installation(tables: &Connection) -> rusqlite::Result<Self> {
        let usage = usage::total(tables, None)?;
        Ok(Self { usage, database_bytes: Some(row::database_bytes(tables)?), largest_trash: Vec::new(), quota: None })
    }

    pub(crate) fn status(self, context: &Context) -> Option<SpaceStatus> {
        let room = context.room(&AllowedClusters::default(), Redundancy::DEFAULT)?;
        let reports = context.reports.all(context.policy());
        let clusters = Vec::from_iter(reports.values().map(|report| &*report.status));
        Some(self.build(room, &clusters, context.group.status().members.len() as u64))
    }

    pub(crate) fn build(self, room: Room, clusters: &[&ClusterStatus], supernodes: u64) -> SpaceStatus {
        let Usage { files, history, parts, snapshots, trash, .. } = self.usage;
        let content = [files, history, parts, snapshots, trash].into_iter().fold(0, u64::saturating_add);
        let room = if self.database_bytes.is_some() { room } else { room.coarse() };
        let quota = self.quota.as_ref().filter(|quota| quota.left < room.now);
        let own = SpaceStatus {
            room_bytes: quota.map_or(room.now, |quota| quota.left),
            capacity_bytes: quota.and_then(|quota| quota.limit).unwrap_or(u64::MAX).min(room.capacity),
            is_quota: quota.is_some(),
            used_bytes: content,
            file_bytes: files,
            history_bytes: history,
            trash_bytes: trash,
            snapshot_bytes: snapshots,
            part_bytes: parts,
            ..SpaceStatus::default()
        };
        let Some(database_bytes) = self.database_bytes else { return own };
        let sum = |of: fn(&ClusterStatus) -> u64| clusters.iter().map(|it| of(it)).fold(0, u64::saturating_add);
        let on_disks = sum(room::used_bytes);
        let reclaiming_bytes = sum(room::reclaiming_bytes);
        let first_copies = sum(first_copies).min(content);
        let metadata_bytes =
            sum(|it| it.space.unwrap_or_default().metadata_bytes).saturating_add(database_bytes * supernodes);
        SpaceStatus {
            limit: limiting_disk(clusters),
            largest_trash: self.largest_trash,
            used_bytes: on_disks.saturating_add(metadata_bytes),
            redundancy_bytes: (on_disks - reclaiming_bytes).saturating_sub(first_copies),
            reclaiming_bytes,
            metadata_bytes,
            saved_bytes: content - first_copies,
            ..own
        }
    }
}

/// The recent refusals in the buckets whose usage `session` may see, as long as their trash holds space.
pub(crate) async fn refused_writes(context: &Context, session: LoginSession) -> Result<Vec<RefusedWrites>, RpcError> {
    let recent = context.refused_writes.recent(context.now());
    if recent.is_empty() {
        return Ok(Vec::new());
    }
    let describe = move |tables: &Connection| {
        let (caller, mut found) = (session.caller(tables)?, Vec::new());
        for (id, age) in recent {
            if let Some(bucket) = bucket::by_id(tables, id)?
                && owner::shows_usage_to(tables, bucket.owner, caller)?
                && let trash_bytes @ 1.. = usage::of_bucket(tables, &bucket)?.trash
            {
                found.push(RefusedWrites { bucket: bucket.name, age_millis: age.as_millis() as u64, trash_bytes });
            }
        }
        Ok(found)
    };
    context.scan_local(describe).await
}

/// The space that one copy of each live chunk takes. Holes are assumed to shrink all copies alike.
fn first_copies(cluster: &ClusterStatus) -> u64 {
    let live = room::used_bytes(cluster) - room::reclaiming_bytes(cluster);
    let space = cluster.space.unwrap_or_default();
    let share = u128::from(live) * u128::from(space.chunk_bytes) / u128::from(space.replica_bytes.max(1));
    share.min(live.into()) as u64
}

fn limiting_disk(clusters: &[&ClusterStatus]) -> Option<LimitingDisk> {
    let nodes = clusters.iter().flat_map(|cluster| room::storage_nodes(cluster).map(move |node| (cluster, node)));
    let disks = nodes.flat_map(|(cluster, node)| {
        node.disks.iter().filter(|disk| disk.capacity_bytes > 0 && !disk.draining).map(move |disk| LimitingDisk {
            cluster: cluster.name.clone(),
            node: node.member.as_ref().map(|member| member.name.clone()).unwrap_or_default(),
            path: disk.path.clone(),
            free_bytes: room::free_on(disk),
        })
    });
    disks.min_by_key(|disk| disk.free_bytes)
}
