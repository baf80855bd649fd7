//! The broken links of callers outside a group: gateways, and the leaders of clusters towards the supernodes.
//!
//! A caller repeats the result of its last ping for a few seconds, even if the server has restarted meanwhile. A link
//! therefore counts only once it has been reported for longer than that.

use parking_lot::Mutex;
use proto::names::v1::BrokenLink;

/// The number of consecutive checks, one per second, that must find a link.
const CHECKS_MIN: u32 = 6;

/// Guards each link with the number of consecutive checks that found it.
#[derive(Default)]
pub(crate) struct CallerLinks(Mutex<Vec<(BrokenLink, u32)>>);

impl CallerLinks {
    pub(crate) fn record_check(&self, found: Vec<BrokenLink>) {
        let mut known = self.0.lock();
        let counted = found.into_iter().map(|link| {
            let checks = known.iter().find(|(earlier, _)| *earlier == link).map_or(0, |(_, checks)| *checks);
            (link, checks.saturating_add(1))
        });
        *known = counted.collect();
    }

    pub(crate) fn lasting(&self) -> Vec<BrokenLink> {
        self.0.lock().iter().filter(|(_, checks)| *checks >= CHECKS_MIN).map(|(link, _)| link.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_counts_only_after_consecutive_checks() {
        let links = CallerLinks::default();
        for _ in 0..2 {
            for _ in 0..CHECKS_MIN {
                assert_eq!(links.lasting(), []);
                links.record_check(vec![BrokenLink::default()]);
            }
            assert_eq!(links.lasting().len(), 1);
            links.record_check(Vec::new());
        }
    }
}
