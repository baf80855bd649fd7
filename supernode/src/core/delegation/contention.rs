//! The demands that have recently caused a recall. The leader grants nothing that conflicts with them, so a parked
//! request succeeds at its next attempt, and a directory with several writers stays undelegated.

use std::collections::HashMap;
use std::time::Duration;

use common::time::Instant;
use proto::mounts::v1::DelegationKind;
use proto::names_log::v1::Demand;
use proto::names_log::v1::demand::Reach;

use super::timer::Holder;

/// Beyond this number, all grants pause instead (P10).
const DEMANDS_MAX: usize = 4096;
/// Exceeds the time between two attempts of a client.
const RETRY_SPAN: Duration = Duration::from_millis(2500);

#[derive(Debug, Default)]
pub(crate) struct Contention {
    until: HashMap<Demand, Instant>,
    paused_until: Instant,
}

impl Contention {
    pub(crate) fn record(&mut self, demands: &[Demand], now: Instant, trust: Duration) {
        self.until.retain(|_, until| now < *until);
        for demand in demands {
            let span = if demand.reach() == Reach::Own { RETRY_SPAN } else { RETRY_SPAN.max(2 * trust) };
            if self.until.len() < DEMANDS_MAX || self.until.contains_key(demand) {
                self.until.insert(demand.clone(), now + span);
            } else {
                self.paused_until = now + RETRY_SPAN;
            }
        }
    }

    /// The highest kind that `holder` may get at `prefix`.
    pub(crate) fn limit(&self, holder: Holder, prefix: &str, now: Instant) -> DelegationKind {
        if now < self.paused_until {
            return DelegationKind::None;
        }
        let recent = self.until.iter().filter(|(demand, until)| now < **until && concerns(demand, holder, prefix));
        recent.map(|(demand, _)| demand.tolerated()).min().unwrap_or(DelegationKind::WriteBack)
    }
}

fn concerns(demand: &Demand, holder: Holder, prefix: &str) -> bool {
    let is_above = demand.prefix.starts_with(prefix);
    let is_below = prefix.starts_with(&demand.prefix);
    let is_own = demand.mount_id == holder.mount;
    demand.user_id.is_none_or(|user| user == holder.user.get())
        && match demand.reach() {
            Reach::Entry => !is_own && is_above,
            Reach::Tree => !is_own && (is_above || is_below),
            Reach::Own => is_own && is_below,
        }
}

#[cfg(test)]
mod tests {
    use common::ids::UserId;

    use super::*;
    use crate::core::delegation::demand::demand;

    const TRUST: Duration = Duration::from_secs(5);
    const START: Instant = Instant::new(Duration::ZERO);
    const HOLDER: Holder = Holder { user: UserId::new(1), mount: 1 };

    #[test]
    fn demand_limits_the_grants_that_it_would_recall_until_it_is_old() {
        let of = |reach, mount_id| Demand { mount_id, ..demand("/b/d", reach, DelegationKind::Read) };
        for (demand, expected) in [
            (of(Reach::Entry, 2), [true, true, false, false]),
            (of(Reach::Tree, 2), [true, true, true, false]),
            (of(Reach::Own, 1), [false, true, true, false]),
            (of(Reach::Tree, 1), [false; 4]),
            (Demand { user_id: Some(2), ..of(Reach::Tree, 0) }, [false; 4]),
        ] {
            let mut contention = Contention::default();
            contention.record(std::slice::from_ref(&demand), START, TRUST);
            let limits = |now| ["/b/", "/b/d/", "/b/d/e/", "/b/d2/"].map(|at| contention.limit(HOLDER, at, now));
            assert_eq!(limits(START).map(|kind| kind == DelegationKind::Read), expected, "{demand:?}");
            assert_eq!(limits(START + 2 * TRUST), [DelegationKind::WriteBack; 4]);
        }
    }

    #[test]
    fn too_many_demands_pause_all_grants() {
        let numbered = |number| demand(&format!("/b/{number}"), Reach::Entry, DelegationKind::None);
        let mut contention = Contention::default();
        contention.record(&Vec::from_iter((0..=DEMANDS_MAX).map(numbered)), START, TRUST);
        assert_eq!(contention.until.len(), DEMANDS_MAX);
        assert_eq!(contention.limit(HOLDER, "/other/", START), DelegationKind::None);
        assert_eq!(contention.limit(HOLDER, "/other/", START + RETRY_SPAN), DelegationKind::WriteBack);
    }
}
