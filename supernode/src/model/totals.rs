//! Totals of files and bytes: over all users, and below a path.

use common::path::RemotePath;
use proto::names::v1::{PatchStatus, SnapshotStatus};
use proto::rights::Rights;
use raft_server::row;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::user::{self, User};
use crate::model::access::{group, public, rules, share};
use crate::model::audit::audit_log;
use crate::model::changes::feed;
use crate::model::clusters::holders::Holdings;
use crate::model::error::ApplyError;
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::{below, subtree_totals};
use crate::model::patches::chain;
use crate::model::uploads::session::open_count;
use crate::model::versions::version;
use crate::model::{counter, quotas};

/// Open uploads are counted up to this number.
pub(crate) const UPLOADS_COUNTED_MAX: u64 = 100_000;
/// How many users get their own metrics.
const LARGEST_USERS: u32 = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Total {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
}

/// Totals over all users: files excluding the trash, and stored bytes including the trash.
pub(crate) fn installation(connection: &Connection) -> rusqlite::Result<Total> {
    let bytes = row::one(connection, "SELECT coalesce(sum(used_bytes), 0) FROM users", [])?;
    let files = row::one(
        connection,
        "SELECT coalesce(sum(d.files_below), 0) FROM buckets b CROSS JOIN directories d ON d.directory_id = b.directory_id",
        [],
    )?;
    Ok(Total { files, bytes })
}

/// Counts of files and users for the metrics.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageStats {
    pub(crate) total: Total,
    /// Bytes of inline files.
    pub(crate) inline_bytes: u64,
    pub(crate) change_feed_bytes: u64,
    pub(crate) uploads_open: u64,
    /// Live mounts, and those of them that have a lease.
    pub(crate) mounts: u64,
    pub(crate) leases: u64,
    /// By kind, from the lowest.
    pub(crate) delegations: [u64; 3],
    pub(crate) users: u64,
    /// Users who have used more than 90 % of their quota.
    pub(crate) users_near_quota: u64,
    pub(crate) directories_near_quota: u64,
    /// The users who store most.
    pub(crate) largest: Vec<User>,
    pub(crate) access: AccessTotals,
    pub(crate) snapshots: SnapshotStatus,
    pub(crate) patches: PatchStatus,
    pub(crate) space: Option<proto::names::v1::SpaceStatus>,
    pub(crate) holdings: Holdings,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AccessTotals {
    pub(crate) buckets: u64,
    pub(crate) groups: u64,
    pub(crate) grants: u64,
    pub(crate) public_grants: u64,
    pub(crate) access_keys: u64,
    pub(crate) audit_bytes: u64,
}

pub(crate) fn access_totals(connection: &Connection) -> rusqlite::Result<AccessTotals> {
    let (buckets, grants) = row::one(connection, "SELECT count(*), coalesce(sum(grants), 0) FROM bucket_details", [])?;
    let keys: u64 = row::one(connection, "SELECT count(*) FROM access_keys", [])?;
    let access_keys = keys.saturating_sub(share::count(connection)?);
    Ok(AccessTotals {
        buckets,
        groups: group::count(connection)?,
        grants,
        public_grants: public::count(connection)?,
        access_keys,
        audit_bytes: audit_log::size_bytes(connection)?,
    })
}

/// Counts all users and files, and open uploads up to [`UPLOADS_COUNTED_MAX`].
pub(crate) fn usage_stats(connection: &Connection) -> rusqlite::Result<UsageStats> {
    let near_quota = "SELECT count(*) FROM users WHERE quota_bytes > 0 AND used_bytes > quota_bytes / 10 * 9";
    Ok(UsageStats {
        total: installation(connection)?,
        inline_bytes: counter::INLINE_BYTES.get(connection)?,
        change_feed_bytes: feed::total_bytes(connection)?,
        uploads_open: open_count(connection, UPLOADS_COUNTED_MAX)?,
        users: row::one(connection, "SELECT count(*) FROM users WHERE name NOT GLOB 'group:*'", [])?,
        users_near_quota: row::one(connection, near_quota, [])?,
        directories_near_quota: quotas::table::count_nearly_full(connection)?,
        largest: user::largest(connection, LARGEST_USERS)?,
        access: access_totals(connection)?,
        patches: chain::status(connection)?,
        ..UsageStats::default()
    })
}

/// The totals of everything at or below `path`, which `caller` is about to delete. If the caller may not see the
/// totals, returns 1 file and 0 bytes.
pub(crate) fn below(connection: &Connection, caller: Caller, path: &RemotePath) -> Result<Total, ApplyError> {
    let permit = rules::authorize(connection, caller, path, Rights::DELETE)?;
    let hidden = Total { files: 1, bytes: 0 };
    match tree::lookup(connection, &permit.bucket, path)? {
        PathLookup::File { .. } if !permit.sees_entry => Ok(hidden),
        PathLookup::Directory(_) if !rules::rights(connection, caller, path)?.contains(Rights::LIST) => Ok(hidden),
        PathLookup::File { version, .. } => {
            let row = version::by_id(connection, version)?.ok_or_else(|| Refusal::no_path(path))?;
            Ok(Total { files: 1, bytes: row.size_bytes })
        }
        PathLookup::Directory(id) => {
            let found = subtree_totals::of(connection, id)?;
            // The markers of a tree that is too large to read count as files.
            let hides_markers = found.files <= below::KEYS_MAX as u64;
            let markers = if hides_markers { below::markers(connection, &permit.bucket, path)? } else { None };
            let files = found.files.saturating_sub(markers.map_or(0, |keys| keys.len() as u64));
            Ok(Total { files, bytes: found.bytes })
        }
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => Err(Refusal::no_path(path).into()),
    }
}
