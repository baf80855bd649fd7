//! Chooses the next step of a restart, by the rules of `k8s/restart`.
//!
//! Invariant: a ready pod is replaced only while all pods of its StatefulSet are available, so a bad change stops after
//! one pod.

use serde_json::Value;

use crate::k8s::object::{is_terminating, list, name, number, text};

/// A replaced pod that has crashed this often is not expected to recover.
const CRASHES_MAX: u64 = 3;
const REVISION: &str = "/metadata/labels/controller-revision-hash";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// Replaces the outdated pods that are not ready, because the change may repair them.
    Repair,
    /// Replaces the ready pods. A pod that fails now is left alone, because the change may be the cause.
    Evict,
}

#[derive(PartialEq, Debug)]
pub(super) enum Step<'a> {
    /// Waits for the thing that the text names.
    Wait(String),
    Replace(&'a Value),
    /// Gives up because this up-to-date pod keeps crashing.
    Fail(&'a Value),
}

/// The supernodes, nodes and gateways of a namespace.
pub(super) struct Servers {
    pub(super) sets: Vec<Value>,
    pub(super) deployments: Vec<Value>,
    pub(super) pods: Vec<Value>,
}

impl Servers {
    /// Returns `None` when `phase` is complete.
    pub(super) fn next_step(&self, phase: Phase) -> Option<Step<'_>> {
        if !self.sets.iter().chain(&self.deployments).all(is_observed) {
            return Some(Step::Wait("Kubernetes to see the change".to_owned()));
        }
        if phase == Phase::Repair {
            return self.outdated().find(|pod| !is_ready(pod)).map(Step::Replace);
        }
        let crashing = |set| self.members(set).find(|pod| is_current(pod, set) && keeps_crashing(pod));
        if let Some(pod) = self.sets.iter().find_map(crashing) {
            return Some(Step::Fail(pod));
        }
        self.sets.iter().find_map(|set| self.step_in(set)).or_else(|| {
            let unfinished = self.deployments.iter().find(|deployment| !is_rolled_out(deployment))?;
            Some(Step::Wait(format!("the Deployment {}", name(unfinished))))
        })
    }

    pub(super) fn outdated(&self) -> impl Iterator<Item = &Value> {
        self.sets.iter().flat_map(|set| self.members(set).filter(move |pod| !is_current(pod, set)))
    }

    /// The pods of `set`, except those that are terminating or beyond its size.
    fn members<'a>(&'a self, set: &'a Value) -> impl Iterator<Item = &'a Value> {
        self.pods.iter().filter(move |pod| {
            let Some((owner, ordinal)) = name(pod).rsplit_once('-') else { return false };
            let is_wanted = ordinal.parse::<u64>().is_ok_and(|ordinal| ordinal < number(set, "/spec/replicas"));
            owner == name(set) && is_wanted && !is_terminating(pod)
        })
    }

    fn step_in<'a>(&'a self, set: &'a Value) -> Option<Step<'a>> {
        if let Some(pod) = self.members(set).find(|pod| !is_ready(pod)) {
            return Some(Step::Wait(describe(pod)));
        }
        let replicas = number(set, "/spec/replicas");
        if self.members(set).count() as u64 != replicas || number(set, "/status/availableReplicas") < replicas {
            return Some(Step::Wait(format!("all pods of {} to be available", name(set))));
        }
        self.members(set).filter(|pod| !is_current(pod, set)).last().map(Step::Replace)
    }
}

/// The first workload of the CSI driver that does not run. One ready pod is enough for a DaemonSet, because a host that
/// is down must not block an upgrade.
pub(super) fn missing_driver_part(daemon_sets: &[Value], deployments: &[Value]) -> Option<String> {
    let runs = |set: &Value| {
        is_observed(set) && number(set, "/status/numberReady") >= number(set, "/status/desiredNumberScheduled").min(1)
    };
    if let Some(set) = daemon_sets.iter().find(|set| !runs(set)) {
        return Some(format!("daemonset/{}", name(set)));
    }
    let unfinished = deployments.iter().find(|deployment| !is_observed(deployment) || !is_rolled_out(deployment))?;
    Some(format!("deployment/{}", name(unfinished)))
}

/// The `pods` of a DaemonSet that do not run the latest of its `revisions`.
pub(super) fn outdated_daemons<'a>(pods: &'a [Value], revisions: &[Value]) -> Vec<&'a Value> {
    let latest = revisions.iter().max_by_key(|revision| number(revision, "/revision"));
    let is_outdated = |pod: &&Value| latest.is_some_and(|latest| text(latest, REVISION) != text(pod, REVISION));
    pods.iter().filter(is_outdated).collect()
}

fn is_observed(workload: &Value) -> bool {
    number(workload, "/metadata/generation") == number(workload, "/status/observedGeneration")
}

fn is_rolled_out(deployment: &Value) -> bool {
    let counts = ["/status/replicas", "/status/updatedReplicas", "/status/availableReplicas"];
    counts.iter().all(|count| number(deployment, count) == number(deployment, "/spec/replicas"))
}

fn is_current(pod: &Value, set: &Value) -> bool {
    text(pod, REVISION) == text(set, "/status/updateRevision")
}

fn condition<'a>(pod: &'a Value, kind: &str) -> Option<&'a Value> {
    list(pod, "/status/conditions").iter().find(|condition| text(condition, "/type") == kind)
}

fn is_ready(pod: &Value) -> bool {
    condition(pod, "Ready").is_some_and(|ready| text(ready, "/status") == "True")
}

fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    list(pod, "/status/initContainerStatuses").iter().chain(list(pod, "/status/containerStatuses"))
}

fn keeps_crashing(pod: &Value) -> bool {
    containers(pod).any(|container| {
        let is_down = text(container, "/state/waiting/reason") == "CrashLoopBackOff"
            || number(container, "/state/terminated/exitCode") != 0;
        is_down && number(container, "/restartCount") >= CRASHES_MAX
    })
}

/// The name of a pod that is not ready, with the reason if Kubernetes gives one.
fn describe(pod: &Value) -> String {
    let scheduling = condition(pod, "PodScheduled").map(|scheduled| text(scheduled, "/message"));
    let mut reasons = containers(pod).map(|container| text(container, "/state/waiting/message")).chain(scheduling);
    match reasons.find(|reason| !reason.is_empty()) {
        Some(reason) => format!("{}: {reason}", name(pod)),
        None => name(pod).to_owned(),
    }
}
