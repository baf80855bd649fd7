//! Lists the items in the trash that can still be restored, the newest first.

use common::ids::VersionId;
use common::path::RemotePath;
use common::time::ClusterTime;
use proto::rights::Rights;
use raft_server::row::unreadable;
use rusqlite::Connection;

use crate::core::node::Content;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::tense::{Series, Tense};
use crate::files::read::list::listable;
use crate::model::access::grant::prefix_of;
use crate::model::access::past::PastRights;
use crate::model::access::{heirs, rules};
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;
use crate::model::names::slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::safeguard::{self, Hold, Target};
use crate::model::trash::deadline::{is_overdue, is_restorable, restorable};
use crate::model::trash::trash_item::{Item, items, items_of_all};
use crate::model::trash::{trash_merge, trash_part};
use crate::model::versions::{loss, version};

/// The parameters of a listing of the trash.
#[derive(Clone, Debug)]
pub(crate) struct Listing<'a> {
    /// Only items that were at or below this path.
    pub(crate) path: &'a RemotePath,
    /// Only items with an id below this value.
    pub(crate) before: u64,
    /// Maximum number of items in a page.
    pub(crate) limit: usize,
    /// Rows that may be read for a page.
    pub(crate) rows_max: u32,
    /// If set, also lists an entry that was at `path` and was deleted together with one of its ancestors.
    pub(crate) parts: bool,
}

/// A trash item or a part of one, with its version and size if it is a file.
#[derive(Clone, Debug)]
pub(crate) struct ListedItem {
    pub(crate) item: Item,
    /// The original path, if this is a part of `item`.
    pub(crate) part: Option<String>,
    /// Whether a restore to the original path would merge this directory with a recreated directory.
    pub(crate) merges: bool,
    pub(crate) version: Option<VersionId>,
    pub(crate) size_bytes: Option<u64>,
    /// Empty for a directory, and if the file's owner was removed.
    pub(crate) owner: String,
    pub(crate) is_lost: bool,
    pub(crate) hold: Option<Hold>,
    pub(crate) is_overdue: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Page {
    /// The newest first.
    pub(crate) items: Vec<ListedItem>,
    /// The value of `before` for the next page, or `None` on the last page.
    pub(crate) next: Option<u64>,
}

pub(crate) fn list(
    connection: &Connection,
    caller: Caller,
    asked: &Listing<'_>,
    now: ClusterTime,
) -> Result<Page, ApplyError> {
    let past = PastRights::of(connection, caller)?;
    let (bucket, visible) = listable(connection, caller.in_tense(Tense::Ever), asked.path)?;
    let buckets = match bucket {
        Some(bucket) => Some(vec![bucket]),
        None => rules::buckets_in(connection, &visible)?,
    };
    let (rows, full) = newest(connection, buckets.as_deref(), asked)?;
    let base = prefix_of(asked.path);
    let mut page = Page::default();
    for item in rows {
        if page.items.len() >= asked.limit {
            return Ok(page);
        }
        page.next = Some(item.id);
        if !is_restorable(connection, &item, now)? {
            continue;
        }
        let then = Tense::At(Series::Trash.at(item.id));
        let original = item.original_path()?;
        let (content, part) = if prefix_of(&original).strip_prefix(&base).is_some_and(|below| visible.covers(below))
            && past.allows(connection, &original, then, Rights::LIST)?
        {
            (item.content()?, None)
        } else if asked.parts
            && visible.covers("")
            && let Some(part) = trash_part::find(connection, &item, asked.path)?
            && past.allows(connection, asked.path, then, Rights::LIST)?
        {
            (part.content, Some(asked.path.to_string()))
        } else {
            continue;
        };
        let listed = describe(connection, item, content, part, now)?;
        page.items.push(ListedItem { merges: asked.parts && would_merge(connection, &listed, content)?, ..listed });
    }
    if !full {
        page.next = None;
    }
    Ok(page)
}

/// The newest items of `buckets` (`None`: of all buckets), and whether older items may follow.
fn newest(
    connection: &Connection,
    buckets: Option<&[bucket::Bucket]>,
    asked: &Listing<'_>,
) -> rusqlite::Result<(Vec<Item>, bool)> {
    let Some(buckets) = buckets else {
        let rows = items_of_all(connection, asked.before, asked.rows_max)?;
        let full = rows.len() >= asked.rows_max as usize;
        return Ok((rows, full));
    };
    let share = asked.rows_max.div_ceil(buckets.len().max(1) as u32);
    let (mut rows, mut cutoff) = (Vec::new(), None);
    for bucket in buckets {
        let found = items(connection, bucket.id, asked.before, share)?;
        // A bucket that returned a full `share` of rows may have older, unread items. End the page at the oldest row
        // that the bucket returned, so that the next page does not skip those items.
        cutoff = cutoff.max(found.last().filter(|_| found.len() >= share as usize).map(|last| last.id));
        rows.extend(found);
    }
    rows.retain(|item| Some(item.id) >= cutoff);
    rows.sort_by_key(|item| std::cmp::Reverse(item.id));
    Ok((rows, cutoff.is_some()))
}

/// Lists the deleted directory that was at `path` and is now in the trash item `trash_id`. Returns the first `limit`
/// entries whose names sort after `after`.
/// Errors: `NotFound`: the item has no such directory, or the caller may not see it.
pub(crate) fn children(
    connection: &Connection,
    caller: Caller,
    (trash_id, path): (u64, &RemotePath),
    (after, limit): (&str, usize),
    now: ClusterTime,
) -> Result<Vec<ListedItem>, ApplyError> {
    let caller = caller.in_tense(Tense::At(Series::Trash.at(trash_id)));
    let bucket = rules::authorize(connection, caller, path, Rights::LIST)?.bucket;
    let item = restorable(connection, trash_id, now)?.filter(|item| item.bucket == bucket.id);
    let item = item.ok_or_else(|| Refusal::no_trash(trash_id))?;
    let content = match item.path == path.as_str() {
        true => Some(item.content()?),
        false => trash_part::find(connection, &item, path)?.map(|part| part.content),
    };
    let Some(Content::Directory(directory)) = content else {
        let sees_item = rules::rights(connection, caller, &item.original_path()?)?.contains(Rights::LIST);
        return Err(if sees_item { Refusal::no_path(path) } else { Refusal::no_trash(trash_id) }.into());
    };
    let mut listed = Vec::new();
    let marker = slot::marker_name(connection, directory)?;
    let children = trash_part::children(connection, directory, after, limit + 1)?.into_iter();
    for child in children.filter(|child| Some(&child.name) != marker.as_ref()).take(limit) {
        let part = describe(connection, item.clone(), child.content, Some(format!("{path}/{}", child.name)), now)?;
        listed.push(ListedItem { merges: would_merge(connection, &part, child.content)?, ..part });
    }
    Ok(listed)
}

fn describe(
    connection: &Connection,
    item: Item,
    content: Content,
    part: Option<String>,
    now: ClusterTime,
) -> rusqlite::Result<ListedItem> {
    let version = content.version();
    let row = version.map(|id| version::by_id(connection, id)).transpose()?.flatten();
    let size_bytes = row.as_ref().map(|row| row.size_bytes);
    let owner = row.map(|row| heirs::owner_name(connection, row.user)).transpose()?.flatten().unwrap_or_default();
    let is_lost = version.map(|id| loss::of_version(connection, id)).transpose()?.flatten().is_some();
    let hold = safeguard::find_hold(connection, Target::TrashItem(&item))?;
    let is_overdue = is_overdue(connection, &item, now)?;
    Ok(ListedItem { item, part, merges: false, version, size_bytes, owner, is_lost, hold, is_overdue })
}

fn would_merge(connection: &Connection, listed: &ListedItem, content: Content) -> rusqlite::Result<bool> {
    let Content::Directory(original) = content else {
        return Ok(false);
    };
    let Some(recreated) = trash_merge::recreated(connection, original)? else {
        return Ok(false);
    };
    let path = listed.part.as_ref().unwrap_or(&listed.item.path).parse::<RemotePath>().map_err(unreadable)?;
    let Some(bucket) = bucket::by_name(connection, path.bucket().unwrap_or_default())? else {
        return Ok(false);
    };
    Ok(tree::lookup(connection, &bucket, &path)? == PathLookup::Directory(recreated))
}
