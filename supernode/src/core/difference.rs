//! The bytes in which a version differs from a later one, and how long an intermediate state is kept.

use std::ops::Range;
use std::time::Duration;

use common::time::ClusterTime;
use proto::names::v1::ByteRanges;
use rangemap::RangeSet;

/// More ranges are widened until they merge.
const RANGES_MAX: usize = 256;
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Ranges that include every byte that may differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changed(RangeSet<u64>);

impl Changed {
    pub(crate) fn of(ranges: impl IntoIterator<Item = Range<u64>>) -> Self {
        let mut changed = Self(ranges.into_iter().filter(|range| !range.is_empty()).collect());
        let mut unit = 4096_u64;
        while changed.0.len() > RANGES_MAX {
            changed = changed.widened_to(unit);
            unit = unit.saturating_mul(2);
        }
        changed
    }

    pub(crate) fn everything() -> Self {
        Self::default().inverted()
    }

    pub(crate) fn inverted(&self) -> Self {
        Self::of(self.0.gaps(&(0..u64::MAX)))
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        Self::of(self.0.iter().chain(other.0.iter()).cloned())
    }

    /// Extends each range to multiples of `unit`.
    pub(crate) fn widened_to(&self, unit: u64) -> Self {
        let widen = |range: &Range<u64>| range.start / unit * unit..range.end.div_ceil(unit).saturating_mul(unit);
        Self(self.0.iter().map(widen).collect())
    }

    /// The bytes of a version of `size_bytes` that are not changed.
    pub(crate) fn shared_bytes(&self, size_bytes: u64) -> u64 {
        self.0.gaps(&(0..size_bytes)).map(|gap| gap.end - gap.start).sum()
    }

    pub(crate) fn decode(ranges: &ByteRanges) -> Self {
        Self(ranges.bounds.as_chunks().0.iter().map(|[start, end]| *start..*end).filter(|it| !it.is_empty()).collect())
    }

    pub(crate) fn encode(&self) -> ByteRanges {
        ByteRanges { bounds: self.0.iter().flat_map(|range| [range.start, range.end]).collect() }
    }
}

/// How a new version differs from the one that it replaces.
#[derive(Clone, Debug)]
pub(crate) struct Difference {
    pub(crate) changed: Changed,
    /// A program has changed the file in place, without truncating it.
    pub(crate) is_in_place: bool,
}

/// How long an intermediate state that is replaced `now` is kept. The earlier ones show the file's content up to
/// `covered`. Each stays for an hour, and the first of each hour for a day. The first of each day gets `None`: it stays
/// as long as a save.
pub(crate) fn thinning_period(covered: ClusterTime, now: ClusterTime) -> Option<Duration> {
    let is_in_same = |period: Duration| {
        let millis = period.as_millis() as u64;
        covered.as_millis() / millis == now.as_millis() / millis
    };
    if is_in_same(HOUR) { Some(HOUR) } else { is_in_same(DAY).then_some(DAY) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_ranges_are_merged_but_no_changed_byte_is_dropped() {
        let writes = Vec::from_iter((0..1000_u64).map(|number| number * number * 100..number * number * 100 + 10));
        let changed = Changed::of(writes.clone());
        assert!(changed.0.len() <= RANGES_MAX && changed.shared_bytes(100_000_000) > 0);
        assert!(writes.iter().all(|write| changed.0.gaps(write).next().is_none()));
        assert_eq!(Changed::decode(&changed.encode()), changed);
    }

    #[test]
    fn shared_bytes_end_with_the_version() {
        let changed = Changed::of([10..20, 90..u64::MAX]);
        assert_eq!([0, 15, 50, 200].map(|size| changed.shared_bytes(size)), [0, 10, 40, 80]);
        assert_eq!(changed.widened_to(64).shared_bytes(200), 0);
        assert_eq!(changed.inverted().shared_bytes(200), 120);
    }
}
