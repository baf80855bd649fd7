//! Checks that the certificates for browsers, S3 clients and Redis clients are valid for the announced addresses.
//!
//! DBFS processes verify each other by role, so they keep working after a move while these clients fail. The issuer is
//! not checked, because a proxy or a `certificate_file` may have any CA that the clients trust.

use std::path::Path;
use std::time::Duration;

use cli::certificates::{SOON, unverified_certificate};
use cli::context::Context;
use cli::output::human;
use client::names::{GatewayState, Report};
use common::address;
use common::time::WallTime;
use common::tls::{CertificateContent, expiry_of};
use futures::future::join_all;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;

use super::certificates::Renewal;
use super::finding::{Finding, State};

/// An address at which third-party clients expect TLS.
struct Endpoint {
    /// For example `S3`.
    service: &'static str,
    /// `host:port`.
    address: String,
    name: ServerName<'static>,
}

impl Endpoint {
    fn new(service: &'static str, address: &str) -> Option<Self> {
        let host = address::parse(address).ok()?.0.trim_matches(['[', ']']);
        Some(Self { service, address: address.to_owned(), name: ServerName::try_from(host.to_owned()).ok()? })
    }

    /// `None` for plain HTTP.
    fn of_url(service: &'static str, url: &str) -> Option<Self> {
        let authority = url.strip_prefix("https://")?;
        Self::new(service, authority).or_else(|| Self::new(service, &format!("{authority}:443")))
    }

    fn subject(&self) -> String {
        format!("the {} certificate at {}", self.service, self.address)
    }

    /// Reports a certificate that clients reject for its names. `identity` is its directory, for the fix.
    fn check_name(&self, certificate: &CertificateDer<'_>, renewal: Renewal, identity: &Path) -> Option<Finding> {
        verify_server_name(&ParsedCertificate::try_from(certificate).ok()?, &self.name).err()?;
        let host = self.name.to_str();
        let text = format!("{} is not valid for {host}, so clients reject it", self.subject());
        let fix = match CertificateContent::read(certificate) {
            None => format!("replace the `certificate_file`, or the proxy's certificate, with one for {host}"),
            Some(_) if renewal == Renewal::Automatic => renewal.fix().to_owned(),
            Some(content) => {
                // `--host` replaces the list. The names are not verified, and the user may paste the command.
                let is_plain = |name: &&String| ServerName::try_from(name.trim_start_matches("*.")).is_ok();
                let kept = content.hosts.iter().filter(is_plain).map(|name| format!(" --host '{name}'"));
                format!(
                    "run `dbfs cert renew --ca-dir CA_DIR --host {host}{} {}` on the machine with the CA, or correct \
                     the server's `public_url` or `advertise`",
                    kept.collect::<String>(),
                    identity.display()
                )
            }
        };
        Some(Finding::problem(text, fix))
    }

    fn check_expiry(&self, certificate: &CertificateDer<'_>, renewal: Renewal, now: WallTime) -> Option<Finding> {
        let until = expiry_of(certificate)?;
        let left = Duration::from_millis(until.as_millis().saturating_sub(now.as_millis()));
        let is_own = CertificateContent::read(certificate).is_some();
        let fix = if is_own { renewal.fix() } else { "renew the `certificate_file`, or the proxy's certificate" };
        if left.is_zero() {
            return Some(Finding::problem(format!("{} expired on {}", self.subject(), human::date(until)), fix));
        }
        let text = format!("{} expires in {}", self.subject(), human::span(left));
        // Other issuers often renew short-lived certificates automatically.
        (left < SOON).then(|| if is_own { Finding::problem(text, fix) } else { Finding::hint(text, fix) })
    }
}

/// Checks the certificates that the running gateways and nodes, or their proxies, present.
pub(super) async fn probe(context: &Context, report: &Report) -> Vec<Finding> {
    let mut endpoints = Vec::from_iter(report.redis_tls_addresses.iter().filter_map(|it| Endpoint::new("Redis", it)));
    for gateway in report.gateways.iter().filter(|gateway| gateway.state == GatewayState::Live) {
        endpoints.extend(Endpoint::of_url("console", &gateway.url));
        endpoints.extend(gateway.s3_url.as_ref().and_then(|url| Endpoint::of_url("S3", url)));
    }
    endpoints.sort_by(|a, b| a.address.cmp(&b.address));
    endpoints.dedup_by(|a, b| a.address == b.address);
    let renewal = Renewal::of_installation(report);
    let probes = endpoints.iter().map(|endpoint| async move {
        match unverified_certificate(context, &endpoint.address, endpoint.name.clone()).await {
            Ok(shown) => endpoint
                .check_name(&shown, renewal, Path::new("IDENTITY_DIR"))
                .or_else(|| endpoint.check_expiry(&shown, renewal, context.seams.clock.wall())),
            Err(reason) => Some(Finding::hint(
                format!("{} cannot be checked from here: {reason}", endpoint.subject()),
                "if clients on this machine should reach it, check the address and any firewalls",
            )),
        }
    });
    let mut findings = Vec::from_iter(join_all(probes).await.into_iter().flatten());
    if findings.is_empty() && !endpoints.is_empty() {
        findings.push(Finding::ok("the certificates for browsers, S3 and Redis clients match their addresses"));
    }
    findings
}

/// Reads the certificate that a server would present. Other checks report an unreadable file.
fn read_configured(identity: &Path, certificate_file: &Path) -> Option<CertificateDer<'static>> {
    let own = identity.join("node.pem");
    let file = if certificate_file.as_os_str().is_empty() { &own } else { certificate_file };
    CertificateDer::from_pem_slice(common::text::read(file).ok()?.as_bytes()).ok()
}

/// Compares a gateway's certificate with the URLs that it would announce on the machine with the name `machine`.
pub(super) fn check_gateway(config: &gateway::Config, machine: &str, renewal: Renewal) -> Vec<Finding> {
    let certificate = read_configured(&config.identity_dir, &config.tls.certificate_file);
    let check = |service, listen: &str, url: fn(&gateway::Config, &str, &str) -> String| {
        let port = address::parse(listen).ok()?.1.to_string();
        let endpoint = Endpoint::of_url(service, &url(config, machine, &port))?;
        let finding = endpoint.check_name(certificate.as_ref()?, renewal, &config.identity_dir)?;
        if endpoint.address.ends_with(&format!(":{port}")) && config.trusted_proxies.is_empty() {
            return Some(finding);
        }
        Some(Finding::hint(format!("{}, unless a proxy presents its own", finding.text), finding.fix))
    };
    let console = check("console", &config.listen, gateway::Config::url);
    console.into_iter().chain(check("S3", &config.s3.listen, gateway::Config::s3_url)).collect()
}

/// Compares a node's certificate with the address that it would announce to Redis clients.
pub(super) fn check_node(config: &chunkserver::Config, renewal: Renewal) -> Option<Finding> {
    let certificate = read_configured(&config.identity_dir, &config.kv.certificate_file)?;
    let control = config.announced(&config.listen.control, &config.listen.data).ok()?.control;
    let explicit =
        [&config.kv.advertise, &config.kv.listen].into_iter().find(|it| address::check_reachable(it).is_ok());
    let mut endpoint = Endpoint::new("Redis", explicit.unwrap_or(&control))?;
    // The port may be chosen at run time.
    endpoint.address = endpoint.name.to_str().into_owned();
    let finding = endpoint.check_name(&certificate, renewal, &config.identity_dir)?;
    // A certificate without any host was never meant for Redis clients.
    let has_no_host = CertificateContent::read(&certificate).is_some_and(|content| content.hosts.is_empty());
    Some(if has_no_host { Finding { state: State::Hint, ..finding } } else { finding })
}

#[cfg(test)]
mod tests {
    use common::tls::{Authority, Role};

    use super::*;

    fn issue(scratch: &Path, role: &Role, hosts: &[&str]) -> std::path::PathBuf {
        let hosts = Vec::from_iter(hosts.iter().map(|host| (*host).to_owned()));
        Authority::open_or_create(scratch).unwrap().issue(role, &hosts, &scratch.join("own")).unwrap();
        scratch.join("own")
    }

    #[test]
    fn gateway_at_an_address_that_its_certificate_lacks_is_reported() {
        let scratch = tempfile::tempdir().unwrap();
        let identity_dir = issue(scratch.path(), &Role::Gateway, &["127.0.0.1", "::1", "files.test"]);
        let mut config = gateway::Config { identity_dir, ..gateway::Config::default() };
        for (listen, public_url, state) in [
            ("127.0.0.1:7080", "", None),
            ("[::1]:7080", "", None),
            ("127.0.0.2:7080", "", Some(State::Problem)),
            ("0.0.0.0:7080", "", Some(State::Problem)),
            ("0.0.0.0:7080", "https://proxy.test", Some(State::Hint)),
            ("0.0.0.0:7080", "https://Files.test/", None),
        ] {
            config.listen = listen.into();
            config.public_url = public_url.into();
            assert_eq!(check_gateway(&config, "m1", Renewal::Manual).pop().map(|it| it.state), state, "{config:?}");
        }
        config.s3.listen = "127.0.0.2:7090".into();
        let fix = |config: &gateway::Config, renewal| check_gateway(config, "m1", renewal).remove(0).fix;
        assert!(fix(&config, Renewal::Manual).contains("--host 127.0.0.2 --host '127.0.0.1'"));
        assert!(fix(&config, Renewal::Automatic).contains("`dbfs server`"));

        let foreign = rcgen::generate_simple_self_signed(["files.test".to_owned()]).unwrap();
        config.tls.certificate_file = scratch.path().join("public.pem");
        std::fs::write(&config.tls.certificate_file, common::tls::to_pem(foreign.cert.der())).unwrap();
        assert!(fix(&config, Renewal::Automatic).ends_with("with one for 127.0.0.2"));
    }

    #[test]
    fn moved_node_is_a_problem_if_its_certificate_has_hosts() {
        let scratch = tempfile::tempdir().unwrap();
        for (hosts, state) in
            [(&["127.0.0.2"][..], None), (&["127.0.0.1"], Some(State::Problem)), (&[], Some(State::Hint))]
        {
            let identity_dir = issue(scratch.path(), &Role::Chunkserver("alpha".into()), hosts);
            let mut config = chunkserver::Config { identity_dir, ..chunkserver::Config::default() };
            config.listen.control = "127.0.0.2:7101".into();
            config.listen.data = "127.0.0.2:7102".into();
            assert_eq!(check_node(&config, Renewal::Manual).map(|finding| finding.state), state);
        }
    }

    #[test]
    fn certificate_of_another_ca_is_a_problem_only_once_it_has_expired() {
        let foreign = rcgen::generate_simple_self_signed(["files.test".to_owned()]).unwrap();
        let endpoint = Endpoint::of_url("S3", "https://files.test").unwrap();
        let state = |days_left: u64| {
            let now =
                WallTime::from_millis(expiry_of(foreign.cert.der()).unwrap().as_millis() - days_left * 86_400_000);
            endpoint.check_expiry(foreign.cert.der(), Renewal::Manual, now).map(|finding| finding.state)
        };
        assert_eq!([60, 5, 0].map(state), [None, Some(State::Hint), Some(State::Problem)]);
    }
}
