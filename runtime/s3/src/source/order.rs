//! Puts the entries of a listing in the order that the importer needs.
//!
//! Invariant: keys come in byte order, and the versions of a key once each, newest first, also while the bucket
//! changes. The importer merges this listing with that of DBFS.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::error::Error;
use super::page::Listed;

/// How many version ids of one key are remembered to detect repeats.
const SEEN_IDS_MAX: usize = 100_000;
/// How many versions of one key are held back, because a later one may belong before them.
const HELD_VERSIONS_MAX: usize = 10_000;

/// The listed versions of the current key.
#[derive(Default)]
pub(super) struct Order {
    key: String,
    ids: HashSet<blake3::Hash>,
    held: Vec<Listed>,
    /// Whether some versions have been released, so that none of the others can become the first.
    has_released: bool,
    has_latest: bool,
    last_modified_millis: u64,
    /// MinIO starts a key again if the version in the marker was deleted.
    is_repeating: bool,
}

impl Order {
    /// Appends the entries whose place is now certain to `ready`.
    pub(super) fn add(&mut self, entry: Listed, ready: &mut Vec<Listed>) -> Result<(), Error> {
        if entry.key < self.key {
            return Err(Error::malformed(&format!("the listing has {:?} after {:?}", entry.key, self.key)));
        }
        if entry.key != self.key {
            self.release(ready);
            *self = Self { key: entry.key.clone(), ..Self::default() };
        }
        if self.admit(&entry) {
            self.held.push(entry);
        }
        if self.held.len() == HELD_VERSIONS_MAX {
            self.release(ready);
        }
        Ok(())
    }

    pub(super) fn release(&mut self, ready: &mut Vec<Listed>) {
        if self.has_released {
            self.held.iter_mut().for_each(|version| version.is_latest = false);
        } else {
            put_latest_first(&mut self.held);
            place_last_null(&mut self.held);
        }
        self.has_released = true;
        ready.append(&mut self.held);
    }

    /// Returns false for a repeat, and for a version that was written after the listing passed its place.
    fn admit(&mut self, entry: &Listed) -> bool {
        let id = blake3::hash(entry.id_text().as_bytes());
        let is_latest = entry.is_latest && entry.version_id.is_some();
        self.is_repeating |= is_latest && self.has_latest;
        if self.ids.contains(&id) || self.is_repeating && entry.modified.as_millis() > self.last_modified_millis {
            return false;
        }
        if self.ids.len() == SEEN_IDS_MAX {
            self.ids.clear();
        }
        self.ids.insert(id);
        self.has_latest |= is_latest;
        self.last_modified_millis = entry.modified.as_millis();
        self.is_repeating = false;
        true
    }
}

/// Keeps the server's order if that begins with the only latest version, because times can be equal or decrease.
/// SeaweedFS lists the null version last whatever its age, and its older releases always call it the latest.
fn put_latest_first(versions: &mut [Listed]) {
    let age = |version: &Listed| (Reverse(version.modified.as_millis()), version.version_id.is_none());
    if !versions.iter().skip(1).any(|version| version.is_latest) {
        return;
    }
    let claims = versions.iter().enumerate().filter(|(_, version)| version.is_latest);
    let latest = claims.min_by_key(|(_, version)| age(version)).map(|(index, _)| index);
    for (index, version) in versions.iter_mut().enumerate() {
        version.is_latest = Some(index) == latest;
    }
    versions.sort_by_key(|version| (!version.is_latest, age(version)));
}

/// Moves a null version that is listed last above the earlier versions that are older. Only a time in whole seconds can
/// be from SeaweedFS.
fn place_last_null(versions: &mut [Listed]) {
    let Some((_, earlier)) = versions.split_first_mut() else { return };
    let Some(null) = earlier.last().filter(|last| last.version_id.is_none()) else { return };
    let millis = null.modified.as_millis();
    let older = earlier.iter().rev().skip(1).take_while(|version| version.modified.as_millis() < millis).count();
    if millis.is_multiple_of(1000) {
        let place = earlier.len() - 1 - older;
        earlier.split_at_mut(place).1.rotate_right(1);
    }
}
