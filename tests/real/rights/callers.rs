//! The kinds of callers and their credentials.

use std::path::Path;
use std::sync::Arc;

use common::net::Network;
use common::tls::{self, ALPN_BULK, ALPN_CONTROL, Authority, Identity, Role};
use dbfs_tests::Installation;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use rustls::ClientConfig;
use tonic::Request;
use tonic::transport::Channel;

/// A caller with its credentials. Missing credentials are empty.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) name: &'static str,
    /// The caller's rights, as named in `docs/reference/permissions.md`.
    pub(crate) rights: &'static [&'static str],
    pub(crate) token: String,
    /// The token of a second access key, which has the same rights on the key-value store. Set only if the caller is an
    /// access key limited to the bucket `owner`.
    pub(crate) store_token: Option<String>,
    pub(crate) upload_ticket: Vec<u8>,
    pub(crate) read_ticket: Vec<u8>,
    pub(crate) write_grant: Vec<u8>,
    pub(crate) read_grant: Vec<u8>,
    pub(crate) control: Arc<ClientConfig>,
    pub(crate) bulk: Arc<ClientConfig>,
}

impl Caller {
    /// A caller without a certificate.
    pub(crate) fn client(installation: &Installation, name: &'static str, rights: &'static [&'static str]) -> Self {
        let ca = std::fs::read_to_string(installation.data().join("ca/ca.pem")).unwrap();
        Self::with(name, rights, |alpn| tls::client_config(&ca, alpn).unwrap())
    }

    /// A caller with a certificate of the installation.
    pub(crate) fn process(
        installation: &Installation,
        name: &'static str,
        rights: &'static [&'static str],
        role: &Role,
    ) -> Self {
        let authority = Authority::open_or_create(&installation.data().join("ca")).unwrap();
        let own = installation.scratch().join(name);
        authority.issue(role, &[], &own).unwrap();
        Self::with_identity(name, rights, &own)
    }

    /// A caller whose certificate is signed by the installation's CA, but has no role in its subject. Only the
    /// certificate's host name claims a role.
    pub(crate) fn with_client_certificate(installation: &Installation) -> Self {
        let (ca, own) = (installation.data().join("ca"), installation.scratch().join("client"));
        // This call is needed only for the key and the files. Its certificate is replaced below, because `dbfs cert`
        // cannot issue a certificate without a role.
        Authority::open_or_create(&ca).unwrap().issue(&Role::Supernode, &[], &own).unwrap();
        let key = |file: &Path| KeyPair::from_pem(&std::fs::read_to_string(file).unwrap()).unwrap();
        let mut issuer = CertificateParams::default();
        issuer.distinguished_name.push(DnType::CommonName, "DBFS installation CA");
        let mut params = CertificateParams::new(["supernode.dbfs.internal".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, "a client");
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let signed = params.signed_by(&key(&own.join("node.key")), &Issuer::new(issuer, key(&ca.join("ca.key"))));
        std::fs::write(own.join("node.pem"), signed.unwrap().pem()).unwrap();
        Self::with_identity("a client with a certificate", &[], &own)
    }

    /// A caller that trusts this installation but presents a supernode certificate from another installation.
    pub(crate) fn of_another_installation(installation: &Installation) -> Self {
        std::fs::create_dir_all(installation.scratch().join("other-ca")).unwrap();
        let own = installation.scratch().join("foreign");
        let authority = Authority::open_or_create(&installation.scratch().join("other-ca")).unwrap();
        authority.issue(&Role::Supernode, &[], &own).unwrap();
        std::fs::copy(installation.data().join("ca/ca.pem"), own.join("ca.pem")).unwrap();
        Self::with_identity("a process of another installation", &[], &own)
    }

    /// A caller with the identity in the directory `identity`.
    pub(crate) fn with_identity(name: &'static str, rights: &'static [&'static str], identity: &Path) -> Self {
        let identity = Identity::load(identity).unwrap();
        Self::with(name, rights, |alpn| identity.client_config(alpn).unwrap())
    }

    fn with(name: &'static str, rights: &'static [&'static str], config: impl Fn(&[u8]) -> ClientConfig) -> Self {
        Self {
            name,
            rights,
            token: String::new(),
            store_token: None,
            upload_ticket: Vec::new(),
            read_ticket: Vec::new(),
            write_grant: Vec::new(),
            read_grant: Vec::new(),
            control: Arc::new(config(ALPN_CONTROL)),
            bulk: Arc::new(config(ALPN_BULK)),
        }
    }

    /// Whether the caller meets a requirement such as `list + write or admin`.
    pub(crate) fn has_rights(&self, required: &str) -> bool {
        let has = |right| {
            self.rights.contains(&right)
                || (right == "bucket access" && self.has_rights("list or read or write or delete or manage"))
        };
        required.split(" or ").any(|all| all.split(" + ").all(has))
    }

    pub(crate) fn channel(&self, address: &str, role: &Role) -> Channel {
        proto::control::connect(&Network::tcp(None), address, role, Arc::clone(&self.control)).unwrap()
    }

    /// A request with the caller's token.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if !self.token.is_empty() {
            let bearer = format!("Bearer {}", self.token).parse().unwrap();
            request.metadata_mut().insert(proto::AUTHORIZATION_HEADER, bearer);
        }
        request
    }
}
