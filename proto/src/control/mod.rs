//! The client side of the control plane: gRPC over TLS. The server side is `server::control`.
//!
//! Connections are opened through [`common::net`], so that certificates can be reloaded and tests can replace the
//! network. Every channel detects a lost peer with HTTP/2 keepalives (P10).
//!
//! Read [`GroupClient`] first. It finds and follows the leaders of groups.

mod channels;
mod coalescing_writer;
mod connect;
mod follow;
mod link;
mod service;
mod shape;
pub mod tunnel;
pub(crate) mod unary;

pub use coalescing_writer::CoalescingWriter;
pub(crate) use connect::UntrustedPeer;
pub use connect::{ServerCheck, connect, connect_to_key};
pub use follow::{CallError, CallSpec, GroupClient, MemberChannel, Patience, RemoteGroup, SendAttempt};
pub(crate) use service::unary_service;
pub use shape::{decoded_bytes, is_single};
#[cfg(test)]
pub(crate) use shape::{example, fuzz_targets, predictor};
pub use unary::{Answer, Handler, Methods, Rpc, UnaryServer, send_encoded};

/// Flow-control window of one HTTP/2 stream of the control plane.
pub const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// Flow-control window of one HTTP/2 connection of the control plane.
pub const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
