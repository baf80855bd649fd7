//! Certificates and keys as files and peers show them: what a certificate states, and whose it is.
//!
//! Only the subject counts as a role. Host names are among the alternative names, where the name of the role stands once
//! more for clients that verify names alone.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{DistinguishedName, DnType, DnValue};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use yasna::models::TaggedDerValue;
use yasna::tags::{TAG_IA5STRING, TAG_PRINTABLESTRING, TAG_SEQUENCE, TAG_UTF8STRING};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader, Tag};

use crate::disk::write_durably;
use crate::ids::Digest;
use crate::private::Exposed;
use crate::time::WallTime;

/// The domain of the names that state roles.
pub(super) const ROLES_DOMAIN: &str = "dbfs.internal";

/// The role of a process, as its certificate states it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    /// A supernode of the installation.
    Supernode,
    /// A chunkserver of the cluster with this name (lower-case letters, digits and hyphens).
    Chunkserver(String),
}

impl Role {
    /// The DNS name of the role: `supernode.dbfs.internal`, `alpha.chunkserver.dbfs.internal`.
    pub fn server_name(&self) -> String {
        match self {
            Role::Supernode => format!("supernode.{ROLES_DOMAIN}"),
            Role::Chunkserver(cluster) => format!("{cluster}.chunkserver.{ROLES_DOMAIN}"),
        }
    }

    /// The role with this DNS name.
    fn of_name(name: &str) -> Option<Self> {
        match name.strip_suffix(ROLES_DOMAIN)?.strip_suffix('.')?.split_once('.') {
            None => Some(Role::Supernode).filter(|role| role.server_name() == name),
            Some((cluster, "chunkserver")) if is_cluster_name(cluster) => Some(Role::Chunkserver(cluster.to_owned())),
            Some(_) => None,
        }
    }

    /// Whether `subject` (DER) is that of a certificate for this role: one common name. Authorities write it as a UTF-8 or as
    /// a printable string.
    fn is_subject(&self, subject: &[u8]) -> bool {
        // The object identifier 2.5.4.3.
        const COMMON_NAME: [u8; 5] = [0x06, 3, 0x55, 4, 3];
        let name = self.server_name();
        let Some(length) = u8::try_from(name.len()).ok().filter(|length| *length < 100) else {
            return false;
        };
        let head = [0x31, length + 9, 0x30, length + 7];
        let is_written = |string: u8| subject == [&head[..], &COMMON_NAME, &[string, length], name.as_bytes()].concat();
        is_written(TAG_UTF8STRING.tag_number as u8) || is_written(TAG_PRINTABLESTRING.tag_number as u8)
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
    #[error("no certificate is issued for the host '{0}': names of dbfs.internal and wildcards could pass for roles")]
    Reserved(String),
    /// The key of a certificate is missing.
    #[error("{key} holds no key for the certificate in {certificate}")]
    OtherKey { key: PathBuf, certificate: PathBuf },
    /// The subject of an authority cannot be written into other certificates.
    #[error(
        "the CA in {0} cannot issue certificates: its subject has several parts of one kind, or unusual characters"
    )]
    Subject(PathBuf),
    /// Certificate creation failed.
    #[error("cannot create a certificate")]
    Issue(#[from] rcgen::Error),
    /// Other users can read a private key.
    #[error(transparent)]
    Exposed(#[from] Exposed),
    /// rustls rejected the certificates or keys.
    #[error("the certificates and keys do not fit together")]
    Config(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// The BLAKE3 digest of the authority's certificate, formatted for people: 16 groups of 4 hex digits.
///
/// # Errors
/// `ca_pem` holds no certificate.
pub fn fingerprint(ca_pem: &str) -> Result<String, Error> {
    let all = certificates(Path::new("the CA certificate"), ca_pem)?;
    let digest = all.first().map(|certificate| blake3::hash(certificate)).unwrap_or_else(|| blake3::hash(b""));
    let hex = digest.to_hex().to_string();
    let groups: Vec<&str> = (0..hex.len()).step_by(4).filter_map(|at| hex.get(at..at + 4)).collect();
    Ok(groups.join(" "))
}

/// Whether the certificate that the peer presented states `role`.
pub fn peer_has_role(shown: Option<&[CertificateDer<'_>]>, role: &Role) -> bool {
    let certificate = shown.and_then(<[_]>::first).map(EndEntityCert::try_from);
    let Some(Ok(certificate)) = certificate else {
        return false;
    };
    role.is_subject(certificate.subject())
}

/// The BLAKE3 digest of the public key in `certificate`. A renewed certificate for the same key has the same digest.
pub fn key_of(certificate: &CertificateDer<'_>) -> Option<Digest> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    Some(digest_of_key(&certificate.subject_public_key_info()))
}

/// As [`key_of`], for the public key `info` (DER of SubjectPublicKeyInfo).
pub(super) fn digest_of_key(info: &[u8]) -> Digest {
    Digest::new(*blake3::hash(info).as_bytes())
}

/// The server name to verify when connecting to a process of `role`.
///
/// # Errors
/// The cluster's name is not valid in a certificate.
pub fn expected_name(role: &Role) -> Result<ServerName<'static>, Error> {
    ServerName::try_from(role.server_name()).map_err(|_| Error::Name(role.server_name()))
}

pub(super) fn certificates(path: &Path, pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    found.ok().filter(|all| !all.is_empty()).ok_or_else(|| Error::Pem { path: path.to_owned(), what: "certificate" })
}

pub(super) fn read_text(path: &Path) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(|source| Error::File { path: path.to_owned(), source })
}

pub(super) fn write_file(path: &Path, content: &[u8], mode: u32) -> Result<(), Error> {
    write_durably(path, content, mode).map_err(|source| Error::File { path: path.to_owned(), source })
}

/// What the certificate of a process states.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateContent {
    /// The role that it proves.
    pub role: Role,
    /// Host names and addresses that it is valid for besides.
    pub hosts: Vec<String>,
    /// When it becomes valid.
    pub valid_from: WallTime,
    /// When it expires.
    pub valid_until: WallTime,
}

impl CertificateContent {
    /// 2000-01-01 to 2099-12-31: wide enough that a wrong clock locks nobody out. Renewal, not expiry, retires an identity.
    pub(super) const ALWAYS: (WallTime, WallTime) =
        (WallTime::from_millis(946_684_800_000), WallTime::from_millis(4_102_358_400_000));

    /// A certificate that does not expire in practice.
    pub fn new(role: Role, hosts: &[String]) -> Self {
        let (valid_from, valid_until) = Self::ALWAYS;
        Self { role, hosts: hosts.to_vec(), valid_from, valid_until }
    }

    /// The same, valid for `lifetime` from `now` on.
    #[must_use]
    pub fn valid_for(self, lifetime: Duration, now: WallTime) -> Self {
        let lifetime = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
        let valid_until = now.as_millis().saturating_add(lifetime).min(Self::ALWAYS.1.as_millis());
        Self { valid_from: now, valid_until: WallTime::from_millis(valid_until), ..self }
    }

    /// The same, valid as long as before, from `now` on.
    #[must_use]
    pub fn renewed(self, now: WallTime) -> Self {
        if (self.valid_from, self.valid_until) == Self::ALWAYS {
            return self;
        }
        let lifetime = self.valid_until.as_millis().saturating_sub(self.valid_from.as_millis());
        self.valid_for(Duration::from_millis(lifetime), now)
    }

    /// Reads a certificate. Returns `None` if it is not one of a process of an installation.
    pub fn read(certificate: &CertificateDer<'_>) -> Option<Self> {
        let Fields { valid_from, valid_until, names } = read_fields(certificate).ok()?;
        let role = names.iter().find_map(|name| Role::of_name(name))?;
        if !peer_has_role(Some(std::slice::from_ref(certificate)), &role) {
            return None;
        }
        let own = role.server_name();
        Some(Self { role, hosts: names.into_iter().filter(|name| *name != own).collect(), valid_from, valid_until })
    }
}

/// When a certificate expires, whoever issued it. Returns `None` if it cannot be read.
pub fn expiry_of(certificate: &CertificateDer<'_>) -> Option<WallTime> {
    read_fields(certificate).ok().map(|fields| fields.valid_until)
}

/// What [`webpki`] verifies in a certificate and does not show.
struct Fields {
    valid_from: WallTime,
    valid_until: WallTime,
    /// DNS names and IP addresses.
    names: Vec<String>,
}

/// Reads the fields of RFC 5280, section 4.1.
fn read_fields(certificate: &[u8]) -> ASN1Result<Fields> {
    const ALTERNATIVE_NAMES: [u64; 4] = [2, 5, 29, 17];
    yasna::parse_der(certificate, |reader| {
        reader.read_sequence(|reader| {
            let fields = reader.next().read_sequence(|reader| {
                for _version_serial_algorithm_issuer in 0..4 {
                    reader.next().read_der()?;
                }
                let (valid_from, valid_until) =
                    reader.next().read_sequence(|reader| Ok((read_time(reader.next())?, read_time(reader.next())?)))?;
                for _subject_key in 0..2 {
                    reader.next().read_der()?;
                }
                let mut names = Vec::new();
                reader.next().read_tagged(Tag::context(3), |reader| {
                    reader.read_sequence_of(|reader| {
                        reader.read_sequence(|reader| {
                            let extension = reader.next().read_oid()?;
                            reader.read_default(false, |reader| reader.read_bool())?;
                            let value = reader.next().read_bytes()?;
                            if *extension.components() == ALTERNATIVE_NAMES {
                                names = yasna::parse_der(&value, read_names)?;
                            }
                            Ok(())
                        })
                    })
                })?;
                Ok(Fields { valid_from, valid_until, names })
            })?;
            for _algorithm_signature in 0..2 {
                reader.next().read_der()?;
            }
            Ok(fields)
        })
    })
}

fn read_names(reader: BERReader<'_, '_>) -> ASN1Result<Vec<String>> {
    let (dns_name, ip_address) = (Tag::context(2), Tag::context(7));
    let mut names = Vec::new();
    reader.read_sequence_of(|reader| {
        let name = reader.read_tagged_der()?;
        if name.tag() == dns_name {
            names.push(String::from_utf8_lossy(name.value()).into_owned());
        } else if name.tag() == ip_address {
            let four = <[u8; 4]>::try_from(name.value()).map(IpAddr::from);
            let address = four.or_else(|_| <[u8; 16]>::try_from(name.value()).map(IpAddr::from));
            names.extend(address.map(|address| address.to_string()));
        }
        Ok(())
    })?;
    Ok(names)
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<WallTime> {
    let seconds = match reader.lookahead_tag()? {
        yasna::tags::TAG_UTCTIME => reader.read_utctime()?.datetime().unix_timestamp(),
        _ => reader.read_generalized_time()?.datetime().unix_timestamp(),
    };
    Ok(WallTime::from_millis(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)))
}

/// The subject of `authority`, by which the certificates that it signs name it. Fails if it has a part that rcgen cannot write.
pub(super) fn subject_of(authority: &CertificateDer<'_>) -> ASN1Result<DistinguishedName> {
    let invalid = || ASN1Error::new(ASN1ErrorKind::Invalid);
    let parsed = EndEntityCert::try_from(authority).map_err(|_| invalid())?;
    let whole = TaggedDerValue::from_tag_and_bytes(TAG_SEQUENCE, parsed.subject().to_vec());
    let whole = yasna::construct_der(|writer| writer.write_tagged_der(&whole));
    let mut name = DistinguishedName::new();
    yasna::parse_der(&whole, |reader| {
        reader.read_sequence_of(|reader| {
            reader.read_set_of(|reader| {
                reader.read_sequence(|reader| {
                    let kind = DnType::CustomDnType(reader.next().read_oid()?.components().clone());
                    let value = reader.next().read_tagged_der()?;
                    let text = String::from_utf8(value.value().to_vec()).map_err(|_| invalid())?;
                    let value = match value.tag() {
                        TAG_UTF8STRING => DnValue::Utf8String(text),
                        TAG_PRINTABLESTRING => DnValue::PrintableString(text.try_into().map_err(|_| invalid())?),
                        TAG_IA5STRING => DnValue::Ia5String(text.try_into().map_err(|_| invalid())?),
                        _ => return Err(invalid()),
                    };
                    name.push(kind, value);
                    Ok(())
                })
            })
        })
    })?;
    Ok(name)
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
