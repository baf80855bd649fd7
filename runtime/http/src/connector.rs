//! Opens the connections to a server, and verifies its certificate.
//!
//! Invariant: a connection goes only to the URL's own host, or to the proxy that the caller gives. It never
//! reaches a cloud's metadata service.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::net::TcpStream;
use tower::util::BoxCloneSyncService;
use tower::{ServiceExt, service_fn};

use crate::address::is_metadata_address;
use crate::connection::Connection;
use crate::error::{Error, root_cause};
use crate::proxy::Proxy;

/// The limit on the unsent bytes in a socket. By default the kernel accepts megabytes at once, which hides the progress
/// of a slow upload.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

type Tcp = BoxCloneSyncService<Uri, TokioIo<TcpStream>, io::Error>;
pub(crate) type Connector = HttpsConnector<BoxCloneSyncService<Uri, Connection, io::Error>>;

pub(crate) fn new(
    tls: ClientConfig,
    proxy: Option<Proxy>,
    connect_timeout: Duration,
    stall_timeout: Duration,
) -> Connector {
    let mut tcp = HttpConnector::new_with_resolver(service_fn(resolve));
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(connect_timeout));
    tcp.set_tcp_user_timeout(Some(stall_timeout));
    let tuned = tcp.map_response(|stream: TokioIo<TcpStream>| {
        // Best effort: the caller's timeout also allows for buffered bytes.
        let _ = socket2::SockRef::from(stream.inner()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
        stream
    });
    let tcp = BoxCloneSyncService::new(tuned.map_err(io::Error::other));
    let route = service_fn(move |target| connect(tcp.clone(), proxy.clone(), target));
    HttpsConnector::from((BoxCloneSyncService::new(route), tls))
}

async fn connect(tcp: Tcp, proxy: Option<Proxy>, target: Uri) -> io::Result<Connection> {
    let Some(Proxy { uri, authorization, is_tunnel }) = proxy else {
        return Ok(Connection { stream: tcp.oneshot(target).await?, is_forwarded: false });
    };
    // Callers show only the root cause of an error.
    let blame = |reason: String| io::Error::other(format!("the proxy {uri} failed: {reason}"));
    let stream = if is_tunnel {
        let tunnel = authorization.into_iter().fold(Tunnel::new(uri.clone(), tcp), Tunnel::with_auth);
        tunnel.oneshot(target).await.map_err(|error| blame(root_cause(&error)))?
    } else {
        tcp.oneshot(uri.clone()).await.map_err(|error| blame(root_cause(&error)))?
    };
    Ok(Connection { stream, is_forwarded: !is_tunnel })
}

async fn resolve(name: Name) -> io::Result<std::vec::IntoIter<SocketAddr>> {
    // RFC 6761 reserves these names for loopback, but not every resolver knows them.
    let host = if name.as_str().ends_with(".localhost") { "localhost" } else { name.as_str() };
    let addresses = Vec::from_iter(tokio::net::lookup_host((host, 0)).await?);
    if addresses.iter().any(|address| is_metadata_address(address.ip())) {
        return Err(io::Error::other(format!("{host} has a link-local or cloud metadata address")));
    }
    Ok(addresses.into_iter())
}

pub(crate) fn tls_config(ca_pem: &str, uses_tls: bool) -> Result<ClientConfig, Error> {
    let (builder, mut roots) = (common::tls::client_builder(), RootCertStore::empty());
    if ca_pem.is_empty() {
        if uses_tls {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        return Ok(builder.with_root_certificates(roots).with_no_client_auth());
    }
    let given: Vec<_> = CertificateDer::pem_slice_iter(ca_pem.as_bytes()).collect::<Result<_, _>>().unwrap_or_default();
    roots.add_parsable_certificates(given.iter().cloned());
    let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), common::tls::provider()).build();
    let chains = chains.map_err(|_| Error::NoCertificate)?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(CaFile { given, chains })).with_no_client_auth())
}

/// Accepts a certificate that the CA file either has issued or contains. The usual verifier refuses the latter if it
/// has `CA:TRUE`, which `openssl req -x509` sets by default.
#[derive(Debug)]
struct CaFile {
    given: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for CaFile {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.given.iter().any(|given| given.as_ref() == certificate.as_ref()) {
            return self.chains.verify_server_cert(certificate, intermediates, name, ocsp, now);
        }
        let (_, parsed) =
            x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if now < parsed.validity().not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > parsed.validity().not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        // A version 1 certificate does not parse, and has no alternative names either.
        let parsed = ParsedCertificate::try_from(certificate).map_err(|_| CertificateError::NotValidForName)?;
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These names resolve without DNS, and nothing connects to them.
    #[tokio::test]
    async fn name_that_resolves_to_a_link_local_address_is_refused() {
        for name in ["169.254.0.1", "::ffff:169.254.0.1", "fe80::1"] {
            let error = resolve(name.parse().unwrap()).await.unwrap_err();
            assert!(error.to_string().contains("link-local"), "{name}: {error}");
        }
        assert_eq!(resolve("127.0.0.1".parse().unwrap()).await.unwrap().len(), 1);
    }
}
