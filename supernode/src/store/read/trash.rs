//! Lists the items in the trash that can still be restored, the newest first.

use common::ids::VersionId;
use common::path::RemotePath;
use common::time::ClusterTime;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::store::apply::ApplyError;
use crate::store::bucket;
use crate::store::trash::{Content, Item, items, items_of_all};
use crate::store::version;

/// The parameters of a listing of the trash.
#[derive(Clone, Debug)]
pub(crate) struct Listing<'a> {
    /// Only items that were at or below this path.
    pub(crate) path: &'a RemotePath,
    /// Only items with a lower number.
    pub(crate) before: u64,
    /// Maximum number of items in a page.
    pub(crate) limit: usize,
    /// Rows that may be read for a page.
    pub(crate) rows_max: u32,
}

/// A trash item, with its version and size if it is a file.
#[derive(Clone, Debug)]
pub(crate) struct ListedItem {
    pub(crate) item: Item,
    pub(crate) version: Option<VersionId>,
    pub(crate) size_bytes: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Page {
    /// The newest first.
    pub(crate) items: Vec<ListedItem>,
    /// The next page begins below this number; `None` on the last page.
    pub(crate) next: Option<u64>,
}

pub(crate) fn list(
    connection: &Connection,
    caller: Caller,
    asked: &Listing<'_>,
    now: ClusterTime,
) -> Result<Page, ApplyError> {
    let rows = if asked.path.is_root() {
        of_all(connection, caller, asked)?
    } else {
        let bucket = bucket::of_path(connection, caller, asked.path)?;
        items(connection, bucket.id, asked.before, asked.rows_max)?
    };
    let full = rows.len() >= asked.rows_max as usize;
    let mut page = Page::default();
    for item in rows {
        if page.items.len() >= asked.limit {
            return Ok(page);
        }
        page.next = Some(item.id);
        if item.was_within(asked.path)? && item.due > now {
            page.items.push(with_size(connection, item)?);
        }
    }
    if !full {
        page.next = None;
    }
    Ok(page)
}

fn of_all(connection: &Connection, caller: Caller, asked: &Listing<'_>) -> rusqlite::Result<Vec<Item>> {
    if caller.admin {
        return items_of_all(connection, asked.before, asked.rows_max);
    }
    match bucket::of_owner(connection, caller.id)? {
        Some(bucket) => items(connection, bucket.id, asked.before, asked.rows_max),
        None => Ok(Vec::new()),
    }
}

fn with_size(connection: &Connection, item: Item) -> rusqlite::Result<ListedItem> {
    let (version, size_bytes) = match item.content()? {
        Content::Version(id) => (Some(id), version::by_id(connection, id)?.map(|version| version.size_bytes)),
        Content::Directory(_) => (None, None),
    };
    Ok(ListedItem { item, version, size_bytes })
}
