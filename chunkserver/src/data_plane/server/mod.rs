//! Everything that the write path and the read path share: the accept loop, connections and their frames, admission,
//! counters, and the connections to other nodes.
//!
//! **Path of a request.** [`serve`] accepts a connection, performs the handshake, and starts a reader
//! ([`connection`]) and a writer ([`responses`]). The reader tracks the requests in progress and passes their frames to
//! their tasks ([`crate::data_plane::write`], [`crate::data_plane::read`]); it never waits for a disk. The tasks send
//! their responses to the writer in the order in which they complete.
//!
//! **Invariants.** Memory is reserved before it is used ([`admission`], P10): an admitted request always gets its
//! buffers, so that no request waits for memory while it holds some. When a connection ends, its unfinished requests
//! are cancelled.

pub mod settings;

pub mod counters;

mod admission;
mod awaited_peers;
mod client_load;
mod connection;
pub(crate) mod failure;
mod peer;
mod plane;
mod request_progress;
mod responses;
mod serve;

pub(crate) use admission::{BufferReservation, ReservedBuffer, WeakBufferReservation};
pub(crate) use peer::Peer;
pub use plane::{DataPlane, Parts};
pub(crate) use request_progress::RequestProgress;
pub(crate) use responses::{BlocksOfGet, Response, ResponseWriter};
pub use serve::serve;
