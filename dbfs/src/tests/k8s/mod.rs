//! Checks what the Kubernetes schemas (`schemas.rs`) cannot check: that the objects are consistent with each other, and
//! that DBFS accepts their arguments and configuration.

mod chart;
mod compose;
mod gateways;
mod platforms;
mod podman;
mod pods;
mod schemas;
mod secrets;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command as Program;

use cli::options::Environment;
use common::units::ByteCount;
use dbfs_tests::skip;
use install::k8s::manifests::{documents, encrypt, render, to_text};
use install::local::layout::{Durability, Size};
use role::config::{self, Config};
use serde_json::Value;

use crate::command_line::{self, Command};
use pods::{HOST, Pod, pods, text};

const HA: Size = Size { supernodes: 3, clusters: 2, nodes: 3 };

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// The output of `kubectl kustomize` for an overlay, or `None` if kubectl is not installed.
fn kustomize(overlay: &str) -> Option<Vec<Value>> {
    let place = repository().join("k8s/overlays").join(overlay);
    let Ok(output) = Program::new("kubectl").arg("kustomize").arg(&place).output() else {
        skip(&format!("kubectl is not installed; when it is, run: kubectl kustomize {}", place.display()));
        return None;
    };
    let complaints = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && complaints.is_empty(), "{overlay}: {complaints}");
    Some(documents(&String::from_utf8(output.stdout).unwrap()))
}

/// Installations of several sizes, and all overlays.
fn installations() -> Vec<(String, Vec<Value>)> {
    let sizes = [(HA, Durability::Full), (size(5, 3, 7), Durability::Full), (size(1, 1, 1), Durability::Reduced)];
    let rendered =
        sizes.map(|(size, durability)| (format!("{size:?}"), render(size, size.clusters, durability, "dbfs")));
    let overlays = std::fs::read_dir(repository().join("k8s/overlays")).unwrap();
    let overlays = overlays.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let built = overlays.filter_map(|name| kustomize(&name).map(|built| (name, built)));
    let chart = chart::large_installation().map(|all| ("chart".to_owned(), all));
    rendered.into_iter().chain(built).chain(chart).collect()
}

const fn size(supernodes: u32, clusters: u32, nodes: u32) -> Size {
    Size { supernodes, clusters, nodes }
}

#[test]
fn rendering_matches_kustomize() {
    let without_hash = |all: &[Value]| -> BTreeSet<String> {
        let name = all.iter().find(|one| one["kind"] == "ConfigMap").map(|map| text(&map["metadata"]["name"])).unwrap();
        assert!(name.len() > "dbfs-config-".len(), "{name}");
        all.iter().map(|document| document.to_string().replace(&name, "dbfs-config-HASH")).collect()
    };
    let rendered = render(HA, 2, Durability::Full, "dbfs");
    assert_eq!(documents(&to_text(&rendered).unwrap()), rendered, "the YAML must round-trip");
    let mut encrypted = rendered.clone();
    encrypt(&mut encrypted);
    assert_ne!(encrypted, rendered);
    for (rendered, overlay) in [(rendered, "ha"), (encrypted, "encrypted")] {
        let Some(built) = kustomize(overlay) else { return };
        let (rendered, built) = (without_hash(&rendered), without_hash(&built));
        assert_eq!(rendered.difference(&built).next(), built.difference(&rendered).next());
    }
}

#[test]
fn the_objects_of_each_installation_fit_together() {
    for (name, all) in installations() {
        eprintln!("{name}");
        let pods = pods(&all);
        assert!(!pods.is_empty());
        for document in &all {
            match document["kind"].as_str().unwrap() {
                "Service" => check_service(document, &pods),
                "PodDisruptionBudget" => {
                    let sets: BTreeSet<&str> = select_pods(&document["spec"]["selector"]["matchLabels"], &pods)
                        .map(|pod| pod.set.as_str())
                        .collect();
                    assert_eq!(sets.len(), 1, "a disruption budget must cover exactly one group: {document}");
                    assert_eq!(document["spec"]["maxUnavailable"], 1);
                }
                "StatefulSet" => check_stateful_set(document, &all),
                "Ingress" => gateways::check_ingress(document, &all, &pods),
                "HTTPRoute" => gateways::check_route(document, &all, &pods),
                "Certificate" => check_authority(document, &all, &pods),
                _ => {}
            }
        }
        pods.iter().for_each(|pod| check_pod(pod, &all));
        let policy = find_object(&all, "NetworkPolicy", "dbfs");
        assert_eq!(select_pods(&policy["spec"]["podSelector"]["matchLabels"], &pods).count(), pods.len());
    }
}

#[test]
fn each_process_understands_its_arguments_and_its_configuration() {
    for (name, all) in installations() {
        eprintln!("{name}");
        let pods = pods(&all);
        for pod in &pods {
            let check = if pod.set == "gateway" { gateways::check_process } else { check_process };
            check(pod, &pods, &all);
        }
    }
}

#[test]
fn the_overlay_for_monitoring_has_all_rules_and_dashboards() {
    let Some(all) = kustomize("monitoring") else { return };
    let files = |folder: &str| {
        let paths = std::fs::read_dir(repository().join(folder)).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.file_stem().unwrap().display().to_string(), std::fs::read_to_string(path).unwrap()))
    };
    for (name, rules) in files("monitoring/rules") {
        assert_eq!(find_object(&all, "PrometheusRule", &format!("dbfs-{name}"))["spec"], documents(&rules)[0]);
    }
    for (name, dashboard) in files("monitoring/dashboards") {
        let map = find_object(&all, "ConfigMap", &format!("dbfs-dashboard-{name}"));
        assert_eq!(map["data"][format!("dbfs-{name}.json")], dashboard);
        assert_eq!(map["metadata"]["labels"]["grafana_dashboard"], "1");
    }
}

/// Checks the Kubernetes Jobs in the documentation.
#[test]
fn documented_jobs_understand_their_arguments() {
    let page = std::fs::read_to_string(repository().join("docs/install/kubernetes.md")).unwrap();
    let blocks = page.split("```yaml\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let jobs: Vec<Value> = blocks.flat_map(documents).filter(|document| document["kind"] == "Job").collect();
    let run = |job: &Value| command_of(&job["spec"]["template"]["spec"]["containers"][0]);
    let commands: Vec<Command> = jobs.iter().map(run).collect();
    assert!(
        matches!(
            commands.as_slice(),
            [Command::Client(cli::Command::Apply(_)), Command::Client(cli::Command::Upload(_))]
        ),
        "{commands:?}"
    );
    assert!(jobs.iter().all(|job| job["spec"]["template"]["metadata"]["labels"]["dbfs-client"] == "true"));
}

/// The pods with these labels.
fn select_pods<'a>(labels: &'a Value, pods: &'a [Pod]) -> impl Iterator<Item = &'a Pod> {
    let labels = labels.as_object().unwrap();
    pods.iter().filter(move |pod| labels.iter().all(|(key, value)| pod.labels[key] == *value))
}

fn check_service(service: &Value, pods: &[Pod]) {
    let behind: Vec<&Pod> = select_pods(&service["spec"]["selector"], pods).collect();
    assert!(!behind.is_empty(), "no pod is behind {service}");
    for port in list(&service["spec"]["ports"]) {
        for pod in &behind {
            assert_eq!(*port_of(pod, &text(&port["targetPort"])), port["port"], "{service}");
        }
    }
}

/// The number of the container port `name` in `pod`.
fn port_of<'a>(pod: &'a Pod, name: &str) -> &'a Value {
    let ports = list(&pod.spec["containers"][0]["ports"]);
    let named = ports.iter().find(|port| port["name"] == name);
    &named.unwrap_or_else(|| panic!("{} has no port {name}", pod.name))["containerPort"]
}

fn check_stateful_set(set: &Value, all: &[Value]) {
    let spec = &set["spec"];
    let labels = &spec["template"]["metadata"]["labels"];
    assert_eq!(spec["selector"]["matchLabels"], *labels);
    let apart = &spec["template"]["spec"]["affinity"]["podAntiAffinity"];
    let apart = &apart["requiredDuringSchedulingIgnoredDuringExecution"][0];
    assert_eq!(
        (&apart["labelSelector"]["matchLabels"], apart["topologyKey"].as_str()),
        (labels, Some("kubernetes.io/hostname"))
    );
    // A pod needs its DNS name to become ready, so the name must be published before the pod is ready.
    let service = find_object(all, "Service", &text(&spec["serviceName"]));
    assert_eq!((&service["spec"]["selector"], service["spec"]["clusterIP"].as_str()), (labels, Some("None")));
    assert_eq!(service["spec"]["publishNotReadyAddresses"], true);
    assert_eq!(spec["podManagementPolicy"], "Parallel", "the first pod waits for the others");
    assert_eq!(spec["updateStrategy"]["type"], "OnDelete", "a rolling update ignores pods that are down");
    assert_eq!(spec["persistentVolumeClaimRetentionPolicy"]["whenScaled"], "Retain");
    let arguments = list(&spec["template"]["spec"]["containers"][0]["args"]);
    assert!(arguments.iter().any(|argument| *argument == "--rejoin-if-retired"), "claims outlive their members");
    for claim in list(&spec["volumeClaimTemplates"]) {
        quantity(&claim["spec"]["resources"]["requests"]["storage"]);
    }
}

/// cert-manager writes the CA secret with its own key names, which the pods must map to DBFS's file names.
fn check_authority(certificate: &Value, all: &[Value], pods: &[Pod]) {
    let spec = &certificate["spec"];
    find_object(all, "Issuer", &text(&spec["issuerRef"]["name"]));
    assert!(spec["isCA"] == true && spec["privateKey"]["rotationPolicy"] == "Never");
    for pod in pods {
        let volume = list(&pod.spec["volumes"]).iter().find(|volume| volume["name"] == "ca").unwrap();
        assert_eq!(volume["secret"]["secretName"], spec["secretName"]);
        let items = list(&volume["secret"]["items"]).iter().map(|item| (text(&item["key"]), text(&item["path"])));
        let files = [("tls.crt", "ca.pem"), ("tls.key", "ca.key")].map(|(key, path)| (key.to_owned(), path.to_owned()));
        assert_eq!(items.collect::<Vec<_>>(), files);
    }
}

fn find_object<'a>(all: &'a [Value], kind: &str, name: &str) -> &'a Value {
    let found = all.iter().find(|one| one["kind"] == kind && one["metadata"]["name"] == name);
    found.unwrap_or_else(|| panic!("there is no {kind} {name}"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is not a list"))
}

/// Parses a quantity into bytes or millicores.
fn quantity(value: &Value) -> u64 {
    let text = text(value);
    match text.strip_suffix('m') {
        Some(thousandths) => thousandths.parse().unwrap(),
        None => {
            let bytes: ByteCount = format!("{text}B").parse().unwrap();
            bytes.get()
        }
    }
}

/// Checks the pod's volumes, its references to other objects, and the `restricted` Pod Security Standard.
fn check_pod(pod: &Pod, all: &[Value]) {
    let spec = &pod.spec;
    let account = find_object(all, "ServiceAccount", &text(&spec["serviceAccountName"]));
    assert!(account["automountServiceAccountToken"] == false && spec["automountServiceAccountToken"] == false);
    assert_eq!(spec["securityContext"]["runAsNonRoot"], true);
    assert_eq!(spec["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
    let mut mounted = BTreeSet::new();
    for container in list(&spec["initContainers"]).iter().chain(list(&spec["containers"])) {
        let security = &container["securityContext"];
        assert!(security["allowPrivilegeEscalation"] == false && security["readOnlyRootFilesystem"] == true);
        assert_eq!(security["capabilities"]["drop"][0], "ALL");
        let resources = &container["resources"];
        assert!(quantity(&resources["requests"]["memory"]) <= quantity(&resources["limits"]["memory"]));
        quantity(&resources["requests"]["cpu"]);
        mounted.extend(list(&container["volumeMounts"]).iter().map(|mount| text(&mount["name"])));
        let sees_authority = list(&container["volumeMounts"]).iter().any(|mount| mount["name"] == "ca");
        assert_eq!(sees_authority, container["name"] == "identity", "only `identity` may mount the CA's key");
    }
    let mut volumes = BTreeSet::new();
    for volume in list(&spec["volumes"]) {
        volumes.insert(text(&volume["name"]));
        if let Some(map) = volume["configMap"]["name"].as_str() {
            find_object(all, "ConfigMap", map);
        }
        // The chart creates these secrets, or the operator does, as described in docs/install/kustomize.md.
        if let Some(secret) = volume["secret"]["secretName"].as_str() {
            assert!(["dbfs-ca", "dbfs-admin", "dbfs-master-key"].contains(&secret), "{secret}");
        }
    }
    assert_eq!(mounted, volumes);
    for needed in ["HOME", "DBFS_CA", "DBFS_ENDPOINTS", "DBFS_POD"] {
        let variables = list(&spec["containers"][0]["env"]);
        assert!(variables.iter().any(|one| one["name"] == needed), "`kubectl exec {}` needs {needed}", pod.name);
    }
    let probes = [("startupProbe", "/quorumz"), ("readinessProbe", "/readyz"), ("livenessProbe", "/livez")];
    for (probe, path) in probes {
        let get = &spec["containers"][0][probe]["httpGet"];
        assert_eq!((get["path"].as_str(), get["port"].as_str()), (Some(path), Some("metrics")));
    }
}

/// Parses the arguments of `container` as `dbfs` does.
fn command_of(container: &Value) -> Command {
    let arguments = list(&container["args"]).iter().map(text);
    let line = command_line::parse(std::iter::once("dbfs".to_owned()).chain(arguments).map(Into::into));
    line.unwrap_or_else(|exit| panic!("{exit:?}: {}", container["args"])).command
}

/// The configuration with which the process in `pod` starts.
fn configuration(pod: &Pod, all: &[Value]) -> Config {
    let volume = list(&pod.spec["volumes"]).iter().find(|volume| volume["name"] == "config").unwrap();
    let map = find_object(all, "ConfigMap", &text(&volume["configMap"]["name"]));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text(&map["data"]["config.yaml"])).unwrap();
    let variables = list(&pod.spec["containers"][0]["env"]);
    let variables: Vec<_> = variables.iter().map(|one| (text(&one["name"]), text(&one["value"]))).collect();
    let environment = Environment::of(variables.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    config::load(file.path(), &environment, &[]).unwrap_or_else(|failure| panic!("{}: {failure}", pod.name))
}

/// The configuration values common to both roles.
struct Process {
    name: String,
    host: String,
    identity: PathBuf,
    /// Directories that must survive the pod.
    kept: Vec<PathBuf>,
    /// The name, bind address and advertised address of each port.
    ports: Vec<(&'static str, String, String)>,
    join: Vec<String>,
    supernodes: Vec<String>,
    voters: u32,
}

fn process(pod: &Pod, all: &[Value]) -> Process {
    let config = configuration(pod, all);
    let metrics = ("metrics", config.metrics.listen, String::new());
    match command_of(&pod.spec["containers"][0]) {
        Command::Supernode(_) => {
            let own = config.supernode;
            own.validate().unwrap();
            Process {
                name: own.name,
                host: own.host,
                identity: own.identity_dir,
                kept: vec![own.data_dir],
                ports: vec![("control", own.listen, own.advertise), metrics],
                supernodes: own.join.clone(),
                join: own.join,
                voters: own.voters,
            }
        }
        Command::Chunkserver(_) => {
            let own = config.chunkserver;
            own.validate().unwrap();
            assert_eq!(pod.labels["dbfs-cluster"], own.cluster.as_str());
            let disks = own.store.directories.into_iter().map(|directory| directory.path);
            Process {
                name: own.node,
                host: own.host,
                identity: own.identity_dir,
                kept: disks.chain([own.data_dir]).collect(),
                ports: vec![
                    ("control", own.listen.control, own.advertise.control),
                    ("data", own.listen.data, own.advertise.data),
                    ("resp", own.kv.listen, own.kv.advertise),
                    metrics,
                ],
                join: own.join,
                supernodes: own.supernodes,
                voters: own.voters,
            }
        }
        other => panic!("{} runs {other:?}", pod.name),
    }
}

fn check_process(pod: &Pod, pods: &[Pod], all: &[Value]) {
    let own = process(pod, all);
    assert_eq!((own.name.as_str(), own.host.as_str()), (pod.name.as_str(), HOST));
    check_founder(pod, &own);
    check_identity(pod, &own);
    let set = find_object(all, "StatefulSet", &pod.set);
    let domain = format!("{}.{}", pod.name, text(&set["spec"]["serviceName"]));
    for (port, listen, advertise) in &own.ports {
        let number = port_of(pod, port);
        assert_eq!(*listen, format!("[::]:{number}"));
        if *port != "metrics" {
            assert_eq!(*advertise, format!("{domain}.{}.svc:{number}", pod.namespace));
        }
    }
    // The founder asks all other members whether they belong to a group.
    let replicas = pods.iter().filter(|other| other.set == pod.set);
    let members: Vec<String> = replicas.map(|other| address_of(other, all)).collect();
    assert!(own.join == members || own.join.is_empty() && members.len() == 1, "{:?}", own.join);
    assert!(own.voters as usize <= members.len());
    let supernodes = pods.iter().filter(|other| other.set == "supernode");
    let supernodes: Vec<String> = supernodes.map(|other| address_of(other, all)).collect();
    assert!(own.supernodes == supernodes || pod.set == "supernode", "{:?}", own.supernodes);
    // Data directories must be below the mount point of a claim, because a file system's root contains `lost+found`.
    let claims = list(&set["spec"]["volumeClaimTemplates"]).iter().map(|claim| text(&claim["metadata"]["name"]));
    let mounts = list(&pod.spec["containers"][0]["volumeMounts"]);
    let path = |claim: &String| text(&mounts.iter().find(|mount| mount["name"] == **claim).unwrap()["mountPath"]);
    let mut free: Vec<PathBuf> = claims.map(|claim| path(&claim).into()).collect();
    for directory in &own.kept {
        let before = free.len();
        free.retain(|mount| directory == mount || !directory.starts_with(mount));
        assert_eq!(free.len() + 1, before, "{} has no claim of its own", directory.display());
    }
    assert_eq!(free, Vec::<PathBuf>::new());
}

/// The control address of `pod` as seen from its own namespace.
fn address_of(pod: &Pod, all: &[Value]) -> String {
    let service = text(&find_object(all, "StatefulSet", &pod.set)["spec"]["serviceName"]);
    format!("{}.{service}:{}", pod.name, port_of(pod, "control"))
}

/// Only the first pod founds the group.
fn check_founder(pod: &Pod, own: &Process) {
    let founds = match command_of(&pod.spec["containers"][0]) {
        Command::Supernode(args) | Command::Chunkserver(args) => args.should_found_group(&own.name),
        other => panic!("{other:?}"),
    };
    assert_eq!(founds, pod.ordinal == 0, "{}", pod.name);
}

/// Checks that the init container issues an identity for the right role, in the directory that the process reads.
fn check_identity(pod: &Pod, own: &Process) {
    let container = &pod.spec["initContainers"][0];
    let directory = container["args"].as_array().unwrap().last().unwrap();
    assert_eq!(Path::new(&text(directory)), own.identity);
    assert!(matches!(command_of(container), Command::Cert(_)));
    let role = match &pod.labels["dbfs-cluster"] {
        Value::String(cluster) => format!("--chunkserver={cluster}"),
        _ => "--supernode".to_owned(),
    };
    assert!(list(&container["args"]).iter().any(|argument| *argument == role.as_str()), "{container}");
}
