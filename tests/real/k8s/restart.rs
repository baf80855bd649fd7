//! Runs `k8s/restart` and `dbfs k8s restart` on the same cases.
//!
//! A pod is a list of states, of which each read consumes one. The last state remains, and is always ready.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use dbfs_tests::Ran;
use serde_json::{Value, json};

use super::api::{Request, run_in_pod};

/// The revision and the readiness of a pod, as kubectl prints them for the script.
const OLD: &str = "old,True,";
const BROKEN: &str = "old,False,";
const STARTING: &str = "new,False,";
const NEW: &str = "new,True,";
const REPLACEMENT: &[&str] = &[STARTING, STARTING, STARTING, STARTING, NEW];

/// The StatefulSet `node`, beside an outdated mounter. Its budget refuses the first eviction.
pub(crate) struct StatefulSet {
    pods: BTreeMap<String, &'static [&'static str]>,
    events: Vec<String>,
    has_refused: bool,
}

impl StatefulSet {
    fn new(pods: [&'static [&'static str]; 3]) -> Self {
        let names = (0..).map(|ordinal| format!("node-{ordinal}"));
        Self { pods: names.zip(pods).collect(), events: Vec::new(), has_refused: false }
    }

    pub(crate) fn with_one_outdated_pod() -> Self {
        Self::new([&[NEW], &[OLD], &[NEW]])
    }

    pub(crate) fn restart(&mut self, flags: &[&str]) -> Ran {
        run_in_pod(&[&["k8s", "restart", "--interval=1ms"], flags].concat(), |request| self.answer(&request))
    }

    fn answer(&mut self, request: &Request) -> (u16, Value) {
        let path: Vec<&str> = request.path.split('/').collect();
        let items = match (request.method.as_str(), path.as_slice()) {
            ("GET", ["statefulsets"]) => vec![json!({
                "metadata": { "name": "node" },
                "spec": { "replicas": 3 },
                "status": { "updateRevision": "new", "availableReplicas": 3 },
            })],
            ("GET", ["deployments" | "daemonsets"]) => Vec::new(),
            ("GET", ["controllerrevisions"]) => vec![pod("revision", NEW)],
            ("GET", ["pods"]) if request.query.contains("csi-mounter") => vec![pod("m-a", OLD), pod("m-b", NEW)],
            ("GET", ["pods"]) => self.read_pods(),
            ("POST", _) if !self.has_refused => {
                self.has_refused = true;
                return (429, json!({}));
            }
            ("POST", ["pods", name, "eviction"]) => return self.replace("evict", name),
            ("DELETE", ["pods", name]) => return self.replace("delete", name),
            _ => return (403, json!({})),
        };
        (200, json!({ "items": items }))
    }

    fn read_pods(&mut self) -> Vec<Value> {
        let pods = self.pods.iter().map(|(name, states)| pod(name, states[0])).collect();
        for (name, states) in self.pods.iter_mut().filter(|(_, states)| states.len() > 1) {
            *states = &states[1..];
            if states.len() == 1 {
                self.events.push(format!("ready {name}"));
            }
        }
        pods
    }

    fn replace(&mut self, verb: &str, name: &str) -> (u16, Value) {
        self.events.push(format!("{verb} {name}"));
        self.pods.insert(name.to_owned(), REPLACEMENT);
        (200, json!({}))
    }

    /// Returns the events that the script causes on a copy of these pods.
    fn run_script(&self) -> Vec<String> {
        let place = tempfile::tempdir().unwrap();
        for (name, states) in self.pods.iter().chain([(&"replacement".to_owned(), &REPLACEMENT)]) {
            std::fs::write(place.path().join(name), states.join("\n") + "\n").unwrap();
        }
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        // A shell function takes precedence over any installed kubectl.
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"kubectl() { sh "$KUBECTL" "$@"; }; . "$0""#]).arg(root.join("k8s/restart"));
        shell.env("KUBECTL", root.join("tests/real/k8s/kubectl.sh")).env("DBFS_RESTART_PAUSE", "0");
        Ran::of(shell.current_dir(place.path())).ok();
        std::fs::read_to_string(place.path().join("events")).unwrap_or_default().lines().map(str::to_owned).collect()
    }
}

fn pod(name: &str, state: &str) -> Value {
    let (revision, ready) = state.trim_end_matches(',').split_once(',').unwrap();
    json!({
        "metadata": { "name": name, "labels": { "controller-revision-hash": revision } },
        "status": { "conditions": [{ "type": "Ready", "status": ready }] },
    })
}

#[test]
fn script_and_command_evict_no_pod_while_another_is_down() {
    let check = |pods, expected: &str| {
        let mut set = StatefulSet::new(pods);
        assert_eq!(set.run_script().join(", "), expected, "the script");
        set.restart(&[]).ok();
        assert_eq!(set.events.join(", "), expected, "the command");
    };
    let rest = "ready node-0, evict node-2, ready node-2, evict node-1, ready node-1";
    check([&[NEW], &[NEW], &[NEW]], "");
    check([REPLACEMENT, &[OLD], &[OLD]], rest);
    check([&[BROKEN, BROKEN, OLD], &[OLD], &[OLD]], &format!("delete node-0, {rest}"));
    // A pod that fails during the restart is not deleted.
    check([&[OLD, BROKEN, BROKEN, OLD], &[NEW], &[NEW]], "ready node-0, evict node-0, ready node-0");
}

#[test]
fn dry_run_names_outdated_servers_and_mounters() {
    let mut set = StatefulSet::with_one_outdated_pod();
    let ran = set.restart(&["-n"]).ok();
    assert_eq!(ran.out, "would replace node-1\n");
    assert!(ran.err.contains("volumes: m-a.") && set.events.is_empty(), "{}", ran.err);
}
