//! The demands of a request, and the delegations that conflict with them.

use std::collections::{BTreeMap, HashSet};

use proto::mounts::v1::{Delegation, DelegationKind};
use proto::names_log::v1::demand::Reach;
use proto::names_log::v1::{Demand, Recall};

/// The demands that one recall reports: enough for a full batch of moves (P10).
const REPORTED_MAX: usize = 256;

/// The form in which delegations and demands store `path`.
pub(crate) fn prefix_of(path: &str) -> String {
    format!("{}/", path.trim_end_matches('/'))
}

/// A demand of a request that no mount has sent.
pub(crate) fn demand(path: &str, reach: Reach, tolerated: DelegationKind) -> Demand {
    Demand { prefix: prefix_of(path), reach: reach.into(), tolerated: tolerated.into(), mount_id: 0, user_id: None }
}

/// Collects all conflicts of one request, so that their holders are recalled together.
#[derive(Default)]
pub(crate) struct Conflicts {
    /// The kind that each delegation may keep.
    recalled: BTreeMap<u64, DelegationKind>,
    known: HashSet<Demand>,
    /// Includes demands without a conflict. Otherwise two holders could take turns at delaying a move.
    reported: Vec<Demand>,
    pub(crate) is_urgent: bool,
}

impl Conflicts {
    pub(crate) fn has(&self, demand: &Demand) -> bool {
        self.known.contains(demand)
    }

    /// Records `demand`, and the ids of the delegations that conflict with it.
    pub(crate) fn add(&mut self, demand: Demand, conflicting: impl IntoIterator<Item = u64>) {
        let kept = demand.tolerated().min(DelegationKind::Read);
        let recalled_before = self.recalled.len();
        conflicting.into_iter().for_each(|id| self.lower(id, kept));
        if !self.known.insert(demand.clone()) {
            return;
        }
        // Demands with a conflict come first, so that the limit drops the others.
        let position = if self.recalled.len() > recalled_before { 0 } else { self.reported.len() };
        self.reported.insert(position, demand);
        self.reported.truncate(REPORTED_MAX);
    }

    pub(crate) fn merge(&mut self, other: &Recall) {
        other.delegations.iter().for_each(|recalled| self.lower(recalled.id, recalled.kind()));
        other.demands.iter().for_each(|demand| self.add(demand.clone(), []));
        self.is_urgent |= other.is_urgent;
    }

    fn lower(&mut self, id: u64, kind: DelegationKind) {
        let kept = self.recalled.entry(id).or_insert(kind);
        *kept = kind.min(*kept);
    }

    /// Returns `None` if no delegation conflicts.
    pub(crate) fn into_recall(self) -> Option<Recall> {
        let delegations: Vec<_> =
            self.recalled.into_iter().map(|(id, kind)| Delegation { id, kind: kind.into() }).collect();
        (!delegations.is_empty()).then_some(Recall { delegations, demands: self.reported, is_urgent: self.is_urgent })
    }
}
