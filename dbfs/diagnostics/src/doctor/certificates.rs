//! Checks the certificates that a server's configuration names, and their validity periods.

use std::path::Path;
use std::time::Duration;

use cli::certificates::SOON;
use cli::output::human;
use client::names::Report;
use common::error::chain;
use common::time::WallTime;
use common::tls::{Identity, validity_in};
use server::certificate::PublicCertificate;

use super::finding::{Finding, State};

const ROTATE: &str = "replace the CA with `dbfs cert rotate`, or with your own issuer";
const REPLACE: &str = "replace the file; the server reloads it within seconds";

/// How the certificate of a server is renewed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Renewal {
    /// By `dbfs server`.
    Automatic,
    /// By the holder of an offline CA.
    Manual,
}

impl Renewal {
    pub(super) fn of_installation(report: &Report) -> Self {
        if report.machines.is_empty() { Self::Manual } else { Self::Automatic }
    }

    /// `dbfs server` keeps the configuration files of its processes below its data directory.
    pub(super) fn of_config(file: &Path) -> Self {
        let file = file.canonicalize().unwrap_or_default();
        if file.ancestors().any(|above| above.join("server.json").is_file()) { Self::Automatic } else { Self::Manual }
    }

    pub(super) const fn fix(self) -> &'static str {
        match self {
            Self::Automatic => {
                "`dbfs server` renews it within seconds while it reaches the supernodes; if it does not, read its \
                 output on that machine, and check its `--address`"
            }
            Self::Manual => {
                "run `dbfs cert renew` on the machine with the CA, or get a new certificate from your own issuer"
            }
        }
    }
}

/// Checks the key, the certificate chain and the CAs of an identity.
pub(super) fn check_identity(directory: &Path, renewal: Renewal, now: WallTime) -> Vec<Finding> {
    if let Err(error) = Identity::load(directory) {
        let fix = if renewal == Renewal::Manual { "`dbfs cert issue` writes a new identity" } else { renewal.fix() };
        return vec![Finding::problem(chain(&error), fix)];
    }
    let mut findings = check_file(&directory.join("node.pem"), now, renewal.fix(), ROTATE);
    findings.extend(check_file(&directory.join("ca.pem"), now, ROTATE, ROTATE));
    if findings.iter().any(|finding| finding.state == State::Problem) {
        findings.retain(|finding| finding.state == State::Problem);
    } else {
        let text = format!("the identity in {} is complete, and only its owner can read it", directory.display());
        findings.push(Finding::ok(text));
    }
    findings
}

/// Checks the certificate for browsers or Redis clients that the configuration's `section` names, if it names one.
pub(super) fn check_public(section: &str, chain_file: &Path, key_file: &Path, now: WallTime) -> Vec<Finding> {
    if key_file.as_os_str().is_empty() {
        return Vec::new();
    }
    match PublicCertificate::load(Path::new(""), chain_file, key_file) {
        Ok(_) => check_file(chain_file, now, REPLACE, REPLACE),
        Err(reason) => {
            vec![Finding::problem(reason, format!("correct {section}, or make the server's user the file's owner"))]
        }
    }
}

/// Checks every certificate in `file`. `fix` applies to the first one, and `issuer_fix` to the others.
fn check_file(file: &Path, now: WallTime, fix: &str, issuer_fix: &str) -> Vec<Finding> {
    let periods = match validity_in(file) {
        Ok(periods) => periods,
        Err(error) => return vec![Finding::problem(chain(&error), fix)],
    };
    let judge = |(at, (from, until)): (usize, &(WallTime, WallTime))| {
        let name = if at == 0 { "the certificate".to_owned() } else { format!("CA certificate {}", at + 1) };
        let (name, fix) = (format!("{name} in {}", file.display()), if at == 0 { fix } else { issuer_fix });
        let left = Duration::from_millis(until.as_millis().saturating_sub(now.as_millis()));
        if left.is_zero() {
            Some(Finding::problem(format!("{name} expired on {}", human::date(*until)), fix))
        } else if from.as_millis() > now.as_millis() {
            let text = format!("{name} is not valid until {}", human::date(*from));
            Some(Finding::problem(text, "check the clocks of this machine and of the machine with the CA"))
        } else {
            (left < SOON).then(|| Finding::problem(format!("{name} expires in {}", human::span(left)), fix))
        }
    };
    let problems = Vec::from_iter(periods.iter().enumerate().filter_map(judge));
    match periods.iter().map(|(_, until)| *until).min() {
        Some(until) if problems.is_empty() => {
            vec![Finding::ok(format!("{} is valid until {}", file.display(), human::date(until)))]
        }
        _ => problems,
    }
}

#[cfg(test)]
mod tests {
    use common::tls::{Authority, CertificateContent, Role};

    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    const fn day(number: u64) -> WallTime {
        WallTime::from_millis((20_000 + number) * 86_400_000)
    }

    fn problems(findings: Vec<Finding>) -> String {
        Vec::from_iter(findings.into_iter().filter(|it| it.state == State::Problem).map(|it| it.text)).join("\n")
    }

    #[test]
    fn every_certificate_outside_its_validity_or_near_its_end_is_a_problem() {
        let scratch = tempfile::tempdir().unwrap();
        let (authority, own) = (Authority::open_or_create(scratch.path()).unwrap(), scratch.path().join("own"));
        let content = CertificateContent::new(Role::Gateway, &[]).valid_for(DAY * 100, day(10));
        authority.issue_with(&content, true, &own).unwrap();
        let public = |now| check_public("gateway.tls", &own.join("node.pem"), &own.join("node.key"), now);
        for (now, expected) in [(1, "is not valid until"), (20, ""), (100, "expires in"), (111, "expired on")] {
            for text in [check_identity(&own, Renewal::Manual, day(now)), public(day(now))].map(problems) {
                assert!(text.contains(expected) && text.is_empty() == expected.is_empty(), "day {now}: {text}");
            }
        }
        let late = problems(check_identity(&own, Renewal::Manual, day(100_000)));
        assert!(late.contains("ca.pem expired on") && late.contains("CA certificate 2 in"), "{late}");
        let other_key = scratch.path().join("ca.key");
        assert!(
            problems(check_public("gateway.tls", &own.join("node.pem"), &other_key, day(20))).contains("not the key")
        );
    }
}
