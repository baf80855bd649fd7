//! Lists what was added, changed, moved and deleted between two states of a bucket.
//!
//! A move is reported at its destination, or at its source if the destination is outside of the compared path.

use common::path::RemotePath;
use proto::buckets::v1::difference::Kind;
use proto::buckets::v1::{DiffSnapshotsReply, DiffSnapshotsRequest, Difference};
use proto::rights::Rights;
use rusqlite::Connection;

use super::compare::{Comparison, Directories, Pair, Visitor, entry_at};
use super::read::{authorize, find};
use crate::core::node::Content;
use crate::core::page;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::error::ApplyError;
use crate::model::fields::path_in;
use crate::model::snapshots::snapshot::View;
use crate::model::snapshots::view::Named;
use crate::model::versions::version;

/// The names that one page examines.
const NAMES_PER_PAGE: u32 = if cfg!(test) { 5 } else { 1000 };

pub(super) fn page(
    tables: &Connection,
    caller: Caller,
    asked: &DiffSnapshotsRequest,
) -> Result<DiffSnapshotsReply, ApplyError> {
    let bucket = authorize(tables, caller, &asked.bucket, Rights::LIST)?.bucket;
    let view =
        |name: &str| if name.is_empty() { Ok(View::LIVE) } else { find(tables, &bucket, name).map(|it| View::of(&it)) };
    let (old, new, top) = (view(&asked.from)?, view(&asked.to)?, path_in(&bucket, &asked.path)?);
    if old.is_live() || new.is_live() {
        check_read(tables, caller, &top, Extent::Tree)?;
    }
    let pair =
        Pair { old: entry_at(tables, &bucket, old, &asked.path)?, new: entry_at(tables, &bucket, new, &asked.path)? };
    let position = page::position(&asked.page_token)?;
    if pair.old.is_none() && pair.new.is_none() && position.is_none() {
        return Err(Refusal::no_path(&top).into());
    }
    let comparison = Comparison::new(tables, bucket.id, old, new)?;
    let mut diff = Diff { comparison: &comparison, top, left: NAMES_PER_PAGE, differences: Vec::new() };
    let next = comparison.walk(&mut diff, &pair, &position.unwrap_or_default())?;
    Ok(DiffSnapshotsReply {
        differences: diff.differences,
        next_page_token: next.as_deref().map(page::token).unwrap_or_default(),
    })
}

struct Diff<'a> {
    comparison: &'a Comparison<'a>,
    top: RemotePath,
    left: u32,
    differences: Vec<Difference>,
}

impl Diff<'_> {
    /// Where the new state has the old entry of `pair`, and where the old state had the new one.
    fn moves(&self, pair: &Pair) -> rusqlite::Result<(Option<String>, Option<String>)> {
        let Comparison { tables, old, new, .. } = *self.comparison;
        let [was, is] = [&pair.old, &pair.new].map(|named| named.as_ref().map(|named| named.content));
        let path_in = |view: View, content| match content {
            Some(Content::Version(id)) if was != is => view.path_of_version(tables, id),
            Some(Content::Directory(id)) if was != is => view.path_of(tables, id),
            _ => Ok(None),
        };
        Ok((path_in(new, was)?, path_in(old, is)?))
    }

    fn push(&mut self, kind: Kind, named: &Named, path: &str, from_path: &str) -> rusqlite::Result<()> {
        let row = named.content.version().map(|id| version::referenced(self.comparison.tables, id)).transpose()?;
        let (directory, size) = (row.is_none(), row.map_or(0, |row| row.size_bytes));
        // Listings by path do not show directory markers.
        if size > 0 || named.rest.as_deref() != Some("") {
            let (path, from_path) = (path.to_owned(), from_path.to_owned());
            self.differences.push(Difference { kind: kind.into(), path, from_path, directory, size });
        }
        Ok(())
    }

    /// Whether two entries of one kind differ, apart from the content of directories. `None` for other pairs.
    fn differs(&self, pair: &Pair) -> rusqlite::Result<Option<bool>> {
        let Comparison { tables, old, new, .. } = *self.comparison;
        let entries = |view: View, id| view.directory(tables, id).map(|it| it.metadata.unwrap_or_default().entries);
        Ok(match (pair.files(), pair.directories()) {
            ((Some(was), Some(is)), _) => Some(!self.comparison.is_same_file(was, is)?),
            (_, (Some(was), Some(is))) => Some(entries(old, was)? != entries(new, is)?),
            _ => None,
        })
    }
}

impl Visitor for Diff<'_> {
    fn is_full(&self) -> bool {
        self.left == 0
    }

    fn enter(&mut self, below: &str, pair: &Pair) -> rusqlite::Result<()> {
        self.left -= 1;
        let (path, (went_to, came_from)) = (format!("{}{below}", self.top), self.moves(pair)?);
        let differs = if went_to.is_none() && came_from.is_none() { self.differs(pair)? } else { None };
        match (&pair.old, went_to) {
            (Some(old), Some(to)) if !to.parse().is_ok_and(|to| self.top.contains(&to)) => {
                self.push(Kind::Moved, old, &to, &path)?
            }
            (Some(old), None) if differs.is_none() => self.push(Kind::Deleted, old, &path, "")?,
            _ => {}
        }
        match (&pair.new, came_from, differs) {
            (Some(new), Some(from), _) => {
                self.push(Kind::Moved, new, &path, &from)?;
                let moved = Pair { old: Some(new.clone()), new: Some(new.clone()) };
                if self.differs(&moved)? == Some(true) { self.push(Kind::Changed, new, &path, "") } else { Ok(()) }
            }
            (Some(new), None, None) => self.push(Kind::Added, new, &path, ""),
            (Some(new), None, Some(true)) => self.push(Kind::Changed, new, &path, ""),
            (None, ..) | (_, None, Some(false)) => Ok(()),
        }
    }

    fn directories(&self, pair: &Pair) -> rusqlite::Result<Directories> {
        let (old, new) = pair.directories();
        if old.or(new).is_none() {
            return Ok((None, None));
        }
        Ok(match self.moves(pair)? {
            (_, Some(_)) if new.is_some() => (new, new),
            (went_to, _) => (old.filter(|_| went_to.is_none()), new),
        })
    }
}
