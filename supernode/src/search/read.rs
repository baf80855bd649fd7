//! Finds entries whose name or path matches a pattern, and that meet further criteria. A page reads a bounded number of
//! rows. So it may be short, or even empty, and still have a next page.
//!
//! Each page begins with a short walk of the tree, which is enough for a small tree or a common pattern. The search
//! then reads the name ranges that the search index returns. If the index cannot be used, the search continues walking
//! the tree. A walk reads the summaries of files, and only a match becomes an entry.

use common::ids::{BucketId, DirectoryId, VersionId};
use rusqlite::Connection;

use super::criteria::Criteria;
use super::estimate::count_files;
use super::owners::{self, OwnerNames};
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::files::read::list::{Listing, Page, join, start};
use crate::model::access::rules;
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;
use crate::model::names::summary::FileSummary;
use crate::model::names::walk::{Start, Step, WalkedFile};
use crate::model::names::{entry, tree};
use crate::model::quotas::room::may_list;
use crate::model::schema::ROOT;
use crate::model::search::query::Query;
use crate::model::search::ranges::{Found, NameRange, RangeWalk, Scope};

/// Row budget of the short walk at the start of a page.
const FIRST_WALK_ROWS: u32 = if cfg!(test) { 1 } else { 1200 };
/// Maximum number of buckets for an indexed search. The index is queried once per bucket.
const INDEXED_BUCKETS_MAX: u32 = 1000;
/// A walk reads about this many files in the time that the criteria of all names in one range of the index take.
const WALKED_FILES_PER_RANGE: u64 = if cfg!(test) { 1 } else { 256 };

#[derive(Clone, Debug)]
pub(crate) struct Filter<'a> {
    /// Pattern for the name or path.
    pub(crate) pattern: &'a Query,
    pub(crate) criteria: Criteria,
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
    let start = &start(connection, caller, asked)?;
    if let Some(owner) = &filter.criteria.owner {
        owners::check_search(connection, caller, owner)?;
    }
    let owners = OwnerNames::new(connection);
    let mut search = Search { connection, start, asked, filter, owners, page: Page::default() };
    let first = Listing { budget: asked.budget.at_most(FIRST_WALK_ROWS), ..*asked };
    let position = match search.walk_tree(&first)? {
        Some(position) if search.page.has_room(asked.limit) => position,
        position => return Ok(search.finish_walk(position.as_deref())?),
    };
    let scope = scope(connection, start, asked.directories)?;
    // Hidden names can make the index give up, and the progress would show that (P9).
    let hides_method =
        scope.is_some() && !filter.pattern.index_texts().is_empty() && !sees_buckets(connection, caller, asked, start)?;
    let first_progress = search.page.progress;
    if let Some(scope) = scope
        && let Some(ranges) = index(&scope.buckets, filter.pattern)?
        && let Some(mut walk) =
            RangeWalk::new(connection, &scope, (ranges, filter.pattern), &position, asked.budget.clone())?
        && search.prefers_ranges(walk.visible_ranges())?
    {
        search.walk_ranges(&mut walk)?;
        if hides_method {
            search.page.progress = first_progress;
        }
        return Ok(search.page.with_next_position(walk.position()));
    }
    let rest = Listing { position: Some(&position), ..asked.clone() };
    let position = search.walk_tree(&rest)?;
    // The token of a walk that has used up its budget shows the method anyway.
    let is_paused = position.is_some() && search.page.has_room(asked.limit);
    let mut page = search.finish_walk(position.as_deref())?;
    if hides_method && !is_paused {
        page.progress = first_progress;
    }
    Ok(page)
}

/// Whether `caller` may list every name in the buckets that a search from `start` covers.
fn sees_buckets(connection: &Connection, caller: Caller, asked: &Listing<'_>, start: &Start) -> rusqlite::Result<bool> {
    match asked.path.bucket() {
        Some(name) => may_list(connection, caller, &format!("/{name}")),
        None => Ok(start.visible.subtrees().all(|subtree| subtree.matches('/').count() <= 1)),
    }
}

/// One page of a search in progress. Paths are relative to `start`.
struct Search<'a> {
    connection: &'a Connection,
    start: &'a Start,
    asked: &'a Listing<'a>,
    filter: &'a Filter<'a>,
    owners: OwnerNames<'a>,
    page: Page,
}

impl Search<'_> {
    /// Walks from the position of `part`, within its budget. Returns the new position, or `None` at the end.
    fn walk_tree(&mut self, part: &Listing<'_>) -> Result<Option<String>, ApplyError> {
        let mut walk = part.walk::<FileSummary>(self.connection, self.start)?;
        while self.page.has_room(part.limit) {
            match walk.step()? {
                Step::File(file) => {
                    self.page.progress.scanned_files += 1;
                    if self.filter.criteria.matches_file(&file, &mut self.owners)?
                        && self.filter.pattern.matches(walk.position())
                    {
                        self.add_file(walk.position(), file.version)?;
                    }
                }
                Step::Directory(below, id) => self.examine_directory(&below, id)?,
                Step::Unnameable(below) => {
                    return Err(Refusal::path_too_long_below(&join(part.path, &below)).into());
                }
                Step::Paused => break,
                Step::End => return Ok(None),
            }
        }
        Ok(Some(walk.position().to_owned()))
    }

    fn finish_walk(mut self, position: Option<&str>) -> rusqlite::Result<Page> {
        if position.is_some() {
            self.page.progress.total_files = count_files(self.connection, self.start)?;
        }
        Ok(self.page.with_next_position(position))
    }

    /// Whether reading `count` ranges is likely to be faster than a walk. Criteria may reject every name in the ranges,
    /// and each name costs several queries there. The progress of a page shows the choice, so `count` must not include
    /// hidden ranges (P9).
    fn prefers_ranges(&self, count: u64) -> rusqlite::Result<bool> {
        if self.filter.criteria.is_empty() {
            return Ok(true);
        }
        Ok(count_files(self.connection, self.start)?.is_none_or(|files| count * WALKED_FILES_PER_RANGE <= files))
    }

    fn walk_ranges(&mut self, walk: &mut RangeWalk<'_>) -> rusqlite::Result<()> {
        while self.page.has_room(self.asked.limit)
            && let Some((below, found)) = walk.next_entry()?
        {
            match found {
                Found::File(version) => {
                    self.page.progress.scanned_files += 1;
                    if self.filter.pattern.matches(&below) && self.meets_criteria(version)? {
                        self.add_file(&below, version)?;
                    }
                }
                Found::Directory(id) => self.examine_directory(&below, id)?,
            }
        }
        Ok(())
    }

    fn meets_criteria(&mut self, version: VersionId) -> rusqlite::Result<bool> {
        if self.filter.criteria.is_empty() {
            return Ok(true);
        }
        match FileSummary::of_version(self.connection, self.start.view, String::new(), version)? {
            Some(file) => self.filter.criteria.matches_file(&file, &mut self.owners),
            None => Ok(false),
        }
    }

    fn add_file(&mut self, below: &str, version: VersionId) -> rusqlite::Result<()> {
        let path = join(self.asked.path, below);
        if let Some(entry) = entry::without_clusters(self.connection, self.start.view, path, version)? {
            self.page.push(entry);
        }
        Ok(())
    }

    fn examine_directory(&mut self, below: &str, id: DirectoryId) -> rusqlite::Result<()> {
        if !self.filter.pattern.matches(below) {
            return Ok(());
        }
        let is_covered = self.start.visible.covers(&format!("{below}/"));
        let found = entry::directory(self.connection, self.start.view, join(self.asked.path, below), id, is_covered)?;
        if let Some(entry) = found.filter(|entry| self.filter.criteria.matches_directory(entry)) {
            self.page.push(entry);
        }
        Ok(())
    }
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
