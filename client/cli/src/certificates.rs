//! Finds servers whose certificates expire soon. This needs a TLS handshake with each server, because a certificate may
//! have been replaced since the server started.

use std::sync::Arc;
use std::time::Duration;

use common::tls::{self, ALPN_CONTROL, CertificateContent, Role, expiry_of};
use futures::stream::{self, StreamExt};
use rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::TlsConnector;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use client::health::members;
use client::names::Report;

/// Certificates that expire within this time are reported.
pub const SOON: Duration = Duration::from_secs(30 * 86_400);
/// The timeout for the handshake with one server.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The number of concurrent handshakes.
const AT_ONCE: usize = 32;

/// Returns a warning for each server whose certificate expires within 30 days. Skips unreachable servers.
pub async fn expiring(context: &Context, installation: &Report) -> Result<Vec<String>, Failure> {
    let config = Arc::new(tls::client_config(&context.target(None)?.ca_pem, ALPN_CONTROL)?);
    let connector = TlsConnector::from(config);
    let asked = members(installation).map(|(member, role)| {
        let connector = &connector;
        async move {
            let shown = shown_certificate(context, connector, &member.control, &role, ANSWER_MAX).await;
            expires_soon(context, &member.name, &shown.ok()?)
        }
    });
    // Collect the futures first, because otherwise the stream would need the closure to be valid for every lifetime.
    let asked: Vec<_> = asked.collect();
    Ok(stream::iter(asked).buffered(AT_ONCE).filter_map(std::future::ready).collect().await)
}

/// Connects to the server with `role` at `address`. Returns its certificate chain, or the reason for the failure.
pub async fn shown_certificate(
    context: &Context,
    connector: &TlsConnector,
    address: &str,
    role: &Role,
    time_max: Duration,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let name = tls::expected_name(role).map_err(|error| error.to_string())?;
    shake_hands(context, connector, address, name, time_max).await
}

/// Returns the certificate that `address` presents to clients of `name`, without verifying it. Sends no data.
pub async fn unverified_certificate(
    context: &Context,
    address: &str,
    name: ServerName<'static>,
) -> Result<CertificateDer<'static>, String> {
    let config = tls::unverified_client_config();
    let chain = shake_hands(context, &TlsConnector::from(Arc::new(config)), address, name, ANSWER_MAX).await?;
    chain.into_iter().next().ok_or_else(|| "the server presented no certificate".to_owned())
}

/// Whether the clients of the gateway at `url` must trust `ca_pem`. True if its certificate cannot be seen from here.
pub(crate) async fn needs_own_ca(context: &Context, url: &str, ca_pem: &str) -> Result<bool, Failure> {
    let Some(authority) = url.strip_prefix("https://") else { return Ok(false) };
    let address =
        if common::address::parse(authority).is_ok() { authority.to_owned() } else { format!("{authority}:443") };
    let host = address.rsplit_once(':').map_or(authority, |(host, _)| host).trim_matches(['[', ']']);
    let Ok(name) = ServerName::try_from(host.to_owned()) else { return Ok(true) };
    let Ok(shown) = unverified_certificate(context, &address, name.clone()).await else { return Ok(true) };
    // A `certificate_file` has no role, although the same CA may have issued it.
    let connector = TlsConnector::from(Arc::new(tls::client_config(ca_pem, b"http/1.1")?));
    Ok(CertificateContent::read(&shown).is_some()
        || shake_hands(context, &connector, &address, name, ANSWER_MAX).await.is_ok())
}

async fn shake_hands(
    context: &Context,
    connector: &TlsConnector,
    address: &str,
    name: ServerName<'static>,
    time_max: Duration,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let connecting = async {
        let stream = context.seams.network.connect(address).await?;
        connector.connect(name, stream).await
    };
    let connected = context.seams.clock.timeout(time_max, connecting).await;
    let stream = connected.ok_or_else(|| "no answer".to_owned())?.map_err(|error| error.to_string())?;
    let shown = stream.get_ref().1.peer_certificates().ok_or("the server presented no certificate")?;
    Ok(shown.iter().map(|certificate| certificate.clone().into_owned()).collect())
}

/// Returns a warning if a certificate in the `chain` of the server `name` expires within 30 days.
pub fn expires_soon(context: &Context, name: &str, chain: &[CertificateDer<'_>]) -> Option<String> {
    let expiries = chain.iter().enumerate().filter_map(|(at, certificate)| Some((expiry_of(certificate)?, at)));
    let (expiry, at) = expiries.min()?;
    let left = Duration::from_millis(expiry.as_millis().saturating_sub(context.seams.clock.wall().as_millis()));
    let what = if at == 0 { "certificate" } else { "CA" };
    (left < SOON).then(|| format!("the {what} of {name} expires in {}", human::span(left)))
}
