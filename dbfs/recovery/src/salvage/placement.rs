//! Places the versions of one key among those that the target has. The versions arrive newest first.
//!
//! Invariants:
//! - A version is recognized by its id, time and size, so a repeated salvage adds only the missing ones.
//! - The target's own versions and delete markers stay on top, and none is replaced. Only a lost latest version gets
//!   its content above it.
//! - Times do not decide the order of the source's versions, because many can have the same time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::objects::key_digest;
use proto::objects::v1::origin::Position;
use proto::objects::v1::{Attributes, Object, Origin};

/// `Origin.source` of salvaged versions. It is stored, so it must not change.
const SOURCE: &[u8] = b"salvage";
/// The id of the delete marker that keeps an earlier version from becoming current.
const COVER_ID: &str = "salvage-no-current-version";

/// A version or delete marker of the source.
pub(super) struct Version {
    number: u64,
    origin: Origin,
    /// `None` for a delete marker.
    size: Option<u64>,
    pub(super) is_current: bool,
}

impl Version {
    /// A version that the source has imported keeps its fingerprint, so that the import can continue in the target.
    pub(super) fn marker(key: &str, number: u64, attributes: &Attributes, modified_wall_millis: u64) -> Self {
        let imported =
            attributes.origin.as_deref().filter(|it| !it.source.is_empty() && it.key_digest == key_digest(key));
        let origin = Origin {
            source: imported.map_or(Bytes::from_static(SOURCE), |origin| origin.source.clone()),
            version_id: shown_id(number, attributes),
            modified_wall_millis,
            edited: imported.is_some_and(|origin| origin.edited),
            ..Origin::default()
        };
        Self { number, origin, size: None, is_current: false }
    }

    pub(super) fn with_content(self, size: u64, etag: String, is_current: bool) -> Self {
        Self { origin: Origin { etag, ..self.origin }, size: Some(size), is_current, ..self }
    }

    /// The delete marker to put on top of this earlier version, if the key's current version is missing.
    pub(super) fn cover(&self) -> Self {
        let origin = Origin {
            source: Bytes::from_static(SOURCE),
            version_id: COVER_ID.to_owned(),
            modified_wall_millis: self.origin.modified_wall_millis,
            ..Origin::default()
        };
        Self { number: self.number, origin, size: None, is_current: false }
    }

    /// The id to use if another version of the key has the original one.
    fn spare_id(&self) -> String {
        format!("salvage-{}-{}", self.number, self.origin.modified_wall_millis)
    }

    fn identity(&self, id: String) -> Identity {
        Identity { id, modified_millis: self.origin.modified_wall_millis, size: self.size }
    }
}

/// The id that S3 shows; empty for the null version.
fn shown_id(number: u64, attributes: &Attributes) -> String {
    match attributes.imported_id() {
        _ if !attributes.versioned => String::new(),
        Some(id) => id.to_owned(),
        None => number.to_string(),
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    id: String,
    modified_millis: u64,
    size: Option<u64>,
}

/// A version or delete marker that the target had before this run.
pub(super) struct Stored {
    pub(super) number: u64,
    pub(super) digest: Bytes,
    identity: Identity,
    /// Empty unless it was imported.
    source: Bytes,
    is_lost: bool,
}

impl From<Object> for Stored {
    fn from(object: Object) -> Self {
        let entry = object.entry.unwrap_or_default();
        let attributes = object.attributes.unwrap_or_default();
        let id = shown_id(entry.version, &attributes);
        let origin = attributes.origin.unwrap_or_default();
        let size = (!object.delete_marker).then_some(entry.size);
        let identity = Identity { id, modified_millis: origin.modified_wall_millis, size };
        let is_lost = entry.metadata.contains_key(proto::metadata::LOST);
        Self { number: entry.version, digest: entry.digest, identity, source: origin.source, is_lost }
    }
}

impl Stored {
    fn stays_above(&self, version: &Version) -> bool {
        let is_from_source = self.source == SOURCE || self.source == version.origin.source;
        let order = self.identity.modified_millis.cmp(&version.origin.modified_wall_millis);
        match (self.identity.id == COVER_ID, version.is_current) {
            (true, is_current) => !is_current,
            (false, true) => !is_from_source || order.is_gt(),
            (false, false) => !is_from_source || order.is_ge(),
        }
    }
}

/// The versions of one key in the target.
pub(super) struct KeyVersions {
    /// Newest first.
    stored: Vec<Stored>,
    /// The imported ones that no version of the source has matched yet.
    unmatched: BTreeMap<Identity, u64>,
    taken_ids: BTreeSet<String>,
    lost: BTreeSet<u64>,
    added: usize,
    /// The oldest version of the source that has its place.
    last_placed: Option<u64>,
}

impl KeyVersions {
    pub(super) fn new(stored: Vec<Stored>) -> Self {
        let imported = stored.iter().filter(|it| !it.source.is_empty());
        let unmatched = imported.map(|it| (it.identity.clone(), it.number)).collect();
        let numbers = stored.iter().filter(|it| it.source.is_empty()).map(|it| it.number.to_string());
        let taken_ids = stored.iter().map(|it| it.identity.id.clone()).chain(numbers).collect();
        let lost = stored.iter().filter(|it| it.is_lost).map(|it| it.number).collect();
        Self { stored, unmatched, taken_ids, lost, added: 0, last_placed: None }
    }

    /// The number of versions and delete markers.
    pub(super) const fn count(&self) -> usize {
        self.stored.len() + self.added
    }

    /// Returns the number of the copy of `version`, if the target has one. It may be lost.
    pub(super) fn find_copy(&mut self, version: &Version) -> Option<u64> {
        let ids = [version.spare_id(), version.origin.version_id.clone()];
        ids.into_iter().find_map(|id| self.unmatched.remove(&version.identity(id)))
    }

    /// The version that is a copy of the current `version` if it has the same content. A salvage into a bucket without
    /// versioning leaves such a copy.
    pub(super) fn possible_copy(&self, version: &Version) -> Option<&Stored> {
        self.oldest_above(version).filter(|it| version.is_current && !it.is_lost && it.identity.size == version.size)
    }

    pub(super) fn is_lost(&self, number: u64) -> bool {
        self.lost.contains(&number)
    }

    /// The lost latest version, which the current `version` replaces if it had the same content. `copy` is the number
    /// of the copy of `version`.
    pub(super) fn replaceable(&self, version: &Version, copy: Option<u64>) -> Option<&Stored> {
        let latest =
            self.stored.first().filter(|it| version.is_current && it.is_lost && it.identity.size == version.size)?;
        let is_in_the_way = copy.map_or_else(|| latest.stays_above(version), |number| number == latest.number);
        let has_free_id = !self.taken_ids.contains(&self.origin(version).version_id);
        (is_in_the_way && has_free_id).then_some(latest)
    }

    pub(super) fn cover(&self) -> Option<u64> {
        self.stored.iter().find(|it| it.identity.id == COVER_ID).map(|it| it.number)
    }

    /// Whether the version `number` was the latest entry of the key before this run.
    pub(super) fn was_latest(&self, number: u64) -> bool {
        self.stored.first().is_some_and(|latest| latest.number == number)
    }

    /// Whether `version` would become the latest entry of the key.
    pub(super) fn goes_on_top(&self, version: &Version) -> bool {
        self.last_placed.is_none() && self.oldest_above(version).is_none()
    }

    /// The origin with which to import `version`.
    pub(super) fn origin(&self, version: &Version) -> Origin {
        let position = match self.last_placed.or_else(|| Some(self.oldest_above(version)?.number)) {
            Some(successor) => Position::OlderThan(successor),
            None => Position::NewerThan(self.stored.first().map_or(0, |latest| latest.number)),
        };
        let mut origin = Origin { position: Some(position), ..version.origin.clone() };
        if self.taken_ids.contains(&origin.version_id) {
            origin.version_id = version.spare_id();
        }
        origin
    }

    /// The next version goes below the version `number`.
    pub(super) const fn record_present(&mut self, number: u64) {
        self.last_placed = Some(number);
    }

    pub(super) fn record_import(&mut self, origin: Origin, number: u64) {
        self.record_addition(origin);
        self.record_present(number);
    }

    /// Like [`KeyVersions::record_import`], but does not change the place of the next version.
    pub(super) fn record_addition(&mut self, origin: Origin) {
        self.taken_ids.insert(origin.version_id);
        self.added += 1;
    }

    fn oldest_above(&self, version: &Version) -> Option<&Stored> {
        self.stored.iter().take_while(|it| it.stays_above(version)).last()
    }
}
