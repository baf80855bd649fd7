//! Checks the gateways' pods, and the Ingress or HTTPRoute in front of them.

use serde_json::{Value, json};

use super::pods::{Pod, text};
use super::{address_of, command_of, configuration, find_object, list, port_of, repository, select_pods};
use crate::command_line::Command;

pub(super) fn check_process(pod: &Pod, pods: &[Pod], all: &[Value]) {
    let own = configuration(pod, all).gateway;
    own.validate().unwrap();
    assert!(matches!(command_of(&pod.spec["containers"][0]), Command::Gateway(_)));
    assert!(own.name == pod.name && own.tls.enabled);
    assert_eq!(own.listen, format!("[::]:{}", port_of(pod, "web")));
    assert_eq!(own.s3.listen, format!("[::]:{}", port_of(pod, "s3")));
    let supernodes = pods.iter().filter(|other| other.set == "supernode");
    assert_eq!(own.supernodes, supernodes.map(|other| address_of(other, all)).collect::<Vec<_>>());
    assert!(["web", "s3"].iter().all(|port| admits(find_object(all, "NetworkPolicy", "dbfs"), pod, port)));
    assert!(Some(stop_seconds(&own)) <= pod.spec["terminationGracePeriodSeconds"].as_u64());

    let (issuer, service) = (&pod.spec["initContainers"][0], format!("gateway.{}.svc", pod.namespace));
    assert!(matches!(command_of(issuer), Command::Cert(_)) && own.allowed_hosts.contains(&service));
    for argument in [json!("--gateway"), json!(format!("--host={service}")), json!(own.identity_dir)] {
        assert!(list(&issuer["args"]).contains(&argument), "{argument}");
    }
}

/// Checks that the Ingress routes to gateways that accept its connections and its host name.
pub(super) fn check_ingress(ingress: &Value, all: &[Value], pods: &[Pod]) {
    let rule = &ingress["spec"]["rules"][0];
    assert_eq!(ingress["spec"]["tls"][0]["hosts"][0], rule["host"]);
    let backend = &rule["http"]["paths"][0]["backend"]["service"];
    let service = &find_object(all, "Service", &text(&backend["name"]))["spec"];
    let port = list(&service["ports"]).iter().find(|port| port["name"] == backend["port"]["name"]).unwrap();
    check_backend(service, port, &rule["host"], &text(&ingress["metadata"]["name"]), all, pods);
}

/// Like [`check_ingress`]. Also checks that the proxy expects a name from the gateways' certificates.
pub(super) fn check_route(route: &Value, all: &[Value], pods: &[Pod]) {
    let (name, backend) = (text(&route["metadata"]["name"]), &route["spec"]["rules"][0]["backendRefs"][0]);
    assert_eq!(list(&route["spec"]["parentRefs"]).len(), 1);
    let service = &find_object(all, "Service", &text(&backend["name"]))["spec"];
    let port = list(&service["ports"]).iter().find(|port| port["port"] == backend["port"]).unwrap();
    check_backend(service, port, &route["spec"]["hostnames"][0], &format!("{name}-route"), all, pods);
    let tls = &find_object(all, "BackendTLSPolicy", &name)["spec"];
    let target = json!({ "group": "", "kind": "Service", "name": backend["name"], "sectionName": port["name"] });
    assert_eq!(tls["targetRefs"], json!([target]));
    let issuer = &select_pods(&service["selector"], pods).next().unwrap().spec["initContainers"][0];
    assert!(list(&issuer["args"]).contains(&json!(format!("--host={}", text(&tls["validation"]["hostname"])))));
}

fn check_backend(service: &Value, port: &Value, host: &Value, policy: &str, all: &[Value], pods: &[Pod]) {
    let (port, pod) = (text(&port["targetPort"]), select_pods(&service["selector"], pods).next().unwrap());
    let own = configuration(pod, all).gateway;
    let url = if port == "s3" { own.s3.public_url } else { own.public_url };
    assert_eq!(url, format!("https://{}", text(host)));
    assert!(admits(find_object(all, "NetworkPolicy", policy), pod, &port));
}

/// How long a supervisor must let a gateway run after SIGTERM.
fn stop_seconds(config: &gateway::Config) -> u64 {
    (config.shutdown.delay.get() + config.shutdown.grace.get()).as_secs() + 5
}

#[test]
fn systemd_and_compose_wait_for_the_shutdown() {
    for (file, key) in [("systemd/dbfs-gateway@.service", "TimeoutStopSec="), ("compose.yaml", "stop_grace_period: ")] {
        let content = std::fs::read_to_string(repository().join("packaging").join(file)).unwrap();
        let time = content.lines().find_map(|line| line.trim().strip_prefix(key)).unwrap();
        let seconds = time.parse().unwrap_or_else(|_| time.parse::<common::units::Span>().unwrap().get().as_secs());
        assert!(stop_seconds(&gateway::Config::default()) <= seconds, "{file}");
    }
}

fn admits(policy: &Value, pod: &Pod, port: &str) -> bool {
    list(&policy["spec"]["ingress"][0]["ports"]).iter().any(|one| one["port"] == *port_of(pod, port))
}
