//! The errors of the data plane's client side. Every error names the node it concerns, so that a retry can avoid that
//! node.

use std::io;
use std::time::Duration;

use common::error::Kind;
use common::ids::{AttemptId, NodeId};

use super::frame::Malformed;
use super::message::{Failure, Goodbye};
use super::transport;

/// A put or a get failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say what the fields are")]
pub enum Error {
    /// Nothing answers at the address, or the peer cannot prove that it belongs to the node's cluster.
    #[error("cannot reach node {node} at {address}")]
    Connect { node: NodeId, address: String, source: io::Error },
    /// The node ended the connection and stated the reason.
    #[error("node {node} ended the connection: {goodbye}")]
    Refused { node: NodeId, goodbye: Goodbye },
    /// Another node now serves the address.
    #[error("{address} belongs to node {found}, not to node {node}")]
    WrongNode { node: NodeId, found: NodeId, address: String },
    /// The connection ended or failed during the request.
    #[error("the connection to node {node} broke")]
    Broken { node: NodeId, source: io::Error },
    /// The node violated the protocol.
    #[error("node {node} broke the protocol")]
    Protocol { node: NodeId, source: Malformed },
    /// The node did not respond in time.
    #[error("node {node} did not {what} within {limit:?}")]
    Timeout { node: NodeId, what: &'static str, limit: Duration },
    /// The node or its delegate reported that the request failed.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// A block from the node does not match its checksum: read the block from another replica, and report the
    /// corruption.
    #[error("node {node} sent block {block} of attempt {attempt} with a checksum mismatch")]
    Corrupt { node: NodeId, attempt: AttemptId, block: u32 },
    /// The caller's blocks or lengths are inconsistent.
    #[error("invalid request to node {node}: {what}")]
    Misuse { node: NodeId, what: &'static str },
    /// This process already has the maximum number of connections.
    #[error("no connection to node {node} is free")]
    NoneFree { node: NodeId },
}

impl Error {
    /// What the caller can do. An error that concerns only one node is transient: the next attempt uses another node.
    pub fn kind(&self) -> Kind {
        match self {
            Error::Connect { .. } | Error::Broken { .. } | Error::Protocol { .. } | Error::Timeout { .. } => {
                Kind::Retry
            }
            Error::WrongNode { .. } => Kind::Stale,
            Error::Refused { goodbye, .. } => goodbye.kind,
            Error::Failed(failure) => failure.kind,
            Error::Corrupt { .. } => Kind::Corrupt,
            Error::Misuse { .. } => Kind::Invalid,
            Error::NoneFree { .. } => Kind::Busy,
        }
    }

    /// The node that failed: the node that received the request, or its delegate.
    pub fn node(&self) -> NodeId {
        match self {
            Error::Connect { node, .. }
            | Error::Refused { node, .. }
            | Error::WrongNode { node, .. }
            | Error::Broken { node, .. }
            | Error::Protocol { node, .. }
            | Error::Timeout { node, .. }
            | Error::Corrupt { node, .. }
            | Error::Misuse { node, .. }
            | Error::NoneFree { node } => *node,
            Error::Failed(failure) => failure.node,
        }
    }

    /// The minimum wait before the same node is asked again. Zero means: use your own backoff.
    pub fn retry_after(&self) -> Duration {
        match self {
            Error::Refused { goodbye, .. } => goodbye.retry_after,
            Error::Failed(failure) => failure.retry_after,
            Error::Connect { .. }
            | Error::WrongNode { .. }
            | Error::Broken { .. }
            | Error::Protocol { .. }
            | Error::Timeout { .. }
            | Error::Corrupt { .. }
            | Error::Misuse { .. }
            | Error::NoneFree { .. } => Duration::ZERO,
        }
    }

    pub(super) fn from_transport(node: NodeId, error: transport::Error) -> Self {
        match error {
            transport::Error::Io(source) => Error::Broken { node, source },
            transport::Error::Malformed(source) => Error::Protocol { node, source },
        }
    }
}
