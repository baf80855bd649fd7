//! Checks the gateways' pods and their Ingress.

use serde_json::{Value, json};

use super::pods::{Pod, text};
use super::{address_of, command_of, configuration, find_object, list, port_of, select_pods};
use crate::command_line::Command;

pub(super) fn check_process(pod: &Pod, pods: &[Pod], all: &[Value]) {
    let own = configuration(pod, all).gateway;
    own.validate().unwrap();
    assert!(matches!(command_of(&pod.spec["containers"][0]), Command::Gateway(_)));
    assert!(own.name == pod.name && own.tls.enabled);
    assert_eq!(own.listen, format!("0.0.0.0:{}", port_of(pod, "web")));
    assert_eq!(own.s3.listen, format!("0.0.0.0:{}", port_of(pod, "s3")));
    let supernodes = pods.iter().filter(|other| other.set == "supernode");
    assert_eq!(own.supernodes, supernodes.map(|other| address_of(other, all)).collect::<Vec<_>>());
    assert!(["web", "s3"].iter().all(|port| admits(find_object(all, "NetworkPolicy", "dbfs"), pod, port)));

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
    let (port, pod) = (text(&port["targetPort"]), select_pods(&service["selector"], pods).next().unwrap());
    let own = configuration(pod, all).gateway;
    let url = if port == "s3" { own.s3.public_url } else { own.public_url };
    assert_eq!(url, format!("https://{}", text(&rule["host"])));
    assert!(admits(find_object(all, "NetworkPolicy", &text(&ingress["metadata"]["name"])), pod, &port));
}

fn admits(policy: &Value, pod: &Pod, port: &str) -> bool {
    list(&policy["spec"]["ingress"][0]["ports"]).iter().any(|one| one["port"] == *port_of(pod, port))
}
