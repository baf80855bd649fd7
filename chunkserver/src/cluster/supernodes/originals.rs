//! Tells rebuilt supernodes from a trial restore, which runs beside its *originals*: the supernodes on an earlier
//! timeline.
//!
//! Invariant (P7): a cluster does not follow a later timeline while an original runs, because it can never return.

use std::time::Duration;

use common::time::Instant;

/// Former members stop within this time once they reach the member that has replaced them.
const FENCING_TIME_MAX: Duration = Duration::from_secs(10);
/// How long the originals of a trial may be down, for example for a restart.
const OUTAGE_MAX: Duration = Duration::from_secs(600);

/// The supernodes that have answered on an earlier timeline than `copy_timeline`.
#[derive(Default)]
pub(super) struct Originals {
    copy_timeline: u64,
    addresses: Vec<String>,
    first_seen: Instant,
    last_seen: Instant,
}

impl Originals {
    /// Records the originals that are `running` beside the copy on `timeline`. Returns the addresses to ask instead of
    /// the copy, or `None` if the cluster may follow it.
    pub(super) fn observe(&mut self, timeline: u64, running: Vec<String>, now: Instant) -> Option<Vec<String>> {
        let is_known = self.copy_timeline == timeline;
        if running.is_empty() {
            let has_coexisted = is_known && self.last_seen.since(self.first_seen) > FENCING_TIME_MAX;
            return (has_coexisted && now.since(self.last_seen) < OUTAGE_MAX).then(|| self.addresses.clone());
        }
        if !is_known {
            tracing::warn!(originals = ?running, "ignoring restored supernodes, because their originals still run");
        }
        let first_seen = if is_known { self.first_seen } else { now };
        *self = Self { copy_timeline: timeline, addresses: running.clone(), first_seen, last_seen: now };
        Some(running)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_originals_are_awaited_only_if_they_were_not_fenced() {
        let mut originals = Originals::default();
        let live = vec!["live".to_owned()];
        let mut observe = |timeline, running: &[String], seconds| {
            originals.observe(timeline, running.to_vec(), Instant::default() + Duration::from_secs(seconds))
        };
        assert_eq!(observe(1, &live, 0), Some(live.clone()));
        assert_eq!(observe(1, &[], 5), None);
        assert_eq!(observe(1, &live, 60), Some(live.clone()));
        assert_eq!(observe(1, &[], 600), Some(live.clone()));
        assert_eq!(observe(2, &[], 600), None, "a later restore has not met them");
        assert_eq!(observe(1, &[], 660), None);
    }
}
