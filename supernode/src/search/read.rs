//! Finds entries whose name or path matches a pattern. A page reads a bounded number of rows. So it may be short, or
//! even empty, and still have a next page.
//!
//! Each page begins with a short walk of the tree, which is enough for a small tree or a common pattern. The search
//! then reads the name ranges that the search index returns. If the index cannot be used, the search continues walking
//! the tree.

use common::ids::{BucketId, DirectoryId};
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::files::read::list::{Listing, Page, join, start, walk_into};
use crate::model::access::rules;
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;
use crate::model::names::entry::{self, Entry};
use crate::model::names::tree;
use crate::model::names::walk::Start;
use crate::model::schema::ROOT;
use crate::model::search::query::Query;
use crate::model::search::ranges::{Found, NameRange, RangeWalk, Scope};

/// Row budget of the short walk at the start of a page.
const FIRST_WALK_ROWS: u32 = if cfg!(test) { 1 } else { 1200 };
/// Maximum number of buckets for an indexed search. The index is queried once per bucket.
const INDEXED_BUCKETS_MAX: u32 = 1000;

#[derive(Clone, Debug)]
pub(crate) struct Filter<'a> {
    /// Pattern for the name or path.
    pub(crate) pattern: &'a Query,
    /// Smallest size, in bytes.
    pub(crate) size_min: Option<u64>,
    /// Largest size, in bytes.
    pub(crate) size_max: Option<u64>,
    /// Modified at this time or later.
    pub(crate) newer_wall_millis: Option<u64>,
}

impl Filter<'_> {
    fn matches(&self, entry: &Entry) -> bool {
        let size_bytes = entry.file.as_ref().map_or(0, |file| file.size_bytes);
        self.pattern.matches(&entry.path)
            && self.size_min.is_none_or(|least| size_bytes >= least)
            && self.size_max.is_none_or(|most| size_bytes <= most)
            && self.newer_wall_millis.is_none_or(|since| entry.modified_wall_millis >= since)
    }
}

/// Returns the entries of a recursive listing that `filter` matches. `index` returns name ranges that cover all matches
/// in some buckets, or `None` if the search index cannot answer.
pub(crate) fn search(
    connection: &Connection,
    caller: Caller,
    asked: &Listing<'_>,
    filter: &Filter<'_>,
    index: impl FnOnce(&[BucketId], &Query) -> rusqlite::Result<Option<Vec<NameRange>>>,
) -> Result<Page, ApplyError> {
    let (start, mut page) = (&start(connection, caller, asked)?, Page::default());
    let first = Listing { budget: asked.budget.at_most(FIRST_WALK_ROWS), ..*asked };
    let position = match walk_into(&mut page, connection, start, &first, |entry| filter.matches(entry))? {
        Some(position) if page.has_room(asked.limit) => position,
        position => return Ok(page.with_next_position(position.as_deref())),
    };
    if let Some(scope) = scope(connection, start, asked.directories)?
        && let Some(ranges) = index(&scope.buckets, filter.pattern)?
        && let Some(mut walk) =
            RangeWalk::new(connection, &scope, (ranges, filter.pattern), &position, asked.budget.clone())?
    {
        while page.has_room(asked.limit)
            && let Some((path, found)) = walk.next_entry()?
        {
            let entry = match found {
                _ if !filter.pattern.matches(&path) => None,
                Found::File(version) => entry::of_version(connection, start.view, path, version)?,
                Found::Directory(id) => {
                    let is_covered = start.visible.covers(&format!("{path}/"));
                    entry::directory(connection, start.view, path, id, is_covered)?
                }
            };
            if let Some(entry) = entry.filter(|entry| filter.matches(entry)) {
                page.push(Entry { path: join(asked.path, &entry.path), ..entry });
            }
        }
        return Ok(page.with_next_position(walk.position()));
    }
    let rest = Listing { position: Some(&position), ..asked.clone() };
    let position = walk_into(&mut page, connection, start, &rest, |entry| filter.matches(entry))?;
    Ok(page.with_next_position(position.as_deref()))
}

/// Returns the scope of a walk from `start`, or `None` if the index cannot answer: the walk is in a snapshot, or the
/// scope has too many buckets.
fn scope<'a>(connection: &Connection, start: &'a Start, directories: bool) -> rusqlite::Result<Option<Scope<'a>>> {
    if !start.view.is_live() {
        return Ok(None);
    }
    let limit = INDEXED_BUCKETS_MAX + 1;
    let buckets = if start.directory == DirectoryId::new(ROOT) {
        let visible = rules::buckets_in(connection, &start.visible)?;
        visible.map_or_else(|| bucket::all(connection, limit), Ok)?.iter().map(|bucket| bucket.id).collect()
    } else {
        vec![tree::bucket_and_weight(connection, start.directory)?.0]
    };
    Ok((buckets.len() < limit as usize).then_some(Scope { start, buckets, directories }))
}
