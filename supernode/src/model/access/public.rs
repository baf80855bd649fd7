//! Reads the grants to everyone, and decides which of them are in force.
//!
//! Such a grant is a row of `grants` or `entry_grants` with a reserved grantee. No caller has a reserved grantee as its
//! id, so the rows count only through this module. It presents both kinds at one path as one grant.

use common::ids::UserId;
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::objects::v1::PublicAccessBlock;
use proto::rights::{GRANT_PATH_BYTES_MAX, Rights};
use raft_server::row::{self, NUMBER_MAX, sql};
use rusqlite::Connection;

use crate::core::visible::prefixes;
use crate::model::access::entry_grant::EntryGrant;
use crate::model::access::grant::{self, Grant};
use crate::model::buckets::settings;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

/// The grantee of `dbfs grant add --everyone` and of bucket policies.
pub(crate) const EVERYONE: UserId = UserId::new(NUMBER_MAX);
/// The grantee of the ACL `public-read`, which has its own flags in the public access block.
pub(crate) const EVERYONE_BY_ACL: UserId = UserId::new(NUMBER_MAX - 1);
/// The block that `dbfs bucket set --public off` sets.
pub(crate) const FULL_BLOCK: PublicAccessBlock =
    PublicAccessBlock { block_acls: true, ignore_acls: true, block_policy: true, restrict_policy: true };

const ENTRY_GRANTS: AddedAt = AddedAt(levels::ENTRY_GRANTS);

pub(crate) fn is_everyone(grantee: UserId) -> bool {
    grantee >= EVERYONE_BY_ACL
}

/// Whether the bucket's public access block suspends `grant`, which is a grant to everyone.
pub(crate) fn is_blocked(tables: &Connection, grant: &Grant) -> rusqlite::Result<bool> {
    let block = settings::of_bucket(tables, grant.bucket)?.public_access_block.unwrap_or_default();
    Ok(if grant.grantee == EVERYONE_BY_ACL { block.ignore_acls } else { block.restrict_policy })
}

/// The grants at `path` and its ancestors, including suspended ones, ordered by prefix and grantee.
pub(crate) fn applicable_at(tables: &Connection, path: &RemotePath) -> rusqlite::Result<Vec<Grant>> {
    let mut found = Vec::new();
    if level_of_tables(tables)? >= old_levels::PUBLIC_READ {
        let (query, whole) =
            ("SELECT * FROM grants WHERE prefix = ?1 AND grantee >= ?2 ORDER BY grantee", grant::prefix_of(path));
        for prefix in prefixes(&whole).skip(1).take_while(|prefix| prefix.len() <= GRANT_PATH_BYTES_MAX + 1) {
            found.extend(row::all::<Grant>(tables, query, (prefix, sql(EVERYONE_BY_ACL)))?);
        }
        let top = format!("/{}/", path.bucket().unwrap_or_default());
        if !of_entries(tables, &top, &grant::end_of(&top), Rights::PUBLIC, 1)?.is_empty() {
            for prefix in prefixes(&whole).skip(2) {
                found = merge(found, entry_grants_at(tables, prefix)?);
            }
        }
    }
    Ok(found)
}

/// The entry grants to everyone at exactly `prefix` that are not paused.
pub(crate) fn entry_grants_at(tables: &Connection, prefix: &str) -> rusqlite::Result<Vec<EntryGrant>> {
    let query = "SELECT * FROM entry_grants WHERE prefix = ?1 AND grantee = ?2 AND is_paused = 0";
    ENTRY_GRANTS.all(tables, query, (prefix, sql(EVERYONE)))
}

/// Like [`grant::of_grantee`], for the entry grants to everyone that are not paused.
fn of_entries(
    tables: &Connection,
    start: &str,
    end: &str,
    rights: Rights,
    limit: usize,
) -> rusqlite::Result<Vec<EntryGrant>> {
    let query = "SELECT * FROM entry_grants WHERE grantee = ?1 AND prefix >= ?2 AND prefix < ?3 AND rights & ?4
        AND is_paused = 0 ORDER BY prefix LIMIT +?5";
    ENTRY_GRANTS.all(tables, query, (sql(EVERYONE), start, end, sql(rights), sql(limit as u64)))
}

/// One grant for each position, in order.
fn merge(mut grants: Vec<Grant>, of_entries: Vec<EntryGrant>) -> Vec<Grant> {
    grants.extend(of_entries.into_iter().map(Grant::from));
    grants.sort_by(|one, other| one.position().cmp(&other.position()));
    grants.dedup_by(|later, first| {
        let is_same = later.position() == first.position();
        first.rights = if is_same { first.rights.union(later.rights) } else { first.rights };
        is_same
    });
    grants
}

/// Up to `limit` grants at or below `prefix` that include one of `rights`, including suspended ones. They are ordered
/// by prefix and grantee, and start after the pair `after`.
pub(crate) fn below(
    tables: &Connection,
    prefix: &str,
    rights: Rights,
    after: (&str, UserId),
    limit: usize,
) -> rusqlite::Result<Vec<Grant>> {
    let (mut found, range) = (Vec::new(), (prefix.max(after.0), grant::end_of(prefix)));
    for grantee in [EVERYONE_BY_ACL, EVERYONE] {
        found.extend(grant::of_grantee(tables, grantee, (range.0, &range.1), rights, limit + 1)?);
    }
    found = merge(found, of_entries(tables, range.0, &range.1, rights, limit + 1)?);
    found.retain(|grant| grant.position() > after);
    found.truncate(limit);
    Ok(found)
}

/// Leaves out the grants that their bucket suspends.
pub(crate) fn in_force(tables: &Connection, grants: Vec<Grant>) -> rusqlite::Result<Vec<Grant>> {
    let keep = |grant: Grant| is_blocked(tables, &grant).map(|blocked| (!blocked).then_some(grant)).transpose();
    grants.into_iter().filter_map(keep).collect()
}

/// The rights of the bucket's ACL, even if it is ignored.
pub(crate) fn acl_rights(tables: &Connection, bucket: &str) -> rusqlite::Result<Rights> {
    Ok(grant::find(tables, &format!("/{bucket}/"), EVERYONE_BY_ACL)?.map_or(Rights::NONE, |grant| grant.rights))
}

/// The bucket's grants that do not come from its ACL, in order of path.
pub(crate) fn of_policy(tables: &Connection, bucket: &str) -> rusqlite::Result<Vec<Grant>> {
    let prefix = format!("/{bucket}/");
    let limit = proto::rights::GRANTS_PER_BUCKET_MAX as usize;
    let end = grant::end_of(&prefix);
    let of_paths = grant::of_grantee(tables, EVERYONE, (&prefix, &end), Rights::PUBLIC, limit)?;
    Ok(merge(of_paths, of_entries(tables, &prefix, &end, Rights::PUBLIC, limit)?))
}

/// Also removes the paused ones.
pub(crate) fn remove_entry_grants(tables: &Connection, bucket: &str) -> rusqlite::Result<()> {
    let prefix = format!("/{bucket}/");
    let statement = "DELETE FROM entry_grants WHERE grantee = ?1 AND prefix >= ?2 AND prefix < ?3";
    ENTRY_GRANTS.execute(tables, statement, (sql(EVERYONE), &prefix, grant::end_of(&prefix)))
}

pub(crate) fn count(tables: &Connection) -> rusqlite::Result<u64> {
    let query = "SELECT count(*) FROM grants WHERE grantee IN (?1, ?2)";
    let of_paths: u64 = row::one(tables, query, [sql(EVERYONE_BY_ACL), sql(EVERYONE)])?;
    let query = "SELECT count(*) FROM entry_grants WHERE grantee = ?1 AND is_paused = 0";
    Ok(of_paths + ENTRY_GRANTS.one::<u64>(tables, query, [sql(EVERYONE)])?)
}
