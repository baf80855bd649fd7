//! The *fingerprint* of a log index is a checksum over all entries up to it. Fingerprints outlive the log, so that a
//! member can be checked after the entries that it has missed were purged.
//!
//! Only the latest fingerprints are kept. An older index is checked by its *era*, which begins with each term and with
//! each `BeginEra` entry. That entry is random, so two histories differ even if they use the same term.

use std::collections::VecDeque;

use openraft::entry::RaftEntry;
use proto::backup::v1::HistoryMark;

use crate::engine::{self, Entry};
use crate::schema::{self, LogId, Step};

/// The number of fingerprints that are kept: 1 MiB. Part of the stored format.
pub(crate) const FINGERPRINTS_MAX: usize = 1 << 18;
/// The number of eras that are kept. Part of the stored format.
pub(crate) const ERAS_MAX: usize = 4096;

/// The fingerprint of one entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Link {
    pub(crate) id: LogId,
    /// `None` before the first `BeginEra` entry.
    pub(crate) fingerprint: Option<u32>,
    pub(crate) begins_era: bool,
}

impl Link {
    pub(crate) fn at(id: Option<LogId>, fingerprint: Option<u32>) -> Self {
        Self { id: id.unwrap_or_default(), fingerprint, begins_era: false }
    }

    /// The link of `entry`, which directly follows this one.
    pub(crate) fn followed_by(self, entry: &Entry) -> Self {
        let id = engine::log_id_to_schema(&entry.log_id());
        let is_marker = matches!(engine::history_step(entry), Some(Step::BeginEra(_)));
        let previous = self.fingerprint.or(is_marker.then_some(0));
        let chain = |previous: u32| schema::row_checksum(previous.into(), checksum(entry), &[]) as u32;
        Self { id, fingerprint: previous.map(chain), begins_era: is_marker || id.term != self.id.term }
    }
}

/// A checksum of the id and the content of `entry`.
pub(crate) fn checksum(entry: &Entry) -> u64 {
    let id = engine::log_id_to_schema(&entry.log_id());
    schema::row_checksum(id.index, id.term, &engine::encode_payload(&entry.payload))
}

/// The first entry of an era.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Era {
    pub(crate) index: u64,
    pub(crate) fingerprint: u32,
}

/// How a mark relates to the applied entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// The mark is part of this history, or too old to tell, or from another timeline.
    Compatible,
    Contradicts,
    /// The mark lies beyond this link, the last one applied.
    Beyond(Link),
}

/// The history of one member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Fingerprints {
    pub(super) timeline: u64,
    pub(super) applied: Option<LogId>,
    /// Ends at `applied`.
    pub(super) recent: VecDeque<u32>,
    pub(super) eras: VecDeque<Era>,
}

impl Fingerprints {
    pub(crate) fn push(&mut self, link: Link) {
        self.applied = Some(link.id);
        let Some(fingerprint) = link.fingerprint else { return };
        push_bounded(&mut self.recent, fingerprint, FINGERPRINTS_MAX);
        if link.begins_era {
            push_bounded(&mut self.eras, Era { index: link.id.index, fingerprint }, ERAS_MAX);
        }
    }

    pub(crate) fn last(&self) -> Link {
        Link::at(self.applied, self.recent.back().copied())
    }

    pub(crate) fn mark(&self) -> Option<HistoryMark> {
        Some(HistoryMark {
            timeline: self.timeline,
            index: self.applied?.index,
            fingerprint: *self.recent.back()?,
            era: self.eras.back()?.fingerprint,
        })
    }

    pub(crate) fn check(&self, mark: &HistoryMark) -> Verdict {
        if mark.timeline != self.timeline {
            return Verdict::Compatible;
        }
        let last = self.last();
        let Some(age) = last.id.index.checked_sub(mark.index) else {
            return Verdict::Beyond(last);
        };
        let agrees = match self.recent.iter().nth_back(age as usize) {
            Some(fingerprint) => *fingerprint == mark.fingerprint,
            None => match self.eras.iter().rfind(|era| era.index <= mark.index) {
                Some(era) => era.fingerprint == mark.era,
                // Unless eras were forgotten, this history had no fingerprints yet at that index.
                None => self.eras.len() == ERAS_MAX,
            },
        };
        if agrees { Verdict::Compatible } else { Verdict::Contradicts }
    }
}

pub(super) fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, length_max: usize) {
    if queue.len() == length_max {
        queue.pop_front();
    }
    queue.push_back(item);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{entry, id};
    use crate::schema::{BeginEra, Kind, Tick};

    fn era(nonce: u64) -> Kind {
        schema::history(Step::BeginEra(BeginEra { nonce }))
    }

    fn extended(history: &Fingerprints, term: u64, time: u64, kind: Kind) -> Fingerprints {
        let mut history = history.clone();
        let last = history.last();
        history.push(last.followed_by(&entry(id(term, last.id.index + 1), time, kind)));
        history
    }

    fn aged(history: &Fingerprints, entries: usize, begins_era: bool) -> Fingerprints {
        let mut history = history.clone();
        for _ in 0..entries {
            let last = history.last().id;
            history.push(Link { id: LogId { index: last.index + 1, ..last }, fingerprint: Some(7), begins_era });
        }
        history
    }

    #[test]
    fn fork_within_one_leadership_is_found_after_equal_entries() {
        let common = extended(&Fingerprints::default(), 1, 0, era(1));
        let fork = |time| extended(&extended(&common, 1, time, Kind::Tick(Tick {})), 1, 9, Kind::Tick(Tick {}));
        assert_eq!(fork(1).check(&fork(1).mark().unwrap()), Verdict::Compatible);
        assert_eq!(fork(1).check(&common.mark().unwrap()), Verdict::Compatible);
        assert_eq!(fork(1).check(&fork(2).mark().unwrap()), Verdict::Contradicts);
        assert_eq!(common.check(&fork(2).mark().unwrap()), Verdict::Beyond(common.last()));
        assert_eq!(fork(1).check(&HistoryMark { timeline: 5, ..fork(2).mark().unwrap() }), Verdict::Compatible);
    }

    #[test]
    fn old_marks_are_checked_by_their_era_until_it_is_forgotten() {
        let common = extended(&Fingerprints::default(), 1, 0, era(1));
        let old = aged(&extended(&common, 2, 0, era(2)), FINGERPRINTS_MAX, false);
        assert_eq!(old.check(&common.mark().unwrap()), Verdict::Compatible);
        let same_term = extended(&common, 2, 0, era(3));
        let earlier_term = extended(&common, 1, 0, Kind::Tick(Tick {}));
        for lost in [same_term, earlier_term] {
            assert_eq!(old.check(&lost.mark().unwrap()), Verdict::Contradicts);
            assert_eq!(aged(&old, ERAS_MAX, true).check(&lost.mark().unwrap()), Verdict::Compatible);
        }
    }

    #[test]
    fn mark_from_before_the_first_era_contradicts() {
        let without = extended(&Fingerprints::default(), 1, 0, Kind::Tick(Tick {}));
        assert_eq!(without.mark(), None);
        let lost = extended(&Fingerprints::default(), 1, 0, era(1));
        assert_eq!(without.check(&lost.mark().unwrap()), Verdict::Contradicts);
    }
}
