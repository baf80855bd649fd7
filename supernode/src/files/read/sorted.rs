//! The entries of one directory in natural order of name, or by size or time. Directories come first.
//!
//! An index for each order would slow down every write. Instead, each page reads all names of the directory and keeps
//! the first ones after its position, so its memory depends only on the page size (P10). The position holds the sort
//! key of the last entry, and stays valid if that entry is changed or deleted.

use std::collections::BinaryHeap;

use common::ids::{DirectoryId, VersionId};
use proto::error::ErrorCode;
use proto::metadata::mtime_millis;
use proto::names::v1::ListOrder;
use proto::names_log::v1::Metadata;
use raft_server::row::{FromRow, sql};
use rusqlite::Connection;

use super::list::{Listing, Page, join, start};
use crate::core::bound::Bound;
use crate::core::folding::base_letters;
use crate::core::node::Content;
use crate::core::page;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::names::entry;
use crate::model::names::walk::Start;
use crate::model::snapshots::view::Index;
use crate::model::versions::version;

/// The most visible entries that a sorted directory may have.
pub(crate) const SORTED_ENTRIES_MAX: u64 = if cfg!(test) { 60 } else { 250_000 };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Order {
    pub(crate) by: ListOrder,
    /// Reverses the directories and the files separately.
    pub(crate) descending: bool,
}

/// An entry's place in an order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// Places compare like these bytes.
    key: Vec<u8>,
    is_file: bool,
    /// The size or the time; 0 in the order of names.
    number: u64,
    name: String,
}

impl Order {
    fn place(self, is_file: bool, number: u64, name: String) -> Place {
        let mut key = Vec::with_capacity(2 * name.len() + 32);
        key.push(u8::from(is_file));
        key.extend(number.to_be_bytes());
        push_natural_key(&mut key, &name);
        key.extend(name.as_bytes());
        key.push(0);
        if self.descending {
            key.iter_mut().skip(1).for_each(|byte| *byte = !*byte);
        }
        Place { key, is_file, number, name }
    }

    /// Begins every position, so that a token of another order is refused.
    fn label(self) -> String {
        format!("/{}/{}/", i32::from(self.by), self.descending)
    }

    pub(crate) fn position(self, place: &Place) -> String {
        format!("{}{}/{}/{}", self.label(), place.is_file, place.number, place.name)
    }

    pub(crate) fn parse_position(self, position: &str) -> Option<Place> {
        let mut parts = position.strip_prefix(&self.label())?.splitn(3, '/');
        Some(self.place(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.to_owned()))
    }
}

/// Appends the base letters of `name` and a terminator. A number is written as `0`, its length and its digits, without
/// leading zeros, so that numbers of any length compare by value.
fn push_natural_key(key: &mut Vec<u8>, name: &str) {
    for run in base_letters(name).as_bytes().chunk_by(|left, right| left.is_ascii_digit() == right.is_ascii_digit()) {
        if run.first().is_some_and(u8::is_ascii_digit) {
            let digits = run.iter().skip_while(|digit| **digit == b'0');
            key.extend([b'0', u8::try_from(digits.clone().count()).unwrap_or(u8::MAX)]);
            key.extend(digits);
        } else {
            key.extend(run);
        }
    }
    key.push(0);
}

/// Lists the entries of the directory itself in `order`.
/// Errors: as for [`start`]. `Invalid`: the directory has too many entries, or the position belongs to another order.
pub(crate) fn sorted(
    connection: &Connection,
    caller: Caller,
    asked: &Listing<'_>,
    order: Order,
) -> Result<Page, ApplyError> {
    let start = start(connection, caller, asked)?;
    let after = asked.position.map(|it| order.parse_position(it).ok_or_else(page::invalid_token)).transpose()?;
    let (mut total, mut first) = (0, BinaryHeap::new());
    scan(connection, &start, asked.prefix, order, &mut |place| {
        total += 1;
        if total > SORTED_ENTRIES_MAX {
            let message = format!("{} has more than {SORTED_ENTRIES_MAX} entries, and cannot be sorted", asked.path);
            return Err(Refusal::invalid(ErrorCode::TooManyEntries, message).hint("list it in the default order"));
        }
        let is_full = first.len() > asked.limit;
        if after.as_ref().is_none_or(|after| place > *after) && (!is_full || first.peek() > Some(&place)) {
            if is_full {
                first.pop();
            }
            first.push(place);
        }
        Ok(())
    })?;
    let (mut page, mut last) = (Page::default(), None);
    page.total = Some(total);
    for place in first.into_sorted_vec() {
        if !page.has_room(asked.limit) {
            return Ok(page.with_next_position(last.map(|last| order.position(&last)).as_deref()));
        }
        let (name, path) = (&place.name, join(asked.path, &place.name));
        let found = if place.is_file {
            start
                .view
                .file(connection, start.directory, name)?
                .map(|id| entry::of_version(connection, start.view, path, id))
        } else {
            let is_covered = start.visible.covers(&format!("{name}/"));
            start
                .view
                .child(connection, start.directory, name)?
                .map(|id| entry::directory(connection, start.view, path, id, is_covered))
        };
        found.transpose()?.flatten().into_iter().for_each(|entry| page.push(entry));
        last = Some(place);
    }
    Ok(page)
}

/// Visits the visible entries of `start` whose names begin with `prefix`.
fn scan(
    connection: &Connection,
    start: &Start,
    prefix: &str,
    order: Order,
    visit: &mut dyn FnMut(Place) -> Result<(), Refusal>,
) -> Result<(), ApplyError> {
    let marker = if start.markers { None } else { start.view.marker_name(connection, start.directory)? };
    if !start.view.is_live() {
        let places = scan_snapshot(connection, start, prefix, order)?;
        return Ok(places.into_iter().filter(|place| marker.as_ref() != Some(&place.name)).try_for_each(visit)?);
    }
    for (is_file, visible) in [(false, start.visible.names_in("")), (true, start.visible.file_names_in(""))] {
        let mut statement = connection.prepare_cached(query(is_file, order.by))?;
        // A partly visible directory is read name by name.
        let is_partial = visible.is_some();
        for from in visible.unwrap_or_else(|| vec![prefix]).into_iter().filter(|name| name.starts_with(prefix)) {
            for row in statement.query_map((sql(start.directory), from), <(String, u64)>::from_row)? {
                let (name, number) = row?;
                if !name.starts_with(from) || (is_partial && name != from) {
                    break;
                }
                let number = match order.by {
                    ListOrder::Mtime if is_file => file_mtime(connection, start, VersionId::new(number))?,
                    ListOrder::Mtime | ListOrder::Modified if !is_file => {
                        directory_time(connection, start, &name, DirectoryId::new(number), order.by)?
                    }
                    _ => number,
                };
                // The order must not reveal the size of a directory that is only partly visible (P9).
                let is_hidden = is_partial && order.by == ListOrder::Size && !start.visible.covers(&format!("{name}/"));
                if marker.as_ref() != Some(&name) {
                    visit(order.place(is_file, if is_hidden { 0 } else { number }, name))?;
                }
            }
        }
    }
    Ok(())
}

/// Like [`scan`] for a snapshot. Returns more than [`SORTED_ENTRIES_MAX`] places if there are too many.
fn scan_snapshot(connection: &Connection, start: &Start, prefix: &str, order: Order) -> rusqlite::Result<Vec<Place>> {
    let (view, bound, mut places) = (start.view, Bound::new(prefix, None), Vec::new());
    for index in [Index::Directories, Index::Files] {
        let found =
            view.scan(connection, (index, start.directory), &bound, SORTED_ENTRIES_MAX + 2, |_, name, named| {
                Ok(Some((name, named.content)))
            })?;
        for (name, content) in found.into_iter().take_while(|(name, _)| name.starts_with(prefix)) {
            let number = match (content, order.by) {
                (_, ListOrder::Unspecified | ListOrder::Name) => 0,
                (Content::Version(id), ListOrder::Size) => version::referenced(connection, id)?.size_bytes,
                (Content::Version(id), ListOrder::Modified) => {
                    version::referenced(connection, id)?.modified_wall_millis
                }
                (Content::Version(id), ListOrder::Mtime) => file_mtime(connection, start, id)?,
                (Content::Directory(id), ListOrder::Size) => view.directory(connection, id)?.bytes_below,
                (Content::Directory(id), ListOrder::Modified | ListOrder::Mtime) => {
                    directory_time(connection, start, &name, id, order.by)?
                }
            };
            places.push(order.place(content.version().is_some(), number, name));
        }
    }
    Ok(places)
}

fn file_mtime(connection: &Connection, start: &Start, id: VersionId) -> rusqlite::Result<u64> {
    start.view.version(connection, id).map(|row| mtime(&row.metadata.0.entries, row.modified_wall_millis))
}

/// The time that the caller sees for the directory `name`, as a number in the same order.
fn directory_time(
    connection: &Connection,
    start: &Start,
    name: &str,
    id: DirectoryId,
    by: ListOrder,
) -> rusqlite::Result<u64> {
    let is_covered = start.visible.covers(&format!("{name}/"));
    let Some(entry) = entry::directory(connection, start.view, String::new(), id, is_covered)? else { return Ok(0) };
    Ok(match entry.directory_modified_nanos {
        _ if by == ListOrder::Modified => entry.modified_wall_millis,
        Some(nanos) => nanos.div_euclid(1_000_000).abs_diff(i64::MIN),
        None => mtime(&entry.metadata, entry.modified_wall_millis),
    })
}

/// The modification time of an entry, as a number in the same order.
fn mtime(metadata: &[Metadata], stored_wall_millis: u64) -> u64 {
    let value_of = |key: &str| metadata.iter().find(|entry| entry.key == key).map(|entry| entry.value.as_str());
    mtime_millis(value_of, stored_wall_millis).abs_diff(i64::MIN)
}

/// Selects the names in a directory from a given one on, with the numbers to sort by, or with the ids to look them up.
const fn query(is_file: bool, by: ListOrder) -> &'static str {
    match (is_file, by) {
        (false, ListOrder::Unspecified | ListOrder::Name) => {
            "SELECT name, 0 FROM directories WHERE parent_id = ?1 AND name >= ?2 ORDER BY name"
        }
        (false, ListOrder::Size) => {
            "SELECT name, bytes_below FROM directories WHERE parent_id = ?1 AND name >= ?2 ORDER BY name"
        }
        (false, ListOrder::Modified | ListOrder::Mtime) => {
            "SELECT name, directory_id FROM directories WHERE parent_id = ?1 AND name >= ?2 ORDER BY name"
        }
        (true, ListOrder::Mtime) => {
            "SELECT name, version_id FROM files WHERE directory_id = ?1 AND name >= ?2 ORDER BY name"
        }
        (true, ListOrder::Unspecified | ListOrder::Name) => {
            "SELECT name, 0 FROM files WHERE directory_id = ?1 AND name >= ?2 ORDER BY name"
        }
        (true, ListOrder::Size) => {
            "SELECT name, size_bytes FROM files CROSS JOIN versions USING (version_id)
             WHERE directory_id = ?1 AND name >= ?2 ORDER BY name"
        }
        (true, ListOrder::Modified) => {
            "SELECT name, modified_wall_millis FROM files CROSS JOIN versions USING (version_id)
             WHERE directory_id = ?1 AND name >= ?2 ORDER BY name"
        }
    }
}
