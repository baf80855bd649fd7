//! Renders the Helm chart. It must equal the overlays, refuse bad values, and run commands that DBFS understands.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Output};

use dbfs_tests::skip;
use install::k8s::init::release::Release;
use serde_json::{Value, json};

use super::pods::text;
use super::secrets::named_secrets;
use super::{command_of, documents, find_object, kustomize, repository};

const HA: &str = "--set=clusters.beta.replicas=3";
const HOSTS: &str = "--set=expose.webHost=files.example.org,expose.s3Host=s3.example.org";
pub(super) const DRIVER_ONLY: &str =
    "--set=csi.enabled=true,external.endpoints={a:7001,b:7001},existingSecrets.ca=ca,existingSecrets.admin=admin";
pub(super) const OPENSHIFT: &str = "--api-versions=security.openshift.io/v1";
/// Uses the values that no overlay has, with names that YAML would read as numbers or booleans.
pub(super) const EVERYTHING: &str = "--values=../../dbfs/src/tests/k8s/values.yaml --namespace=123";

/// Returns `None` if Helm is not installed. Helm gets no environment, so it knows no Kubernetes cluster.
fn helm(arguments: &str) -> Option<Output> {
    let home = tempfile::tempdir().unwrap();
    let mut helm = Command::new("helm");
    helm.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", home.path());
    let output = helm.current_dir(repository().join("k8s/chart")).args(arguments.split_whitespace()).output();
    output.inspect_err(|_| skip("helm is not installed")).ok()
}

pub(super) fn template(arguments: &str) -> Option<Vec<Value>> {
    let output = helm(&format!("template dbfs . --namespace=dbfs {arguments}"))?;
    assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
    Some(documents(&String::from_utf8(output.stdout).unwrap()))
}

/// Servers of a size that no overlay has.
pub(super) fn large_installation() -> Option<Vec<Value>> {
    template("--set=supernodes.replicas=5,nodes.replicas=4,clusters.beta.replicas=7")
}

/// The objects that the comparison with the overlays does not cover.
pub(super) fn other_objects() -> Vec<Value> {
    template(&format!("{EVERYTHING} {OPENSHIFT}")).unwrap_or_default()
}

/// Removes the intended differences: the restart hook, the image's name, and how a changed configuration is detected.
fn comparable(mut all: Vec<Value>) -> BTreeMap<String, Value> {
    all.retain(|object| object["kind"] != "Namespace" && object["metadata"]["name"] != "dbfs-restart");
    all.retain(|object| object["apiVersion"] != "cert-manager.io/v1");
    all.iter_mut().for_each(|object| normalize("", object));
    all.into_iter().map(|object| (format!("{} {}", object["kind"], object["metadata"]["name"]), object)).collect()
}

fn normalize(key: &str, value: &mut Value) {
    match value {
        Value::String(name) if name.starts_with("dbfs-config-") => *value = json!("dbfs-config"),
        Value::String(config) if key == "config.yaml" => *value = documents(config).remove(0),
        Value::String(_) if key == "image" => *value = json!("dbfs"),
        Value::Array(items) => {
            items.iter_mut().for_each(|item| normalize(key, item));
            if ["env", "volumes", "volumeMounts"].contains(&key) {
                items.sort_by_key(|item| text(&item["name"]));
            }
        }
        Value::Object(fields) => {
            fields.remove("checksum/config");
            fields.retain(|_, field| field["helm.sh/resource-policy"] != "keep");
            // Kubernetes labels the claims itself, and the dev overlay relies on that.
            if key == "volumeClaimTemplates" {
                fields["metadata"]["labels"] = Value::Null;
            }
            fields.iter_mut().for_each(|(key, field)| normalize(key, field));
        }
        _ => {}
    }
}

#[test]
fn chart_equals_the_overlays() {
    let listener = r#"--set-json=expose.parentRefs=[{"name":"public","namespace":"gateways","sectionName":"https"}]"#;
    for (overlay, values) in [
        ("ha", HA.to_owned()),
        ("dev", "--values=values-dev.yaml".to_owned()),
        ("encrypted", format!("{HA},encryption.enabled=true")),
        ("cert-manager", format!("{HA},existingSecrets.ca=dbfs-ca,existingSecrets.caFromCertManager=true")),
        ("openshift", format!("{HA} {OPENSHIFT}")),
        ("ingress", format!("{HA} {HOSTS},expose.type=ingress,expose.ingressClass=nginx")),
        ("gateway-api", format!("{HA} {HOSTS},expose.type=gatewayApi {listener}")),
        ("../../dbfs/src/tests/k8s/overlay", format!("{HA},monitoring.enabled=true,backups.enabled=true")),
    ] {
        let Some(built) = kustomize(overlay).map(comparable) else { return };
        let Some(rendered) = template(&format!("--no-hooks {values}")).map(comparable) else { return };
        assert_eq!(Vec::from_iter(rendered.keys()), Vec::from_iter(built.keys()), "{overlay}");
        for (name, object) in &rendered {
            assert!(*object == built[name], "{name} differs\nchart: {object}\n{overlay}: {}", built[name]);
        }
    }
}

#[test]
fn chart_has_the_version_of_the_binary() {
    let chart = documents(&std::fs::read_to_string(repository().join("k8s/chart/Chart.yaml")).unwrap()).remove(0);
    assert_eq!(chart["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(chart["appVersion"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn bad_values_are_refused_by_name() {
    for (values, expected) in [
        ("encryption.enable=true", "enable"),
        ("supernodes.replicas=2", "replicas"),
        ("clusters.beta.replicas=2", "replicas"),
        ("clusters.Beta.replicas=3", "Beta"),
        ("nodes.chunks.size=200GB", "size"),
        ("image.tag=1", "tag"),
        ("expose.type=ingress", "expose.webHost"),
        ("existingSecrets.masterKey=key", "encryption.enabled"),
        ("external.endpoints={a:7001}", "existingSecrets.ca"),
        ("csi.enabled=true,backups.storageClass=dbfs", "its own data"),
    ] {
        let Some(output) = helm(&format!("template dbfs . --set={values}")) else { return };
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{values}: {error}");
    }
}

#[test]
fn every_pod_has_valid_arguments_and_the_hook_provides_its_secrets() {
    let static_only = format!("{DRIVER_ONLY},csi.dynamic=false");
    for (values, groups) in [("", 2), (EVERYTHING, 3), (DRIVER_ONLY, 0), (&static_only, 0)] {
        let Some(all) = template(values) else { return };
        let input = &find_object(&all, "Job", "dbfs-init")["spec"]["template"]["metadata"]["annotations"];
        common::config::parse::<role::config::Config>(&text(&input["dbfs-config"])).unwrap();
        let release: Release = common::config::parse(&text(&input["dbfs-release"])).unwrap();
        assert_eq!(release.groups.len(), groups);
        assert_eq!(all.iter().filter(|object| object["kind"] == "StatefulSet").count(), groups);
        // The hook itself reads the CA's secret. The operator may create dbfs-sso and dbfs-proxy.
        let mut required = BTreeSet::from([release.secrets[0].name.clone()]);
        for pod in all.iter().filter_map(|object| object.pointer("/spec/template/spec")) {
            find_object(&all, "ServiceAccount", &text(&pod["serviceAccountName"]));
            command_of(&pod["containers"][0]);
            required.extend(
                named_secrets(pod).into_iter().filter(|name| !matches!(name.as_str(), "dbfs-sso" | "dbfs-proxy")),
            );
        }
        assert_eq!(required, BTreeSet::from_iter(release.secrets.into_iter().map(|secret| secret.name)), "{values}");
    }
}

#[test]
fn uninstalling_deletes_no_secret_and_no_claim() {
    let Some(all) = template(EVERYTHING) else { return };
    assert!(all.iter().all(|object| object["kind"] != "Secret" && object["kind"] != "Namespace"));
    let claim = find_object(&all, "PersistentVolumeClaim", "dbfs-backups");
    assert_eq!(claim["metadata"]["annotations"]["helm.sh/resource-policy"], "keep");
}

#[test]
fn changed_setting_restarts_only_the_servers_that_read_it() {
    let Some(before) = template("--no-hooks --set=csi.enabled=true") else { return };
    let after = template("--no-hooks --is-upgrade --set=csi.enabled=true,config.supernode.backup.keep=3").unwrap();
    let changed = after.iter().filter(|object| !before.contains(object));
    assert_eq!(Vec::from_iter(changed.map(|object| text(&object["metadata"]["name"]))), ["dbfs-config", "supernode"]);
}
