//! The refusals of `dbfs k8s init`. `tests/real/k8s/` runs the command.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use dbfs_tests::fuzz::{self, Target};

use super::*;

const RELEASE: &str = "
secrets:
  - {name: ca, purpose: ca, keys: [ca.pem, ca.key]}
  - {name: admin, purpose: admin, keys: [password]}
  - {name: seed, purpose: key-seed, keys: [key-seed]}
  - {name: key, purpose: master-key, keys: [master.key]}
groups:
  - {name: alpha-node, replicas: 4, claims: {chunks: {size: 2048Gi}}}
";

fn release() -> Release {
    common::config::parse(RELEASE).unwrap()
}

/// The namespace after the installation of `release`.
fn installed(release: &Release) -> Namespace {
    let plan = Namespace::default().plan(release).unwrap();
    let secret = |secret: &&Secret| json!({ "metadata": { "name": secret.name }, "data": generate(secret).unwrap() });
    let claim =
        |at| json!({ "metadata": { "name": format!("chunks-alpha-node-{at}") }, "spec": { "volumeName": "v" } });
    let storage = json!({ "resources": { "requests": { "storage": "2Ti" } } });
    let templates = json!([{ "metadata": { "name": "chunks" }, "spec": storage }]);
    Namespace {
        name: "files".to_owned(),
        claims: (0..4).map(claim).collect(),
        sets: vec![json!({ "metadata": { "name": "alpha-node" }, "spec": { "volumeClaimTemplates": templates } })],
        secrets: plan.create.iter().map(secret).collect(),
        in_use: plan.in_use,
    }
}

#[track_caller]
fn assert_refused(namespace: &Namespace, release: &Release, expected: &str) {
    let failure = namespace.plan(release).unwrap_err();
    assert!(failure.message.contains(expected) || failure.hint.contains(expected), "{failure:?}");
}

#[test]
fn values_that_contradict_the_installation_are_refused() {
    let namespace = installed(&release());
    assert!(namespace.plan(&release()).unwrap().create.is_empty());
    for (old, new, expected) in [
        ("replicas: 4", "replicas: 3", "label pvc chunks-alpha-node-3 dbfs-retired=true"),
        ("alpha-node", "beta-node", "no pod for the data in chunks-alpha-node-0,"),
        ("groups:", "ignored:", "no pod for the data"),
        ("2048Gi", "3Ti", "delete statefulset alpha-node --cascade=orphan"),
        ("2048Gi", "2Ti, storageClass: fast", "cannot change"),
        ("- {name: key", "# ", "turn encryption off"),
        ("name: key", "name: other", "name the secret key in existingSecrets"),
        ("name: ca", "existing: true, name: mine", "files has no secret mine"),
        ("ca.pem", "tls.crt", "has no key tls.crt"),
    ] {
        assert_refused(&namespace, &common::config::parse(&RELEASE.replace(old, new)).unwrap(), expected);
    }
}

#[test]
fn lost_secret_is_replaced_only_if_no_claim_has_data() {
    let release = release();
    for at in 0..release.secrets.len() {
        let mut namespace = installed(&release);
        namespace.secrets.remove(at);
        assert_refused(&namespace, &release, "would not match the stored data");
        namespace.claims.iter_mut().for_each(|claim| claim["spec"] = json!({}));
        assert_eq!(namespace.plan(&release).unwrap().create[0].name, release.secrets[at].name);
    }
}

#[test]
fn encryption_can_be_turned_on_later_and_ends_with_the_data() {
    let mut plain = release();
    plain.secrets.pop();
    assert_eq!(installed(&plain).plan(&release()).unwrap().create[0].name, "key");
    let mut erased = installed(&release());
    erased.claims.clear();
    assert!(!erased.plan(&plain).unwrap().in_use.contains_key("master-key"));
}

#[test]
fn retired_claim_allows_shrinking_and_is_not_reused_silently() {
    let mut release = release();
    let mut namespace = installed(&release);
    namespace.claims[3]["metadata"]["labels"] = json!({ "dbfs-retired": "true" });
    assert_refused(&namespace, &release, "retired claims chunks-alpha-node-3");
    release.groups[0].replicas = 3;
    namespace.plan(&release).unwrap();
}

#[test]
fn fuzzed_certificates_are_copied_only_without_a_key() {
    let ca = generate(&release().secrets[0]).unwrap();
    let copy = |pem: &[u8]| certificate::extract(&json!({ "data": { "tls.crt": STANDARD.encode(pem) } }), "tls.crt");
    let bundle = format!("{}{}", ca["ca.pem"], ca["ca.key"]);
    assert_eq!(copy(ca["ca.pem"].as_bytes()).unwrap(), ca["ca.pem"]);
    assert!(copy(bundle.as_bytes()).unwrap_err().message.ends_with("contains a private key"));
    assert!(copy(b"\xff").unwrap_err().message.ends_with("contains no certificate"));
    fuzz::run(&[Target::parser("certificate", [ca["ca.pem"].clone()], move |bytes| {
        copy(bytes).inspect(|pem| assert!(!pem.contains("PRIVATE KEY"))).is_ok()
    })]);
}

#[test]
fn fuzzed_releases_are_planned_or_refused() {
    let namespace = installed(&release());
    fuzz::run(&[Target::parser("release", [RELEASE], move |bytes| {
        let release = common::config::parse::<Release>(&String::from_utf8_lossy(bytes));
        release.is_ok_and(|release| namespace.plan(&release).is_ok())
    })]);
}
