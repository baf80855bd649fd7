//! Counts the requests and the payload of one connection as the load of clients.
//!
//! Invariant: each byte counts once, at the node that exchanges it with the client. The connections of other servers
//! count nothing. They carry writes to delegates, repair, copies across clusters, and the fragments and chunks that a
//! node fetches for a client.

use common::tls::{self, Role};
use proto::load::{Amounts, LoadKey};
use rustls::pki_types::CertificateDer;
use server::load::meter::LoadMeter;

/// Has no meter if the peer is a server.
#[derive(Clone)]
pub(super) struct ClientLoad(Option<LoadMeter>);

impl ClientLoad {
    /// For a peer that has presented `certificates`. Gateways are the only clients that have any.
    pub(super) fn new(meter: &LoadMeter, certificates: Option<&[CertificateDer<'_>]>) -> Self {
        let is_client = certificates.is_none_or(<[_]>::is_empty) || tls::peer_has_role(certificates, &Role::Gateway);
        Self(is_client.then(|| meter.clone()))
    }

    pub(super) fn count(&self, key: LoadKey, amounts: Amounts) {
        if let Some(meter) = &self.0 {
            meter.count(key, amounts);
        }
    }
}
