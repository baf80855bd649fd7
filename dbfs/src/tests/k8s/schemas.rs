//! Checks all objects against the schemas of every version of Kubernetes that docs/install/kubernetes.md names. The
//! schemas allow no unknown field.

use std::collections::BTreeMap;
use std::process::Command;

use dbfs_tests::skip;
use serde_json::Value;

use super::{chart, documents, installations, repository, to_text};

/// The oldest version is 1.27.
const OLDEST: u32 = 27;
/// Custom resources of the Prometheus operator, cert-manager and Gateway API, for which Kubernetes has no schema.
const FOREIGN: [&str; 3] = [
    "with api version gateway.networking.k8s.io/v1",
    "with api version monitoring.coreos.com/v1",
    "with api version cert-manager.io/v1",
];

#[test]
fn every_version_of_kubernetes_accepts_all_objects() {
    let examples = std::fs::read_dir(repository().join("k8s/examples")).unwrap();
    let examples = examples.flat_map(|entry| documents(&std::fs::read_to_string(entry.unwrap().path()).unwrap()));
    // Most objects occur in several installations, so validate each only once.
    let all = installations().into_iter().flat_map(|(_, all)| all).chain(chart::other_objects()).chain(examples);
    let distinct: BTreeMap<String, Value> = all.map(|object| (object.to_string(), object)).collect();
    let distinct: Vec<Value> = distinct.into_values().collect();
    validate(&distinct);
}

/// `kubernetes-validate`. Without a cache, it reads all schemas again for each object.
fn validator() -> Command {
    let program = "import functools, sys; from kubernetes_validate import __main__, utils; \
        utils.schema_contents = functools.cache(utils.schema_contents); sys.exit(__main__.main())";
    let mut python = Command::new("python3");
    python.args(["-c", program]);
    python
}

fn validate(objects: &[Value]) {
    let Some(version) = validator().arg("--version").output().ok().filter(|output| output.status.success()) else {
        skip("kubernetes-validate is not installed: pip install kubernetes-validate");
        return;
    };
    // The validator's version number is the newest Kubernetes version for which it has schemas.
    let version = String::from_utf8(version.stdout).unwrap();
    let newest: u32 = version.trim().split('.').nth(1).unwrap().parse().unwrap();
    let versions = (OLDEST..=newest).map(|minor| format!("--kubernetes-version=1.{minor}"));

    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("all.yaml");
    std::fs::write(&file, to_text(objects).unwrap()).unwrap();

    let output = validator().args(["--strict", "--quiet"]).args(versions).arg(file).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    let complaints: Vec<&str> = said.lines().filter(|line| !FOREIGN.iter().any(|kind| line.contains(kind))).collect();
    assert!(output.status.success() && complaints.is_empty(), "{complaints:#?}");
}
