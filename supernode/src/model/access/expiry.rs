//! The expiry of access keys and share links by both clocks.
//!
//! Invariant (P9): a key is refused once its lifetime has passed by cluster time or by the wall clock. Cluster time
//! stands still during an outage, and a wall clock can be set back. Only cluster time deletes a key
//! ([`AccessKey::is_valid_at`]), so correcting a wall clock restores access.
//!
//! A key stores its expiry in cluster time, and its creation by both clocks. The deadline by the wall clock follows
//! from these, also after a bucket has shortened a link.

use common::time::ClusterTime;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::key_id::AccessKeyId;
use crate::model::access::access_key::{self, AccessKey};
use crate::model::apply_context::ApplyContext;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(levels::WALL_EXPIRY);
const DATED_PER_COMMAND_MAX: u32 = 1000;

/// A time by both clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DualTime {
    pub(crate) cluster: ClusterTime,
    pub(crate) wall_millis: u64,
}

impl DualTime {
    /// The time of a command whose proposer has read `wall_millis`. Below [`levels::WALL_EXPIRY`], only its cluster
    /// time counts.
    pub(crate) fn of_command(at: ApplyContext<'_>, wall_millis: u64) -> rusqlite::Result<Self> {
        Ok(Self { cluster: at.now, wall_millis: if TABLES.exist(at.tables)? { wall_millis } else { 0 } })
    }

    /// The time until either clock reaches `deadline`.
    pub(crate) fn millis_until(self, deadline: Self) -> u64 {
        let by_cluster_time = deadline.cluster.as_millis().saturating_sub(self.cluster.as_millis());
        by_cluster_time.min(deadline.wall_millis.saturating_sub(self.wall_millis))
    }
}

/// `None` if `key` does not expire.
pub(crate) fn deadline(tables: &Connection, key: &AccessKey) -> rusqlite::Result<Option<DualTime>> {
    let Some(cluster) = key.expires else { return Ok(None) };
    let lifetime = cluster.as_millis().saturating_sub(created(tables, key.id)?.as_millis());
    Ok(Some(DualTime { cluster, wall_millis: key.created_wall_millis.saturating_add(lifetime) }))
}

/// `None` if `key` does not expire, and 0 once it has expired by either clock.
pub(crate) fn millis_left(tables: &Connection, key: &AccessKey, now: DualTime) -> rusqlite::Result<Option<u64>> {
    Ok(deadline(tables, key)?.map(|deadline| now.millis_until(deadline)))
}

/// Whether the key `id` exists and has not expired, for a command with the time `wall_millis`.
pub(crate) fn is_usable(at: ApplyContext<'_>, id: AccessKeyId, wall_millis: u64) -> rusqlite::Result<bool> {
    let Some(key) = access_key::by_id(at.tables, id)? else { return Ok(false) };
    Ok(millis_left(at.tables, &key, DualTime::of_command(at, wall_millis)?)? != Some(0))
}

/// An undated key counts as created with the group, which never shortens its lifetime.
fn created(tables: &Connection, id: AccessKeyId) -> rusqlite::Result<ClusterTime> {
    let query = "SELECT created_millis FROM share_targets WHERE key_id = ?1 AND created_millis IS NOT NULL";
    if let Some(of_link) = AddedAt(old_levels::SHARE_TARGETS).first(tables, query, [sql(id)])? {
        return Ok(of_link);
    }
    Ok(TABLES.first(tables, "SELECT created_millis FROM key_ages WHERE key_id = ?1", [sql(id)])?.unwrap_or_default())
}

pub(crate) fn record_creation(tables: &Connection, id: AccessKeyId, created: ClusterTime) -> rusqlite::Result<()> {
    TABLES.execute(tables, "INSERT INTO key_ages (key_id, created_millis) VALUES (?1, ?2)", (sql(id), sql(created)))
}

/// Some of the keys with an expiry that are older than [`levels::WALL_EXPIRY`], and have no creation time yet.
pub(crate) fn undated(tables: &Connection) -> rusqlite::Result<Vec<AccessKey>> {
    let query = "SELECT * FROM access_keys k WHERE expires_millis IS NOT NULL
        AND NOT EXISTS (SELECT 1 FROM key_ages a WHERE a.key_id = k.key_id) ORDER BY key_id LIMIT ?1";
    row::all(tables, query, [DATED_PER_COMMAND_MAX])
}
