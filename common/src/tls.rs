//! The installation's certificate authority, the identities it issues, and the TLS configurations made from them.
//!
//! The subject of a certificate is the role of its process (see [`Role`]). The role is repeated as a DNS name under
//! `dbfs.internal`, which any TLS client can verify. Peers verify the role they expect, not a host name, so that
//! addresses may change freely.
//!
//! Invariants (P9): the role contains the cluster's name, so a node of one cluster cannot authenticate as a node of
//! another. The role is read only from the subject, which host names cannot influence. No certificate is issued for a
//! host name that could be mistaken for a role.
//!
//! An identity consists of `ca.pem`, `node.pem` (the process's certificate, then the authority's) and `node.key` (mode
//! 0600). The key distinguishes a process from others with the same role (see [`key_of`]). The authority's own key
//! `ca.key` stays with the operator, or with the supernodes if machines join by invitation. [`Reloadable`] replaces
//! configurations without a restart.
//!
//! A server presents its certificate and then the CA chain, ending with the self-signed certificate. If `node.pem` does
//! not contain the CA's certificate, the server adds it.

mod authority;
mod certificate;
mod keys;
mod trust;
mod unverified;

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, CipherSuite, ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier};

use crate::ids::Digest;
use crate::private::check_private;
use crate::time::WallTime;
pub use authority::{Authority, Replacement, canonical_host, certificate_in};
pub use certificate::{
    CertificateContent, Error, Role, ca_pin, digest_of_key, expected_name, expiry_of, extract_certificates,
    fingerprint, is_cluster_name, key_of, peer_has_role, to_pem, validity_in,
};
use certificate::{is_issued_by, parse_certificates, read_text, write_file};
pub use keys::{ensure_key, install_certificate};
pub use trust::own_authorities;
pub use unverified::unverified_client_config;

/// Where Debian, Red Hat, SUSE and Alpine keep the system's CA certificates.
pub const SYSTEM_CA_FILES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// ALPN of the control plane: gRPC over HTTP/2.
pub const ALPN_CONTROL: &[u8] = b"h2";
/// ALPN of the bulk data plane.
pub const ALPN_BULK: &[u8] = b"dbfs-bulk/1";

/// The crypto provider of all connections. It is passed explicitly and never installed as the default of the process,
/// because an application that uses the client library may enable a second provider or install its own.
///
/// It prefers AES-128-GCM, which needs 10 rounds per block instead of the 14 of AES-256, and accepts all of rustls's
/// default cipher suites.
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

/// Starts a client configuration with [`provider`].
pub fn client_builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().expect(SUPPORTS_VERSIONS)
}

const SUPPORTS_VERSIONS: &str = "aws-lc-rs supports the default TLS versions";

/// A process's own certificate and key, and the authorities that it trusts.
#[derive(Clone)]
pub struct Identity {
    /// The PEM text of the key and the certificates.
    pem: String,
    chain: Vec<CertificateDer<'static>>,
    key: Arc<PrivateKeyDer<'static>>,
    public_key: Digest,
    roots: Arc<RootCertStore>,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Identity({})", self.public_key)
    }
}

impl Identity {
    /// Reads `ca.pem`, `node.pem` and `node.key` in `directory`.
    ///
    /// # Errors
    /// A file is missing, unreadable, or holds no certificate or key, or other users can read the key. The error names
    /// the file.
    pub fn load(directory: &Path) -> Result<Self, Error> {
        let (key_path, chain_path) = (directory.join("node.key"), directory.join("node.pem"));
        check_private(directory)?;
        check_private(&key_path)?;
        let (key, chain) = (read_text(&key_path)?, read_text(&chain_path)?);
        let roots_path = directory.join("ca.pem");
        let roots_pem = read_text(&roots_path)?;
        let mut own = Self::read((&key_path, &key), (&chain_path, &chain), parse_root_store(&roots_path, &roots_pem)?)?;
        // CAs other than `dbfs cert` omit their own certificate from the chain. Add the CA certificate, because users
        // recognise the installation by that certificate's fingerprint.
        if let [certificate] = own.chain.as_slice() {
            let known = parse_certificates(&roots_path, &roots_pem)?;
            let issuer = known.into_iter().find(|known| is_issued_by(certificate, known));
            own.chain.extend(issuer);
        }
        Ok(own)
    }

    fn read(key: (&Path, &str), chain: (&Path, &str), roots: Arc<RootCertStore>) -> Result<Self, Error> {
        let pem = [key.1, chain.1].concat();
        let certificates = parse_certificates(chain.0, chain.1)?;
        let public_key = certificates.first().and_then(key_of);
        let public_key = public_key.ok_or_else(|| Error::Pem { path: chain.0.to_owned(), what: "certificate" })?;
        let keys: Result<Vec<_>, _> = PrivateKeyDer::pem_slice_iter(key.1.as_bytes()).collect();
        let keys = keys.ok().filter(|keys| !keys.is_empty());
        let keys = keys.ok_or_else(|| Error::Pem { path: key.0.to_owned(), what: "private key" })?;
        // The file holds two keys during a key replacement.
        let own = keys.into_iter().find(|key| public_key_digest(key) == Some(public_key));
        let own = own.ok_or_else(|| Error::OtherKey { key: key.0.to_owned(), certificate: chain.0.to_owned() })?;
        Ok(Self { pem, chain: certificates, key: Arc::new(own), public_key, roots })
    }

    /// Reads an identity that [`Identity::save`] wrote to the file `path`. The result trusts the same authority as
    /// `self`.
    ///
    /// # Errors
    /// The file cannot be read, or holds no certificate or key.
    pub fn load_saved(&self, path: &Path) -> Result<Self, Error> {
        let text = read_text(path)?;
        Self::read((path, &text), (path, &text), Arc::clone(&self.roots))
    }

    /// Writes certificate and key to the file `path`.
    pub fn save(&self, path: &Path) -> Result<(), Error> {
        write_file(path, self.pem.as_bytes(), 0o600)
    }

    /// Whether `other` has the same certificate and trusts the same authorities.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.has_certificate_of(other) && self.roots.roots == other.roots.roots
    }

    /// Whether `other` has exactly the same certificate. A certificate renewed for the same key counts as different.
    pub fn has_certificate_of(&self, other: &Self) -> bool {
        self.chain.first() == other.chain.first()
    }

    /// The earliest expiry time of the certificate and its issuers.
    pub fn expires(&self) -> Option<WallTime> {
        self.chain.iter().filter_map(expiry_of).min()
    }

    /// The same certificate and key, with the trusted authorities of `other`.
    #[must_use]
    pub fn with_trust_of(&self, other: &Self) -> Self {
        Self { roots: Arc::clone(&other.roots), ..self.clone() }
    }

    /// The result of [`key_of`] for this identity's certificate.
    pub fn public_key(&self) -> Digest {
        self.public_key
    }

    /// The process's own certificate.
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.chain.first()
    }

    /// A server configuration for clients that authenticate by other means (tokens, grants). Peers of the
    /// installation may present a certificate, which must then be valid. See [`peer_has_role`].
    ///
    /// # Errors
    /// The key does not belong to the certificate.
    pub fn server_config(&self, alpn: &[u8]) -> Result<ServerConfig, Error> {
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider())
            .allow_unauthenticated()
            .build()
            .map_err(|error| Error::Config(error.into()))?;
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect(SUPPORTS_VERSIONS)
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|error| Error::Config(error.into()))?;
        config.alpn_protocols = vec![alpn.to_vec()];
        Ok(config)
    }

    /// A client configuration that presents this identity (mutual TLS between nodes).
    ///
    /// # Errors
    /// The key does not belong to the certificate.
    pub fn client_config(&self, alpn: &[u8]) -> Result<ClientConfig, Error> {
        let mut config = client_builder()
            .with_root_certificates(Arc::clone(&self.roots))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|error| Error::Config(error.into()))?;
        config.alpn_protocols = vec![alpn.to_vec()];
        Ok(config)
    }
}

/// A client configuration without a certificate. It trusts only the [`own_authorities`] in `ca_pem`.
///
/// # Errors
/// `ca_pem` holds no certificate.
pub fn client_config(ca_pem: &str, alpn: &[u8]) -> Result<ClientConfig, Error> {
    let roots = parse_root_store(Path::new("the CA certificate"), ca_pem)?;
    let mut config = client_builder().with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![alpn.to_vec()];
    Ok(config)
}

/// Returns the reason if a handshake failed because the peer has no certificate of this installation, or has a
/// certificate for another role.
pub fn untrusted_peer(error: &std::io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    matches!(error, rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)
        .then(|| error.to_string())
}

/// If a handshake failed only because the server has another role in this installation, returns that role. The role is
/// only a hint: the caller can connect again expecting that role, and the new handshake verifies it.
pub fn presented_role(error: &std::io::Error) -> Option<Role> {
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }) = error else {
        return None;
    };
    // rustls formats each name as `DnsName("...")`.
    presented.iter().flat_map(|name| name.split('"')).find_map(Role::from_server_name)
}

/// A TLS configuration that can be replaced while it is in use; existing connections continue. Clones share it.
#[derive(Debug)]
pub struct Reloadable<C = ServerConfig>(Arc<ArcSwap<C>>);

impl<C> Clone for Reloadable<C> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<C> Reloadable<C> {
    /// Begins with `config`.
    pub fn new(config: C) -> Self {
        Arc::new(config).into()
    }

    /// The configuration for the next connection.
    pub fn current(&self) -> Arc<C> {
        self.0.load_full()
    }

    /// Replaces the configuration for new connections.
    pub fn replace(&self, config: C) {
        self.0.store(Arc::new(config));
    }
}

impl<C> From<Arc<C>> for Reloadable<C> {
    fn from(config: Arc<C>) -> Self {
        Self(Arc::new(ArcSwap::new(config)))
    }
}

/// The digest of the public key of `key`, equal to [`key_of`] for a matching certificate.
fn public_key_digest(key: &PrivateKeyDer<'_>) -> Option<Digest> {
    let key = any_supported_type(key).ok()?;
    Some(digest_of_key(key.public_key()?.as_ref()))
}

fn parse_root_store(path: &Path, pem: &str) -> Result<Arc<RootCertStore>, Error> {
    let mut roots = RootCertStore::empty();
    for certificate in own_authorities(&parse_certificates(path, pem)?) {
        roots.add(certificate).map_err(|error| Error::Config(error.into()))?;
    }
    Ok(Arc::new(roots))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards against calling a rustls builder without a provider. Such a builder installs a default provider, or
    /// panics if the application has enabled two providers.
    #[test]
    fn configurations_neither_need_nor_install_a_default_provider() {
        let directory = tempfile::tempdir().unwrap();
        let own = directory.path().join("n1");
        Authority::open_or_create(directory.path()).unwrap().issue(&Role::Supernode, &[], &own).unwrap();
        let identity = Identity::load(&own).unwrap();
        identity.server_config(ALPN_CONTROL).unwrap();
        identity.client_config(ALPN_CONTROL).unwrap();
        client_config(&std::fs::read_to_string(own.join("ca.pem")).unwrap(), ALPN_CONTROL).unwrap();
        assert!(CryptoProvider::get_default().is_none());
    }

    #[test]
    fn aes_128_is_offered_first_and_aes_256_is_still_accepted() {
        let suites = Vec::from_iter(provider().cipher_suites.iter().map(rustls::SupportedCipherSuite::suite));
        assert_eq!(suites[..2], [CipherSuite::TLS13_AES_128_GCM_SHA256, CipherSuite::TLS13_AES_256_GCM_SHA384]);
    }

    #[test]
    fn an_identity_is_valid_for_its_role_alone() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let role = Role::Chunkserver("alpha".to_owned());
        let own = directory.path().join("n1");
        authority.issue(&role, &["127.0.0.1".to_owned()], &own).unwrap();
        let identity = Identity::load(&own).unwrap();
        assert!(peer_has_role(Some(&identity.chain), &role));
        assert!(!peer_has_role(Some(&identity.chain), &Role::Chunkserver("beta".to_owned())));
        assert!(!peer_has_role(Some(&identity.chain), &Role::Supernode));
        assert!(!peer_has_role(None, &role));
        authority.issue(&role, &["n1.example.org".to_owned()], &own).unwrap();
        let renewed = Identity::load(&own).unwrap();
        assert_ne!(renewed.chain, identity.chain);
        assert_eq!(renewed.public_key(), identity.public_key());
        let kept = directory.path().join("kept.pem");
        identity.save(&kept).unwrap();
        assert_eq!(renewed.load_saved(&kept).unwrap().chain, identity.chain);
        assert!(!renewed.has_certificate_of(&identity) && renewed.has_certificate_of(&renewed));
        let last_day = 4_102_358_400_000; // 2099-12-31
        assert_eq!(identity.expires(), Some(WallTime::from_millis(last_day)));
        identity.server_config(ALPN_CONTROL).unwrap();
        identity.client_config(ALPN_BULK).unwrap();
        let again = Authority::open_or_create(directory.path()).unwrap();
        assert_eq!(again.certificate_pem(), authority.certificate_pem());
        assert_eq!(fingerprint(again.certificate_pem()).unwrap().len(), 79);
    }

    #[test]
    fn pem_files_saved_on_windows_are_read() {
        let directory = tempfile::tempdir().unwrap();
        let own = directory.path().join("n1");
        Authority::open_or_create(directory.path()).unwrap().issue(&Role::Supernode, &[], &own).unwrap();
        let before = Identity::load(&own).unwrap();
        let windows = |name: &str| {
            let text = std::fs::read_to_string(own.join(name)).unwrap();
            format!("\u{feff}{}", text.trim_end().replace('\n', "\r\n"))
        };
        client_config(&windows("ca.pem"), ALPN_CONTROL).unwrap();
        for name in ["ca.pem", "node.key"] {
            std::fs::write(own.join(name), windows(name)).unwrap();
        }
        let utf16: Vec<u8> = windows("node.pem").encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(own.join("node.pem"), utf16).unwrap();
        let (after, saved) = (Identity::load(&own).unwrap(), directory.path().join("saved.pem"));
        after.save(&saved).unwrap();
        assert_eq!(after.load_saved(&saved).unwrap().chain, before.chain);
    }

    #[test]
    fn error_names_the_unreadable_key_file() {
        let directory = tempfile::tempdir().unwrap();
        let own = directory.path().join("n1");
        Authority::open_or_create(directory.path()).unwrap().issue(&Role::Supernode, &[], &own).unwrap();
        let other = rcgen::KeyPair::generate().unwrap().serialize_pem();
        for unusable in ["not a key", &other] {
            std::fs::write(own.join("node.key"), unusable).unwrap();
            let error = Identity::load(&own).unwrap_err();
            assert!(error.to_string().contains("node.key"), "{error}");
        }
    }
}
