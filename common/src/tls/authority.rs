//! The installation's certificate authority (CA). It issues the identities of processes. During a rotation, both the
//! old and the new CA are trusted.
//!
//! The CA's directory has two files. `ca.pem` holds the certificates that every process and client trusts. The first
//! certificate belongs to the signing key, which is in `ca.key`. During a rotation, `ca.key` holds both keys, with the
//! newer key last. Each step of a rotation replaces files atomically, so the files always show how far the rotation has
//! progressed:
//!
//! | step | `ca.pem` | `ca.key` |
//! |---|---|---|
//! | | old | old |
//! | [`Authority::add_successor`] | old, new | old, new |
//! | [`Authority::switch_to_successor`] | new, new signed by old, old | old, new |
//! | [`Authority::drop_predecessor`] | new, new signed by old | old, new |
//! | [`Authority::drop_old_keys`] | new, new signed by old | new |
//!
//! A process also presents the new CA's certificate cross-signed by the old CA. Clients that trust only the old CA
//! therefore trust the new servers.
//!
//! Invariant: `node.key` always holds the key of the certificate in `node.pem`, even after an interrupted update.
//! During a key replacement, `node.key` holds both keys.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod,
    KeyPair, KeyUsagePurpose, PublicKeyData, SerialNumber,
};
use rustls::pki_types::{CertificateDer, ServerName};

use super::certificate::{
    CertificateContent, Error, ROLES_DOMAIN, Role, is_cluster_name, is_issued_by, key_identifier_of, key_of,
    parse_certificates, read_text, subject_of, to_pem, write_file,
};
use super::keys::{
    PublicKey, create_private, install_certificate, key_pair_digest, parse_keys, prepare_key, read_keys, write_keys,
};
use super::trust::own_authorities;
use crate::private::check_private;
use crate::random::Random;
use crate::time::WallTime;

const AUTHORITY_NAME: &str = "DBFS installation CA";

/// The installation's certificate authority. Its own certificate has no role.
#[derive(Debug)]
pub struct Authority {
    directory: PathBuf,
    /// The installation's own CA certificates in `ca.pem`. Excludes any external CA that issued them.
    trusted: Vec<CertificateDer<'static>>,
    certificate_pem: String,
    /// The keys in `ca.key`.
    keys: Vec<KeyPair>,
}

/// The progress of a CA rotation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Replacement {
    /// There is a single authority.
    None,
    /// There is a successor, which signs nothing yet.
    Prepared,
    /// The successor signs.
    Switched,
}

impl Authority {
    /// Reads `ca.pem` and `ca.key` in `directory`, or creates them where neither exists.
    ///
    /// # Errors
    /// The files cannot be read or written, or hold no certificate or key.
    pub fn open_or_create(directory: &Path) -> Result<Self, Error> {
        let (certificate_path, key_path) = (directory.join("ca.pem"), directory.join("ca.key"));
        if !certificate_path.exists() {
            if !key_path.exists() {
                write_keys(&key_path, &[KeyPair::generate()?])?;
            }
            // If the key exists without a certificate, an earlier run was interrupted between the two writes.
            let keys = read_keys(&key_path)?;
            let key = keys.first().ok_or_else(|| Error::Pem { path: key_path, what: "private key" })?;
            write_file(&certificate_path, to_pem(&self_sign(key)?).as_bytes(), 0o644)?;
        }
        Self::open(directory)
    }

    /// Reads `ca.pem` and `ca.key` in `directory`.
    ///
    /// # Errors
    /// The files cannot be read, or hold no certificate with a matching key.
    pub fn open(directory: &Path) -> Result<Self, Error> {
        let (certificate_path, key_path) = (directory.join("ca.pem"), directory.join("ca.key"));
        check_private(&key_path)?;
        Self::parse(directory, read_text(&certificate_path)?, &read_text(&key_path)?)
    }

    /// Parses the contents of `ca.pem` and `ca.key`. The result has no files, so [save](Authority::save) it before a
    /// rotation.
    ///
    /// # Errors
    /// The texts hold no certificate with a matching key.
    pub fn from_pem(ca_pem: &str, keys_pem: &str) -> Result<Self, Error> {
        let text = format!("{}\n", crate::text::normalize(ca_pem).trim_end());
        Self::parse(Path::new(""), text, &crate::text::normalize(keys_pem))
    }

    fn parse(directory: &Path, text: String, keys_pem: &str) -> Result<Self, Error> {
        let all = parse_certificates(&directory.join("ca.pem"), &text)?;
        let trusted = own_authorities(&all);
        let certificate_pem: String = if trusted == all { text } else { trusted.iter().map(to_pem).collect() };
        let keys = parse_keys(&directory.join("ca.key"), keys_pem)?;
        let own = Self { directory: directory.to_owned(), trusted, certificate_pem, keys };
        own.signing_key()?;
        Ok(own)
    }

    /// Writes `ca.key` and `ca.pem` to `directory`, and returns the authority that is stored there.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn save(&self, directory: &Path) -> Result<Self, Error> {
        create_private(directory)?;
        write_keys(&directory.join("ca.key"), &self.keys)?;
        self.trust(directory)?;
        Self::open(directory)
    }

    /// The private keys, as in `ca.key`.
    pub fn keys_pem(&self) -> String {
        self.keys.iter().map(KeyPair::serialize_pem).collect()
    }

    /// The certificates that every process and client of the installation trusts.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// The certificate of the signing key, without the other trusted certificates.
    pub fn own_certificate_pem(&self) -> String {
        self.signing_certificate().map(to_pem).unwrap_or_default()
    }

    fn signing_certificate(&self) -> Option<&CertificateDer<'static>> {
        self.trusted.first()
    }

    /// The key of the first certificate.
    fn signing_key(&self) -> Result<&KeyPair, Error> {
        let wanted = self.signing_certificate().and_then(key_of);
        let found = self.keys.iter().find(|key| Some(key_pair_digest(key)) == wanted);
        let (key, certificate) = (self.directory.join("ca.key"), self.directory.join("ca.pem"));
        found.ok_or(Error::OtherKey { key, certificate })
    }

    /// Issues an identity for `role` and writes it to `directory` (`ca.pem`, `node.pem`, `node.key`). The certificate
    /// is also valid for `hosts`. If the directory already has a key, the key is kept and only its certificate is
    /// renewed.
    ///
    /// # Errors
    /// A host or cluster name is not valid in a certificate, or the files cannot be read or written.
    pub fn issue(&self, role: &Role, hosts: &[String], directory: &Path) -> Result<(), Error> {
        self.issue_with(&CertificateContent::new(role.clone(), hosts), false, directory)
    }

    /// Like [`Authority::issue`], but takes the role, hosts and validity period from `content`. If `new_key` is set,
    /// the existing key is replaced.
    ///
    /// # Errors
    /// The same as for [`Authority::issue`].
    pub fn issue_with(&self, content: &CertificateContent, new_key: bool, directory: &Path) -> Result<(), Error> {
        let params = certificate_params(content)?;
        let key = prepare_key(directory, new_key)?;
        install_certificate(directory, &self.certificate_pem, Some(&self.chain_for(params, &key)?))?;
        write_keys(&directory.join("node.key"), &[key])
    }

    /// Certifies a `public_key` from [`ensure_key`](super::ensure_key). Returns the content of `node.pem`.
    ///
    /// # Errors
    /// The key is malformed, or a host or cluster name is not valid in a certificate.
    pub fn sign(&self, content: &CertificateContent, public_key: &[u8]) -> Result<String, Error> {
        self.chain_for(certificate_params(content)?, &PublicKey::parse(public_key)?)
    }

    fn chain_for(&self, params: CertificateParams, key: &dyn PublicKeyData) -> Result<String, Error> {
        let certificate = self.certify(params, key)?;
        if !self.has_signed(&certificate) {
            return Err(Error::Subject(self.directory.clone()));
        }
        Ok(std::iter::once(&certificate).chain(self.issuer_chain()).map(|shown| to_pem(shown)).collect())
    }

    /// The issuer's name and key identifier are read from the CA certificate, because another program may have created
    /// that certificate.
    fn certify(
        &self,
        mut params: CertificateParams,
        key: &dyn PublicKeyData,
    ) -> Result<CertificateDer<'static>, Error> {
        let subject = self.signing_certificate().and_then(subject_of);
        let mut issuer = authority_params();
        issuer.distinguished_name = subject.ok_or_else(|| Error::Subject(self.directory.clone()))?;
        // Strict verifiers, such as that of Python 3.13, require the authority key identifier.
        if let Some(identifier) = self.signing_certificate().and_then(key_identifier_of) {
            issuer.key_identifier_method = KeyIdMethod::PreSpecified(identifier);
            params.use_authority_key_identifier_extension = true;
        }
        // The default serial number depends only on the key, and browsers refuse a renewal that repeats one.
        params.serial_number = Some(SerialNumber::from_slice(&Random::system().bytes::<16>()));
        Ok(params.signed_by(&key, &Issuer::new(issuer, self.signing_key()?))?.der().clone())
    }

    /// The certificates of the signing key. The self-signed one comes last, so that on first contact a client can pin
    /// that certificate and show its fingerprint to the user.
    fn issuer_chain(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        let signing = self.signing_certificate().and_then(key_of);
        let others = self.trusted.iter().skip(1).filter(move |other| key_of(other) == signing);
        others.chain(self.signing_certificate())
    }

    /// Makes the identity in `directory` trust exactly the certificates that this authority trusts.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn trust(&self, directory: &Path) -> Result<(), Error> {
        install_certificate(directory, &self.certificate_pem, None)
    }

    /// Whether the identity in `directory` trusts every CA key that this authority trusts.
    ///
    /// # Errors
    /// `ca.pem` cannot be read, or holds no certificate.
    pub fn is_trusted_in(&self, directory: &Path) -> Result<bool, Error> {
        let path = directory.join("ca.pem");
        let there: Vec<_> = parse_certificates(&path, &read_text(&path)?)?.iter().map(key_of).collect();
        Ok(self.trusted.iter().all(|own| there.contains(&key_of(own))))
    }

    /// Whether the current signing key signed the certificate in `directory`.
    ///
    /// # Errors
    /// `node.pem` cannot be read, or holds no certificate.
    pub fn has_issued(&self, directory: &Path) -> Result<bool, Error> {
        Ok(self.has_signed(&certificate_in(directory)?))
    }

    /// Whether the current signing key signed `certificate`, which may have expired.
    pub fn has_signed(&self, certificate: &CertificateDer<'_>) -> bool {
        self.signing_certificate().is_some_and(|own| is_issued_by(certificate, own))
    }

    /// Whether any trusted CA signed `certificate`, which may have expired.
    pub fn accepts(&self, certificate: &CertificateDer<'_>) -> bool {
        self.trusted.iter().any(|own| is_issued_by(certificate, own))
    }

    /// Whether this authority trusts the signing key of the authority whose certificates are `ca_pem`.
    pub fn trusts_signer_of(&self, ca_pem: &str) -> bool {
        let signing = parse_certificates(Path::new("ca.pem"), ca_pem).ok().and_then(|all| key_of(all.first()?));
        signing.is_some() && self.trusted.iter().any(|own| key_of(own) == signing)
    }

    /// The progress of this authority's rotation.
    pub fn replacement(&self) -> Replacement {
        match self.keys.as_slice() {
            [] | [_] => Replacement::None,
            [.., newest] if self.signing_certificate().and_then(key_of) == Some(key_pair_digest(newest)) => {
                Replacement::Switched
            }
            _ => Replacement::Prepared,
        }
    }

    /// Creates a successor CA unless one exists. All processes must trust the successor before it starts signing.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn add_successor(self) -> Result<Self, Error> {
        let Self { directory, mut trusted, mut keys, .. } = self;
        if keys.len() < 2 {
            keys.push(KeyPair::generate()?);
            write_keys(&directory.join("ca.key"), &keys)?;
            trusted.truncate(1);
        }
        if let Some(successor) = keys.last()
            && trusted.iter().all(|known| key_of(known) != Some(key_pair_digest(successor)))
        {
            trusted.push(self_sign(successor)?);
        }
        Self::write(&directory, &trusted)
    }

    /// Makes the successor the signing authority.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn switch_to_successor(self) -> Result<Self, Error> {
        let (Replacement::Prepared, [_, new]) = (self.replacement(), self.keys.as_slice()) else {
            return Ok(self);
        };
        let of_new = |known: &&CertificateDer<'_>| key_of(known) == Some(key_pair_digest(new));
        let (own, others): (Vec<_>, Vec<_>) = self.trusted.iter().partition(of_new);
        let crossed = self.certify(authority_params(), new)?;
        let trusted: Vec<_> = own.into_iter().chain([&crossed]).chain(others).cloned().collect();
        Self::write(&self.directory, &trusted)
    }

    /// Stops trusting the old CA. Its key stays in `ca.key` as a sign that some identities may still trust the old CA.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn drop_predecessor(self) -> Result<Self, Error> {
        let signing = self.signing_certificate().and_then(key_of);
        let trusted: Vec<_> = self.trusted.iter().filter(|known| key_of(known) == signing).cloned().collect();
        Self::write(&self.directory, &trusted)
    }

    /// Deletes the key of the predecessor.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn drop_old_keys(self) -> Result<Self, Error> {
        write_keys(&self.directory.join("ca.key"), std::slice::from_ref(self.signing_key()?))?;
        Self::open(&self.directory)
    }

    fn write(directory: &Path, trusted: &[CertificateDer<'_>]) -> Result<Self, Error> {
        let text: String = trusted.iter().map(to_pem).collect();
        write_file(&directory.join("ca.pem"), text.as_bytes(), 0o644)?;
        Self::open(directory)
    }
}

/// The certificate of the identity in `directory`.
///
/// # Errors
/// `node.pem` cannot be read, or holds no certificate.
pub fn certificate_in(directory: &Path) -> Result<CertificateDer<'static>, Error> {
    let path = directory.join("node.pem");
    let chain = parse_certificates(&path, &read_text(&path)?)?;
    chain.into_iter().next().ok_or(Error::Pem { path, what: "certificate" })
}

fn certificate_params(content: &CertificateContent) -> Result<CertificateParams, Error> {
    let CertificateContent { role, hosts, valid_from, valid_until } = content;
    if let Role::Chunkserver(cluster) = role
        && !is_cluster_name(cluster)
    {
        return Err(Error::Name(cluster.clone()));
    }
    hosts.iter().try_for_each(|host| canonical_host(host).map(drop))?;
    let mut names = vec![role.server_name()];
    names.extend(hosts.iter().cloned());
    let mut params = CertificateParams::new(names).map_err(|_| Error::Name(format!("{role:?} at {hosts:?}")))?;
    params.distinguished_name = distinguished_name(&role.server_name());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    set_validity(&mut params, *valid_from, *valid_until);
    Ok(params)
}

/// Returns the one spelling of a host name or IP address that is used in comparisons.
///
/// # Errors
/// The name is malformed, or could be taken for a role.
pub fn canonical_host(host: &str) -> Result<String, Error> {
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    let is_role = name.strip_suffix(ROLES_DOMAIN).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if is_role || name.contains('*') {
        return Err(Error::Reserved(host.to_owned()));
    }
    ServerName::try_from(name.as_str()).map_err(|_| Error::Name(host.to_owned()))?;
    Ok(name.parse::<IpAddr>().map_or(name, |address| address.to_canonical().to_string()))
}

fn self_sign(key: &KeyPair) -> Result<CertificateDer<'static>, Error> {
    Ok(authority_params().self_signed(key)?.der().clone())
}

fn authority_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished_name(AUTHORITY_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let (from, until) = CertificateContent::ALWAYS;
    set_validity(&mut params, from, until);
    params
}

fn distinguished_name(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

fn set_validity(params: &mut CertificateParams, from: WallTime, until: WallTime) {
    let date = |time: WallTime| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(time.as_millis() / 1000);
    params.not_before = date(from);
    params.not_after = date(until);
}

#[cfg(test)]
mod tests {
    use super::super::{Identity, peer_has_role};
    use super::*;

    /// The certificate chain that the identity in `directory` presents.
    fn presented_chain(directory: &Path) -> Vec<CertificateDer<'static>> {
        let path = directory.join("node.pem");
        parse_certificates(&path, &read_text(&path).unwrap()).unwrap()
    }

    #[test]
    fn host_name_in_a_certificate_cannot_grant_a_role() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let own = directory.path().join("own");
        let beta = Role::Chunkserver("beta".to_owned());
        for host in [
            "supernode.dbfs.internal",
            "SuperNode.DBFS.Internal.",
            "alpha.chunkserver.dbfs.internal",
            "dbfs.internal",
            "*.dbfs.internal",
            "*.chunkserver.dbfs.internal",
            "*",
            "*.internal",
        ] {
            let refused = authority.issue(&beta, &[host.to_owned()], &own);
            assert!(matches!(refused, Err(Error::Reserved(_))), "{host}: {refused:?}");
        }
        for host in ["", "a host", "a,b", "a\0b"] {
            assert!(matches!(authority.issue(&beta, &[host.to_owned()], &own), Err(Error::Name(_))), "{host}");
        }
        for cluster in ["", "*", "Alpha", "a.b", "alpha.", "-a", &"a".repeat(64)] {
            let role = Role::Chunkserver(cluster.to_owned());
            assert!(matches!(authority.issue(&role, &[], &own), Err(Error::Name(_))), "{cluster}");
        }
        assert!(!own.exists());
        let longest = Role::Chunkserver("a".repeat(63));
        let hosts = ["notdbfs.internal", "n1.example.org", "10.0.0.1", "::1"].map(str::to_owned);
        authority.issue(&longest, &hosts, &own).unwrap();
        let shown = presented_chain(&own);
        assert!(peer_has_role(Some(&shown), &longest));
        let stated = CertificateContent::read(&shown[0]).unwrap();
        assert_eq!(stated, CertificateContent::new(longest, &hosts));
        // Even if a certificate was issued for such a host name, only its subject determines the role.
        let mut params = CertificateParams::new([Role::Supernode.server_name()]).unwrap();
        params.distinguished_name = distinguished_name(&beta.server_name());
        let key = KeyPair::generate().unwrap();
        let forged =
            params.signed_by(&key, &Issuer::new(authority_params(), authority.signing_key().unwrap())).unwrap();
        assert!(!peer_has_role(Some(&[forged.der().clone()]), &Role::Supernode));
        assert!(peer_has_role(Some(&[forged.der().clone()]), &beta));
    }

    #[test]
    fn renewed_certificate_keeps_its_role_hosts_and_lifetime() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let own = directory.path().join("own");
        let (day, now) = (Duration::from_secs(86_400), WallTime::from_millis(1_800_000_000_000));
        let hosts = ["n1.example.org".to_owned(), "10.0.0.1".to_owned()];
        let content = CertificateContent::new(Role::Supernode, &hosts).valid_for(90 * day, now);
        authority.issue_with(&content, false, &own).unwrap();
        let first = Identity::load(&own).unwrap();
        assert_eq!(first.expires(), Some(WallTime::from_millis(1_800_000_000_000 + 90 * 86_400_000)));
        let later = WallTime::from_millis(now.as_millis() + 80 * 86_400_000);
        let stated = CertificateContent::read(&presented_chain(&own)[0]).unwrap();
        assert_eq!(stated, content);
        authority.issue_with(&stated.renewed(later), true, &own).unwrap();
        let second = Identity::load(&own).unwrap();
        assert_ne!(second.public_key(), first.public_key());
        assert_eq!(CertificateContent::read(&presented_chain(&own)[0]), Some(content.valid_for(90 * day, later)));
        let eternal = CertificateContent::new(Role::Supernode, &hosts);
        assert_eq!(eternal.clone().renewed(now), eternal);
    }

    /// Recreates the files as they would be if the process were killed after each write.
    #[test]
    fn an_interrupted_renewal_leaves_a_certificate_with_its_key() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let own = directory.path().join("own");
        let content = CertificateContent::new(Role::Supernode, &[]);
        authority.issue_with(&content, false, &own).unwrap();
        let first = Identity::load(&own).unwrap();
        let (key, old) = (own.join("node.key"), read_text(&own.join("node.key")).unwrap());
        let new = KeyPair::generate().unwrap().serialize_pem();
        std::fs::write(&key, [old.as_str(), &new].concat()).unwrap();
        assert_eq!(Identity::load(&own).unwrap().public_key(), first.public_key());
        authority.issue_with(&content, true, &own).unwrap();
        let second = Identity::load(&own).unwrap();
        assert_eq!(read_text(&key).unwrap(), KeyPair::from_pem(&new).unwrap().serialize_pem());
        std::fs::write(&key, [old.as_str(), &new].concat()).unwrap();
        assert_eq!(Identity::load(&own).unwrap().public_key(), second.public_key());
    }

    /// Whether the identity in `from` trusts the identity in `to`.
    fn trusts(from: &Path, to: &Path) -> bool {
        use rustls::pki_types::UnixTime;
        let (path, shown) = (from.join("ca.pem"), presented_chain(to));
        let trusted = parse_certificates(&path, &read_text(&path).unwrap()).unwrap();
        let anchors: Vec<_> = trusted.iter().map(|known| webpki::anchor_from_trusted_cert(known).unwrap()).collect();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
        let (usage, algorithms) = (webpki::KeyUsage::client_auth(), webpki::ALL_VERIFICATION_ALGS);
        let own = webpki::EndEntityCert::try_from(&shown[0]).unwrap();
        own.verify_for_usage(algorithms, &anchors, &shown[1..], now, usage, None, None).is_ok()
    }

    #[test]
    fn ca_rotation_preserves_trust_at_every_step() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Authority::open(directory.path()).unwrap();
        let [first, second, client] = ["first", "second", "client"].map(|name| directory.path().join(name));
        let old = Authority::open_or_create(directory.path()).unwrap();
        for own in [&first, &second, &client] {
            old.issue(&Role::Supernode, &[], own).unwrap();
        }
        let all_trust = || [(&first, &second), (&second, &first), (&client, &first)].map(|(from, to)| trusts(from, to));
        assert_eq!(open().replacement(), Replacement::None);
        let both = open().add_successor().unwrap();
        assert_eq!((both.replacement(), both.is_trusted_in(&first).unwrap()), (Replacement::Prepared, false));
        assert_eq!(open().add_successor().unwrap().certificate_pem(), both.certificate_pem());
        for own in [&first, &second] {
            both.trust(own).unwrap();
            assert!(both.is_trusted_in(own).unwrap() && both.has_issued(own).unwrap());
        }
        let new = both.switch_to_successor().unwrap();
        assert_eq!(new.replacement(), Replacement::Switched);
        assert_eq!(open().switch_to_successor().unwrap().certificate_pem(), new.certificate_pem());
        for own in [&first, &second] {
            assert!(!new.has_issued(own).unwrap());
            new.issue(&Role::Supernode, &[], own).unwrap();
            assert!(new.has_issued(own).unwrap());
            assert_eq!(all_trust(), [true; 3]);
        }
        let alone = new.drop_predecessor().unwrap();
        assert_eq!(open().replacement(), Replacement::Switched);
        for own in [&first, &second] {
            alone.trust(own).unwrap();
            assert_eq!(all_trust(), [true; 3], "a client that knows only the old CA still trusts the servers");
        }
        assert!(!trusts(&first, &client));
        alone.drop_old_keys().unwrap();
        assert_eq!(open().replacement(), Replacement::None);
        // Servers present the new authority's certificate for pinning.
        let shown = super::super::fingerprint(open().certificate_pem()).unwrap();
        assert_eq!(super::super::fingerprint(&to_pem(presented_chain(&first).last().unwrap())).unwrap(), shown);
    }
}
