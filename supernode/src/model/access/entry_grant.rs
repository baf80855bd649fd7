//! Rows of entry grants: grants that belong to one file or directory. Users know them as shares with people.
//!
//! Invariant (P9): unless a grant is paused, its entry is at its prefix. `write/entry_grants.rs` keeps that true, so a
//! permission check needs only the path. `entry_period.rs` limits what the grant reveals of that path's past.

use common::ids::{BucketId, UserId};
use common::path::RemotePath;
use common::time::ClusterTime;
use proto::rights::Rights;
use raft_server::counter::Counter;
use raft_server::row::{self, FromRow, TableRow, sql, unreadable};
use rusqlite::Connection;

use crate::core::node::NameIn;
use crate::core::permission::Caller;
use crate::core::tense::{Series, Tense};
use crate::core::visible::prefixes;
use crate::model::access::grant::{Grant, end_of, prefix_of};
use crate::model::access::{entry_period, group};
use crate::model::buckets::bucket::Bucket;
use crate::model::names::tree::{self, PathLookup};
use crate::model::snapshots::snapshot::View;
use crate::model::upgrade::added::AddedAt;
use crate::model::{command_cache, levels};

const TABLES: AddedAt = AddedAt(levels::ENTRY_GRANTS);
const IDS: Counter = Counter("entry_grant");

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct EntryGrant in entry_grants {
        pub(crate) id: u64 = grant_id,
        /// The entry's path with a trailing slash.
        pub(crate) prefix: String,
        /// A user, a group, or everyone (`public.rs`).
        pub(crate) grantee: UserId,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) rights: Rights,
        pub(crate) is_file: bool,
        /// Whether the entry is deleted.
        pub(crate) is_paused: bool,
        /// The directory or the version that was shared. It identifies the entry in earlier snapshots.
        pub(crate) content: u64 = content_id,
    }
}

/// The prefix, the grantee and the id, by which listings are sorted. A grant for a path has the id 0.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) prefix: String,
    pub(crate) grantee: UserId,
    pub(crate) id: u64,
}

impl From<EntryGrant> for Grant {
    fn from(EntryGrant { prefix, grantee, bucket, rights, .. }: EntryGrant) -> Self {
        Self { prefix, grantee, bucket, rights }
    }
}

impl EntryGrant {
    pub(crate) fn path(&self) -> &str {
        self.prefix.trim_end_matches('/')
    }

    pub(crate) fn position(&self) -> Position {
        Position { prefix: self.prefix.clone(), grantee: self.grantee, id: self.id }
    }

    pub(in crate::model) fn subject(&self) -> entry_period::Subject<'_> {
        entry_period::Subject { id: self.id, bucket: self.bucket, prefix: &self.prefix }
    }

    /// Inserts the row under a new id.
    pub(crate) fn create(self, tables: &Connection) -> rusqlite::Result<()> {
        let grant = Self { id: IDS.next(tables)?, ..self };
        grant.insert(tables)?;
        entry_period::open(tables, grant.subject())
    }

    /// A grant without rights is deleted.
    pub(crate) fn set_rights(&self, tables: &Connection, rights: Rights) -> rusqlite::Result<()> {
        if rights.is_empty() {
            return row::execute(tables, "DELETE FROM entry_grants WHERE grant_id = ?1", [sql(self.id)]);
        }
        row::execute(tables, "UPDATE entry_grants SET rights = ?2 WHERE grant_id = ?1", (sql(self.id), sql(rights)))
    }

    /// Call this after the entry has gone to the trash or the history.
    pub(in crate::model) fn pause(&self, tables: &Connection) -> rusqlite::Result<()> {
        entry_period::close(tables, self.subject())?;
        row::execute(tables, "UPDATE entry_grants SET is_paused = 1 WHERE grant_id = ?1", [sql(self.id)])
    }

    /// Puts the grant in force at `prefix`. Call this after the entry has arrived there.
    pub(in crate::model) fn follow(&self, tables: &Connection, prefix: &str) -> rusqlite::Result<()> {
        entry_period::open(tables, self.leave_for(tables, prefix)?.subject())
    }

    /// Like [`EntryGrant::follow`], if no other entry has been at `prefix` since this one left it.
    pub(in crate::model) fn return_to(&self, tables: &Connection, prefix: &str) -> rusqlite::Result<()> {
        entry_period::reopen(tables, self.leave_for(tables, prefix)?.subject())
    }

    fn leave_for(&self, tables: &Connection, prefix: &str) -> rusqlite::Result<Self> {
        entry_period::close(tables, self.subject())?;
        let statement = "UPDATE entry_grants SET prefix = ?2, is_paused = 0 WHERE grant_id = ?1";
        row::execute(tables, statement, (sql(self.id), prefix))?;
        Ok(Self { prefix: prefix.to_owned(), is_paused: false, ..self.clone() })
    }

    /// Whether the grant counts in `tense`. [`Tense::Restoring`] needs the `bucket`.
    fn counts(&self, tables: &Connection, tense: Tense, bucket: Option<&Bucket>) -> rusqlite::Result<bool> {
        Ok(match (tense, bucket) {
            (Tense::Timeless, _) => false,
            (Tense::Ever, _) => true,
            (Tense::At(moment), _) => entry_period::covers(tables, self.subject(), moment)?,
            (Tense::Restoring(moment), Some(bucket)) if self.is_paused => {
                entry_period::covers(tables, self.subject(), moment)? && is_unused(tables, bucket, self.path())?
            }
            (Tense::Present | Tense::Restoring(_), _) => !self.is_paused,
        })
    }

    /// False for a paused grant that no restore can resume. Such a grant has ended, although it still has a row.
    pub(crate) fn is_alive(&self, tables: &Connection) -> rusqlite::Result<bool> {
        Ok(!self.is_paused || entry_period::has_remains(tables, self.subject())?)
    }
}

pub(in crate::model) fn is_unused(tables: &Connection, bucket: &Bucket, path: &str) -> rusqlite::Result<bool> {
    Ok(matches!(tree::lookup(tables, bucket, &path.parse().map_err(unreadable)?)?, PathLookup::Nothing { .. }))
}

/// Whether `bucket` has any entry grant. A command with a cache asks only once, because it cannot create one.
pub(crate) fn exist_in(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    let read = || TABLES.one(tables, "SELECT EXISTS (SELECT 1 FROM entry_grants WHERE bucket_id = ?1)", [sql(bucket)]);
    command_cache::get_or_read(tables, |cache| &mut cache.buckets.has_entry_grants, &bucket, read)
}

pub(in crate::model) fn by_id(tables: &Connection, id: u64) -> rusqlite::Result<EntryGrant> {
    row::one(tables, "SELECT * FROM entry_grants WHERE grant_id = ?1", [sql(id)])
}

/// The grants at exactly `prefix`, including paused ones.
pub(crate) fn at(tables: &Connection, prefix: &str) -> rusqlite::Result<Vec<EntryGrant>> {
    TABLES.all(tables, "SELECT * FROM entry_grants WHERE prefix = ?1 ORDER BY grantee, grant_id", [prefix])
}

/// The grants at or below `prefix` that are paused, or else those that are not. The limit of a bucket bounds them.
pub(crate) fn in_tree(tables: &Connection, prefix: &str, is_paused: bool) -> rusqlite::Result<Vec<EntryGrant>> {
    let query = "SELECT * FROM entry_grants WHERE prefix >= ?1 AND prefix < ?2 AND is_paused = ?3
        ORDER BY prefix, grantee, grant_id";
    TABLES.all(tables, query, (prefix, end_of(prefix), is_paused))
}

/// The grants to `caller` and their groups that cover `path` in the caller's tense, shortest path first.
pub(crate) fn applicable_to(
    tables: &Connection,
    caller: Caller,
    bucket: &Bucket,
    path: &RemotePath,
) -> rusqlite::Result<Vec<EntryGrant>> {
    let mut found = Vec::new();
    if caller.tense == Tense::Timeless || !exist_in(tables, bucket.id)? {
        return Ok(found);
    }
    let query = "SELECT * FROM entry_grants WHERE prefix = ?1 AND (grantee = ?2
        OR EXISTS (SELECT 1 FROM group_members WHERE user_id = ?2 AND group_id = grantee)) ORDER BY grantee, grant_id";
    let whole = prefix_of(path);
    // Neither `/` nor a bucket has an entry grant.
    for prefix in prefixes(&whole).skip(2) {
        for grant in row::all::<EntryGrant>(tables, query, (prefix, sql(caller.id)))? {
            if (!grant.is_file || prefix == whole) && grant.counts(tables, caller.tense, Some(bucket))? {
                found.push(grant);
            }
        }
    }
    Ok(found)
}

/// Up to `limit` grants to `caller` and their groups at or below `prefix` that include one of `rights`, and count in
/// the caller's tense.
pub(crate) fn held_below(
    tables: &Connection,
    caller: Caller,
    prefix: &str,
    rights: Rights,
    limit: usize,
) -> rusqlite::Result<Vec<EntryGrant>> {
    let mut found = Vec::new();
    if !TABLES.exist(tables)? {
        return Ok(found);
    }
    let query = "SELECT * FROM entry_grants WHERE grantee = ?1 AND prefix >= ?2 AND prefix < ?3 AND rights & ?4";
    let mut statement = tables.prepare_cached(&with_columns(query))?;
    for grantee in group::of_user(tables, caller.id)?.into_iter().chain([caller.id]) {
        let mut rows = statement.query((sql(grantee), prefix, end_of(prefix), sql(rights)))?;
        while found.len() < limit
            && let Some(row) = rows.next()?
        {
            let grant = EntryGrant::from_row(row)?;
            if grant.counts(tables, caller.tense, None)? {
                found.push(grant);
            }
        }
    }
    Ok(found)
}

/// Up to `limit` grants at or below `prefix` that are alive, in order of their positions, starting after `after`.
pub(crate) fn below(
    tables: &Connection,
    prefix: &str,
    after: &Position,
    with_paused: bool,
    limit: usize,
) -> rusqlite::Result<Vec<EntryGrant>> {
    let mut found = Vec::new();
    if !TABLES.exist(tables)? {
        return Ok(found);
    }
    let query = "SELECT * FROM entry_grants WHERE prefix >= ?1 AND prefix < ?2 ORDER BY prefix, grantee, grant_id";
    let mut statement = tables.prepare_cached(&with_columns(query))?;
    let mut rows = statement.query((prefix.max(&after.prefix), end_of(prefix)))?;
    while found.len() < limit
        && let Some(row) = rows.next()?
    {
        let grant = EntryGrant::from_row(row)?;
        if grant.position() > *after && (with_paused || !grant.is_paused) && grant.is_alive(tables)? {
            found.push(grant);
        }
    }
    Ok(found)
}

/// For a query whose rows are read one by one.
fn with_columns(query: &str) -> String {
    query.replacen('*', EntryGrant::COLUMNS, 1)
}

/// The sequence number of the last change that precedes one of the entry grants of `caller` in `bucket`. From the next
/// change on, the present rights decide what the feed shows.
pub(crate) fn last_hidden_change(tables: &Connection, caller: Caller, bucket: &str) -> rusqlite::Result<u64> {
    let mut last = 0;
    for grant in held_below(tables, caller, &format!("/{bucket}/"), Rights::LIST, usize::MAX)? {
        last = last.max(entry_period::latest(tables, grant.subject(), Series::Changes)?.after);
    }
    Ok(last)
}

/// Moves the grants of the file at `place` to its `new_name`, when it gains or loses an alias.
pub(in crate::model) fn follow_alias(tables: &Connection, place: NameIn<'_>, new_name: &str) -> rusqlite::Result<()> {
    if TABLES.first::<bool>(tables, "SELECT 1 FROM entry_grants LIMIT 1", [])?.is_none() {
        return Ok(());
    }
    let Some(directory) = View::LIVE.path_of(tables, place.directory)? else { return Ok(()) };
    let found = at(tables, &format!("{directory}/{}/", place.name))?;
    let mut of_file = found.iter().filter(|grant| grant.is_file && !grant.is_paused);
    of_file.try_for_each(|grant| grant.follow(tables, &format!("{directory}/{new_name}/")))
}

/// Deletes the rows of the grants in `bucket` that have ended, and returns their number.
pub(crate) fn remove_ended(tables: &Connection, bucket: &Bucket, now: ClusterTime) -> rusqlite::Result<u64> {
    let mut removed = 0;
    let is_saving = "SELECT EXISTS (SELECT 1 FROM entry_saves WHERE grant_id = ?1 AND deadline_millis > ?2)";
    for grant in in_tree(tables, &format!("/{}/", bucket.name), true)? {
        if !grant.is_alive(tables)? && !row::one::<bool>(tables, is_saving, (sql(grant.id), sql(now)))? {
            grant.set_rights(tables, Rights::NONE)?;
            removed += 1;
        }
    }
    Ok(removed)
}

/// Whether `user` can read the file that has left `prefix` for a save, through an entry grant that may return there.
pub(super) fn may_return_for(tables: &Connection, user: UserId, prefix: &str) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM entry_saves CROSS JOIN entry_grants USING (grant_id)
        WHERE origin = ?1 AND rights & ?3
        AND (grantee = ?2 OR EXISTS (SELECT 1 FROM group_members m WHERE m.user_id = ?2 AND group_id = grantee)))";
    TABLES.one(tables, query, (prefix, sql(user), sql(Rights::READ)))
}
