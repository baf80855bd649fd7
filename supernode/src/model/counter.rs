//! The counters of the names group. Most of them assign ids that are never reused.
//!
//! The migrations up to level `OBJECTS` also set a counter each to 1. Only older builds read these counters.

use common::ids::UploadId;
use raft_server::counter::Counter;
use raft_server::row::amount;
use rusqlite::Connection;

use crate::model::command_cache::{self, CounterValue};

pub(crate) const USER: Counter = Counter("user");
pub(crate) const BUCKET: Counter = Counter("bucket");
pub(crate) const DIRECTORY: CachedCounter = CachedCounter("directory");
/// Assigns upload ids, which are also the ids of the resulting versions.
pub(crate) const UPLOAD: CachedCounter = CachedCounter("upload");
/// No upload up to this id exists only in a leader's memory. Each of these uploads got a row (which may have been
/// deleted since), is recorded as lost, or was never opened.
pub(crate) const UPLOADS_CLOSED: CachedCounter = CachedCounter("uploads_closed");
/// A time in milliseconds. Idempotency keys created before this time are refused.
pub(crate) const KEYS_REFUSED_BEFORE: Counter = Counter("keys_refused_before");
/// Assigns the ids of trash items.
pub(crate) const TRASH: CachedCounter = CachedCounter("trash");
/// Total bytes of content in the table `contents`.
pub(crate) const INLINE_BYTES: CachedCounter = CachedCounter("inline_bytes");
/// The space that patches take. The triggers of `patches.sql` maintain it.
pub(crate) const PATCH_BYTES: Counter = Counter("patch_bytes");
/// The version id up to which every inline file has begun its move to a cluster.
pub(crate) const MOVED_UP_TO: Counter = Counter("moved_up_to");
/// Assigns the numbers by which the tables refer to clusters.
pub(crate) const CLUSTER: Counter = Counter("cluster");
pub(crate) const SIGNING_KEY: Counter = Counter("signing_key");
/// Sequence numbers of revoked logins. Chunkservers receive the revocations in this order.
pub(crate) const REVOCATION: Counter = Counter("revocation");
/// Set to 1 when any group is rebuilt, and cleared when the rebuild is confirmed. In between, a cluster may lack a copy
/// that the tables list, so no location is treated as surplus (P6).
pub(crate) const LOCATIONS_IN_DOUBT: Counter = Counter("locations_in_doubt");
/// The latest timeline on which a restored cluster has reported while its original was running.
pub(crate) const TRIAL_TIMELINE: Counter = Counter("trial_timeline");
/// 1 while only nodes with a master key may receive data (`context/encryption_rule.rs`).
pub(crate) const ENCRYPTION_REQUIRED: Counter = Counter("encryption_required");
/// After a rebuild, the lowest id of an upload whose outcome may have been lost.
pub(crate) const UPLOADS_IN_DOUBT: Counter = Counter("uploads_in_doubt");
/// After a rebuild, the id of the newest snapshot from before it.
pub(crate) const SNAPSHOTS_IN_DOUBT: Counter = Counter("snapshots_in_doubt");
/// The cluster time at which the grace period after a confirmed rebuild ends; 0 once it has
/// (`model/safeguard/grace.rs`).
pub(crate) const GRACE_UNTIL: Counter = Counter("grace_until_millis");
/// Sequence numbers of audit records.
pub(crate) const AUDIT: CachedCounter = CachedCounter("audit");

/// The limit on the rate at which a cluster receives copies, in bytes per second; 0 means no limit.
pub(crate) const COPY_RATE_MAX: Counter = Counter("copy_rate_max");
/// Versions below this id have yet to be compared with their bucket's cluster policy.
pub(crate) const VERSION_SCAN: Counter = Counter("version_scan");
/// Like [`VERSION_SCAN`], for a scan of only the backlog of cross-cluster copies.
pub(crate) const BACKLOG_SCAN: Counter = Counter("backlog_scan");
/// The revision of the buckets' places; 0 until a bucket gets one. A trigger of `places.sql` also raises it.
pub(crate) const PLACE_REVISION: Counter = Counter("place_revision");
/// The revision of the buckets' tier policies and erasure policies.
pub(crate) const TIER_POLICY: Counter = Counter("tier_policy");
/// The number of buckets with an erasure policy.
pub(crate) const ERASURE_BUCKETS: Counter = Counter("erasure_buckets");
/// Sequence numbers of the orders to verify a tier.
pub(crate) const TIER_VERIFY: Counter = Counter("tier_verify");
/// The cluster time at which a tier was last added, replaced or taken over.
pub(crate) const TIER_ADDED: Counter = Counter("tier_added_millis");
/// Sequence numbers of the rows of the version history.
pub(crate) const HISTORY: Counter = Counter("history");
/// 1 once the table of this name exists.
pub(crate) const IMPORTED_HISTORY: Counter = Counter("imported_history");
pub(crate) const SNAPSHOT: Counter = Counter("snapshot");
pub(crate) const DELEGATION: Counter = Counter("delegation");
/// How often a blob has become lost or readable again.
pub(crate) const LOSS_CHANGES: Counter = Counter("loss_changes");
/// How often the quota of a path has been set.
pub(crate) const QUOTA_CHANGES: Counter = Counter("quota_changes");

/// Assigns the id of an upload whose row is inserted by this command, or of a version that needs no upload.
pub(crate) fn next_upload_id(tables: &Connection) -> rusqlite::Result<UploadId> {
    let id = UploadId::new(UPLOAD.next(tables)?);
    // Advance `UPLOADS_CLOSED` to the new id if the counter already covers all lower ids.
    if UPLOADS_CLOSED.get(tables)? + 1 == id.get() {
        UPLOADS_CLOSED.raise(tables, id.get())?;
    }
    Ok(id)
}

/// A [`Counter`] that changes with every file. A command with a [`command_cache`] reads and writes it only once.
#[derive(Clone, Copy)]
pub(crate) struct CachedCounter(pub(super) &'static str);

impl CachedCounter {
    /// The row itself, for commands that have no cache.
    pub(crate) const fn row(self) -> Counter {
        Counter(self.0)
    }

    pub(crate) fn get(self, tables: &Connection) -> rusqlite::Result<u64> {
        let read = || Ok(CounterValue { value: self.row().get(tables)?, is_changed: false });
        Ok(command_cache::get_or_read(tables, |cache| &mut cache.deferred.counters, &self.0, read)?.value)
    }

    pub(crate) fn raise(self, tables: &Connection, value: u64) -> rusqlite::Result<()> {
        if self.defer(tables, |old| old.max(value))? { Ok(()) } else { self.row().raise(tables, value) }
    }

    pub(crate) fn next(self, tables: &Connection) -> rusqlite::Result<u64> {
        self.advance(tables, 1)
    }

    pub(crate) fn advance(self, tables: &Connection, count: u64) -> rusqlite::Result<u64> {
        self.add(tables, amount(count)?)?;
        self.get(tables)
    }

    pub(crate) fn add(self, tables: &Connection, change: i64) -> rusqlite::Result<()> {
        if change == 0 || self.defer(tables, |old| old.saturating_add_signed(change))? {
            return Ok(());
        }
        self.row().add(tables, change)
    }

    /// Changes the value in the cache. Returns false if there is no cache.
    fn defer(self, tables: &Connection, change: impl FnOnce(u64) -> u64) -> rusqlite::Result<bool> {
        if command_cache::with(tables, |_| ()).is_none() {
            return Ok(false);
        }
        let changed = CounterValue { value: change(self.get(tables)?), is_changed: true };
        command_cache::with(tables, |cache| cache.deferred.counters.insert(self.0, changed));
        Ok(true)
    }
}
