//! Requests the pages of one listing, and decides where each page starts.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::objects::KEY_BYTES_MAX;

use super::connection::Source;
use super::error::Error;
use super::page::{Marker, Page};
use crate::failure::Failure;

const PAGE_ENTRIES: u32 = 1000;
/// MinIO appends the id of its cached listing to a key marker.
const MINIO_CACHE: &str = "[minio_cache:";
/// SeaweedFS keeps the versions of a key, except the null version, in a directory with this suffix.
const HISTORY_SUFFIX: &str = ".versions";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    ListObjectVersions,
    ListObjects,
    ListObjectsV2,
}

#[derive(Clone)]
pub(super) struct Query {
    pub(super) operation: Operation,
    pub(super) prefix: String,
    /// Lists the subdirectories of the prefix in place of their keys.
    pub(super) is_shallow: bool,
    /// Asks for MinIO's extension `metadata=true`.
    pub(super) has_details: bool,
    /// Each page repeats the last quarter of the previous one. SeaweedFS fills a page in the order of its directory
    /// tree and sorts it afterwards, so it skips keys where a page ends.
    pub(super) overlaps: bool,
}

impl Source {
    /// The most complete listing that the source has, without details.
    pub(super) fn query(&self, prefix: &str) -> Query {
        Query {
            operation: if self.lists_versions { Operation::ListObjectVersions } else { Operation::ListObjects },
            prefix: prefix.to_owned(),
            is_shallow: false,
            has_details: false,
            overlaps: false,
        }
    }

    pub(super) async fn fetch_page(&self, query: &Query, after: &Marker, limit: u32) -> Result<Bytes, Failure> {
        let limit = limit.to_string();
        let mut pairs = vec![("encoding-type", "url"), ("max-keys", limit.as_str()), ("prefix", &query.prefix)];
        pairs.extend(query.is_shallow.then_some(("delimiter", "/")));
        match query.operation {
            Operation::ListObjectVersions => {
                pairs.extend([("key-marker", after.key.as_str()), ("version-id-marker", &after.version_id)]);
            }
            Operation::ListObjects => pairs.push(("marker", &after.key)),
            Operation::ListObjectsV2 => pairs.extend([("list-type", "2"), ("continuation-token", &after.token)]),
        }
        pairs.retain(|(_, value)| !value.is_empty());
        pairs.extend(query.has_details.then_some(("metadata", "true")));
        pairs.extend((query.operation == Operation::ListObjectVersions).then_some(("versions", "")));
        Box::pin(self.fetch(None, &pairs)).await
    }

    pub(super) fn parse_page(&self, query: &Query, reply: Result<Bytes, Failure>) -> Result<Page, Error> {
        let verb = if query.operation == Operation::ListObjectVersions { "list the versions in" } else { "list" };
        Page::parse(&reply.map_err(|failure| Error::of(&format!("{verb} {}", self.url()), &failure))?)
    }
}

/// A listing in progress.
pub(super) struct Pages {
    source: Source,
    query: Query,
    next: Option<Marker>,
    count: u64,
    /// The start of the last page whose number is a power of two. A listing that runs in a circle returns to it.
    milestone: Marker,
    /// The directories that were returned, and that the next page may repeat.
    returned: BTreeSet<String>,
    /// Set by [`Pages::of_history`].
    only_key: Option<String>,
    /// The keys whose versions the last page may have skipped.
    skipped_keys: Vec<String>,
}

impl Pages {
    pub(super) fn new(source: &Source, query: Query) -> Self {
        let start = Marker::default();
        Self {
            source: source.clone(),
            query,
            next: Some(start.clone()),
            count: 0,
            milestone: start,
            returned: BTreeSet::new(),
            only_key: None,
            skipped_keys: Vec::new(),
        }
    }

    /// The same listing with another prefix.
    pub(super) fn of_directory(&self, prefix: String) -> Self {
        Self::new(&self.source, Query { prefix, ..self.query.clone() })
    }

    /// Lists the versions of `key` by the name of their directory in SeaweedFS. The releases that skip keys also match
    /// a prefix with that name. Other servers return nothing. `None` if there can be no such listing.
    pub(super) fn of_history(&self, key: &str) -> Option<Self> {
        let prefix = format!("{key}{HISTORY_SUFFIX}");
        if self.query.operation != Operation::ListObjectVersions || prefix.len() > KEY_BYTES_MAX {
            return None;
        }
        let pages = Self::new(&self.source, Query { prefix, overlaps: false, ..self.query.clone() });
        Some(Self { only_key: Some(key.to_owned()), ..pages })
    }

    /// The listings of the keys that the last page may have skipped.
    pub(super) fn take_skipped(&mut self) -> Vec<Self> {
        let keys = std::mem::take(&mut self.skipped_keys);
        keys.iter().filter_map(|key| self.of_history(key)).collect()
    }

    /// Whether there is a next page, and it starts beyond the key that equals the prefix.
    pub(super) fn continues_beyond_prefix(&self) -> bool {
        self.next.as_ref().is_some_and(|next| next.key != self.query.prefix || next.version_id.is_empty())
    }

    /// A page has only names below the prefix. Pages may repeat entries, but not directories.
    pub(super) async fn next(&mut self) -> Result<Option<Page>, Error> {
        let Some(after) = self.next.take() else { return Ok(None) };
        let mut page = self.read_or_simplify(&after).await?;
        self.count += 1;
        if self.count.is_power_of_two() {
            self.milestone = after.clone();
        }
        if let Some(given) = page.next.take() {
            let earlier = if self.query.overlaps { overlap(&page, &after) } else { cut(&mut page, &after, &given) };
            let next = earlier.unwrap_or(given);
            if next == after || next == self.milestone {
                return Err(Error::malformed("the listing repeats a page"));
            }
            if self.query.operation == Operation::ListObjectsV2 && next.token.is_empty() {
                self.query.operation = Operation::ListObjects;
            }
            if self.query.overlaps && self.query.operation == Operation::ListObjectVersions {
                let known = stems(&self.query.prefix, &after.key);
                self.skipped_keys = stems(&self.query.prefix, &next.key);
                self.skipped_keys.retain(|stem| !known.contains(stem));
                page.directories.extend(self.skipped_keys.iter().map(|stem| format!("{stem}/")));
            }
            self.next = Some(next);
        }
        if let Some(key) = &self.only_key {
            page.entries.retain(|entry| entry.key == *key);
            page.directories.clear();
            if page.entries.is_empty() {
                self.next = None;
            }
            return Ok(Some(page));
        }
        let prefix = &self.query.prefix;
        page.entries.retain(|entry| entry.key.starts_with(prefix));
        page.directories.retain(|it| it.starts_with(prefix) && it != prefix && self.returned.insert(it.clone()));
        self.returned.retain(|directory| self.next.as_ref().is_some_and(|next| *directory >= next.key));
        Ok(Some(page))
    }

    async fn read_or_simplify(&mut self, after: &Marker) -> Result<Page, Error> {
        let is_first_of_v2 = self.query.operation == Operation::ListObjectsV2 && self.count == 0;
        match self.read(&self.query, after).await {
            // Metadata can make a page too large, and some of its keys are not valid element names.
            Err(Error::Refused(_)) if self.query.has_details => {
                self.read(&Query { has_details: false, ..self.query.clone() }, after).await
            }
            Err(Error::Refused(_) | Error::Unsupported(_)) if is_first_of_v2 => {
                self.query.operation = Operation::ListObjects;
                self.read(&self.query, after).await
            }
            page => page,
        }
    }

    async fn read(&self, query: &Query, after: &Marker) -> Result<Page, Error> {
        self.source.parse_page(query, self.source.fetch_page(query, after, PAGE_ENTRIES).await)
    }
}

/// If possible, leaves the whole last key to the next page, and returns the start of that page. A server can skip or
/// repeat versions if the version in a marker is deleted between two pages.
fn cut(page: &mut Page, after: &Marker, given: &Marker) -> Option<Marker> {
    let last = page.entries.last().filter(|_| page.has_versions)?;
    let suffix = given.key.strip_prefix(&last.key).filter(|rest| rest.is_empty() || rest.starts_with(MINIO_CACHE))?;
    let (index, previous) = page.entries.iter().enumerate().rfind(|(_, entry)| entry.key != last.key)?;
    // Ceph lists the key of a marker again unless the marker has a version, so the listing would not advance.
    if previous.key == after.key {
        return None;
    }
    let key = format!("{}{suffix}", previous.key);
    page.entries.truncate(index + 1);
    Some(Marker { key, ..Marker::default() })
}

/// The start of the last quarter of `page`, if that is a step forward and not within the last key.
fn overlap(page: &Page, after: &Marker) -> Option<Marker> {
    let mut names = Vec::from_iter(page.entries.iter().map(|entry| &entry.key).chain(&page.directories));
    names.sort();
    let last = names.last()?;
    let key = names.get(..names.len() * 3 / 4)?.iter().rfind(|name| *name != last)?;
    (**key > after.key).then(|| Marker { key: (*key).clone(), ..Marker::default() })
}

/// The beginnings of `marker`, a name in `directory`, that end before a byte below `0` or with the name.
///
/// SeaweedFS walks `a`, `a-1.versions`, `a.versions`, whereas the keys are in the order `a`, `a-1`, `a/`. So a page
/// that starts after `a-1` can skip both the versions of `a` and the directory `a/`, and no other names.
fn stems(directory: &str, marker: &str) -> Vec<String> {
    let name = marker.strip_prefix(directory).unwrap_or_default().split('/').next().unwrap_or_default();
    let ends = name.match_indices(|it: char| it < '0').map(|(end, _)| end).chain([name.len()]);
    // MinIO refuses a prefix with such a directory.
    let valid = ends.filter_map(|end| name.get(..end)).filter(|stem| !matches!(stem.trim(), "" | "." | ".."));
    valid.map(|stem| format!("{directory}{stem}")).filter(|stem| stem.len() < KEY_BYTES_MAX).collect()
}
