//! The totals, rights and sharing state that a file manager shows with an entry.

use common::path::RemotePath;
use common::time::ClusterTime;
use proto::names::v1::EntryDetails;
use proto::rights::Rights;
use raft_server::row::{self, sql, unreadable};
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::model::access::{entry_grant, grant, public, rules, share};
use crate::model::names::entry::Entry;
use crate::model::names::tree::{self, PathLookup};

/// Sets the details of `entries`, which `caller` may see.
pub(crate) fn add_details(
    tables: &Connection,
    caller: Caller,
    now: ClusterTime,
    entries: &mut [Entry],
) -> rusqlite::Result<()> {
    for entry in entries {
        let path: RemotePath = entry.path.parse().map_err(unreadable)?;
        let (bucket, rules) = rules::rules(tables, caller, &path)?;
        let (rights, prefix) = (rules.rights(caller), grant::prefix_of(&path));
        let manages = rights.contains(Rights::MANAGE);
        let mut details = EntryDetails {
            rights: rights.bits(),
            granted: manages && is_granted(tables, &prefix)?,
            linked: is_linked(tables, caller, manages, &prefix, now)?,
            ..EntryDetails::default()
        };
        // A caller who can break links and grants by a move may know that some exist, and nothing else about them.
        if rights.contains(Rights::DELETE) && !manages {
            details.hidden_links = has_links_of_others(tables, caller, &prefix, now)?;
            details.hidden_grants = has_grants_to_others(tables, caller, &prefix)?;
        }
        // A right at a directory covers everything below it, so the totals reveal no hidden file (P9).
        if let Some(bucket) = bucket.filter(|_| entry.file.is_none() && rights.contains(Rights::LIST))
            && let PathLookup::Directory(id) = tree::lookup(tables, &bucket, &path)?
        {
            let totals = bucket.view.directory(tables, id)?;
            details.files = Some(totals.files_below.saturating_sub(totals.markers_below));
            details.bytes = Some(totals.bytes_below);
        }
        entry.details = Some(Box::new(details));
    }
    Ok(())
}

fn is_granted(tables: &Connection, prefix: &str) -> rusqlite::Result<bool> {
    // The grantees that stand for everyone have the highest ids.
    let query = "SELECT grantee FROM grants WHERE prefix = ?1 ORDER BY grantee LIMIT 1";
    Ok(row::first(tables, query, [prefix])?.is_some_and(|grantee| !public::is_everyone(grantee))
        || entry_grant::at(tables, prefix)?.iter().any(|grant| !grant.is_paused && !public::is_everyone(grant.grantee)))
}

/// Whether an unexpired link that `caller` may revoke leads to `prefix`. `manages`: the caller may revoke any link.
fn is_linked(
    tables: &Connection,
    caller: Caller,
    manages: bool,
    prefix: &str,
    now: ClusterTime,
) -> rusqlite::Result<bool> {
    let query = "SELECT key_id FROM share_targets CROSS JOIN access_keys USING (key_id)
                 WHERE prefix = ?1 AND expires_millis > ?2 AND (?3 OR user_id = ?4)";
    let mut statement = tables.prepare_cached(query)?;
    for login in statement.query_map((prefix, sql(now), manages, sql(caller.id)), |row| row::next(row, &mut 0))? {
        if manages
            || share::by_login(tables, login?)?.is_some_and(|it| caller.manages_share(it.key.user, it.row.parent))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether an unexpired link that `caller` did not create leads to `prefix` or below it.
fn has_links_of_others(tables: &Connection, caller: Caller, prefix: &str, now: ClusterTime) -> rusqlite::Result<bool> {
    let query = "SELECT key_id FROM share_targets CROSS JOIN access_keys USING (key_id)
                 WHERE prefix >= ?1 AND prefix < ?2 AND expires_millis > ?3";
    let mut statement = tables.prepare_cached(query)?;
    for login in statement.query_map((prefix, grant::end_of(prefix), sql(now)), |row| row::next(row, &mut 0))? {
        if share::by_login(tables, login?)?.is_some_and(|it| !caller.manages_share(it.key.user, it.row.parent)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_grants_to_others(tables: &Connection, caller: Caller, prefix: &str) -> rusqlite::Result<bool> {
    let query = "SELECT 1 FROM grants WHERE prefix >= ?1 AND prefix < ?2 AND grantee != ?3 LIMIT 1";
    let found: Option<bool> = row::first(tables, query, (prefix, grant::end_of(prefix), sql(caller.id)))?;
    Ok(found.is_some())
}
