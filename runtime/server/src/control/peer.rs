//! The other end of a connection.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use super::revoked_keys::RevokedKeys;
use crate::slots::{ConnectionSlot, Holder, network_of};
use common::ids::{Digest, UserId};
use common::tls::{self, Role};
use proto::FORWARDED_FOR_HEADER;
use rustls::pki_types::CertificateDer;
use tonic::codegen::http::HeaderMap;

/// The other end of a connection. It is added to the extensions of every request on the connection.
#[derive(Clone, Debug)]
pub struct Peer {
    certificates: Arc<[CertificateDer<'static>]>,
    slot: Arc<ConnectionSlot>,
    is_gateway: bool,
    public_key: Option<Digest>,
    revoked_keys: RevokedKeys,
    forwarded: Option<Arc<ForwardedCaller>>,
}

/// The caller for whom a gateway sends one request. Limits apply to this caller, not to the shared connection.
#[derive(Debug)]
struct ForwardedCaller {
    address: String,
    user: OnceLock<UserId>,
}

impl Peer {
    pub(super) fn new(
        certificates: Arc<[CertificateDer<'static>]>,
        slot: Arc<ConnectionSlot>,
        revoked_keys: RevokedKeys,
    ) -> Self {
        let is_gateway = tls::peer_has_role(Some(&certificates), &Role::Gateway);
        let public_key = certificates.first().and_then(tls::key_of);
        Self { certificates, slot, is_gateway, public_key, revoked_keys, forwarded: None }
    }

    /// The peer of a request that a gateway forwards; `None` for all other requests.
    pub(super) fn forwarded_peer(&self, headers: &HeaderMap) -> Option<Self> {
        if !self.is_gateway() {
            return None;
        }
        let address = SocketAddr::new(headers.get(FORWARDED_FOR_HEADER)?.to_str().ok()?.parse().ok()?, 0);
        let caller = ForwardedCaller { address: address.to_string(), user: OnceLock::new() };
        Some(Self { forwarded: Some(Arc::new(caller)), ..self.clone() })
    }

    /// The sender of `request`; `None` if the request did not come through [`serve`](super::serve).
    pub fn of<T>(request: &tonic::Request<T>) -> Option<&Peer> {
        request.extensions().get()
    }

    /// Whether the peer's certificate is valid for `role`. Handlers of node-to-node calls check this first.
    pub fn has_role(&self, role: &Role) -> bool {
        self.was_certified_as(role) && !self.is_revoked()
    }

    /// Like [`Peer::has_role`], but also true for a revoked key.
    pub fn was_certified_as(&self, role: &Role) -> bool {
        tls::peer_has_role(Some(&self.certificates), role)
    }

    /// Whether the peer's key is among the [`RevokedKeys`].
    pub fn is_revoked(&self) -> bool {
        self.public_key.is_some_and(|key| self.revoked_keys.contains(key))
    }

    /// Whether the peer has a valid gateway certificate.
    pub fn is_gateway(&self) -> bool {
        self.is_gateway && !self.is_revoked()
    }

    /// Whether the peer may reach internal services. Their handlers still check the peer's role.
    pub fn is_internal(&self) -> bool {
        !self.certificates.is_empty() && !self.is_gateway
    }

    pub(super) fn slot(&self) -> &Arc<ConnectionSlot> {
        &self.slot
    }

    /// The digest of the peer's authenticated public key; `None` if it presented no certificate.
    pub const fn public_key(&self) -> Option<Digest> {
        self.public_key
    }

    /// The address from which the peer connects (`host:port`), for logs and limits by source. For a request that a
    /// gateway forwards, this is the address of the gateway's client, with port 0.
    pub fn address(&self) -> &str {
        self.forwarded.as_ref().map_or_else(|| self.slot.address(), |caller| &caller.address)
    }

    /// The caller that request limits apply to: the connection's owner, or the original caller of a forwarded request.
    pub fn holder(&self) -> Holder {
        let Some(caller) = &self.forwarded else { return self.slot.holder() };
        caller.user.get().map_or_else(|| Holder::Source(network_of(&caller.address)), |user| Holder::Principal(*user))
    }

    /// Records that a request on the connection carried a valid token or ticket of `user`. Unauthenticated connections
    /// can then no longer evict this connection. If the user already has too many connections, this connection still
    /// counts as unauthenticated. On a gateway's connection, only this request is attributed to `user`.
    pub fn authenticated(&self, user: UserId) {
        if let Some(caller) = &self.forwarded {
            caller.user.get_or_init(|| user);
        }
        self.slot.admit_principal(user);
    }
}
