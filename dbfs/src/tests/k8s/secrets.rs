//! A kubelet may read all of every secret that one of its pods names, so a pod may name only those that it needs whole.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::chart::{DRIVER_ONLY, template};
use super::pods::text;
use super::{documents, find_object, installations, list, repository};

/// The secrets in the volumes, projections and variables below `value`.
pub(super) fn named_secrets(value: &Value) -> BTreeSet<String> {
    match value {
        Value::Array(items) => items.iter().flat_map(named_secrets).collect(),
        Value::Object(fields) => {
            let references = ["secret", "secretRef", "secretKeyRef"].into_iter().filter_map(|key| fields.get(key));
            let own = references.map(|reference| text(reference.get("secretName").unwrap_or(&reference["name"])));
            own.chain(fields.values().flat_map(named_secrets)).collect()
        }
        _ => BTreeSet::new(),
    }
}

fn allowed_secrets(workload: &str) -> &'static [&'static str] {
    match workload {
        "supernode" => &["dbfs-ca", "dbfs-admin", "dbfs-master-key", "dbfs-metrics", "dbfs-sso", "dbfs-proxy"],
        "gateway" => &["dbfs-ca"],
        "csi-controller" => &["dbfs-admin", "admin", "dbfs-csi", "dbfs-csi-controller"],
        "csi-node" | "csi-mounter" | "dbfs-init" | "dbfs-restart" => &[],
        "users" => &["dbfs-admin", "dbfs-users"],
        "backup" => &["backup"],
        nodes if nodes.ends_with("-node") => &["dbfs-ca", "dbfs-master-key"],
        other => panic!("list the secrets that {other} needs"),
    }
}

#[test]
fn each_pod_names_only_the_secrets_that_it_needs() {
    let full = "--set=csi.enabled=true,encryption.enabled=true,monitoring.enabled=true";
    let cert_manager = format!("{full},existingSecrets.ca=dbfs-ca,existingSecrets.caFromCertManager=true");
    let charts = [full, &cert_manager, DRIVER_ONLY].into_iter().filter_map(template).flatten();
    let page = std::fs::read_to_string(repository().join("docs/install/kubernetes.md")).unwrap();
    let examples = page.split("```yaml\n").skip(1).flat_map(|rest| documents(rest.split("```").next().unwrap()));
    for object in installations().into_iter().flat_map(|(_, all)| all).chain(charts).chain(examples) {
        let Some(pod) = object.pointer("/spec/template/spec") else { continue };
        let name = text(&object["metadata"]["name"]);
        let secrets = named_secrets(pod);
        assert!(secrets.iter().all(|secret| allowed_secrets(&name).contains(&secret.as_str())), "{name}: {secrets:?}");
        let signs = pod["initContainers"][0]["args"][0] == "cert";
        assert_eq!(secrets.contains("dbfs-ca"), signs, "{name}");
    }
}

#[test]
fn hook_writes_the_ca_certificate_that_the_driver_mounts() {
    for values in ["--set=csi.enabled=true", DRIVER_ONLY] {
        let Some(all) = template(values) else { return };
        let hook = &find_object(&all, "Job", "dbfs-init")["spec"]["template"]["spec"]["containers"][0];
        let rules = list(&find_object(&all, "Role", "dbfs-init")["rules"]);
        let updates = rules.iter().find(|rule| list(&rule["verbs"]).contains(&json!("update"))).unwrap();
        for (kind, name) in [("DaemonSet", "csi-mounter"), ("Deployment", "csi-controller")] {
            let volumes = list(&find_object(&all, kind, name)["spec"]["template"]["spec"]["volumes"]);
            let map = &volumes.iter().find(|volume| volume["name"] == "ca").unwrap()["configMap"]["name"];
            assert!(list(&hook["args"]).contains(&json!(format!("--ca-config-map={}", text(map)))), "{name}");
            assert!(list(&updates["resourceNames"]).contains(map), "{name}");
        }
    }
}
