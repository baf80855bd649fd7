//! The first connection to an installation. Reads the CA certificate that its servers present, so that the user can
//! verify and pin it.
//!
//! Invariant (P9): this connection sends no data, and the CA certificate that it receives is only displayed. The next
//! connection trusts only that CA and verifies the server's chain against it. A server is therefore rejected if it
//! presents the CA of another installation.

use std::sync::Arc;

use common::tls::{ALPN_CONTROL, Role, expected_name, to_pem};
use proto::error::{ErrorCode, GATEWAY_PORT_HINT};

use crate::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::human;
use client::Seams;
use client::machines::JoinToken;

const HANDSHAKE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Returns the CA certificate (PEM) of the server at `address`, if it is the one that `token` pins.
pub async fn pinned_ca(context: &Context, address: &str, token: &JoinToken) -> Result<String, Failure> {
    let ca_pem = fetch_ca(&context.seams, address).await?;
    if !token.pins(&ca_pem) {
        let message = format!("the join token is from another installation: {address} has a different CA");
        return Err(Failure::of(ErrorCode::JoinToken, message)
            .hint("check the address after --join; if the CA was replaced, create a new token with `dbfs invite`"));
    }
    // With such a clock, TLS would fail before the supernodes could compare the clocks.
    let usual = common::tls::CertificateContent::new(Role::Supernode, &[]);
    let now = context.seams.clock.wall();
    if !(usual.valid_from..usual.valid_until).contains(&now) {
        let message = format!("this machine's clock is wrong: it shows {}", human::date(now));
        return Err(Failure::of(ErrorCode::Clock, message));
    }
    Ok(ca_pem)
}

/// Returns the CA certificate (PEM) from the certificate chain of the server at `address`.
pub(crate) async fn fetch_ca(seams: &Seams, address: &str) -> Result<String, Failure> {
    let unreachable = |reason: String| {
        Failure::new(Exit::Unavailable, ErrorCode::Unreachable, format!("cannot reach {address}: {reason}"))
            .hint("check the address and that a supernode or chunkserver runs there")
    };
    let mut config = common::tls::unverified_client_config();
    config.alpn_protocols = vec![ALPN_CONTROL.to_vec()];
    let stream = seams.network.connect(address).await.map_err(|error| unreachable(error.to_string()))?;
    let name = expected_name(&Role::Supernode)?;
    let handshake = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream);
    let tls = seams
        .clock
        .timeout(HANDSHAKE_TIMEOUT, handshake)
        .await
        .ok_or_else(|| unreachable("the TLS handshake timed out".to_owned()))?
        .map_err(|error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof | std::io::ErrorKind::ConnectionReset => {
                unreachable("it closed the connection; it may still be starting".to_owned())
            }
            _ if is_greeting(&error) => unreachable("it does not speak TLS; it may still be starting".to_owned()),
            _ => unreachable(error.to_string()),
        })?;
    // A gateway takes part in no negotiation of the protocol.
    if tls.get_ref().1.alpn_protocol() != Some(ALPN_CONTROL) {
        return Err(Failure::usage(format!("{address} is not a supernode or a node")).hint(GATEWAY_PORT_HINT));
    }
    let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
    // The chain may also contain the issuers of the installation's CA. Those issuers must not be pinned.
    match common::tls::own_authorities(chain.get(1..).unwrap_or_default()).last() {
        Some(authority) => Ok(to_pem(authority)),
        None => {
            Err(Failure::new(Exit::Denied, ErrorCode::NoCa, format!("{address} does not present its CA certificate"))
                .hint("copy the installation's ca.pem here and name it with --ca"))
        }
    }
}

/// Whether the peer sent non-TLS data, as a server does while it is starting (`common::net::Greeting`).
fn is_greeting(error: &std::io::Error) -> bool {
    let error = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    matches!(error, Some(rustls::Error::InvalidMessage(_)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::task;
    use common::tls::{Authority, Identity, fingerprint};

    async fn serve(directory: &std::path::Path, seams: &Seams) -> String {
        let config = Identity::load(directory).unwrap().server_config(ALPN_CONTROL).unwrap();
        let mut listener = seams.network.bind("127.0.0.1:0").await.unwrap();
        let address = listener.address();
        task::spawn(async move {
            let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
            while let Ok((stream, _)) = listener.accept().await {
                // The client disconnects after the handshake.
                let _ = acceptor.accept(stream).await;
            }
        });
        address
    }

    #[tokio::test]
    async fn first_contact_returns_the_ca_of_the_server() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        authority.issue(&Role::Supernode, &[], &directory.path().join("id")).unwrap();
        let seams = Seams::real();
        let address = serve(&directory.path().join("id"), &seams).await;
        let shown = fetch_ca(&seams, &address).await.unwrap();
        let expected = fingerprint(authority.certificate_pem()).unwrap();
        assert_eq!(fingerprint(&shown).unwrap(), expected);
        common::tls::client_config(&shown, ALPN_CONTROL).unwrap();
    }

    #[tokio::test]
    async fn unreachable_server_is_a_retryable_failure() {
        let seams = Seams::real();
        let address = seams.network.bind("127.0.0.1:0").await.unwrap().address();
        let failure = fetch_ca(&seams, &address).await.unwrap_err();
        assert_eq!((failure.exit, failure.retryable), (Exit::Unavailable, true));
    }
}
