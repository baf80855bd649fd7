//! Checks that every address of an installation presents a certificate from a given CA.

use std::sync::Arc;
use std::time::Duration;

use cli::certificates::{expires_soon, shown_certificate};
use cli::context::Context;
use cli::output::failure::Failure;
use client::health::members;
use client::names::Report;
use common::tls::{self, ALPN_BULK, ALPN_CONTROL};
use futures::future::join_all;
use proto::error::ErrorCode;
use tokio_rustls::TlsConnector;

/// How long a server may take to accept a connection.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// The results of connecting to all servers.
pub struct ProbeResults {
    /// The number of addresses that were tried.
    pub addresses: usize,
    /// A message for each unreachable address.
    pub unreachable: Vec<String>,
    /// A message for each server whose certificate expires soon.
    pub expiring: Vec<String>,
}

/// Opens a TLS connection to each advertised address.
pub async fn probe_servers(context: &Context, ca_pem: &str, installation: &Report) -> Result<ProbeResults, Failure> {
    let connector = |alpn| tls::client_config(ca_pem, alpn).map(|config| TlsConnector::from(Arc::new(config)));
    let failed = |error: tls::Error| Failure::of(ErrorCode::Identity, common::error::chain(&error));
    let control = connector(ALPN_CONTROL).map_err(failed)?;
    let data = connector(ALPN_BULK).map_err(failed)?;
    let addresses = members(installation).flat_map(|(member, role)| {
        let both = [(&control, &member.control), (&data, &member.data)];
        both.into_iter().filter(|(_, address)| !address.is_empty()).map(move |to| (member, role.clone(), to))
    });
    let reached = addresses.map(|(member, role, (connector, address))| async move {
        let shown = shown_certificate(context, connector, address, &role, ANSWER_MAX).await;
        // A server has the same certificate on both ports, so report its expiry only once.
        let is_first = *address == member.control;
        let unreachable = |reason| format!("{} cannot be reached from here at {address}: {reason}", member.name);
        shown.map_err(unreachable).map(|shown| expires_soon(context, &member.name, &shown).filter(|_| is_first))
    });
    let mut addresses = 0;
    let mut unreachable = Vec::new();
    let mut expiring = Vec::new();
    for outcome in join_all(reached).await {
        addresses += 1;
        match outcome {
            Ok(soon) => expiring.extend(soon),
            Err(reason) => unreachable.push(reason),
        }
    }
    Ok(ProbeResults { addresses, unreachable, expiring })
}
