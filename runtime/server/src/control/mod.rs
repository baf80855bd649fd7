//! The server side of the control plane: gRPC over TLS. It has its own accept loop, so that certificates can be
//! reloaded and connections limited.
//!
//! Invariant (P10): connections, handshakes and the memory of messages are bounded. A peer's certificate states the
//! peer's role. Handlers read the role from [`Peer`], which [`serve`] adds to the extensions of every request.

mod accept;
mod messages;
mod peer;
mod relay;
mod revoked_keys;
mod routes;

pub use accept::{Limits, serve};
pub use peer::Peer;
pub use relay::{Membership, Relay};
pub use revoked_keys::RevokedKeys;
pub use routes::{GrpcService, Routes};

#[cfg(test)]
mod tests;
