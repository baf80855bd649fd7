//! Certificates are renewed and the CA is replaced under client load, and no command fails. The first CA is built as
//! cert-manager would build it, not by `dbfs cert`.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use common::time::Clock;
use dbfs_tests::{Installation, Shape, dbfs_binary, until};
use rcgen::string::PrintableString;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

use crate::restart::{run_load, under_load};

/// The certificate expiry metric, documented in `docs/reference/metrics.md`.
const EXPIRY: &str = "dbfs_certificate_expiry_timestamp_seconds";

#[test]
#[ignore = "soak"]
fn ca_is_rotated_under_load() {
    let mut installation = Installation::nothing_yet(&[]);
    let data = installation.data();
    let ca = data.join("ca").display().to_string();
    let foreign = ForeignCa::new();
    std::fs::create_dir_all(&ca).unwrap();
    foreign.write(ca.as_ref());
    // Simulate a partly created installation, so that `dbfs up` keeps the CA.
    std::fs::write(data.join("dbfs-local.lock"), "").unwrap();
    installation.launch(&mut installation.up(&dbfs_binary(), Shape::ONE_CLUSTER));
    a_node_gets_a_foreign_certificate(&mut installation, &foreign);
    let caller = installation.caller();
    let scratch = installation.scratch().to_owned();
    let load = |is_over: &AtomicBool| run_load(&caller, &scratch, is_over);
    let rounds = under_load(load, || {
        let data = data.to_str().unwrap();
        let rotate = |step: &str| installation.run(["cert", "rotate", step, "--ca-dir", &ca, data]);
        let missing = |step: &str, earlier: &str| {
            rotate(step).fails(6, &format!("rotate {earlier}"));
        };
        missing("renew", "start");
        rotate("start").ok();
        missing("finish", "renew");
        for step in ["start", "renew", "renew"] {
            rotate(step).ok();
        }
        for _ in 0..2 {
            rotate("finish").ok();
        }
        // After a restart, each process must connect to all others with only the new CA.
        for name in ["supernode-1", "alpha-1", "alpha-2"] {
            installation.restart(name, &[]);
            installation.wait_until_healthy();
        }
    });
    assert!(rounds > 0);
    certificates_are_renewed(&installation, &ca);
}

/// The node starts with a new key while the supernodes know only the old one. This happens on Kubernetes after an
/// outage.
#[test]
#[ignore = "soak"]
fn node_with_a_new_key_is_accepted_by_supernodes_that_start_late() {
    let mut installation = Installation::start(Shape::SMALLEST);
    installation.kill_all();
    let path = |name: &str| installation.data().join(name).display().to_string();
    let (ca, identity) = (path("ca"), path("alpha-1/identity"));
    std::fs::remove_dir_all(&identity).unwrap();
    installation.run(["cert", "issue", "--ca-dir", &ca, "--chunkserver", "alpha", &identity]).ok();
    installation.restart("alpha-1", &[]);
    let clock = Clock::real();
    let begun = clock.now();
    until("20 s without a supernode", || clock.now().since(begun) > Duration::from_secs(20));
    installation.restart("supernode-1", &[]);
    installation.generate(100_000, 1);
    until("the cluster to accept a file", || installation.try_run(["upload", &installation.source(), "/admin/late"]));
}

/// A CA with the names and the usages that cert-manager gives it.
struct ForeignCa {
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

/// Encodes names as `PrintableString`, as Go does where it can. `dbfs cert` encodes them as UTF-8.
fn certificate_params(parts: &[(DnType, &str)], alternatives: Vec<String>) -> CertificateParams {
    let mut params = CertificateParams::new(alternatives).unwrap();
    params.distinguished_name = rcgen::DistinguishedName::new();
    for (kind, text) in parts {
        let text = PrintableString::try_from(*text).unwrap();
        params.distinguished_name.push(kind.clone(), DnValue::PrintableString(text));
    }
    params.use_authority_key_identifier_extension = true;
    params
}

impl ForeignCa {
    fn new() -> Self {
        let parts = [(DnType::OrganizationName, "Example"), (DnType::CommonName, "Example installation CA")];
        let mut params = certificate_params(&parts, Vec::new());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages =
            vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment, KeyUsagePurpose::KeyCertSign];
        let key = KeyPair::generate().unwrap();
        Self { certificate: params.self_signed(&key).unwrap(), issuer: Issuer::new(params, key) }
    }

    /// Writes the CA's certificate and key to `directory`, in the layout that `dbfs cert` expects.
    fn write(&self, directory: &Path) {
        std::fs::write(directory.join("ca.pem"), self.certificate.pem()).unwrap();
        write_key(&directory.join("ca.key"), self.issuer.key());
    }

    /// Writes an identity for `role` in the layout of a cert-manager secret, whose `tls.crt` does not include the CA.
    fn issue(&self, role: &str, directory: &Path) {
        let mut params =
            certificate_params(&[(DnType::CommonName, role)], vec![role.to_owned(), "127.0.0.1".to_owned()]);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        write_key(&directory.join("node.key"), &key);
        std::fs::write(directory.join("node.pem"), certificate.pem()).unwrap();
        std::fs::write(directory.join("ca.pem"), self.certificate.pem()).unwrap();
    }
}

fn write_key(path: &Path, key: &KeyPair) {
    std::fs::write(path, key.serialize_pem()).unwrap();
    std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
}

/// The running node loads the certificate and its new key, and still works after a restart.
fn a_node_gets_a_foreign_certificate(installation: &mut Installation, foreign: &ForeignCa) {
    let identity = installation.process("alpha-2").config.with_file_name("identity");
    foreign.issue("alpha.chunkserver.dbfs.internal", &identity);
    until("the identity reload", || installation.log_of("alpha-2").contains("identity reloaded"));
    installation.restart("alpha-2", &[]);
    installation.wait_until_healthy();
}

fn certificates_are_renewed(installation: &Installation, ca: &str) {
    let data = installation.data();
    let renew = |more: &[&str]| {
        let all = ["cert", "renew", "--json", "--ca-dir", ca, "--all", data.to_str().unwrap()];
        let identities = installation.run(all.iter().chain(more)).ok().json()["identities"].clone();
        identities.as_array().unwrap().iter().filter(|identity| identity["renewed"] == true).count()
    };
    // A process that has just restarted does not report the metric yet.
    let expiry = |name: &str| Some(installation.metric(name, EXPIRY)).filter(|seconds| *seconds > 0.0);
    let before = until("the expiry time of the old certificate", || expiry("alpha-1"));
    assert_eq!(renew(&["--before", "30d"]), 0);
    assert_eq!(renew(&["--valid-for", "10d"]), installation.processes.len());
    until("the new certificates to be used", || {
        let is_new = |name: &str| expiry(name).is_some_and(|seconds| seconds < before);
        installation.processes.iter().all(|process| is_new(&process.name))
    });
    for command in ["status", "doctor"] {
        let shown = installation.run([command]);
        assert!(shown.out.contains("the certificate of alpha-1 expires in 9d"), "{command}: {shown:?}");
    }
    assert_eq!(renew(&["--before", "30d"]), installation.processes.len());
}

#[test]
fn doctor_reports_certificates_for_another_address_until_they_are_renewed() {
    let mut installation = Installation::start_with_gateways(Shape::SMALLEST, 1, &[]);
    let data = installation.data().display().to_string();
    let renew = |installation: &Installation, host: &str| {
        for name in ["gateway-1", "alpha-1"] {
            let identity = format!("{data}/{name}/identity");
            installation.run(["cert", "renew", "--ca-dir", &format!("{data}/ca"), "--host", host, &identity]).ok();
        }
    };
    renew(&installation, "127.0.0.2");
    installation.restart("gateway-1", &[("DBFS__GATEWAY__TLS__ENABLED", "true")]);
    installation.restart("alpha-1", &[("DBFS__CHUNKSERVER__KV__TLS", "true")]);
    until("a store", || installation.run(["kv", "create", "cache", "--replicas", "1"]).code == 0);
    until("a finding each for the console, S3 and Redis", || {
        installation.run(["doctor"]).out.matches("cert renew --ca-dir CA_DIR --host 127.0.0.1").count() == 3
    });
    renew(&installation, "127.0.0.1");
    until("the new certificates", || installation.run(["doctor"]).out.contains("match their addresses"));
}
