//! Renders manifests for an installation of any size from the files in `k8s/base`.
//!
//! Invariant: at the size of `k8s/overlays/ha`, the result equals the output of `kubectl kustomize` for that overlay,
//! except for the hash in the ConfigMap's name. A test compares them.

use cli::output::failure::Failure;
use proto::error::ErrorCode;
use serde_json::{Value, json};

use crate::local::layout::{Durability, Size, cluster_name, voters_setting};

/// The image name used in `k8s/`.
pub(super) const IMAGE: &str = "dbfs";
const NAMESPACE: &str = "dbfs";
const CONFIG_MAP: &str = "dbfs-config";
/// Length of the hash in the name of the ConfigMap.
const HASH_LENGTH: usize = 10;
/// The replica count that the base files assume.
const WRITTEN_FOR: u32 = 3;

const CONFIG: &str = include_str!("../../../../k8s/base/config.yaml");
const INSTALLATION: [&str; 4] = [
    include_str!("../../../../k8s/base/namespace.yaml"),
    include_str!("../../../../k8s/base/service-account.yaml"),
    include_str!("../../../../k8s/base/supernodes.yaml"),
    include_str!("../../../../k8s/base/network.yaml"),
];
const GATEWAYS: &str = include_str!("../../../../k8s/base/gateways.yaml");
const CLUSTER: &str = include_str!("../../../../k8s/base/cluster/nodes.yaml");
const ENCRYPTION: &str = include_str!("../../../../k8s/components/encryption/patch.yaml");

/// The manifests of an installation of `size`, whose containers run `image`.
pub fn render(size: Size, gateways: u32, durability: Durability, image: &str) -> Vec<Value> {
    let supernodes = addresses("supernode", "supernodes", 7001, size.supernodes);
    let mut all: Vec<Value> = INSTALLATION.into_iter().flat_map(documents).collect();
    if size.supernodes != WRITTEN_FOR {
        let voters = size.supernodes.to_string();
        let settings = [("SUPERNODE__JOIN", supernodes.as_str()), ("SUPERNODE__VOTERS", &voters)];
        all.iter_mut().for_each(|document| resize(document, size.supernodes, &settings));
    }
    if gateways > 0 {
        let seeds = (size.supernodes != WRITTEN_FOR).then_some(("GATEWAY__SUPERNODES", supernodes.as_str()));
        let mut web = documents(GATEWAYS);
        web.iter_mut().for_each(|document| resize(document, gateways, seeds.as_slice()));
        all.extend(web);
    }
    for at in 0..size.clusters {
        let mut nodes = cluster(&cluster_name(at));
        let mut settings = Vec::new();
        let join = addresses("$(CLUSTER)-node", "$(CLUSTER)-nodes", 7101, size.nodes);
        let voters = voters_setting(size.nodes).to_string();
        if size.supernodes != WRITTEN_FOR {
            settings.push(("CHUNKSERVER__SUPERNODES", supernodes.as_str()));
        }
        if size.nodes != WRITTEN_FOR {
            settings.extend([("CHUNKSERVER__JOIN", join.as_str()), ("CHUNKSERVER__VOTERS", &voters)]);
        }
        if durability == Durability::Reduced {
            settings.push(("CHUNKSERVER__DURABILITY", "reduced"));
        }
        nodes.iter_mut().for_each(|document| resize(document, size.nodes, &settings));
        all.extend(nodes);
    }
    let hash = blake3::hash(CONFIG.as_bytes()).to_hex();
    let config_map = format!("{CONFIG_MAP}-{}", hash.get(..HASH_LENGTH).unwrap_or_default());
    all.push(json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": { "name": CONFIG_MAP }, "data": { "config.yaml": CONFIG },
    }));
    for document in &mut all {
        if document.get("kind").is_some_and(|kind| kind != "Namespace") {
            set(document, "/metadata", "namespace", json!(NAMESPACE));
        }
        each_object(document, &mut |object| {
            for (key, value) in object {
                match (key.as_str(), value.as_str()) {
                    ("name", Some(CONFIG_MAP)) => *value = json!(config_map),
                    ("image", Some(IMAGE)) => *value = json!(image),
                    _ => {}
                }
            }
        });
    }
    all
}

/// Applies `k8s/components/encryption` to the StatefulSets in `all`. That component's patch only appends to lists.
pub fn encrypt(all: &mut [Value]) {
    let patch: Vec<Value> = common::config::parse(ENCRYPTION).expect("a test reads all files in k8s/");
    for document in all.iter_mut().filter(|document| document.get("kind").is_some_and(|kind| kind == "StatefulSet")) {
        for step in &patch {
            let path = step.get("path").and_then(Value::as_str).and_then(|path| path.strip_suffix("/-"));
            let list = path.and_then(|path| document.pointer_mut(path)?.as_array_mut());
            list.expect("the patch names lists of the base").extend(step.get("value").cloned());
        }
    }
}

/// `documents` as YAML.
pub fn to_text(documents: &[Value]) -> Result<String, Failure> {
    let texts: Result<Vec<String>, String> = documents.iter().map(common::config::to_yaml).collect();
    texts.map(|texts| texts.join("---\n")).map_err(|reason| Failure::of(ErrorCode::Process, reason))
}

/// Parses the documents of a YAML file from this repository.
pub fn documents(text: &str) -> Vec<Value> {
    let parse = |text| common::config::parse(text).expect("a test reads all files in k8s/");
    text.split("\n---\n").map(parse).collect()
}

/// The manifests of the cluster `name`. The name becomes a pod label and the prefix of every object name.
fn cluster(name: &str) -> Vec<Value> {
    let mut all = documents(CLUSTER);
    for document in &mut all {
        for pointer in ["/metadata/name", "/spec/serviceName"] {
            if let Some(named) = document.pointer_mut(pointer) {
                *named = json!(format!("{name}-{}", named.as_str().unwrap_or_default()));
            }
        }
        each_object(document, &mut |labels| {
            if labels.contains_key("app.kubernetes.io/component") {
                labels.insert("dbfs-cluster".to_owned(), json!(name));
            }
        });
    }
    all
}

/// The addresses of the first `count` pods of a StatefulSet, formatted as a configuration value.
fn addresses(stateful_set: &str, service: &str, port: u16, count: u32) -> String {
    let all = (0..count).map(|at| format!("{stateful_set}-{at}.{service}:{port}"));
    json!(all.collect::<Vec<_>>()).to_string()
}

/// If `document` has a `replicas` field, sets that field and passes the configuration keys in `settings` to the
/// container.
fn resize(document: &mut Value, replicas: u32, settings: &[(&str, &str)]) {
    if document.pointer("/spec/replicas").is_none() {
        return;
    }
    set(document, "/spec", "replicas", json!(replicas));
    let variables = document.pointer_mut("/spec/template/spec/containers/0/env").and_then(Value::as_array_mut);
    let Some(variables) = variables else {
        return;
    };
    for (key, value) in settings {
        let variable = json!({ "name": format!("DBFS__{key}"), "value": value });
        match variables.iter_mut().find(|other| other.get("name") == variable.get("name")) {
            Some(other) => *other = variable,
            None => variables.push(variable),
        }
    }
}

/// Sets `key` in the object at `pointer`.
fn set(document: &mut Value, pointer: &str, key: &str, value: Value) {
    if let Some(object) = document.pointer_mut(pointer).and_then(Value::as_object_mut) {
        object.insert(key.to_owned(), value);
    }
}

fn each_object(value: &mut Value, change: &mut impl FnMut(&mut serde_json::Map<String, Value>)) {
    match value {
        Value::Object(object) => {
            change(object);
            object.values_mut().for_each(|below| each_object(below, change));
        }
        Value::Array(all) => all.iter_mut().for_each(|below| each_object(below, change)),
        _ => {}
    }
}
