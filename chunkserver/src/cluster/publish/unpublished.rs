//! Sealed versions that this leadership has not published yet, and recorded outcomes that it has not reported to the
//! names group yet.
//!
//! These lists are soft state. They are filled by the seals of this leadership and by the table scans of
//! [`crate::cluster::publish`]. The lists may be incomplete: entries beyond the limit are omitted, and a later scan
//! finds them.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{AttemptId, Digest, NodeId, VersionId};
use common::time::{Instant, WallTime};
use parking_lot::Mutex;
use proto::names::v1::KeptContent;
use proto::ticket::v1::ReplicaHint;
use proto::trace::TraceParent;
use tokio::sync::Notify;

use crate::cluster::store::version::VersionRow;

/// Limit on versions, and on outcomes, in these lists.
const KEPT_MAX: usize = 10_000;
/// Limit on updates whose kept chunks are remembered.
const UPDATES_MAX: usize = 1000;

/// A sealed version, as sent to the names group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SealedVersion {
    pub(crate) version: VersionId,
    /// Bytes of content.
    pub(crate) size: u64,
    /// BLAKE3 of the content.
    pub(crate) digest: Digest,
    /// Wall clock of the leader that sealed it.
    pub(crate) modified: WallTime,
    /// Trace context of the seal request, if this leader handled it.
    pub(crate) trace: Option<TraceParent>,
    /// Only for a small version that this leader has sealed.
    pub(crate) replica: Option<PreferredReplica>,
}

/// The replica of a version's only chunk that readers try first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PreferredReplica {
    pub(crate) node: NodeId,
    pub(crate) attempt: AttemptId,
}

impl From<PreferredReplica> for ReplicaHint {
    fn from(replica: PreferredReplica) -> Self {
        Self { node_id: replica.node.get(), attempt: replica.attempt.to_bytes().to_vec().into() }
    }
}

impl From<VersionRow> for SealedVersion {
    fn from(row: VersionRow) -> Self {
        Self {
            version: row.version,
            size: row.size,
            digest: row.digest,
            modified: row.modified,
            trace: None,
            replica: None,
        }
    }
}

#[derive(Default)]
pub(crate) struct PublishQueue {
    /// Notified when there is a version to publish.
    pub(crate) added: Notify,
    lists: Mutex<Lists>,
}

#[derive(Default)]
struct Lists {
    waiting: BTreeMap<VersionId, SealedVersion>,
    /// Versions that were sent to the names group, or whose outcome is known but not recorded yet.
    under_way: BTreeSet<VersionId>,
    /// Versions in `under_way` that wait for copies in other clusters, by the time at which they are sent again.
    held: BTreeMap<(Instant, VersionId), SealedVersion>,
    /// Versions whose outcome is recorded here, but possibly not yet reported to the names group.
    recorded: BTreeSet<VersionId>,
    /// The seals of this leader whose versions have not been passed to [`PublishQueue::finish`] yet.
    seals: BTreeMap<VersionId, SealedVersion>,
    /// The chunks that the latest updates have kept.
    kept: BTreeMap<VersionId, KeptContent>,
}

impl PublishQueue {
    /// Call this only after the seal of `version` with these chunks is committed, because quotas rely on it.
    pub(crate) fn remember_kept(&self, version: VersionId, content: KeptContent) {
        let kept = &mut self.lists.lock().kept;
        if kept.len() >= UPDATES_MAX {
            kept.pop_first();
        }
        kept.insert(version, content);
    }

    pub(crate) fn kept_by(&self, version: VersionId) -> Option<KeptContent> {
        self.lists.lock().kept.get(&version).cloned()
    }

    /// Saves the fields of a seal that its row lacks. Call this before committing the seal, because a table scan may
    /// find the version before the seal's handler adds the version to the list.
    pub(crate) fn remember_seal(&self, sealed: &SealedVersion) {
        let seals = &mut self.lists.lock().seals;
        seals.insert(sealed.version, *sealed);
        if seals.len() > KEPT_MAX {
            seals.pop_first();
        }
    }

    pub(crate) fn add(&self, mut sealed: SealedVersion) {
        let mut lists = self.lists.lock();
        if let Some(seal) = lists.seals.get(&sealed.version) {
            sealed.trace = sealed.trace.or(seal.trace);
            sealed.replica = sealed.replica.or(seal.replica);
        }
        if lists.waiting.len() < KEPT_MAX && !lists.under_way.contains(&sealed.version) {
            lists.waiting.insert(sealed.version, sealed);
        }
        drop(lists);
        self.added.notify_one();
    }

    /// Takes at most `limit` versions to publish. They are not returned again until they are passed to
    /// [`PublishQueue::finish`].
    pub(crate) fn take(&self, limit: usize) -> Vec<SealedVersion> {
        let lists = &mut *self.lists.lock();
        let taken = std::iter::from_fn(|| lists.waiting.pop_first()).take(limit);
        let taken: Vec<SealedVersion> = taken.map(|(_, sealed)| sealed).collect();
        lists.under_way.extend(taken.iter().map(|sealed| sealed.version));
        taken
    }

    /// Ends the processing of these versions. If their outcomes were not recorded, a scan of the tables finds them
    /// again.
    pub(crate) fn finish(&self, versions: impl IntoIterator<Item = VersionId>) {
        let mut lists = self.lists.lock();
        for version in versions {
            lists.under_way.remove(&version);
            lists.seals.remove(&version);
        }
    }

    /// Puts versions back, to be sent again.
    pub(crate) fn requeue(&self, taken: Vec<SealedVersion>) {
        self.finish(taken.iter().map(|sealed| sealed.version));
        taken.into_iter().for_each(|sealed| self.add(sealed));
    }

    /// Schedules a taken version to be sent again at `until`.
    pub(crate) fn hold(&self, sealed: SealedVersion, until: Instant) {
        let mut lists = self.lists.lock();
        if lists.held.len() < KEPT_MAX {
            lists.held.insert((until, sealed.version), sealed);
        } else {
            lists.under_way.remove(&sealed.version);
        }
    }

    /// Puts back the held versions that are due. Returns whether any remain held.
    pub(crate) fn resume_held(&self, now: Instant) -> bool {
        let lists = &mut *self.lists.lock();
        while let Some(due) = lists.held.first_entry().filter(|first| first.key().0 <= now) {
            let sealed = due.remove();
            lists.under_way.remove(&sealed.version);
            lists.waiting.insert(sealed.version, sealed);
        }
        !lists.held.is_empty()
    }

    /// Adds versions whose outcome is recorded here.
    pub(crate) fn add_recorded(&self, versions: impl IntoIterator<Item = VersionId>) {
        let mut lists = self.lists.lock();
        for version in versions {
            if lists.recorded.len() < KEPT_MAX {
                lists.recorded.insert(version);
            }
        }
    }

    /// Takes recorded outcomes, to report them to the names group. If they are not reported after all, a scan of the
    /// tables finds them again.
    pub(crate) fn take_recorded(&self, limit: usize) -> Vec<VersionId> {
        let mut lists = self.lists.lock();
        std::iter::from_fn(|| lists.recorded.pop_first()).take(limit).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(version: u64) -> SealedVersion {
        SealedVersion {
            version: VersionId::new(version),
            size: 1,
            digest: Digest::new([0; 32]),
            modified: WallTime::from_millis(0),
            trace: None,
            replica: None,
        }
    }

    #[test]
    fn version_with_a_request_in_progress_is_not_queued_again() {
        let list = PublishQueue::default();
        for version in [3, 1, 2] {
            list.add(sealed(version));
        }
        let taken = list.take(2);
        assert_eq!(taken, [sealed(1), sealed(2)]);
        list.add(sealed(1));
        assert_eq!(list.take(9), [sealed(3)]);
        list.requeue(taken);
        assert_eq!(list.take(1), [sealed(1)]);
        list.finish([VersionId::new(1)]);
        list.add(sealed(1));
        assert_eq!(list.take(9), [sealed(1), sealed(2)]);
    }

    #[test]
    fn version_found_by_a_scan_keeps_the_trace_of_its_seal() {
        let traced = SealedVersion { trace: Some(TraceParent::new(&common::random::Random::seeded(1))), ..sealed(1) };
        for additions in [&[sealed(1)][..], &[traced, sealed(1)]] {
            let list = PublishQueue::default();
            list.remember_seal(&traced);
            additions.iter().for_each(|added| list.add(*added));
            assert_eq!(list.take(9), [traced]);
        }
    }

    #[test]
    fn recorded_outcomes_are_reported_once() {
        let list = PublishQueue::default();
        list.add_recorded([VersionId::new(2), VersionId::new(1)]);
        assert_eq!(list.take_recorded(1), [VersionId::new(1)]);
        assert_eq!(list.take_recorded(9), [VersionId::new(2)]);
        assert!(list.take_recorded(9).is_empty());
    }
}
