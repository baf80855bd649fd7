//! The migrations from each feature level to the next.
//!
//! Invariant (P12): a released migration always gives the same tables, down to the text of their definitions. The
//! migration to level 13 calls live code, which must therefore work on the tables of level 12.

use common::ids::VersionId;
use consensus::{FeatureLevel, level_of_tables};
use proto::objects::remainder_of_alias;
use raft_server::row::{self, sql, unreadable};
use rusqlite::Connection;

use crate::model::access::access_key;
use crate::model::access::review_shares::{has_kind, is_upload};
use crate::model::access::share::{self, Share};
use crate::model::access::share_target::Location;
use crate::model::clusters::holders;
use crate::model::levels;
use crate::model::names::past_imports;
use crate::model::schema::{NAME_CHANGES_KEPT, TRASH};
use crate::model::trash::trashed_keys;
use crate::model::upgrade::old_levels;

/// The statements of SQL files in `schema/`.
macro_rules! script {
    ($($file:literal),+) => {
        concat!($(include_str!(concat!("../schema/", $file))),+)
    };
}

/// Migrates the tables from the previous level to `to`.
pub(crate) fn migrate(connection: &Connection, to: FeatureLevel) -> rusqlite::Result<()> {
    match to {
        old_levels::INLINE_FILES => connection.execute_batch(CONTENTS).and_then(|()| create_name_changes(connection)),
        old_levels::INLINE_MOVES => connection.execute_batch(MOVES),
        old_levels::TRASH_PARTS => connection.execute_batch(RECREATED),
        old_levels::SHARING => connection.execute_batch(script!("access.sql")),
        old_levels::REPLICATION => connection.execute_batch(script!("replication.sql", "backups.sql")),
        old_levels::SHARE_LINKS => {
            connection.execute_batch(script!("shares.sql", "restrictions.sql", "upload_progress.sql"))
        }
        old_levels::KV_STORES => connection.execute_batch(script!("stores.sql")),
        old_levels::CLUSTER_LINKS => connection.execute_batch(script!("cluster_links.sql")),
        old_levels::TIERS => connection.execute_batch(script!("tiers.sql")),
        old_levels::OBJECTS => connection.execute_batch(script!("objects.sql")),
        old_levels::TRASH_RULES => {
            connection.execute_batch(script!("trash.sql"))?;
            connection.execute_batch(script!("share_targets.sql"))?;
            connection.execute_batch(EXPLICIT_DIRECTORIES)?;
            create_trashed_keys(connection)?;
            bind_shares(connection)
        }
        old_levels::LOST_CONTENT => {
            connection.execute_batch(script!("losses.sql"))?;
            connection.execute_batch(script!("adoptions.sql"))?;
            connection.execute_batch(script!("store_recovery.sql"))?;
            connection.execute_batch(script!("tier_owners.sql"))
        }
        old_levels::MOUNTS => connection.execute_batch(script!("mounts.sql")),
        old_levels::PUBLIC_READ => connection.execute_batch(script!("public.sql")),
        old_levels::BROWSING => {
            connection.execute_batch(script!("credentials.sql"))?;
            connection.execute_batch(script!("marker_totals.sql"))?;
            connection.execute_batch(script!("path_locks.sql"))?;
            connection.execute_batch(script!("sso.sql"))?;
            log_directory_names(connection)
        }
        old_levels::SNAPSHOTS => connection.execute_batch(script!("snapshots.sql")),
        old_levels::SAFEGUARDS => {
            connection.execute_batch(script!("file_names.sql"))?;
            connection.execute_batch(script!("share_conditions.sql"))?;
            connection.execute_batch(script!("read_locks.sql"))?;
            connection.execute_batch(script!("delegations.sql"))?;
            connection.execute_batch(script!("safeguard.sql"))?;
            connection.execute_batch(script!("patches.sql"))?;
            connection.execute_batch(script!("dropped_stores.sql"))
        }
        old_levels::SETTINGS => {
            connection.execute_batch(script!("settings.sql", "space.sql", "unsent_paths.sql", "patch_blobs.sql"))
        }
        levels::PURGE_RULES => {
            connection.execute_batch(script!("audit_users.sql"))?;
            connection.execute_batch(script!("change_times.sql"))?;
            connection.execute_batch(script!("key_ages.sql"))?;
            create_past_imports(connection)?;
            connection.execute_batch(script!("holders.sql"))?;
            holders::migrate(connection)?;
            connection.execute_batch(script!("departures.sql"))?;
            connection.execute_batch(script!("directory_quotas.sql", "multipart_sizes.sql"))?;
            connection.execute_batch(script!("entry_grants.sql"))?;
            connection.execute_batch(script!("foundings.sql"))?;
            connection.execute_batch(script!("heirs.sql", "group_owners.sql", "user_defaults.sql"))?;
            connection.execute_batch(script!("purge_rules.sql"))?;
            connection.execute_batch(script!("restores.sql"))?;
            connection.execute_batch(script!("sites.sql"))?;
            connection.execute_batch(script!("places.sql"))?;
            connection.execute_batch(script!("saves.sql"))
        }
        old_levels::BUCKET_CONFIG | old_levels::ERASURE => Ok(()),
        _ => Err(unreadable(format!("this build has no migration to feature level {to}"))),
    }
}

/// Added by [`old_levels::INLINE_FILES`]: the content of inline files.
const CONTENTS: &str = "
CREATE TABLE contents (
    version_id INTEGER PRIMARY KEY,
    content BLOB NOT NULL
) STRICT;
";

/// Added by [`old_levels::INLINE_FILES`]: a log of recent changes to `files`. Rows of `files` are only
/// inserted and deleted, never updated.
fn create_name_changes(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute_batch(
        "CREATE TABLE name_changes (
             sequence INTEGER PRIMARY KEY,
             directory_id INTEGER NOT NULL,
             name TEXT NOT NULL
         ) STRICT;
         INSERT INTO name_changes (directory_id, name) VALUES (0, '');",
    )?;
    log_name_changes(connection, "file_added AFTER INSERT ON files", "new.directory_id, new.name")?;
    log_name_changes(connection, "file_removed AFTER DELETE ON files", "old.directory_id, old.name")
}

/// Added by [`old_levels::BROWSING`]: the log also records the names of directories, except in `/` and in the trash. It
/// starts anew, so that search indexes that lack earlier changes to directories are rebuilt.
fn log_directory_names(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute("INSERT INTO name_changes (directory_id, name) VALUES (0, '')", [])?;
    connection.execute("DELETE FROM name_changes WHERE sequence < (SELECT max(sequence) FROM name_changes)", [])?;
    [
        ("directory_name_added AFTER INSERT", "new"),
        ("directory_name_removed AFTER DELETE", "old"),
        ("directory_moved_from AFTER UPDATE OF parent_id, name", "old"),
        ("directory_moved_to AFTER UPDATE OF parent_id, name", "new"),
    ]
    .iter()
    .try_for_each(|(event, row)| {
        let trigger = format!("{event} ON directories WHEN {row}.parent_id > {TRASH}");
        log_name_changes(connection, &trigger, &format!("{row}.parent_id, {row}.name || '/'"))
    })
}

fn log_name_changes(connection: &Connection, trigger: &str, values: &str) -> rusqlite::Result<()> {
    connection.execute_batch(&format!(
        "CREATE TRIGGER {trigger} BEGIN
                 INSERT INTO name_changes (directory_id, name) VALUES ({values});
                 DELETE FROM name_changes WHERE sequence = (SELECT max(sequence) FROM name_changes) - {NAME_CHANGES_KEPT};
             END"
    ))
}

/// Added by [`old_levels::INLINE_MOVES`]: the uploads that move content from `contents` to clusters.
const MOVES: &str = "
CREATE TABLE moves (
    version_id INTEGER PRIMARY KEY,
    upload_id INTEGER NOT NULL UNIQUE,
    finished INTEGER NOT NULL
) STRICT;
CREATE INDEX moves_unfinished ON moves (version_id) WHERE finished = 0;
";

/// Added by [`old_levels::TRASH_PARTS`]: maps a directory in the trash (`original_id`) to a new directory at the
/// original path. Restoring an entry of the trashed directory creates the new directory.
const RECREATED: &str = "
CREATE TABLE recreated_directories (
    original_id INTEGER PRIMARY KEY,
    directory_id INTEGER NOT NULL
) STRICT;
CREATE TRIGGER directory_removed AFTER DELETE ON directories BEGIN
    DELETE FROM recreated_directories WHERE original_id = old.directory_id;
END;
";

/// Part of [`old_levels::STABLE_KEYS`]: sets `MetadataList.explicit` for the directories without files. S3 leaves no
/// such directory behind, so a user has created or emptied it by path.
const EXPLICIT_DIRECTORIES: &str =
    "UPDATE directories SET metadata = x'2001' WHERE files_below = 0 AND metadata = x'';";

/// Added by [`old_levels::STABLE_KEYS`]. `rest` is as in the table `aliases`.
const TRASHED_KEYS: &str = "
CREATE TABLE trashed_keys (
    trash_id INTEGER PRIMARY KEY,
    rest     TEXT NOT NULL
) STRICT;
CREATE TRIGGER trashed_key_removed AFTER DELETE ON trash BEGIN
    DELETE FROM trashed_keys WHERE trash_id = old.trash_id;
END;
";

/// Creates the table, and recovers the keys of earlier items from their names.
fn create_trashed_keys(tables: &Connection) -> rusqlite::Result<()> {
    tables.execute_batch(TRASHED_KEYS)?;
    let query = "SELECT target, name FROM trash WHERE kind = 1 AND instr(name, '~') ORDER BY trash_id";
    for (version, name) in row::all::<(VersionId, String)>(tables, query, [])? {
        remainder_of_alias(&name).map_or(Ok(()), |rest| trashed_keys::insert(tables, version, &rest))?;
    }
    Ok(())
}

/// Binds the links that were created below [`old_levels::SHARE_TARGETS`], and deletes those that have lost their
/// meaning. A file that was deleted and created again cannot be told from an overwritten one, so its link stays.
fn bind_shares(tables: &Connection) -> rusqlite::Result<()> {
    let query = "SELECT key_id FROM shares WHERE key_id > ?1 ORDER BY key_id LIMIT 1";
    let mut last = 0;
    while let Some(id) = row::first::<u64>(tables, query, [sql(last)])? {
        last = id;
        let share = share::by_login(tables, id)?.ok_or_else(|| unreadable("a share link has no key"))?;
        let path = share.key.scope()?;
        let location = Location::of(tables, &path)?;
        if !location.directories.is_empty()
            && has_kind(&share, &location)
            && !has_newer_directory(tables, &share, &location)?
            && share.is_authorized(tables, &share.creator(tables)?)?
        {
            location.bind(tables, share.key.id, None)?;
        } else {
            access_key::remove(tables, share.key.id)?;
        }
    }
    Ok(())
}

/// Whether a directory that existed when the link was created has been replaced. An upload link needs only its bucket.
fn has_newer_directory(tables: &Connection, share: &Share, location: &Location<'_>) -> rusqlite::Result<bool> {
    for directory in location.directories.iter().take(if is_upload(share) { 1 } else { usize::MAX }) {
        let query = "SELECT created_wall_millis FROM directories WHERE directory_id = ?1";
        if row::one::<u64>(tables, query, [sql(*directory)])? > share.key.created_wall_millis {
            return Ok(true);
        }
    }
    Ok(false)
}

fn create_past_imports(connection: &Connection) -> rusqlite::Result<()> {
    connection.execute_batch(script!("past_imports.sql"))?;
    past_imports::migrate(connection)
}

/// Completes the table `past_imports` in a private copy of the tables, as an upgrade would. For `dbfs salvage`.
///
/// # Errors
/// A row is unreadable.
pub fn add_past_imports(copy: &Connection) -> rusqlite::Result<()> {
    let level = level_of_tables(copy)?;
    if level < old_levels::SAFEGUARDS {
        return Ok(());
    }
    if level < levels::PAST_IMPORTS {
        create_past_imports(copy)?;
    }
    while past_imports::is_scanning(copy)? {
        past_imports::continue_scan(copy)?;
    }
    Ok(())
}

/// Migrates tables that belong to no group from the level `from` up to `to`.
#[cfg(test)]
pub(crate) fn raise_level(connection: &Connection, from: FeatureLevel, to: FeatureLevel) -> rusqlite::Result<()> {
    (from.get() + 1..=to.get()).try_for_each(|level| migrate(connection, FeatureLevel::new(level)))?;
    consensus::set_level_of_tables(connection, to)
}

/// Creates the tables of a new database at the feature level `level`.
#[cfg(test)]
pub(crate) fn create_at(connection: &Connection, level: FeatureLevel) -> rusqlite::Result<()> {
    crate::model::schema::create(connection)?;
    raise_level(connection, FeatureLevel::FIRST, level)
}
