//! Expands a StatefulSet or Deployment into pods as Kubernetes does, each with its name, variables and claims.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// The host of every pod.
pub(super) const HOST: &str = "host-1";

/// A pod in which all `$(VARIABLE)` and field references are resolved.
pub(super) struct Pod {
    pub(super) name: String,
    /// The name of its StatefulSet or Deployment.
    pub(super) set: String,
    pub(super) ordinal: u64,
    pub(super) namespace: String,
    pub(super) labels: Value,
    /// The pod spec, including volumes for the claims of the StatefulSet.
    pub(super) spec: Value,
}

/// The pods of all StatefulSets and Deployments in `documents`.
pub(super) fn pods(documents: &[Value]) -> Vec<Pod> {
    let of_kind = |kind: &'static str| documents.iter().filter(move |document| document["kind"] == kind);
    let sets = of_kind("StatefulSet").chain(of_kind("Deployment"));
    sets.flat_map(|set| (0..set["spec"]["replicas"].as_u64().unwrap()).map(|at| pod(set, at))).collect()
}

fn pod(set: &Value, ordinal: u64) -> Pod {
    let (of, template) = (text(&set["metadata"]["name"]), &set["spec"]["template"]);
    let mut pod = Pod {
        name: format!("{of}-{ordinal}"),
        set: of,
        ordinal,
        namespace: text(&set["metadata"]["namespace"]),
        labels: template["metadata"]["labels"].clone(),
        spec: template["spec"].clone(),
    };
    for claim in set["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten() {
        let name = text(&claim["metadata"]["name"]);
        let claimed = json!({ "claimName": format!("{name}-{}", pod.name) });
        let volumes = pod.spec["volumes"].as_array_mut().unwrap();
        volumes.push(json!({ "name": name, "persistentVolumeClaim": claimed }));
    }
    for kind in ["initContainers", "containers"] {
        let mut containers = pod.spec[kind].take();
        containers.as_array_mut().unwrap().iter_mut().for_each(|container| resolve(container, &pod));
        pod.spec[kind] = containers;
    }
    pod
}

/// Expands all variable references. A variable can refer to earlier variables.
fn resolve(container: &mut Value, pod: &Pod) {
    let mut known = BTreeMap::new();
    for variable in container["env"].as_array_mut().unwrap() {
        let field = &variable["valueFrom"]["fieldRef"]["fieldPath"];
        let value = match field.as_str() {
            Some(path) => field_of(pod, path),
            None => expand(variable["value"].as_str().unwrap_or_default(), &known),
        };
        known.insert(text(&variable["name"]), value.clone());
        *variable = json!({ "name": variable["name"], "value": value });
    }
    for argument in container["args"].as_array_mut().unwrap() {
        *argument = json!(expand(argument.as_str().unwrap(), &known));
    }
}

fn field_of(pod: &Pod, path: &str) -> String {
    let label = path.strip_prefix("metadata.labels['").and_then(|rest| rest.strip_suffix("']"));
    match (path, label) {
        ("metadata.name", _) => pod.name.clone(),
        ("metadata.namespace", _) => pod.namespace.clone(),
        ("spec.nodeName", _) => HOST.to_owned(),
        (_, Some(label)) => pod.labels[label].as_str().unwrap_or_default().to_owned(),
        _ => panic!("{path} is not a field that this test knows"),
    }
}

fn expand(text: &str, known: &BTreeMap<String, String>) -> String {
    let expanded = known.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("$({name})"), value));
    assert!(!expanded.contains("$("), "{expanded}: a variable is undefined, or used before its definition");
    expanded
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string")).to_owned()
}
