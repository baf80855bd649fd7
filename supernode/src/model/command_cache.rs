//! Saves the repeated statements of a command that changes files: it remembers rows that seldom change, and sums
//! the changes of counters and of directory totals until the command ends.
//!
//! Invariant (P12): the cache changes neither a reply nor the resulting tables. It ends with its command.
//!
//! | content | stays correct because |
//! |---|---|
//! | [`Buckets`] | a command that changes a bucket or its snapshots never calls [`run`] |
//! | [`Directories`] | creating, moving or removing a directory calls [`forget_directories`] |
//! | their metadata | `tree::store_metadata` removes the entry |
//! | `vacated_seconds` | `names/arrival.rs` updates the entry with the column |
//! | [`Deferred`] | its owners, `counter.rs` and `names/subtree_totals.rs`, consult it before they read |
//!
//! The cache belongs to the thread that applies the command, as that of the feature level does. As an argument, it
//! would be optional in every function that takes a connection, and one call without it would read a stale total.

use std::borrow::Borrow;
use std::cell::RefCell;
use std::collections::BTreeMap;

use common::ids::{BucketId, DirectoryId, UserId};
use proto::names_log::v1::MetadataList;
use proto::objects::v1::BucketSettings;
use raft_server::counter::Counter;
use rusqlite::Connection;

use crate::core::next_step::ClusterPolicy;
use crate::model::error::ApplyError;
use crate::model::names::totals_change::Change;

#[derive(Default)]
pub(super) struct CommandCache {
    pub(super) buckets: Buckets,
    pub(super) directories: Directories,
    pub(super) deferred: Deferred,
}

#[derive(Default)]
pub(super) struct Buckets {
    pub(super) by_name: BTreeMap<String, Option<BucketRow>>,
    pub(super) settings: BTreeMap<BucketId, BucketSettings>,
    /// The largest size of a file, and the list of extensions.
    pub(super) restrictions: BTreeMap<BucketId, Option<(Option<u64>, String)>>,
    pub(super) policies: BTreeMap<BucketId, ClusterPolicy>,
    pub(super) has_snapshots: BTreeMap<BucketId, bool>,
    pub(super) has_entry_grants: BTreeMap<BucketId, bool>,
    /// See `quotas/table.rs`, which removes the entry when it adds a quota.
    pub(super) limited_directories: BTreeMap<BucketId, Vec<DirectoryId>>,
}

raft_server::row! {
    #[derive(Clone, Copy)]
    pub(super) struct BucketRow in buckets {
        pub(super) id: BucketId = bucket_id,
        pub(super) owner: UserId,
        pub(super) directory: DirectoryId = directory_id,
        pub(super) copies: u32,
    }
}

/// The live directories.
#[derive(Default)]
pub(super) struct Directories {
    pub(super) by_number: BTreeMap<u64, Option<DirectoryId>>,
    pub(super) by_place: BTreeMap<(DirectoryId, String), Option<DirectoryId>>,
    pub(super) places: BTreeMap<DirectoryId, Option<(DirectoryId, String)>>,
    pub(super) metadata: BTreeMap<DirectoryId, MetadataList>,
    /// The bucket of a directory, with the id of its newest snapshot.
    pub(super) newest_snapshots: BTreeMap<DirectoryId, Option<(BucketId, u64)>>,
    pub(super) vacated_seconds: BTreeMap<BucketId, u64>,
}

/// The changes that are not in the tables yet.
#[derive(Clone, Default)]
pub(super) struct Deferred {
    pub(super) counters: BTreeMap<&'static str, CounterValue>,
    pub(super) totals: BTreeMap<DirectoryId, Change>,
}

#[derive(Clone, Copy)]
pub(super) struct CounterValue {
    pub(super) value: u64,
    pub(super) is_changed: bool,
}

thread_local! {
    /// The connection is only compared, never dereferenced.
    static CACHE: RefCell<Option<(*const Connection, CommandCache)>> = const { RefCell::new(None) };
}

/// Ends the cache, also after an error or a panic.
struct Scope;

impl Drop for Scope {
    fn drop(&mut self) {
        CACHE.set(None);
    }
}

/// Runs `command` with a cache, and then writes the deferred changes. Calls must not be nested.
pub(crate) fn run<T>(tables: &Connection, command: impl FnOnce() -> Result<T, ApplyError>) -> Result<T, ApplyError> {
    let _scope = Scope;
    CACHE.set(Some((tables, CommandCache::default())));
    let outcome = command();
    if !matches!(outcome, Err(ApplyError::Sql(_))) {
        write_counters(tables)?;
        write_totals(tables)?;
    }
    outcome
}

fn write_counters(tables: &Connection) -> rusqlite::Result<()> {
    let counters = with(tables, |cache| std::mem::take(&mut cache.deferred.counters));
    let mut changed = counters.into_iter().flatten().filter(|(_, counter)| counter.is_changed);
    changed.try_for_each(|(name, counter)| Counter(name).set(tables, counter.value))
}

/// Call this before a query that reads the totals of several directories.
pub(super) fn write_totals(tables: &Connection) -> rusqlite::Result<()> {
    let changes = with(tables, |cache| std::mem::take(&mut cache.deferred.totals));
    changes.into_iter().flatten().try_for_each(|(directory, change)| change.write(tables, directory))
}

/// Returns `None` if `tables` has no cache now. `action` must not query the tables.
pub(super) fn with<T>(tables: &Connection, action: impl FnOnce(&mut CommandCache) -> T) -> Option<T> {
    CACHE.with_borrow_mut(|cache| {
        cache.as_mut().filter(|(owner, _)| std::ptr::eq(*owner, tables)).map(|(_, cache)| action(cache))
    })
}

/// The value of `key` in the map that `select` chooses, or else the result of `read`.
pub(super) fn get_or_read<K, Q, V>(
    tables: &Connection,
    select: fn(&mut CommandCache) -> &mut BTreeMap<K, V>,
    key: &Q,
    read: impl FnOnce() -> rusqlite::Result<V>,
) -> rusqlite::Result<V>
where
    K: Ord + Borrow<Q>,
    Q: Ord + ToOwned<Owned = K> + ?Sized,
    V: Clone,
{
    if let Some(known) = with(tables, |cache| select(cache).get(key).cloned()).flatten() {
        return Ok(known);
    }
    let value = read()?;
    with(tables, |cache| select(cache).insert(key.to_owned(), value.clone()));
    Ok(value)
}

pub(super) fn forget_directories(tables: &Connection) {
    with(tables, |cache| cache.directories = Directories::default());
}

/// The cache's part of an SQLite savepoint.
pub(super) struct Savepoint(Option<Deferred>);

impl Savepoint {
    pub(super) fn new(tables: &Connection) -> Self {
        Self(with(tables, |cache| cache.deferred.clone()))
    }

    pub(super) fn roll_back(self, tables: &Connection) {
        forget_directories(tables);
        with(tables, |cache| cache.deferred = self.0.unwrap_or_default());
    }
}
