//! Rows that bind each share link to its file or directory. They exist from [`SHARE_TARGETS`], and `share_targets.sql`
//! describes them.
//!
//! [`SHARE_TARGETS`]: crate::model::upgrade::old_levels::SHARE_TARGETS

use common::ids::DirectoryId;
use common::path::RemotePath;
use common::time::ClusterTime;
use proto::rights::Rights;
use raft_server::row::{self, TableRow, sql, unreadable};
use rusqlite::Connection;

use crate::core::key_id::AccessKeyId;
use crate::core::node::NameIn;
use crate::model::access::share::{self, Share};
use crate::model::access::{entry_grant, grant};
use crate::model::apply_context::ApplyContext;
use crate::model::names::tree;
use crate::model::schema::ROOT;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::SHARE_TARGETS);

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct ShareTarget in share_targets {
        pub(crate) id: AccessKeyId = key_id,
        pub(crate) prefix: String,
        /// The deepest directory on the link's path, when the link was last checked.
        pub(crate) directory: DirectoryId = directory_id,
        /// `None` for a link that is older than the table.
        pub(crate) created: Option<ClusterTime> = created_millis,
        /// Whether the current command may have affected the link.
        pub(crate) marked: bool,
    }
}

impl ShareTarget {
    pub(crate) fn share(&self, tables: &Connection) -> rusqlite::Result<Share> {
        share::by_login(tables, self.id.login())?.ok_or_else(|| unreadable("a share target has no link"))
    }
}

/// The existing entries along a path.
pub(crate) struct Location<'a> {
    path: &'a RemotePath,
    /// The directories on the path, starting with that of the bucket. Empty if the bucket does not exist.
    pub(crate) directories: Vec<DirectoryId>,
    pub(crate) is_directory: bool,
    pub(crate) is_file: bool,
}

impl<'a> Location<'a> {
    pub(crate) fn of(tables: &Connection, path: &'a RemotePath) -> rusqlite::Result<Self> {
        let (mut directories, mut parent) = (Vec::new(), DirectoryId::new(ROOT));
        for name in path.components() {
            let Some(child) = tree::child(tables, parent, name)? else { break };
            directories.push(child);
            parent = child;
        }
        let missing = path.components().count() - directories.len();
        let is_file = missing == 1 && tree::file(tables, parent, path.name().unwrap_or_default())?.is_some();
        Ok(Self { path, directories, is_directory: missing == 0, is_file })
    }

    /// Binds the link `id` to these entries, and clears its mark.
    pub(crate) fn bind(
        &self,
        tables: &Connection,
        id: AccessKeyId,
        created: Option<ClusterTime>,
    ) -> rusqlite::Result<()> {
        row::execute(tables, "DELETE FROM share_targets WHERE key_id = ?1", [sql(id)])?;
        row::execute(tables, "DELETE FROM share_components WHERE key_id = ?1", [sql(id)])?;
        let root = DirectoryId::new(ROOT);
        for (parent, name) in [root].iter().chain(&self.directories).zip(self.path.components()) {
            let statement = "INSERT INTO share_components (directory_id, name, key_id) VALUES (?1, ?2, ?3)";
            row::execute(tables, statement, (sql(*parent), name, sql(id)))?;
        }
        let directory = self.directories.last().copied().unwrap_or(root);
        ShareTarget { id, prefix: grant::prefix_of(self.path), directory, created, marked: false }.insert(tables)
    }
}

pub(crate) fn first_marked(tables: &Connection) -> rusqlite::Result<Option<ShareTarget>> {
    TABLES.first(tables, "SELECT * FROM share_targets WHERE marked = 1 ORDER BY key_id LIMIT 1", [])
}

/// Up to `limit` targets of unexpired links at or below `prefix`, ordered by prefix and id, starting after the pair
/// `after`.
pub(crate) fn below(
    tables: &Connection,
    prefix: &str,
    after: (&str, u64),
    now: ClusterTime,
    limit: usize,
) -> rusqlite::Result<Vec<ShareTarget>> {
    let (start, id) = after.max((prefix, 0));
    let query = "SELECT * FROM share_targets t WHERE (prefix, key_id) > (?1, ?2) AND prefix < ?3
        AND EXISTS (SELECT 1 FROM access_keys k WHERE k.key_id = t.key_id AND k.expires_millis > ?4)
        ORDER BY prefix, key_id LIMIT +?5";
    row::all(tables, query, (start, sql(id), grant::end_of(prefix), sql(now), sql(limit as u64)))
}

/// Binds the new link `id` to the entry at `path`.
pub(crate) fn record(at: ApplyContext<'_>, id: AccessKeyId, path: &RemotePath) -> rusqlite::Result<()> {
    if !TABLES.exist(at.tables)? {
        return Ok(());
    }
    Location::of(at.tables, path)?.bind(at.tables, id, Some(at.now))
}

pub(crate) fn set_marked(tables: &Connection, id: AccessKeyId, marked: bool) -> rusqlite::Result<()> {
    row::execute(tables, "UPDATE share_targets SET marked = ?2 WHERE key_id = ?1", (sql(id), marked))
}

/// A link to a file, found by a name in a directory.
pub(crate) struct FileLink {
    pub(crate) share: Share,
    /// Whether the link is paused, and its old file was moved to that name.
    pub(crate) is_aside: bool,
}

/// The links that concern the file at `place`. Empty below [`old_levels::SAFEGUARDS`], where no link follows its file.
pub(crate) fn of_file(tables: &Connection, place: NameIn<'_>) -> rusqlite::Result<Vec<FileLink>> {
    let query = "SELECT key_id FROM share_components WHERE directory_id = ?1 AND name = ?2 ORDER BY key_id";
    let mut links = Vec::new();
    for id in AddedAt(old_levels::SAFEGUARDS).all::<AccessKeyId>(tables, query, (sql(place.directory), place.name))? {
        let target: ShareTarget = row::one(tables, "SELECT * FROM share_targets WHERE key_id = ?1", [sql(id)])?;
        let share = target.share(tables)?;
        let is_aside = target.directory != place.directory || share.key.scope()?.name() != Some(place.name);
        if share.is_paused() || (share.key.rights == Rights::READ && !is_aside) {
            links.push(FileLink { share, is_aside });
        }
    }
    Ok(links)
}

/// Makes [`of_file`] find the link `id` at `to`, and no longer at `from`.
pub(crate) fn watch_name(
    tables: &Connection,
    id: AccessKeyId,
    from: Option<NameIn<'_>>,
    to: NameIn<'_>,
) -> rusqlite::Result<()> {
    if let Some(from) = from {
        let statement = "DELETE FROM share_components WHERE directory_id = ?1 AND name = ?2 AND key_id = ?3";
        row::execute(tables, statement, (sql(from.directory), from.name, sql(id)))?;
    }
    let statement = "INSERT OR IGNORE INTO share_components (directory_id, name, key_id) VALUES (?1, ?2, ?3)";
    row::execute(tables, statement, (sql(to.directory), to.name, sql(id)))
}

/// Moves the links and entry grants of the file at `place` to its `new_name`, when it gains or loses an alias. At the
/// old path, they would expose the directory that takes the name (P9).
pub(crate) fn follow_alias(tables: &Connection, place: NameIn<'_>, new_name: &str) -> rusqlite::Result<()> {
    entry_grant::follow_alias(tables, place, new_name)?;
    for FileLink { share, .. } in of_file(tables, place)? {
        let path = share.key.scope()?.parent().and_then(|parent| parent.join(new_name).ok());
        if let Some(path) = path.filter(|_| !share.is_paused()) {
            let id = share.key.id;
            row::execute(tables, "UPDATE access_keys SET path = ?2 WHERE key_id = ?1", (sql(id), path.as_str()))?;
            watch_name(tables, id, Some(place), NameIn { name: new_name, ..place })?;
            set_marked(tables, id, true)?;
        }
    }
    Ok(())
}
