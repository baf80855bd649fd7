//! Imports the versions and delete markers of buckets with versioning into a running installation.
//!
//! The current versions come first, from the walk of the tree. Each following round copies the next older version of
//! every key, so keys proceed in parallel while each keeps its order.
//!
//! Invariants: a version is published in one commit with its time and its lock. An earlier version never becomes
//! current, even if the current one is lost. None is written where a rule of the target would remove it (P6).

use std::collections::{BTreeMap, BTreeSet};

use cli::output::failure::Failure;
use common::ids::VersionId;
use parking_lot::Mutex;
use proto::error::ErrorCode;
use proto::objects::v1::change::Action;
use proto::objects::v1::origin::Position;
use proto::objects::v1::{self as wire, Attributes};
use proto::objects::{KEY_BYTES_MAX, etag, is_name, path_of_key, split_key};
use raft_server::row::{Encoded, sql};

use super::copy::Copier;
use super::file::FileContent;
use super::installation::{Installation, Key};
use super::lost::{LostCopy, irreplaceable};
use super::placement::{KeyVersions, Stored, Version};
use super::report::{Origin, Outcome, damaged};
use super::shares::SharedPaths;
use super::tree::{Entry, Tree};
use super::versioning::Versioning;

raft_server::row! {
    struct Row in history {
        bucket: String,
        key: String,
        sequence: u64,
        number: u64 = version_id,
        marker: bool,
        versioned: bool,
        wall_millis: u64,
    }
}

#[derive(Default)]
struct KeyHistory {
    /// Newest first.
    rows: Vec<Row>,
    /// `None` until the key is listed.
    target: Mutex<Option<KeyVersions>>,
}

/// The source's earlier versions and delete markers.
pub(super) struct History(BTreeMap<Key, KeyHistory>);

impl History {
    pub(super) fn read(tree: &Tree<'_>) -> Result<Self, Failure> {
        let query = "SELECT b.name, h.key, h.sequence, h.version_id, h.marker, h.versioned, h.wall_millis
                     FROM history h JOIN buckets b USING (bucket_id) ORDER BY h.version_id";
        let (mut rows, is_complete) = tree.names.optional_rows::<Row>("history", query, ());
        tree.report.check_complete("the history", is_complete)?;
        rows.sort_by_key(|row| row.sequence);
        let mut keys = BTreeMap::<Key, KeyHistory>::new();
        for row in rows.into_iter().rev() {
            keys.entry(Key { bucket: row.bucket.clone(), name: row.key.clone() }).or_default().rows.push(row);
        }
        Ok(Self(keys))
    }

    pub(super) fn buckets(&self) -> BTreeSet<&str> {
        self.0.keys().map(|key| key.bucket.as_str()).collect()
    }

    pub(super) fn versions(&self) -> BTreeSet<u64> {
        self.0.values().flat_map(|history| &history.rows).map(|row| row.number).collect()
    }
}

/// Copies the tree and the history.
pub(super) struct Importer<'a> {
    pub(super) history: &'a History,
    pub(super) versioning: &'a Versioning,
    pub(super) target: &'a Installation,
    pub(super) copier: Copier<'a>,
}

/// One version or delete marker to copy.
struct Job<'a> {
    key: &'a Key,
    history: &'a KeyHistory,
    row: &'a Row,
    item: Item,
}

enum Item {
    Marker(Version),
    File(Box<Entry>),
}

impl Importer<'_> {
    pub(super) fn run(&self, tree: &mut Tree<'_>, shared: &SharedPaths) -> Result<(), Failure> {
        let copy = |entry: &Entry| {
            let copied = self.copy_current(entry);
            shared.record(entry, matches!(copied, Ok(true)), self.target);
            copied.map(drop)
        };
        self.copier.copy_with(&copy, |send| tree.walk_buckets(send))?;
        let mut pending = Vec::from_iter(self.history.0.iter().map(|(key, it)| (key, it, it.rows.iter())));
        while !pending.is_empty() {
            self.copier.in_parallel(&|job: Job<'_>| self.copy_earlier(&job), |send| {
                for (key, history, rows) in &mut pending {
                    let Some(row) = rows.next() else { continue };
                    read_item(tree, row, &mut |item| send(Job { key, history, row, item }))?;
                }
                Ok(())
            })?;
            pending.retain(|(.., rows)| rows.len() > 0);
        }
        Ok(())
    }

    /// Returns true if the copy has shown that the target has no other content at the entry's path.
    fn copy_current(&self, entry: &Entry) -> Result<bool, Failure> {
        let key = Key::of(&entry.path, entry.rest.as_deref());
        // A file whose path is too long for a key can only be written by path.
        if entry.content.is_none() || !self.versioning.keeps_history(&key.bucket) || key.name.len() > KEY_BYTES_MAX {
            self.copier.copy_or_link(entry, &entry.path, entry.first_name.as_ref())?;
            // A dry run does not look at directories.
            return Ok(entry.content.is_some() || !self.copier.report.is_dry_run);
        }
        // A link cannot be imported with its id, but is then found as a copy of the current version.
        if let Some(first) = &entry.first_name
            && let Some(content) = &entry.content
            && !self.copier.report.is_dry_run
            && self.target.versions(&key)?.is_empty()
        {
            self.copier.link(entry, content, first, &entry.path)?;
        }
        let without_history = KeyHistory::default();
        let history = self.history.0.get(&key).unwrap_or(&without_history);
        self.with_versions(&key, history, |versions| self.copy_file(&key, versions, entry))
    }

    fn copy_earlier(&self, Job { key, history, row, item }: &Job<'_>) -> Result<(), Failure> {
        let copied = self.with_versions(key, history, |versions| match item {
            Item::Marker(marker) => self.copy_marker(key, versions, marker),
            Item::File(entry) => self.copy_file(key, versions, entry).map(drop),
        });
        let origin = Origin::History(VersionId::new(row.number));
        copied.or_else(|failure| self.copier.report.record_lost_entry(&key.to_string(), origin, failure))
    }

    fn with_versions<T>(
        &self,
        key: &Key,
        history: &KeyHistory,
        copy: impl FnOnce(&mut KeyVersions) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut known = history.target.lock();
        if let Some(versions) = &mut *known {
            return copy(versions);
        }
        copy(known.insert(KeyVersions::new(self.target.versions(key)?.into_iter().map(Stored::from).collect())))
    }

    fn copy_marker(&self, key: &Key, versions: &mut KeyVersions, marker: &Version) -> Result<(), Failure> {
        if let Some(number) = versions.find_copy(marker) {
            versions.record_present(number);
            return Ok(());
        }
        self.import(key, versions, marker, |origin| match self.copier.report.is_dry_run {
            true => Ok(0),
            false => self.target.change(key, None, Action::ImportMarker(origin)),
        })
    }

    /// Returns true if the copy of a current version is the latest version of `key` in the target.
    fn copy_file(&self, key: &Key, versions: &mut KeyVersions, entry: &Entry) -> Result<bool, Failure> {
        let Some(content) = &entry.content else { return Ok(false) };
        let report = self.copier.report;
        let etag = etag(Some(&entry.attributes), content.digest_of_parts().bytes());
        let version = Version::marker(&key.name, entry.number, &entry.attributes, entry.modified_millis.unwrap_or(0))
            .with_content(content.size(), etag, entry.origin == Origin::Tree);
        let copy = self.find_copy(versions, &version, content)?;
        if let Some(number) = copy {
            versions.record_present(number);
        }
        let (outcome, is_latest) = if let Some(stored) = versions.replaceable(&version, copy)
            && content.has_digest(&stored.digest, &report.shutdown)?
        {
            let lost = LostCopy { path: &entry.path, version: VersionId::new(stored.number), entry };
            self.replace_lost(key, versions, &version, content, &lost)?;
            (Outcome::Salvaged, true)
        } else if let Some(number) = copy {
            if versions.is_lost(number) {
                return Err(irreplaceable());
            }
            self.copier.carry_lock(entry, &entry.path, Some(number))?;
            (Outcome::Present, versions.was_latest(number))
        } else {
            let is_on_top = versions.goes_on_top(&version);
            if is_on_top && !version.is_current {
                self.copy_marker(key, versions, &version.cover())?;
            }
            self.import(key, versions, &version, |origin| self.write(key, entry, content, origin))?;
            if version.is_current && !is_on_top {
                let path = report.console.name(entry.path.as_str());
                report.console.warn(&format!("the target has its own {path}; the salvaged file is an earlier version"));
            }
            (Outcome::Salvaged, is_on_top)
        };
        if let Some(cover) = versions.cover().filter(|_| version.is_current && !report.is_dry_run) {
            self.target.change(key, Some(cover), Action::Delete(wire::Unit {}))?;
        }
        report.add_file(entry.path.as_str(), entry.origin, content.size(), outcome)?;
        Ok(is_latest)
    }

    fn find_copy(
        &self,
        versions: &mut KeyVersions,
        version: &Version,
        content: &FileContent,
    ) -> Result<Option<u64>, Failure> {
        if let Some(number) = versions.find_copy(version) {
            return Ok(Some(number));
        }
        let Some(stored) = versions.possible_copy(version) else { return Ok(None) };
        Ok(content.has_digest(&stored.digest, &self.copier.report.shutdown)?.then_some(stored.number))
    }

    /// Imports `version` above its `lost` copy, which becomes an earlier version.
    fn replace_lost(
        &self,
        key: &Key,
        versions: &mut KeyVersions,
        version: &Version,
        content: &FileContent,
        lost: &LostCopy<'_>,
    ) -> Result<(), Failure> {
        self.check_nothing_removed(key, versions, version)?;
        let replacement = lost.plan_replacement(self.target, self.copier.report)?;
        let position = Some(Position::NewerThan(lost.version.get()));
        let origin = wire::Origin { position, ..versions.origin(version) };
        self.write(key, &replacement, content, origin.clone())?;
        versions.record_addition(origin);
        Ok(())
    }

    /// Returns the number of the new version. A dry run only verifies `content`.
    fn write(&self, key: &Key, entry: &Entry, content: &FileContent, origin: wire::Origin) -> Result<u64, Failure> {
        match self.copier.report.is_dry_run {
            true => content.open(&self.copier.report.shutdown)?.verify().map(|()| 0),
            false => self.target.import(key, entry, content, origin),
        }
    }

    /// `write` returns the number of the new version.
    fn import(
        &self,
        key: &Key,
        versions: &mut KeyVersions,
        version: &Version,
        write: impl FnOnce(wire::Origin) -> Result<u64, Failure>,
    ) -> Result<(), Failure> {
        self.check_nothing_removed(key, versions, version)?;
        let origin = versions.origin(version);
        let number = write(origin.clone())?;
        common::fail::point("salvage.imported");
        versions.record_import(origin, number);
        Ok(())
    }

    /// Fails if the target would remove a version of `key` once it has `version` too.
    fn check_nothing_removed(&self, key: &Key, versions: &KeyVersions, version: &Version) -> Result<(), Failure> {
        // The expiry of a current version makes it an earlier one.
        let expires = version.is_current && self.versioning.would_expire(key);
        if self.versioning.would_remove(key, versions.count() + usize::from(expires)) {
            let message = "a history limit or a lifecycle rule of the target's bucket would remove a version; \
                           set the limits and rules after the salvage";
            return Err(Failure::of(ErrorCode::BucketState, message));
        }
        Ok(())
    }
}

/// Passes the content of `row` to `visit`, or reports it as lost.
fn read_item(
    tree: &mut Tree<'_>,
    row: &Row,
    visit: &mut dyn FnMut(Item) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if row.marker {
        let query = "SELECT origin FROM imported_history WHERE version_id = ?1";
        let imported = tree.names.all_rows::<Encoded<wire::Origin>>(query, [sql(row.number)]);
        if imported.is_none() {
            let path = format!("/{}/{}", row.bucket, row.key);
            let failure = damaged("the id of this delete marker is unreadable");
            tree.report.record_lost_entry(&path, Origin::History(VersionId::new(row.number)), failure)?;
        }
        let origin = imported.unwrap_or_default().pop().map(|origin| Box::new(origin.0));
        let attributes = Attributes { versioned: row.versioned, origin, ..Attributes::default() };
        return visit(Item::Marker(Version::marker(&row.key, row.number, &attributes, row.wall_millis)));
    }
    let id = VersionId::new(row.number);
    let rest = Some(split_key(&row.key).1.to_owned()).filter(|rest| !is_name(rest));
    match path_of_key(&row.bucket, &row.key) {
        Ok(path) => tree.visit_file(id, path, Origin::History(id), &mut |entry| {
            visit(Item::File(Box::new(Entry { rest: rest.clone(), ..entry })))
        }),
        Err(error) => {
            tree.report.record_lost_entry(&format!("/{}/{}", row.bucket, row.key), Origin::History(id), error.into())
        }
    }
}
