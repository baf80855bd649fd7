//! Forwards a caller's control connection to another member of this server's group, for callers that cannot reach that
//! member themselves (P16). [`proto::control::tunnel`] has the wire format.
//!
//! Invariants (P9, P10):
//! - A relay connects only to the committed control address of a member, and forwards bytes only after that member has
//!   proved the group's role. The bytes are the caller's own TLS session, so the relay lends it no rights.
//! - The target accepts a caller's address only from a member's key. It then treats the connection as a new one from
//!   that address, so limits, login throttling and the audit log apply as on a direct connection.
//! - Tunnels have their own connection slots, and do not nest.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::ids::Digest;
use common::net::{Connection, Network, limit_by_descriptors};
use common::time::Clock;
use common::tls::{self, Reloadable, Role};
use proto::control::tunnel::{self, ACCEPTED, Header};
use rustls::server::ClientHello;
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncWriteExt, copy, split};
use tokio_rustls::server::TlsStream;

use crate::slots::{ConnectionCounts, ConnectionLimits, ConnectionSlot, ConnectionSlots};

/// How many tunnels a relay carries for each kind of caller: clients, gateways and servers.
const TUNNELS_MAX: usize = 256;
/// File descriptors budgeted per tunnel, which uses two.
const DESCRIPTORS_EACH: u64 = 64;
/// How long each step of opening a tunnel may take.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Ends a tunnel whose two ends have vanished. A live target closes its connections earlier.
const TUNNEL_AGE_MAX: Duration = Duration::from_secs(60 * 60);

/// The committed members of the group to which a server belongs.
pub trait Membership: Send + Sync {
    /// Whether `address` is the control address of a member.
    fn has_address(&self, address: &str) -> bool;
    /// Whether `public_key` ([`tls::key_of`]) belongs to a member.
    fn has_key(&self, public_key: Digest) -> bool;
}

/// Both server ends of tunnels: the relay's and the target's.
pub struct Relay {
    members: Box<dyn Membership>,
    role: Role,
    network: Network,
    tls: Reloadable<ClientConfig>,
    slots: ConnectionSlots,
}

impl Relay {
    /// A relay among `members`, which have `role`. `tls` presents this member's certificate. `counts` counts the
    /// connections that it forwards.
    pub fn new(
        members: Box<dyn Membership>,
        role: Role,
        network: Network,
        tls: Reloadable<ClientConfig>,
        counts: ConnectionCounts,
        clock: Clock,
    ) -> Self {
        let tunnels_max = limit_by_descriptors(TUNNELS_MAX, DESCRIPTORS_EACH);
        let limits = ConnectionLimits {
            unauthenticated_max: tunnels_max,
            principals_max: tunnels_max,
            principal_share_percent: 100,
            members_max: tunnels_max,
            held_bytes_max: 0,
        };
        Self { members, role, network, tls, slots: ConnectionSlots::new("relay", limits, counts, clock) }
    }

    /// Serves one hop of a tunnel. If this server is the target, returns the caller's connection, before its handshake,
    /// with a slot under the caller's address.
    pub(super) async fn serve(
        &self,
        mut stream: Box<TlsStream<Connection>>,
        slot: ConnectionSlot,
    ) -> Option<(Connection, ConnectionSlot)> {
        match slot.handshake(OPEN_TIMEOUT, self.read_permitted_header(&mut stream)).await? {
            Header::To(target) => {
                let tunnel_slot = slot.end().guard(self.slots.acquire(slot.address().to_owned())).await?;
                drop(slot);
                self.forward(stream, &target, tunnel_slot).await;
                None
            }
            Header::From(caller) => {
                let caller_slot = slot.end().guard(slot.listener().acquire(caller.to_string())).await?;
                caller_slot.handshake(OPEN_TIMEOUT, accept(&mut stream)).await?;
                Some((stream as Connection, caller_slot))
            }
        }
    }

    async fn read_permitted_header(&self, stream: &mut TlsStream<Connection>) -> io::Result<Header> {
        let header = Header::read(stream).await?;
        let shown = stream.get_ref().1.peer_certificates();
        let public_key = shown.and_then(<[_]>::first).and_then(tls::key_of);
        let is_member =
            tls::peer_has_role(shown, &self.role) && public_key.is_some_and(|key| self.members.has_key(key));
        match &header {
            Header::To(target) if !self.members.has_address(target) => {
                Err(io::Error::other("the target of the tunnel is not a member"))
            }
            Header::From(_) if !is_member => Err(io::Error::other("the relay of the tunnel is not a member")),
            Header::To(_) | Header::From(_) => Ok(header),
        }
    }

    /// Copies bytes between `caller` and `target` until either closes its connection, or the tunnel is evicted.
    async fn forward(&self, mut caller: Box<TlsStream<Connection>>, target: &str, slot: ConnectionSlot) {
        let shown = caller.get_ref().1.peer_certificates();
        let is_admitted = match shown.and_then(<[_]>::first) {
            None => true,
            Some(own) if tls::peer_has_role(shown, &Role::Gateway) => slot.admit_gateway(own),
            Some(own) => slot.admit_member(own),
        };
        if !is_admitted {
            return;
        }
        let opening = async {
            let header = Header::From(slot.address().parse().map_err(io::Error::other)?);
            let onward = tunnel::open(&self.network, target, &self.role, &self.tls.current(), &header).await?;
            accept(&mut caller).await.map(|()| onward)
        };
        let Some(onward) = slot.handshake(OPEN_TIMEOUT, opening).await else { return };
        tracing::debug!(from = slot.address(), to = target, "forwarding a connection");
        let (mut from_caller, mut to_caller) = split(caller);
        let (mut from_target, mut to_target) = split(onward);
        tokio::select! {
            _ = copy(&mut from_caller, &mut to_target) => {}
            _ = copy(&mut from_target, &mut to_caller) => {}
            () = slot.end().triggered() => {}
            () = slot.clock().sleep(TUNNEL_AGE_MAX) => {}
        }
    }
}

async fn accept(stream: &mut TlsStream<Connection>) -> io::Result<()> {
    stream.write_u8(ACCEPTED).await?;
    stream.flush().await
}

/// Returns `config`, changed to accept a tunnel if `hello` asks for one.
pub(super) fn config_for(hello: &ClientHello<'_>, mut config: Arc<ServerConfig>) -> Arc<ServerConfig> {
    if hello.alpn().is_some_and(|mut offered| offered.any(|protocol| protocol == tunnel::ALPN)) {
        Arc::make_mut(&mut config).alpn_protocols = vec![tunnel::ALPN.to_vec()];
    }
    config
}

#[cfg(test)]
mod tests;
