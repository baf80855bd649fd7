//! The rules that Argo CD, Flux, GKE, OpenShift and metrics collectors impose on the chart. None of them runs here.

use std::path::Path;

use serde_json::{Value, json};

use super::chart::{EVERYTHING, OPENSHIFT, template};
use super::{documents, find_object, list, repository};

fn pod_specs(all: &[Value]) -> impl Iterator<Item = &Value> {
    all.iter().filter_map(|object| object.pointer("/spec/template/spec"))
}

#[test]
fn argo_cd_runs_init_first_and_restart_without_waiting_for_health() {
    let Some(all) = template(EVERYTHING) else { return };
    for object in &all {
        let annotations = &object["metadata"]["annotations"];
        let phase = annotations["argocd.argoproj.io/hook"].as_str();
        let wave = annotations["argocd.argoproj.io/sync-wave"].as_str();
        let expected = match (object["metadata"]["name"].as_str().unwrap(), object["kind"] == "Job") {
            ("dbfs-init", false) => (Some("PreSync"), Some("-1")),
            ("dbfs-init", true) => (Some("PreSync"), None),
            ("dbfs-restart", true) => (Some("Sync"), None),
            _ => (None, None),
        };
        assert_eq!((phase, wave), expected, "{}", object["metadata"]);
        assert_eq!(phase.is_some(), annotations["helm.sh/hook"].is_string());
        assert_eq!(phase.is_some(), annotations["argocd.argoproj.io/hook-delete-policy"].is_string());
    }
}

fn assert_no_link(directory: &Path) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        assert!(!path.is_symlink(), "Flux drops {}", path.display());
        if path.is_dir() {
            assert_no_link(&path);
        }
    }
}

#[test]
fn flux_gets_all_files_and_leaves_the_waiting_to_the_hook() {
    assert_no_link(&repository().join("k8s"));
    let page = std::fs::read_to_string(repository().join("docs/install/kubernetes.md")).unwrap();
    let mut examples = page.split("```yaml\n").skip(1).flat_map(|rest| documents(rest.split("```").next().unwrap()));
    let release = examples.find(|example| example["kind"] == "HelmRelease").unwrap();
    for action in ["install", "upgrade", "rollback"] {
        assert_eq!(release["spec"][action]["disableWait"], true, "{action}");
    }
}

#[test]
fn quota_covers_the_priority_of_every_pod() {
    let Some(all) = template(EVERYTHING) else { return };
    let scope = &find_object(&all, "ResourceQuota", "dbfs-csi")["spec"]["scopeSelector"]["matchExpressions"][0];
    let priorities: Vec<&Value> = pod_specs(&all).filter_map(|pod| pod.get("priorityClassName")).collect();
    assert!(!priorities.is_empty() && priorities.iter().all(|priority| list(&scope["values"]).contains(priority)));
}

#[test]
fn openshift_assigns_the_user_of_every_pod_that_is_not_privileged() {
    let Some(all) = template(&format!("{EVERYTHING} {OPENSHIFT}")) else { return };
    let binding = find_object(&all, "RoleBinding", "dbfs-csi");
    assert_eq!(binding["roleRef"]["name"], "system:openshift:scc:privileged");
    for pod in pod_specs(&all) {
        let is_privileged = pod["containers"][0]["securityContext"]["privileged"] == true;
        assert_eq!(is_privileged, pod["serviceAccountName"] == binding["subjects"][0]["name"]);
        let has_id = ["runAsUser", "runAsGroup", "fsGroup"]
            .iter()
            .any(|field| pod.to_string().contains(&format!("\"{field}\"")));
        assert_eq!(has_id, is_privileged, "{pod}");
    }
    let fixed = template(&format!("{OPENSHIFT} --set=fixedUser=true")).unwrap();
    assert!(pod_specs(&fixed).all(|pod| pod["securityContext"]["runAsUser"] == 10001));
}

#[test]
fn no_pod_listens_only_on_ipv4() {
    let Some(all) = template(EVERYTHING) else { return };
    assert!(!json!(all).to_string().contains("0.0.0.0:"));
}

#[test]
fn labels_of_the_metrics_take_precedence_over_those_of_a_collector() {
    let Some(all) = template(EVERYTHING) else { return };
    assert_eq!(find_object(&all, "ServiceMonitor", "dbfs")["spec"]["endpoints"][0]["honorLabels"], true);
    assert_eq!(find_object(&all, "PodMonitor", "dbfs-csi")["spec"]["podMetricsEndpoints"][0]["honorLabels"], true);
}
