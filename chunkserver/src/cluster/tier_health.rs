//! A leader's soft state about its tiers: current failures and warnings, completed audits, and objects
//! that nodes could not read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use common::time::Instant;
use proto::tier::v1::Survey;
use s3_client::deletion::Retained;

use super::core::replica_bucket::Unreplicated;
use super::store::tiering::summary::Summary;

/// The limit on the objects in one [`SuspectObjects`].
const SUSPECTS_MAX: usize = 64;
/// The limit on the objects in [`RecentReads`].
const READS_MAX: usize = 16 * SUSPECTS_MAX;
/// The limit on the archived objects that are remembered per tier.
const ARCHIVED_MAX: usize = 1_000_000;

/// The activity that has failed. If several have failed, the first in this order is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    Probe,
    Round,
    ReplicaProbe,
    Ownership,
}

/// Tiers are identified by their ids.
#[derive(Default)]
pub(crate) struct TierHealth {
    pub(crate) problems: BTreeMap<(u64, Activity), String>,
    /// The tiers whose buckets this leader has compared with the tables.
    pub(crate) audited: BTreeSet<u64>,
    /// The tiers that another installation had taken over at the last check.
    pub(crate) taken_over: BTreeSet<u64>,
    /// For each tier that is read-only and audited.
    pub(crate) surveys: BTreeMap<u64, Survey>,
    pub(crate) suspects: SuspectObjects,
    pub(crate) recent_reads: RecentReads,
    /// The objects of each tier that must be written again, because their header or labels are damaged.
    pub(crate) rewrites: BTreeMap<u64, SuspectObjects>,
    /// For each tier that has a replica bucket.
    pub(crate) unreplicated: BTreeMap<u64, Unreplicated>,
    /// When and why each tier's bucket last kept the data of a deleted object.
    pub(crate) retained: BTreeMap<u64, (Instant, Retained)>,
    /// The numbers of each tier's objects that the provider has archived.
    archived: BTreeMap<u64, BTreeSet<u64>>,
}

impl TierHealth {
    pub(crate) fn problem(&self, tier: u64) -> Option<&String> {
        self.problems.iter().find(|((id, _), _)| *id == tier).map(|(_, text)| text)
    }

    pub(crate) fn set_archived(&mut self, tier: u64, object: u64, is_archived: bool) {
        let archived = self.archived.entry(tier).or_default();
        if !is_archived {
            archived.remove(&object);
        } else if archived.len() < ARCHIVED_MAX {
            archived.insert(object);
        }
    }

    pub(crate) fn is_archived(&self, tier: u64, object: u64) -> bool {
        self.archived.get(&tier).is_some_and(|archived| archived.contains(&object))
    }

    /// Has the tier's worker read `object`, unless it cannot. Returns whether it can.
    pub(crate) fn request_read(&mut self, tier: u64, object: u64) -> bool {
        let is_readable = !self.problems.contains_key(&(tier, Activity::Probe)) && !self.is_archived(tier, object);
        // Leave room for the objects in which a read has failed.
        if is_readable && self.suspects.0.len() < SUSPECTS_MAX / 2 {
            self.suspects.add(&[object]);
        }
        is_readable
    }

    pub(crate) fn count_archived(&self, tier: u64) -> u64 {
        self.archived.get(&tier).map_or(0, |archived| archived.len() as u64)
    }

    pub(crate) fn count_replica_faults(&self, tier: u64) -> u64 {
        self.unreplicated.get(&tier).map_or(0, Unreplicated::count_faults)
    }

    pub(crate) fn rewrites_of(&self, tier: u64) -> Vec<u64> {
        self.rewrites.get(&tier).map(SuspectObjects::numbers).unwrap_or_default()
    }

    /// Forgets all findings about a deleted object.
    pub(crate) fn forget_object(&mut self, tier: u64, object: u64) {
        self.set_archived(tier, object, false);
        self.rewrites.entry(tier).and_modify(|objects| objects.remove(object));
        self.unreplicated.entry(tier).and_modify(|objects| objects.remove(object));
    }

    /// The tiers for which replicas may be dropped: they are audited and writable, and have no problem, no archived
    /// object and no fault in their replica bucket. There are none while a recovery is unconfirmed.
    pub(crate) fn working(&self, summary: &Summary) -> BTreeSet<u64> {
        self.audited
            .iter()
            .copied()
            .filter(|tier| self.problem(*tier).is_none() && self.count_archived(*tier) == 0)
            .filter(|tier| self.count_replica_faults(*tier) == 0)
            .filter(|tier| !summary.is_held && !summary.read_only.contains(tier))
            .collect()
    }
}

/// The objects, identified by number, in which a read has failed. Objects beyond the limit are ignored: the
/// next failed read reports them again.
#[derive(Default)]
pub(crate) struct SuspectObjects(BTreeSet<u64>);

impl SuspectObjects {
    pub(crate) fn add(&mut self, numbers: &[u64]) {
        let valid = numbers.iter().filter(|number| **number <= raft_server::row::NUMBER_MAX);
        self.0.extend(valid.take(SUSPECTS_MAX - self.0.len()));
    }

    pub(crate) fn remove(&mut self, number: u64) {
        self.0.remove(&number);
    }

    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.0.iter().copied().collect()
    }
}

/// The suspect or requested objects that were verified last, each with the time at which its read began. The tables
/// have the results.
#[derive(Clone, Default)]
pub(crate) struct RecentReads(VecDeque<(u64, Instant)>);

impl RecentReads {
    pub(crate) fn add(&mut self, object: u64, begun: Instant) {
        self.0.push_front((object, begun));
        self.0.truncate(READS_MAX);
    }

    pub(crate) fn contains_since(&self, object: u64, since: Instant) -> bool {
        self.0.iter().any(|(number, begun)| *number == object && *begun >= since)
    }
}
