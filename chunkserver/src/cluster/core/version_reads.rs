//! How far the versions that the supernodes rely on have been read. Soft state of a leader.
//!
//! Invariant (P6): a version is verified only if each of its chunks was read after the supernodes' decision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::ids::VersionId;
use common::time::Instant;

/// A read that has not advanced for this long no longer delays the supernodes' other questions.
const STALLED_AFTER: Duration = Duration::from_secs(600);
/// A read begins again if it has not advanced for this long, for example because it waits for another cluster.
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The progress through the chunks of one version.
#[derive(Clone, Debug)]
pub(crate) struct VersionRead {
    pub(crate) version: VersionId,
    /// Identifies the supernodes' decision.
    decided_millis: u64,
    pub(crate) begun: Instant,
    advanced: Instant,
    /// The index of the first chunk that is not verified.
    pub(crate) next: u32,
    /// The later chunks that are verified.
    ahead: BTreeSet<u32>,
}

impl VersionRead {
    pub(crate) fn is_verified(&self, index: u32) -> bool {
        index < self.next || self.ahead.contains(&index)
    }

    pub(crate) fn record(&mut self, index: u32, now: Instant) {
        self.advanced = now;
        self.ahead.insert(index);
        while self.ahead.remove(&self.next) {
            self.next += 1;
        }
    }

    pub(crate) fn is_stalled(&self, now: Instant) -> bool {
        now.since(self.advanced) > STALLED_AFTER
    }
}

/// The reads of the supernodes' latest question, which limits their number (P10).
#[derive(Debug, Default)]
pub(crate) struct VersionReads(BTreeMap<VersionId, VersionRead>);

impl VersionReads {
    /// Continues the read for this decision, or begins one.
    pub(crate) fn resume(&self, version: VersionId, decided_millis: u64, now: Instant) -> VersionRead {
        let is_current = |read: &&VersionRead| read.decided_millis == decided_millis && now < read.advanced + AGE_MAX;
        let new =
            || VersionRead { version, decided_millis, begun: now, advanced: now, next: 0, ahead: BTreeSet::new() };
        self.0.get(&version).filter(is_current).cloned().unwrap_or_else(new)
    }

    pub(crate) fn replace(&mut self, reads: Vec<VersionRead>) {
        self.0 = reads.into_iter().map(|read| (read.version, read)).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_skips_no_chunk_and_serves_only_one_decision() {
        let (mut reads, version, now) = (VersionReads::default(), VersionId::new(7), Instant::default());
        let mut read = reads.resume(version, 1, now);
        read.record(1, now);
        assert_eq!((read.next, read.is_verified(0), read.is_verified(1)), (0, false, true));
        read.record(0, now);
        reads.replace(vec![read]);
        assert_eq!(reads.resume(version, 1, now).next, 2);
        assert_eq!(reads.resume(version, 2, now).next, 0);
        assert_eq!(reads.resume(version, 1, now + AGE_MAX).next, 0);
    }
}
