//! Merges the two version listings into steps. Both are in order of key, and newest first within a key.
//!
//! Invariants: the steps give imported versions the order of the source, and never replace or hide a version that was
//! written in DBFS. Times do not decide that order, because many versions can have the same time. Memory does not
//! depend on the number of keys or versions.

use std::collections::VecDeque;

use common::time::WallTime;
use proto::objects::v1::origin::Position;
use s3_client::source::Listed;

use super::stored::{Provenance, Stored};

/// The number of stored versions among which a listed version is searched.
const WINDOW_VERSIONS: usize = 2000;

const NULL_CONFLICT: &str = "DBFS has another object with this key, which was not imported from this source";
const ID_CONFLICT: &str = "DBFS has a version with this id, but with another time or content";
const LOST: &str = "its copy in DBFS is lost; run `dbfs heal write-off`, and repeat the command with --restore-deleted";

pub(super) enum Step {
    Copy(Listed, Placement),
    /// Both sides have the version. Its tags or its lock may differ.
    Compare(Listed, Stored),
    Conflict(Listed, &'static str),
    /// DBFS has the version above the source's current one.
    Misplaced(Listed),
    /// The source has not listed this version, at least not in this place.
    Unlisted(Stored),
}

impl Step {
    pub(super) const fn listed(&self) -> Option<&Listed> {
        match self {
            Self::Copy(listed, _) | Self::Compare(listed, _) | Self::Conflict(listed, _) | Self::Misplaced(listed) => {
                Some(listed)
            }
            Self::Unlisted(_) => None,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Placement {
    /// `None`: directly below the previous copy.
    pub(super) position: Option<Position>,
    /// The version is the source's latest, but a version from elsewhere stays above it.
    pub(super) is_hidden: bool,
}

pub(super) struct Merge {
    began: WallTime,
    listed: Option<Listed>,
    window: VecDeque<Stored>,
    key: KeyState,
}

#[derive(Default)]
struct KeyState {
    name: String,
    /// As in [`Placement`].
    position: Option<Position>,
    /// A version of the source has its place, so the others go below it.
    has_placed: bool,
    /// The merge has passed a version that is not from this source, or such a null version.
    has_other: bool,
    has_other_null: bool,
    /// The imported versions that lie above the source's latest one.
    above: Vec<Stored>,
}

impl Merge {
    pub(super) fn new(began: WallTime) -> Self {
        Self { began, listed: None, window: VecDeque::new(), key: KeyState::default() }
    }

    pub(super) const fn needs_listed(&self) -> bool {
        self.listed.is_none()
    }

    pub(super) fn needs_stored(&self) -> bool {
        self.window.len() < WINDOW_VERSIONS
    }

    pub(super) fn add_listed(&mut self, listed: Listed) {
        self.listed = Some(listed);
    }

    pub(super) fn add_stored(&mut self, stored: Stored) {
        self.window.push_back(stored);
    }

    /// The next listed version, if DBFS has a copy of it under another ETag. The source may serve that one.
    pub(super) fn listed_with_other_etag(&self) -> Option<&Listed> {
        let listed = self.listed.as_ref().filter(|listed| listed.version_id.is_none())?;
        let mut of_key = self.window.iter().take_while(|stored| stored.source_key == listed.key);
        of_key.any(|stored| stored.is_copy_apart_from_etag(listed) && !stored.is_copy_of(listed)).then_some(listed)
    }

    /// Before each call, add versions until the merge needs no more or their listing has ended.
    pub(super) fn next_step(&mut self) -> Option<Step> {
        let front = self.window.front();
        let Some(listed) = self.listed.take_if(|listed| front.is_none_or(|it| it.source_key >= listed.key)) else {
            return self.window.pop_front().map(Step::Unlisted);
        };
        if self.key.name != listed.key {
            let latest = front.filter(|it| it.source_key == listed.key).map_or(0, |it| it.version);
            let position = Some(Position::NewerThan(latest));
            self.key = KeyState { name: listed.key.clone(), position, ..KeyState::default() };
        }
        let found = self.stored_of_key().position(|stored| is_same_version(stored, &listed));
        match found {
            Some(0) => self.match_front(listed),
            None if self.key.above.iter().any(|stored| is_same_version(stored, &listed)) => {
                Some(Step::Misplaced(listed))
            }
            None if !self.front_stays_above(&listed) => Some(self.place(listed)),
            _ => {
                self.listed = Some(listed);
                self.pass_front()
            }
        }
    }

    fn stored_of_key(&self) -> impl Iterator<Item = &Stored> {
        self.window.iter().take_while(|stored| stored.source_key == self.key.name)
    }

    /// Whether the first stored version belongs above `listed`, which is not in the window.
    fn front_stays_above(&self, listed: &Listed) -> bool {
        let Some(front) = self.stored_of_key().next() else { return false };
        let is_newer = |stored: &Stored| stored.modified_millis > listed.modified.as_millis();
        if self.stored_of_key().nth(WINDOW_VERSIONS - 1).is_some_and(is_newer) {
            // The version may be stored beyond the window.
            return true;
        }
        match front.provenance {
            _ if self.key.has_placed => false,
            Provenance::Native => true,
            Provenance::OtherSource => is_newer(front),
            // A concurrent import has copied it from a later listing.
            Provenance::ThisSource => is_newer(front) && front.modified_millis >= self.began.as_millis(),
        }
    }

    fn pass_front(&mut self) -> Option<Step> {
        let stored = self.window.pop_front()?;
        if !self.key.has_placed {
            self.key.position = Some(Position::OlderThan(stored.version));
            if stored.provenance == Provenance::ThisSource && self.key.above.len() < WINDOW_VERSIONS {
                self.key.above.push(stored.clone());
            }
        }
        if stored.provenance != Provenance::ThisSource {
            self.key.has_other = true;
            self.key.has_other_null |= stored.version_id.is_none();
        }
        Some(Step::Unlisted(stored))
    }

    fn match_front(&mut self, listed: Listed) -> Option<Step> {
        let stored = self.window.pop_front()?;
        self.key.position = Some(Position::OlderThan(stored.version));
        self.key.has_placed = true;
        Some(if stored.is_lost {
            Step::Conflict(listed, LOST)
        } else if stored.is_copy_of(&listed) {
            Step::Compare(listed, stored)
        } else {
            Step::Conflict(listed, ID_CONFLICT)
        })
    }

    fn place(&mut self, listed: Listed) -> Step {
        if listed.version_id.is_none() {
            let null = self.stored_of_key().enumerate().find(|(_, stored)| stored.version_id.is_none());
            match null.map(|(index, stored)| (index, stored.provenance)) {
                // The copy replaces it.
                Some((index, Provenance::ThisSource)) => drop(self.window.remove(index)),
                None if !self.key.has_other_null => {}
                _ => return Step::Conflict(listed, NULL_CONFLICT),
            }
        }
        let is_hidden = listed.is_latest && self.key.has_other;
        self.key.has_placed = true;
        Step::Copy(listed, Placement { position: self.key.position.take(), is_hidden })
    }
}

/// Every write of an unversioned key has the null id, so that id alone identifies nothing.
fn is_same_version(stored: &Stored, listed: &Listed) -> bool {
    match listed.version_id {
        Some(_) => stored.version_id == listed.version_id && stored.provenance != Provenance::Native,
        None => stored.is_copy_of(listed),
    }
}

#[cfg(test)]
mod tests;
