//! Rows of the grants for paths, which do not follow a rename. `entry_grant.rs` has those that do.
//!
//! Limits are written `LIMIT +?`, because SQLite prepares a statement again whenever a bare `LIMIT ?` is bound.

use common::ids::{BucketId, UserId};
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::rights::Rights;
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::core::visible::prefixes;
use crate::model::access::group;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

/// If a path has at least this many grants, it is cheaper to look up each of the user's groups than to check each
/// grant.
const MANY_GRANTS: u32 = 8;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Grant in grants {
        /// See [`prefix_of`].
        pub(crate) prefix: String,
        /// A user, a group, or everyone (`public.rs`).
        pub(crate) grantee: UserId,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) rights: Rights,
    }
}

impl Grant {
    /// The prefix and the grantee, by which listings are sorted.
    pub(crate) fn position(&self) -> (&str, UserId) {
        (&self.prefix, self.grantee)
    }

    pub(crate) fn path(&self) -> &str {
        self.prefix.trim_end_matches('/')
    }
}

/// `path` with one trailing slash.
pub(crate) fn prefix_of(path: &RemotePath) -> String {
    format!("{}/", path.as_str().trim_end_matches('/'))
}

/// The smallest string that sorts after all paths with this prefix. `0` is the character after the slash.
pub(crate) fn end_of(prefix: &str) -> String {
    format!("{}0", prefix.trim_end_matches('/'))
}

pub(crate) fn find(tables: &Connection, prefix: &str, grantee: UserId) -> rusqlite::Result<Option<Grant>> {
    row::first(tables, "SELECT * FROM grants WHERE prefix = ?1 AND grantee = ?2", (prefix, sql(grantee)))
}

/// The grants to `user` and their groups at `path` and its ancestors, shortest path first.
pub(crate) fn applicable_to(tables: &Connection, user: UserId, path: &RemotePath) -> rusqlite::Result<Vec<Grant>> {
    let mut found = Vec::new();
    for prefix in prefixes(&prefix_of(path)).skip(1) {
        let query = "SELECT * FROM grants WHERE prefix = ?1 ORDER BY grantee LIMIT +?2";
        let first: Vec<Grant> = row::all(tables, query, (prefix, MANY_GRANTS))?;
        if first.len() == MANY_GRANTS as usize {
            let query = "SELECT * FROM group_members CROSS JOIN grants ON prefix = ?1 AND grantee = group_id
                WHERE user_id = ?2 ORDER BY group_id";
            found.extend(find(tables, prefix, user)?);
            found.extend(row::all::<Grant>(tables, query, (prefix, sql(user)))?);
            continue;
        }
        for grant in first {
            if grant.grantee == user || group::has_member(tables, grant.grantee, user)? {
                found.push(grant);
            }
        }
    }
    Ok(found)
}

/// Up to `limit` grants to `user` and their groups at or below `prefix` that include one of `rights`.
pub(crate) fn held_below(
    tables: &Connection,
    user: UserId,
    prefix: &str,
    rights: Rights,
    limit: usize,
) -> rusqlite::Result<Vec<Grant>> {
    let (mut found, end) = (Vec::new(), end_of(prefix));
    for grantee in group::of_user(tables, user)?.into_iter().chain([user]) {
        found.extend(of_grantee(tables, grantee, (prefix, &end), rights, limit - found.len())?);
    }
    Ok(found)
}

/// The first `limit` grants to `grantee` that include one of `rights`, from the prefix `start` until before `end`.
pub(super) fn of_grantee(
    tables: &Connection,
    grantee: UserId,
    (start, end): (&str, &str),
    rights: Rights,
    limit: usize,
) -> rusqlite::Result<Vec<Grant>> {
    let query = "SELECT * FROM grants WHERE grantee = ?1 AND prefix >= ?2 AND prefix < ?3 AND rights & ?4
        ORDER BY prefix LIMIT +?5";
    row::all(tables, query, (sql(grantee), start, end, sql(rights), sql(limit as u64)))
}

/// Up to `limit` grants at or below `prefix`, ordered by prefix and grantee, starting after the pair `after`.
pub(crate) fn below(
    tables: &Connection,
    prefix: &str,
    after: (&str, UserId),
    limit: usize,
) -> rusqlite::Result<Vec<Grant>> {
    let (start, grantee) = after.max((prefix, UserId::new(0)));
    let query = "SELECT * FROM grants WHERE (prefix, grantee) > (?1, ?2) AND prefix < ?3
        ORDER BY prefix, grantee LIMIT +?4";
    row::all(tables, query, (start, sql(grantee), end_of(prefix), sql(limit as u64)))
}

/// Replaces the grantee's grant at the path. A grant without rights is deleted.
pub(crate) fn set(tables: &Connection, grant: &Grant) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM grants WHERE prefix = ?1 AND grantee = ?2", (&grant.prefix, sql(grant.grantee)))?;
    if grant.rights.is_empty() { Ok(()) } else { grant.insert(tables) }
}

/// Also removes entry grants.
pub(crate) fn remove_grantee(tables: &Connection, grantee: UserId) -> rusqlite::Result<()> {
    AddedAt(levels::ENTRY_GRANTS).execute(tables, "DELETE FROM entry_grants WHERE grantee = ?1", [sql(grantee)])?;
    row::execute(tables, "DELETE FROM grants WHERE grantee = ?1", [sql(grantee)])
}

/// Also removes entry grants.
pub(crate) fn remove_below(tables: &Connection, prefix: &str) -> rusqlite::Result<()> {
    let of_entries = "DELETE FROM entry_grants WHERE prefix >= ?1 AND prefix < ?2";
    AddedAt(levels::ENTRY_GRANTS).execute(tables, of_entries, (prefix, end_of(prefix)))?;
    row::execute(tables, "DELETE FROM grants WHERE prefix >= ?1 AND prefix < ?2", (prefix, end_of(prefix)))
}

/// Whether a grant to a user or group may name a file. A grant to everyone never does.
pub(crate) fn may_name_file(tables: &Connection) -> rusqlite::Result<bool> {
    Ok(level_of_tables(tables)? >= old_levels::FILE_GRANTS)
}
