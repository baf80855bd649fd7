//! Tells rebuilt supernodes from a trial restore, which runs beside its *originals*: the supernodes on an earlier
//! timeline.
//!
//! Invariant (P7): a cluster does not follow a later timeline while an original runs, because it can never return.

use std::time::Duration;

use common::time::Instant;
use futures::future::join;
use proto::registry::v1::TicketRulesRequest;

use super::{ProbeAnswer, Supernodes, followed_timeline};

/// Former members stop within this time once they reach the member that has replaced them.
const FENCING_TIME_MAX: Duration = Duration::from_secs(10);
/// How long the originals of a trial may be down, for example for a restart.
const OUTAGE_MAX: Duration = Duration::from_secs(600);

/// The supernodes that have answered on an earlier timeline than `copy_timeline`.
pub(super) struct Originals {
    copy_timeline: u64,
    addresses: Vec<String>,
    first_seen: Instant,
    last_seen: Instant,
}

impl Originals {
    /// Whether the cluster must wait for these supernodes, although none of them answers at `now`.
    fn are_awaited(&self, now: Instant) -> bool {
        self.last_seen.since(self.first_seen) > FENCING_TIME_MAX && now.since(self.last_seen) < OUTAGE_MAX
    }
}

impl Supernodes {
    /// The addresses to ask instead of a supernode that has answered `request` on `timeline`. `None` if its answer
    /// counts.
    pub(super) async fn find_originals(&self, request: &TicketRulesRequest, timeline: u64) -> Option<Vec<String>> {
        if timeline <= followed_timeline(request) {
            return None;
        }
        // An original refuses a cluster that follows the copy, even without a quorum. Others refuse both requests.
        let mut following = request.clone();
        following.affiliation.get_or_insert_default().names_timeline = timeline;
        let (if_following, at_present) = join(self.probe_all(&following), self.probe_all(request)).await;
        let mut addresses = refusing(if_following);
        let foreign = refusing(at_present);
        addresses.retain(|address| !foreign.contains(address));

        let now = self.clock.now();
        let mut known = self.originals.lock();
        known.take_if(|originals| originals.copy_timeline != timeline);
        if addresses.is_empty() {
            return known.as_ref().filter(|it| it.are_awaited(now)).map(|it| it.addresses.clone());
        }
        if known.is_none() {
            tracing::warn!(originals = ?addresses, "ignoring restored supernodes, because their originals still run");
        }
        let first_seen = known.as_ref().map_or(now, |originals| originals.first_seen);
        *known = Some(Originals { copy_timeline: timeline, addresses: addresses.clone(), first_seen, last_seen: now });
        Some(addresses)
    }
}

fn refusing(answers: Vec<ProbeAnswer>) -> Vec<String> {
    answers.into_iter().filter(|answer| answer.refusal().is_some()).map(|answer| answer.address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_originals_are_awaited_only_if_they_were_not_fenced() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let seen_until =
            |seconds| Originals { copy_timeline: 1, addresses: Vec::new(), first_seen: at(0), last_seen: at(seconds) };
        assert!(!seen_until(4).are_awaited(at(5)));
        assert!(seen_until(60).are_awaited(at(600)));
        assert!(!seen_until(60).are_awaited(at(660)));
    }
}
