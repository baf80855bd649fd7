//! Reads certificates: the role, host names, validity and issuer.
//!
//! Only the subject determines the role. The subject alternative names (SANs) hold the host names. They also repeat the
//! role's name, for clients that verify only SANs.
//!
//! The subject is a single common name, encoded as a UTF8String or PrintableString. A key is identified by the BLAKE3
//! digest of its DER-encoded SubjectPublicKeyInfo.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{DistinguishedName, DnType, DnValue};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{ASN1Time, AttributeTypeAndValue, GeneralName, ParsedExtension, X509Certificate};

use crate::disk::write_durably;
use crate::ids::Digest;
use crate::private::Exposed;
use crate::time::WallTime;

/// The DNS domain of role names.
pub(super) const ROLES_DOMAIN: &str = "dbfs.internal";

/// The role of a process, as its certificate states it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    /// A supernode of the installation.
    Supernode,
    /// A chunkserver of the cluster with this name (lower-case letters, digits and hyphens).
    Chunkserver(String),
    /// A gateway. It acts with the credentials of its users, and is not a member of any group.
    Gateway,
}

impl Role {
    /// The DNS name of the role: `supernode.dbfs.internal`, `alpha.chunkserver.dbfs.internal`.
    pub fn server_name(&self) -> String {
        match self {
            Role::Supernode => format!("supernode.{ROLES_DOMAIN}"),
            Role::Chunkserver(cluster) => format!("{cluster}.chunkserver.{ROLES_DOMAIN}"),
            Role::Gateway => format!("gateway.{ROLES_DOMAIN}"),
        }
    }

    /// The role with this DNS name.
    pub(super) fn from_server_name(name: &str) -> Option<Self> {
        match name.strip_suffix(ROLES_DOMAIN)?.strip_suffix('.')?.split_once('.') {
            None => [Role::Supernode, Role::Gateway].into_iter().find(|role| role.server_name() == name),
            Some((cluster, "chunkserver")) if is_cluster_name(cluster) => Some(Role::Chunkserver(cluster.to_owned())),
            Some(_) => None,
        }
    }

    /// Whether the subject of `certificate` is this role: exactly one common name, as a UTF-8 or printable string.
    fn is_subject_of(&self, certificate: &X509Certificate<'_>) -> bool {
        let subject = certificate.subject();
        let is_role = |name: &AttributeTypeAndValue<'_>| {
            matches!(name.attr_value().tag(), Tag::Utf8String | Tag::PrintableString)
                && name.as_slice() == self.server_name().as_bytes()
        };
        subject.iter_attributes().count() == 1 && subject.iter_common_name().any(is_role)
    }
}

/// Whether `name` can be the name of a cluster: 1 to 63 lower-case letters, digits and hyphens.
pub fn is_cluster_name(name: &str) -> bool {
    (1..=63).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-')
}

/// TLS material could not be created, read or used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say what the fields are")]
pub enum Error {
    /// A file could not be read or written.
    #[error("cannot access {path}")]
    File { path: PathBuf, source: std::io::Error },
    /// A file holds no usable certificate or key.
    #[error("{path} holds no usable {what}")]
    Pem { path: PathBuf, what: &'static str },
    /// A host or cluster name that a certificate cannot contain.
    #[error("'{0}' cannot be a host or cluster name: use letters, digits and hyphens, and dots for hosts")]
    Name(String),
    /// A host name that could be taken for a role.
    #[error("no certificate is issued for the host '{0}': wildcards and names under dbfs.internal are reserved")]
    Reserved(String),
    /// The key of a certificate is missing.
    #[error("{key} holds no key for the certificate in {certificate}")]
    OtherKey { key: PathBuf, certificate: PathBuf },
    /// A CA cannot issue certificates, because its subject cannot be encoded as their issuer name.
    #[error("the CA in {0} cannot issue certificates: its subject repeats an attribute or has unsupported characters")]
    Subject(PathBuf),
    /// Certificate creation failed.
    #[error("cannot create a certificate")]
    Issue(#[from] rcgen::Error),
    /// Other users can read a private key.
    #[error(transparent)]
    Exposed(#[from] Exposed),
    /// rustls rejected the certificates or keys.
    #[error("the certificates and keys do not match")]
    Config(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// The BLAKE3 digest of the authority's certificate, formatted for people: 16 groups of 4 hex digits.
///
/// # Errors
/// `ca_pem` holds no certificate.
pub fn fingerprint(ca_pem: &str) -> Result<String, Error> {
    let hex = digest_of_ca(ca_pem)?.to_hex().to_string();
    let groups: Vec<&str> = (0..hex.len()).step_by(4).filter_map(|at| hex.get(at..at + 4)).collect();
    Ok(groups.join(" "))
}

/// The first half of the [`fingerprint`], by which a join token identifies its installation.
///
/// # Errors
/// `ca_pem` holds no certificate.
pub fn ca_pin(ca_pem: &str) -> Result<[u8; 16], Error> {
    Ok(*digest_of_ca(ca_pem)?.as_bytes().first_chunk().expect("a digest has 32 bytes"))
}

/// The certificates in `ca_pem` as PEM, without any other text, such as a key.
///
/// # Errors
/// `ca_pem` holds no certificate.
pub fn extract_certificates(ca_pem: &str) -> Result<String, Error> {
    Ok(parse_certificates(Path::new("the CA certificate"), ca_pem)?.iter().map(to_pem).collect())
}

fn digest_of_ca(ca_pem: &str) -> Result<blake3::Hash, Error> {
    let all = parse_certificates(Path::new("the CA certificate"), ca_pem)?;
    Ok(all.first().map(|certificate| blake3::hash(certificate)).unwrap_or_else(|| blake3::hash(b"")))
}

/// Whether the certificate that the peer presented states `role`.
pub fn peer_has_role(shown: Option<&[CertificateDer<'_>]>, role: &Role) -> bool {
    shown.and_then(<[_]>::first).and_then(parse).is_some_and(|certificate| role.is_subject_of(&certificate))
}

/// The BLAKE3 digest of the public key in `certificate`. A renewed certificate for the same key has the same digest.
pub fn key_of(certificate: &CertificateDer<'_>) -> Option<Digest> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    Some(digest_of_key(&certificate.subject_public_key_info()))
}

/// Like [`key_of`], but for the public key `info` (DER of SubjectPublicKeyInfo).
pub fn digest_of_key(info: &[u8]) -> Digest {
    Digest::new(*blake3::hash(info).as_bytes())
}

/// The server name to verify when connecting to a process of `role`.
///
/// # Errors
/// The cluster's name is not valid in a certificate.
pub fn expected_name(role: &Role) -> Result<ServerName<'static>, Error> {
    ServerName::try_from(role.server_name()).map_err(|_| Error::Name(role.server_name()))
}

pub(super) fn parse_certificates(path: &Path, pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let pem = crate::text::normalize(pem);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    found.ok().filter(|all| !all.is_empty()).ok_or_else(|| Error::Pem { path: path.to_owned(), what: "certificate" })
}

/// Reads a PEM file. The text ends with a newline, so that texts can be concatenated.
pub(super) fn read_text(path: &Path) -> Result<String, Error> {
    let mut text = crate::text::read(path).map_err(|source| Error::File { path: path.to_owned(), source })?;
    if !text.ends_with('\n') {
        text.push('\n');
    }
    Ok(text)
}

pub(super) fn write_file(path: &Path, content: &[u8], mode: u32) -> Result<(), Error> {
    write_durably(path, content, mode).map_err(|source| Error::File { path: path.to_owned(), source })
}

/// The role, host names and validity period in the certificate of a process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateContent {
    /// The role that it proves.
    pub role: Role,
    /// The host names and addresses for which it is also valid.
    pub hosts: Vec<String>,
    /// When it becomes valid.
    pub valid_from: WallTime,
    /// When it expires.
    pub valid_until: WallTime,
}

impl CertificateContent {
    /// The default validity, 2000-01-01 to 2099-12-31, is wide enough that a wrong clock locks nobody out. Such a
    /// certificate stays in use until a renewal replaces it.
    pub(super) const ALWAYS: (WallTime, WallTime) =
        (WallTime::from_millis(946_684_800_000), WallTime::from_millis(4_102_358_400_000));

    /// A certificate that does not expire in practice.
    pub fn new(role: Role, hosts: &[String]) -> Self {
        let (valid_from, valid_until) = Self::ALWAYS;
        Self { role, hosts: hosts.to_vec(), valid_from, valid_until }
    }

    /// Returns a copy that is valid for `lifetime`, starting at `now`.
    #[must_use]
    pub fn valid_for(self, lifetime: Duration, now: WallTime) -> Self {
        let lifetime = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
        let valid_until = now.as_millis().saturating_add(lifetime).min(Self::ALWAYS.1.as_millis());
        Self { valid_from: now, valid_until: WallTime::from_millis(valid_until), ..self }
    }

    /// Returns a copy with the same lifetime, starting at `now`. A certificate that never expires is unchanged.
    #[must_use]
    pub fn renewed(self, now: WallTime) -> Self {
        if (self.valid_from, self.valid_until) == Self::ALWAYS {
            return self;
        }
        let lifetime = self.valid_until.as_millis().saturating_sub(self.valid_from.as_millis());
        self.valid_for(Duration::from_millis(lifetime), now)
    }

    /// Reads a certificate. Returns `None` if it is not the certificate of a DBFS process.
    pub fn read(certificate: &CertificateDer<'_>) -> Option<Self> {
        let certificate = parse(certificate)?;
        let names = alternative_names(&certificate)?;
        let role = names
            .iter()
            .find_map(|name| Role::from_server_name(name))
            .filter(|role| role.is_subject_of(&certificate))?;
        let validity = certificate.validity();
        let (valid_from, valid_until) = (wall_time(validity.not_before), wall_time(validity.not_after));
        let own = role.server_name();
        Some(Self { role, hosts: names.into_iter().filter(|name| *name != own).collect(), valid_from, valid_until })
    }
}

/// The expiry time of a certificate from any issuer. Returns `None` if it cannot be read.
pub fn expiry_of(certificate: &CertificateDer<'_>) -> Option<WallTime> {
    parse(certificate).map(|certificate| wall_time(certificate.validity().not_after))
}

/// The start and the end of the validity of each certificate in the PEM file at `path`, in the file's order.
///
/// # Errors
/// The file is unreadable, has no certificate, or has a malformed one.
pub fn validity_in(path: &Path) -> Result<Vec<(WallTime, WallTime)>, Error> {
    let period = |certificate: &CertificateDer<'_>| {
        parse(certificate).map(|it| (wall_time(it.validity().not_before), wall_time(it.validity().not_after)))
    };
    let periods: Option<Vec<_>> = parse_certificates(path, &read_text(path)?)?.iter().map(period).collect();
    periods.ok_or_else(|| Error::Pem { path: path.to_owned(), what: "certificate" })
}

/// Parses a certificate without verifying it. Returns `None` if it is malformed or followed by other bytes.
pub(super) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let (rest, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    rest.is_empty().then_some(parsed)
}

/// The DNS names and IP addresses among the subject alternative names.
fn alternative_names(certificate: &X509Certificate<'_>) -> Option<Vec<String>> {
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(|address| address.to_string())
        }
        _ => None,
    };
    let extension = certificate.subject_alternative_name().ok()??;
    Some(extension.value.general_names.iter().filter_map(text).collect())
}

fn wall_time(time: ASN1Time) -> WallTime {
    WallTime::from_millis(u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1000))
}

/// Returns the subject of `authority`. Certificates that the authority signs carry this subject as their issuer name.
/// Returns `None` if the subject has an attribute that rcgen cannot write.
pub(super) fn subject_of(authority: &CertificateDer<'_>) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for attribute in parse(authority)?.subject().iter_attributes() {
        let text = String::from_utf8(attribute.as_slice().to_vec()).ok()?;
        let value = match attribute.attr_value().tag() {
            Tag::Utf8String => DnValue::Utf8String(text),
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => return None,
        };
        name.push(DnType::CustomDnType(attribute.attr_type().iter()?.collect()), value);
    }
    Some(name)
}

/// The subject key identifier of `authority`, if it has one.
pub(super) fn key_identifier_of(authority: &CertificateDer<'_>) -> Option<Vec<u8>> {
    parse(authority)?.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier.0.to_vec()),
        _ => None,
    })
}

/// Whether the key of `authority` signed `certificate`, which may have expired.
pub(super) fn is_issued_by(certificate: &CertificateDer<'_>, authority: &CertificateDer<'_>) -> bool {
    let (Ok(own), Ok(anchor)) = (EndEntityCert::try_from(certificate), anchor_from_trusted_cert(authority)) else {
        return false;
    };
    let last = expiry_of(certificate).map_or(0, |expiry| expiry.as_millis() / 1000);
    let last = UnixTime::since_unix_epoch(Duration::from_secs(last));
    let algorithms = webpki::ALL_VERIFICATION_ALGS;
    own.verify_for_usage(algorithms, &[anchor], &[], last, KeyUsage::server_auth(), None, None).is_ok()
}

/// The PEM text of a certificate.
pub fn to_pem(certificate: &CertificateDer<'_>) -> String {
    let mut out = String::from("-----BEGIN CERTIFICATE-----\n");
    for line in STANDARD.encode(certificate).as_bytes().chunks(64) {
        out.push_str(&String::from_utf8_lossy(line));
        out.push('\n');
    }
    out.push_str("-----END CERTIFICATE-----\n");
    out
}
