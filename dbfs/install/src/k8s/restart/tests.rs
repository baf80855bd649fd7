//! Single steps of a restart. `tests/real/k8s/` runs whole restarts.

use dbfs_tests::fuzz::{self, Target};

use super::*;

fn pod(name: &str, revision: &str, ready: &str) -> Value {
    json!({
        "metadata": { "name": name, "labels": { "controller-revision-hash": revision } },
        "status": { "conditions": [{ "type": "Ready", "status": ready }] },
    })
}

/// The StatefulSets `a` and `b`, each with two pods that are ready and outdated.
fn servers() -> Servers {
    let status = json!({ "observedGeneration": 2, "updateRevision": "new", "availableReplicas": 2 });
    let set =
        |name| json!({ "metadata": { "name": name, "generation": 2 }, "spec": { "replicas": 2 }, "status": status });
    let pods = ["a-0", "a-1", "b-0", "b-1"].map(|name| pod(name, "old", "True"));
    Servers { sets: vec![set("a"), set("b")], deployments: Vec::new(), pods: pods.into() }
}

#[test]
fn no_pod_is_evicted_until_its_set_is_complete() {
    assert_eq!(servers().next_step(Phase::Evict), Some(Step::Replace(&pod("a-1", "old", "True"))));
    let faults: [fn(&mut Servers); 5] = [
        |servers| servers.sets[0]["metadata"]["generation"] = json!(3),
        |servers| servers.sets[0]["status"]["availableReplicas"] = json!(1),
        |servers| servers.pods[0]["metadata"]["deletionTimestamp"] = json!("now"),
        |servers| servers.pods[0] = pod("a-2", "old", "True"),
        |servers| servers.pods[0] = pod("a-0", "old", "False"),
    ];
    for (at, fault) in faults.iter().enumerate() {
        let mut servers = servers();
        fault(&mut servers);
        assert!(matches!(servers.next_step(Phase::Evict), Some(Step::Wait(_))), "{at}");
    }
}

#[test]
fn crashing_pod_stops_the_restart_and_the_next_change_replaces_it() {
    let mut servers = servers();
    let crashes = json!({ "restartCount": 3, "state": { "waiting": { "reason": "CrashLoopBackOff" } } });
    servers.pods[3] = pod("b-1", "new", "False");
    servers.pods[3]["status"]["containerStatuses"] = json!([crashes]);
    assert_eq!(servers.next_step(Phase::Repair), None);
    assert_eq!(servers.next_step(Phase::Evict), Some(Step::Fail(&servers.pods[3])));
    servers.sets[1]["status"]["updateRevision"] = json!("old");
    assert_eq!(servers.next_step(Phase::Repair), Some(Step::Replace(&servers.pods[3])));
}

#[test]
fn restart_ends_when_no_old_gateway_remains() {
    let status = json!({ "replicas": 2, "updatedReplicas": 1, "availableReplicas": 1 });
    let deployments = vec![json!({ "spec": { "replicas": 1 }, "status": status })];
    let mut servers = Servers { sets: Vec::new(), deployments, pods: Vec::new() };
    assert!(matches!(servers.next_step(Phase::Evict), Some(Step::Wait(_))));
    servers.deployments[0]["status"]["replicas"] = json!(1);
    assert_eq!(servers.next_step(Phase::Evict), None);
}

#[test]
fn driver_is_missing_until_each_part_has_a_ready_pod() {
    let set = |generation, ready| {
        let status = json!({ "observedGeneration": 1, "desiredNumberScheduled": 3, "numberReady": ready });
        [json!({ "metadata": { "name": "node", "generation": generation }, "status": status })]
    };
    let controller = [json!({ "metadata": { "name": "controller" }, "spec": { "replicas": 1 } })];
    assert_eq!(missing_driver_part(&set(1, 0), &[]).unwrap(), "daemonset/node");
    assert_eq!(missing_driver_part(&set(2, 3), &[]).unwrap(), "daemonset/node");
    assert_eq!(missing_driver_part(&set(1, 1), &controller).unwrap(), "deployment/controller");
    assert_eq!(missing_driver_part(&set(1, 1), &[]), None);
    assert_eq!(missing_driver_part(&[], &[]), None);
}

#[test]
fn fuzzed_pods_never_cause_the_deletion_of_a_ready_pod() {
    fuzz::run(&[Target::parser("pod", [pod("a-0", "old", "False").to_string()], |bytes| {
        let Ok(fuzzed) = serde_json::from_slice(bytes) else { return false };
        let mut servers = servers();
        servers.pods[0] = fuzzed;
        assert!(!matches!(servers.next_step(Phase::Repair), Some(Step::Replace(pod)) if *pod != servers.pods[0]));
        assert!(servers.next_step(Phase::Evict).is_some());
        true
    })]);
}
