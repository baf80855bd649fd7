//! `dbfs k8s init` creates each secret once.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use dbfs_tests::Ran;
use serde_json::{Value, json};

use super::api::{Request, run_in_pod};

const RELEASE: &str = "
secrets:
  - {name: ca, purpose: ca, keys: [ca.pem, ca.key]}
  - {name: key, purpose: master-key, keys: [master.key]}
groups:
  - {name: supernode, replicas: 1, claims: {metadata: {size: 1Gi}}}
";

#[derive(Default)]
pub(crate) struct Namespace {
    /// Secrets and ConfigMaps, by path.
    objects: BTreeMap<String, Value>,
    claims: Vec<Value>,
    /// Whether the next creation succeeds, but reports a timeout.
    loses_reply: bool,
}

impl Namespace {
    pub(crate) fn init(&mut self, flags: &[&str]) -> Ran {
        let release = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(release.path(), RELEASE).unwrap();
        let arguments = [&["k8s", "init", release.path().to_str().unwrap()], flags].concat();
        run_in_pod(&arguments, |request| self.answer(&request))
    }

    fn answer(&mut self, request: &Request) -> (u16, Value) {
        match (request.method.as_str(), request.path.as_str()) {
            ("GET", "persistentvolumeclaims") => (200, json!({ "items": self.claims })),
            ("GET", "statefulsets") => (200, json!({ "items": [] })),
            ("GET", path) => self.read(path).map_or((404, json!({})), |object| (200, object)),
            ("PUT", path) if path.starts_with("configmaps/") => {
                self.objects.insert(path.to_owned(), request.body.clone());
                (200, json!({}))
            }
            ("POST", resource) => {
                let body = &request.body;
                let path = format!("{resource}/{}", body["metadata"]["name"].as_str().unwrap());
                if self.objects.contains_key(&path) {
                    return (409, json!({}));
                }
                let data = body.get("stringData").unwrap_or(&body["data"]);
                self.objects.insert(path, json!({ "metadata": body["metadata"], "data": data }));
                (if std::mem::take(&mut self.loses_reply) { 504 } else { 201 }, json!({}))
            }
            _ => (403, json!({})),
        }
    }

    fn read(&self, path: &str) -> Option<Value> {
        let mut object = self.objects.get(path)?.clone();
        if path.starts_with("secrets/") {
            for entry in object["data"].as_object_mut().unwrap().values_mut() {
                *entry = json!(STANDARD.encode(entry.as_str().unwrap()));
            }
        }
        Some(object)
    }
}

#[test]
fn secrets_are_created_once_and_never_replaced() {
    let mut namespace = Namespace { loses_reply: true, ..Namespace::default() };
    assert_eq!(namespace.init(&["-n"]).ok().out, "would create ca, key\n");
    assert!(namespace.objects.is_empty());
    assert_eq!(namespace.init(&[]).ok().out, "created ca, key\n");
    let created = namespace.objects.clone();
    let entry = |path: &str, key: &str| created[path]["data"][key].as_str().unwrap();
    common::tls::Authority::from_pem(entry("secrets/ca", "ca.pem"), entry("secrets/ca", "ca.key")).unwrap();
    common::encryption::MasterKeys::read(entry("secrets/key", "master.key").as_bytes()).unwrap();

    namespace.claims.push(json!({ "metadata": { "name": "metadata-supernode-0" }, "spec": { "volumeName": "v" } }));
    assert_eq!(namespace.init(&[]).ok().out, "all secrets exist\n");
    assert_eq!(namespace.objects, created);

    namespace.objects.remove("secrets/key");
    namespace.init(&[]).fails(2, "has no secret key");
    assert!(!namespace.objects.contains_key("secrets/key"));
}

#[test]
fn config_map_follows_the_ca_certificate_and_has_no_key() {
    let mut namespace = Namespace::default();
    namespace.init(&[]).ok();
    namespace.init(&["-n", "--ca-config-map=public"]).ok();
    assert!(!namespace.objects.contains_key("configmaps/public"));
    // First with an existing CA, then with a new one.
    for _ in 0..2 {
        namespace.init(&["--ca-config-map=public"]).ok();
        let ca = namespace.objects.remove("secrets/ca").unwrap();
        assert_eq!(namespace.objects["configmaps/public"]["data"], json!({ "ca.pem": ca["data"]["ca.pem"] }));
    }
}

#[test]
fn misspelled_setting_is_refused_before_any_change() {
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(config.path(), "log: {filtre: info}").unwrap();
    let mut namespace = Namespace::default();
    let refused = namespace.init(&["--config", config.path().to_str().unwrap()]);
    assert!(refused.err.contains("filtre") && namespace.objects.is_empty(), "{}", refused.err);
}
