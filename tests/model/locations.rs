//! A model of one version in three clusters. While workers copy the version between clusters, the version may be
//! deleted, and a cluster may be drained, fail or be retired.
//!
//! Each copy between clusters is an upload. The model in `main.rs` covers the steps within an upload. A worker may seal
//! at any time, even after its lease has ended. Outcomes and releases reach a cluster arbitrarily late, as they do
//! after an outage.
use std::collections::BTreeSet;

use stateright::{Checker, HasDiscoveries, Model, Property};

const CLUSTERS: usize = 3;
const WANTED: usize = 2;
/// Includes the client's upload, which has the index 0.
const UPLOADS_MAX: usize = 4;

const LISTED_EXISTS: &str = "every location holds the content, unless its cluster was destroyed";
const SURVIVES: &str = "a version that was in two clusters survives the loss of one";
const NO_LEAK: &str = "content that no version needs is refused or released";
const FENCED: &str = "no location is in a retired cluster";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    SyncNotHeld,
    CopyOfReleasedVersion,
    ReleaseOnlyFirst,
    RunningCopyCounts,
    RetiredMayPublish,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Outcome {
    Open,
    /// The tables list the upload as a location. This includes a client upload whose publication waits for copies.
    Listed,
    /// Refused, aborted or released. The cluster drops the content when it learns this.
    Dead,
    /// Deleted from the tables without a release.
    Forgotten,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Upload {
    cluster: usize,
    outcome: Outcome,
    sealed: bool,
    on_disk: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    uploads: Vec<Upload>,
    /// The upload of the running copy, as recorded in the backlog.
    lease: Option<usize>,
    acknowledged: bool,
    /// The user was told that the version is in two clusters, by a synchronous upload's reply or by a status report.
    protected: bool,
    /// The version was released, or its held upload was aborted.
    released: bool,
    draining: Option<usize>,
    /// The failed cluster. It may be partitioned rather than destroyed, so it can still send requests after it is
    /// retired.
    failed: Option<usize>,
    destroyed: bool,
    retired: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Acknowledge,
    Lease(usize),
    EndLease,
    Seal(usize),
    Publish(usize),
    Reclaim(usize),
    ReleaseSurplus(usize),
    Release,
    Drain(usize),
    Destroy(usize),
    Retire(usize),
}

impl State {
    fn listed(&self) -> impl Iterator<Item = &Upload> {
        self.uploads.iter().filter(|upload| upload.outcome == Outcome::Listed)
    }

    fn counted(&self) -> usize {
        self.listed().filter(|upload| Some(upload.cluster) != self.draining).count()
    }

    fn is_retired(&self, cluster: usize) -> bool {
        self.retired && self.failed == Some(cluster)
    }

    fn is_destroyed(&self, cluster: usize) -> bool {
        self.destroyed && self.failed == Some(cluster)
    }

    fn is_readable(&self) -> bool {
        self.listed().any(|upload| upload.on_disk)
    }

    fn needs_copy_in(&self, cluster: usize) -> bool {
        let is_eligible = Some(cluster) != self.draining && !self.is_retired(cluster);
        is_eligible
            && !self.released
            && self.counted() < WANTED
            && self.listed().all(|upload| upload.cluster != cluster)
    }
}

struct Locations {
    sync: bool,
    broken: Option<Broken>,
}

impl Locations {
    fn is_enabled(&self, state: &State, action: Action) -> bool {
        let breaks = |rule| self.broken == Some(rule);
        match action {
            Action::Acknowledge => {
                !state.released && (!self.sync || state.counted() >= WANTED || breaks(Broken::SyncNotHeld))
            }
            Action::Lease(cluster) => {
                state.lease.is_none() && state.uploads.len() < UPLOADS_MAX && state.needs_copy_in(cluster)
            }
            Action::EndLease => state.lease.is_some(),
            // The source may already be released, because a worker's ticket stays valid after the source location is
            // gone.
            Action::Seal(at) => {
                let upload = state.uploads[at];
                !upload.sealed && !state.is_destroyed(upload.cluster) && state.uploads.iter().any(|it| it.on_disk)
            }
            Action::Publish(at) => {
                let upload = state.uploads[at];
                let is_fenced = state.is_retired(upload.cluster) && !breaks(Broken::RetiredMayPublish);
                upload.sealed && upload.outcome == Outcome::Open && !is_fenced
            }
            Action::Reclaim(at) => state.uploads[at].outcome == Outcome::Dead,
            Action::ReleaseSurplus(at) => {
                let running = usize::from(breaks(Broken::RunningCopyCounts) && state.lease.is_some());
                let is_leaving =
                    state.uploads[at].outcome == Outcome::Listed && Some(state.uploads[at].cluster) == state.draining;
                state.acknowledged && is_leaving && state.counted() + running >= WANTED
            }
            Action::Release => !state.released,
            Action::Drain(_) => state.draining.is_none(),
            Action::Destroy(cluster) | Action::Retire(cluster) => state.failed.is_none_or(|failed| failed == cluster),
        }
    }
}

impl Model for Locations {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let original = Upload { cluster: 0, outcome: Outcome::Listed, sealed: true, on_disk: true };
        vec![State { uploads: vec![original], ..State::default() }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Acknowledge, Action::EndLease, Action::Release]);
        for at in 0..CLUSTERS {
            actions.extend([Action::Lease(at), Action::Drain(at), Action::Destroy(at), Action::Retire(at)]);
        }
        for at in 0..state.uploads.len() {
            actions.extend([Action::Seal(at), Action::Publish(at), Action::Reclaim(at), Action::ReleaseSurplus(at)]);
        }
        actions.retain(|action| self.is_enabled(state, *action));
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        match action {
            Action::Acknowledge => (state.acknowledged, state.protected) = (true, state.protected || self.sync),
            Action::Lease(cluster) => {
                state.lease = Some(state.uploads.len());
                state.uploads.push(Upload { cluster, outcome: Outcome::Open, sealed: false, on_disk: false });
            }
            Action::EndLease => state.uploads[state.lease.take()?].outcome = Outcome::Dead,
            Action::Seal(at) => (state.uploads[at].sealed, state.uploads[at].on_disk) = (true, true),
            Action::Publish(at) => {
                let is_awaited = state.lease.take_if(|lease| *lease == at).is_some();
                state.uploads[at].outcome = if is_awaited { Outcome::Listed } else { Outcome::Dead };
                state.protected |= state.acknowledged && state.counted() >= WANTED;
            }
            Action::Reclaim(at) => state.uploads[at].on_disk = false,
            Action::ReleaseSurplus(at) => state.uploads[at].outcome = Outcome::Dead,
            Action::Release => {
                state.released = true;
                state.lease.take_if(|_| self.broken != Some(Broken::CopyOfReleasedVersion));
                for (at, upload) in state.uploads.iter_mut().filter(|it| it.outcome == Outcome::Listed).enumerate() {
                    let is_skipped = at > 0 && self.broken == Some(Broken::ReleaseOnlyFirst);
                    upload.outcome = if is_skipped { Outcome::Forgotten } else { Outcome::Dead };
                }
            }
            Action::Drain(cluster) => state.draining = Some(cluster),
            Action::Destroy(cluster) => {
                (state.failed, state.destroyed) = (Some(cluster), true);
                state.uploads.iter_mut().filter(|it| it.cluster == cluster).for_each(|it| it.on_disk = false);
            }
            Action::Retire(cluster) => {
                (state.failed, state.retired) = (Some(cluster), true);
                let listed =
                    state.uploads.iter_mut().filter(|it| it.cluster == cluster && it.outcome == Outcome::Listed);
                listed.for_each(|it| it.outcome = Outcome::Forgotten);
            }
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(LISTED_EXISTS, |_, state| {
                state.listed().all(|it| it.on_disk || state.is_destroyed(it.cluster))
            }),
            Property::<Self>::always(SURVIVES, |_, state| !state.protected || state.released || state.is_readable()),
            Property::<Self>::always(FENCED, |_, state| state.listed().all(|it| !state.is_retired(it.cluster))),
            Property::<Self>::always(NO_LEAK, |_, state| {
                let mut stored = state.uploads.iter().filter(|it| it.on_disk && !state.is_retired(it.cluster));
                stored.all(|it| it.outcome != Outcome::Forgotten && !(state.released && it.outcome == Outcome::Listed))
            }),
            Property::<Self>::sometimes("the location in a retired cluster is recreated", |_, state| {
                state.is_retired(0) && state.counted() == WANTED
            }),
            Property::<Self>::sometimes("a drain empties the first cluster", |_, state| {
                state.failed.is_none() && !state.uploads[0].on_disk && state.is_readable()
            }),
        ]
    }
}

#[test]
fn copy_release_drain_and_retirement_race_safely() {
    for sync in [false, true] {
        let checker = Locations { sync, broken: None }.checker().spawn_bfs().join();
        checker.assert_properties();
        assert!(checker.unique_state_count() >= 10_000, "the model reaches fewer states than expected");
    }
}

#[test]
fn every_rule_for_locations_is_needed() {
    for (broken, property) in [
        (Broken::SyncNotHeld, SURVIVES),
        (Broken::CopyOfReleasedVersion, NO_LEAK),
        (Broken::ReleaseOnlyFirst, NO_LEAK),
        (Broken::RunningCopyCounts, SURVIVES),
        (Broken::RetiredMayPublish, FENCED),
    ] {
        let wanted = HasDiscoveries::AllOf(BTreeSet::from([property]));
        let checker = Locations { sync: true, broken: Some(broken) }.checker().finish_when(wanted).spawn_bfs().join();
        checker.assert_any_discovery(property);
    }
}
