//! Converts the bodies of control frames between their generated types and validated types.

use std::time::Duration;

use crate::error::ErrorCode;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, Digest, NodeId};
use prost::Message;

use super::frame::{FrameType, Malformed};
use super::grant;
use super::receipt::Receipt;
use super::v1 as wire;
use crate::trace::TraceParent;

/// The oldest version of the bulk protocol that this build speaks (P12).
pub const VERSION_MIN: u32 = 2;
/// The newest version of the bulk protocol that this build speaks (P12).
pub const VERSION_MAX: u32 = 2;

/// The longest path hint, in bytes.
pub const PATH_HINT_BYTES_MAX: usize = 1024;

const TEXT_BYTES_MAX: usize = 1024;

/// The body of one type of control frame.
pub trait Body: Sized {
    /// The frame type whose body this is.
    const FRAME_TYPE: FrameType;
    /// Encodes the body, which fits into one frame.
    fn encode(&self) -> Vec<u8>;
    /// The inverse of [`Body::encode`].
    ///
    /// # Errors
    /// The bytes do not decode, or a field is invalid; the error names it.
    fn decode(bytes: &[u8]) -> Result<Self, Malformed>;
}

/// Identifies the sender of a connection's first frame, and the protocol versions that it supports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The oldest protocol version that the sender supports.
    pub version_min: u32,
    /// The newest protocol version that the sender supports.
    pub version_max: u32,
    /// From a client, the cluster it wants to reach; from a server, its own cluster.
    pub cluster: ClusterId,
    /// The features that the sender supports, one bit each.
    pub features: u64,
    /// The sender's node id; `None` if the sender is not a node.
    pub node: Option<NodeId>,
}

impl Body for Hello {
    const FRAME_TYPE: FrameType = FrameType::Hello;

    fn encode(&self) -> Vec<u8> {
        wire::Hello {
            version_min: self.version_min,
            version_max: self.version_max,
            cluster_id: self.cluster.bytes().to_vec().into(),
            features: self.features,
            node_id: self.node.map_or(0, NodeId::get),
        }
        .encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let hello = wire::Hello::decode(bytes).map_err(|_| Malformed::Field("hello"))?;
        Ok(Self {
            version_min: hello.version_min,
            version_max: hello.version_max,
            cluster: ClusterId::try_from(hello.cluster_id.as_ref()).map_err(|_| Malformed::Field("cluster_id"))?,
            features: hello.features,
            node: (hello.node_id != 0).then(|| NodeId::new(hello.node_id)),
        })
    }
}

/// The last message of a side that ends the connection, with its reason.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Goodbye {
    /// The error category, which tells the receiver how to react.
    pub kind: Kind,
    /// Stable error code, for example `E_WRONG_CLUSTER`.
    pub code: ErrorCode,
    /// One sentence.
    pub message: String,
    /// The minimum wait before the next connection.
    pub retry_after: Duration,
}

impl Goodbye {
    /// A goodbye of `kind` with a stable `code` and one sentence.
    pub fn new(kind: Kind, code: ErrorCode, message: impl Into<String>) -> Self {
        Self { kind, code, message: message.into(), retry_after: Duration::ZERO }
    }
}

impl Body for Goodbye {
    const FRAME_TYPE: FrameType = FrameType::Goodbye;

    fn encode(&self) -> Vec<u8> {
        wire::Goodbye {
            kind: self.kind.code(),
            code: self.code.to_string(),
            message: shortened(&self.message, TEXT_BYTES_MAX),
            retry_after_millis: millis(self.retry_after),
        }
        .encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let goodbye = wire::Goodbye::decode(bytes).map_err(|_| Malformed::Field("goodbye"))?;
        Ok(Self {
            kind: Kind::from_code(goodbye.kind),
            code: goodbye.code.into(),
            message: goodbye.message,
            retry_after: Duration::from_millis(goodbye.retry_after_millis.into()),
        })
    }
}

/// Begins a put; the blocks of `attempt` follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PutBegin {
    /// The grant for the node that receives this frame.
    pub grant: Vec<u8>,
    /// The grant that this node forwards to the delegate; empty if there is no delegate.
    pub delegate_grant: Vec<u8>,
    /// The attempt that the grants are for.
    pub attempt: AttemptId,
    /// How many bytes will follow, if known; at least 1. The hint must be exact if it does not exceed
    /// [`PIPELINED_BYTES_MAX`](super::pipeline::PIPELINED_BYTES_MAX).
    pub length_hint: Option<u64>,
    /// The intended path of the file, which helps an operator identify a chunk. At most [`PATH_HINT_BYTES_MAX`].
    pub path_hint: String,
    /// The trace context of the put. The primary forwards it to the delegate.
    pub trace: Option<TraceParent>,
}

impl Body for PutBegin {
    const FRAME_TYPE: FrameType = FrameType::PutBegin;

    fn encode(&self) -> Vec<u8> {
        wire::PutBegin {
            grant: self.grant.clone().into(),
            delegate_grant: self.delegate_grant.clone().into(),
            attempt: self.attempt.to_bytes().to_vec().into(),
            length_hint: self.length_hint,
            path_hint: shortened(&self.path_hint, PATH_HINT_BYTES_MAX),
            trace_parent: self.trace.map(|trace| trace.to_string()).unwrap_or_default(),
        }
        .encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let begin = wire::PutBegin::decode(bytes).map_err(|_| Malformed::Field("put_begin"))?;
        if begin.path_hint.len() > PATH_HINT_BYTES_MAX {
            return Err(Malformed::Field("path_hint"));
        }
        if begin.delegate_grant.len() > grant::GRANT_BYTES {
            return Err(Malformed::Field("delegate_grant"));
        }
        if begin.length_hint == Some(0) {
            return Err(Malformed::Field("length_hint"));
        }
        Ok(Self {
            grant: begin.grant.into(),
            delegate_grant: begin.delegate_grant.into(),
            attempt: parse_attempt(&begin.attempt)?,
            length_hint: begin.length_hint,
            path_hint: begin.path_hint,
            trace: TraceParent::parse(&begin.trace_parent),
        })
    }
}

/// Ends a put: all blocks were sent. States the chunk's length and digest.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PutEnd {
    /// Bytes of payload.
    pub length: u64,
    /// BLAKE3 chaining value of the chunk at its offset in the file.
    pub digest: Digest,
}

impl PutEnd {
    /// Whether `receipt` is for `attempt` and states the length and digest that were sent.
    pub(super) fn is_confirmed_by(&self, receipt: &Receipt, attempt: AttemptId) -> bool {
        let statement = &receipt.statement;
        (statement.attempt, statement.length, statement.digest) == (attempt, self.length, self.digest)
            && !receipt.copies.is_empty()
    }
}

impl Body for PutEnd {
    const FRAME_TYPE: FrameType = FrameType::PutEnd;

    fn encode(&self) -> Vec<u8> {
        wire::PutEnd { length: self.length, digest: self.digest.bytes().to_vec().into() }.encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let end = wire::PutEnd::decode(bytes).map_err(|_| Malformed::Field("put_end"))?;
        Ok(Self {
            length: end.length,
            digest: Digest::try_from(end.digest.as_ref()).map_err(|_| Malformed::Field("digest"))?,
        })
    }
}

impl Body for Receipt {
    const FRAME_TYPE: FrameType = FrameType::Stored;

    fn encode(&self) -> Vec<u8> {
        let receipt = Some(self.into());
        wire::Stored { receipt }.encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let stored = wire::Stored::decode(bytes).map_err(|_| Malformed::Field("stored"))?;
        let receipt = stored.receipt.ok_or(Malformed::Field("receipt"))?;
        Receipt::try_from(&receipt).map_err(|_| Malformed::Field("receipt"))
    }
}

/// Requests bytes `offset..offset + length` of a chunk. The node sends them as whole blocks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GetRequest {
    /// The read grant.
    pub grant: Vec<u8>,
    /// The attempt that the grant is for.
    pub attempt: AttemptId,
    /// The first requested byte.
    pub offset: u64,
    /// The number of requested bytes, at least 1.
    pub length: u64,
    /// The trace context of the get.
    pub trace: Option<TraceParent>,
}

impl Body for GetRequest {
    const FRAME_TYPE: FrameType = FrameType::Get;

    fn encode(&self) -> Vec<u8> {
        wire::Get {
            grant: self.grant.clone().into(),
            attempt: self.attempt.to_bytes().to_vec().into(),
            offset: self.offset,
            length: self.length,
            trace_parent: self.trace.map(|trace| trace.to_string()).unwrap_or_default(),
        }
        .encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let get = wire::Get::decode(bytes).map_err(|_| Malformed::Field("get"))?;
        if get.length == 0 || get.offset.checked_add(get.length).is_none() {
            return Err(Malformed::Field("length"));
        }
        Ok(Self {
            grant: get.grant.into(),
            attempt: parse_attempt(&get.attempt)?,
            offset: get.offset,
            length: get.length,
            trace: TraceParent::parse(&get.trace_parent),
        })
    }
}

/// Ends a get: all blocks were sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GetEnd {
    /// The payload length of the whole chunk, in bytes.
    pub chunk_length: u64,
}

impl Body for GetEnd {
    const FRAME_TYPE: FrameType = FrameType::GetEnd;

    fn encode(&self) -> Vec<u8> {
        let chunk_length = self.chunk_length;
        wire::GetEnd { chunk_length }.encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let end = wire::GetEnd::decode(bytes).map_err(|_| Malformed::Field("get_end"))?;
        Ok(Self { chunk_length: end.chunk_length })
    }
}

/// Ends a request that failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("node {node}: {message}")]
pub struct Failure {
    /// The node that failed: the node that received the request, or its delegate.
    pub node: NodeId,
    /// The error category, which tells the caller how to react.
    pub kind: Kind,
    /// Stable error code, for example `E_GRANT_EXPIRED`.
    pub code: ErrorCode,
    /// One sentence.
    pub message: String,
    /// The minimum wait before a retry, for Busy and Retry. Zero means: use your own backoff.
    pub retry_after: Duration,
    /// If one block caused the failure, its index in the chunk, from 0.
    pub block: Option<u32>,
}

impl Failure {
    /// A failure of `node` with a `kind`, a stable `code` and one sentence.
    pub fn new(node: NodeId, kind: Kind, code: ErrorCode, message: impl Into<String>) -> Self {
        Self { node, kind, code, message: message.into(), retry_after: Duration::ZERO, block: None }
    }
}

impl Body for Failure {
    const FRAME_TYPE: FrameType = FrameType::Failed;

    fn encode(&self) -> Vec<u8> {
        wire::Failed {
            kind: self.kind.code(),
            code: self.code.to_string(),
            message: shortened(&self.message, TEXT_BYTES_MAX),
            retry_after_millis: millis(self.retry_after),
            node_id: self.node.get(),
            block_from_one: self.block.map_or(0, |block| block.saturating_add(1)),
        }
        .encode_to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let failed = wire::Failed::decode(bytes).map_err(|_| Malformed::Field("failed"))?;
        Ok(Self {
            node: NodeId::new(failed.node_id),
            kind: Kind::from_code(failed.kind),
            code: failed.code.into(),
            message: failed.message,
            retry_after: Duration::from_millis(failed.retry_after_millis.into()),
            block: failed.block_from_one.checked_sub(1),
        })
    }
}

fn parse_attempt(bytes: &[u8]) -> Result<AttemptId, Malformed> {
    AttemptId::try_from(bytes).map_err(|_| Malformed::Field("attempt"))
}

fn millis(span: Duration) -> u32 {
    u32::try_from(span.as_millis()).unwrap_or(u32::MAX)
}

/// The longest prefix of `text` that fits into `bytes_max` bytes.
fn shortened(text: &str, bytes_max: usize) -> String {
    text.split_at(text.floor_char_boundary(bytes_max)).0.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostile_bodies_are_refused() {
        assert!(PutBegin::decode(&[0xff; 40]).is_err());
        let empty =
            GetRequest { grant: vec![], attempt: AttemptId::default(), offset: u64::MAX, length: 2, trace: None };
        assert_eq!(GetRequest::decode(&empty.encode()), Err(Malformed::Field("length")));
        let long = Failure::new(NodeId::new(1), Kind::Fatal, ErrorCode::Panic, "ä".repeat(4000));
        assert!(long.encode().len() < 2 * TEXT_BYTES_MAX);
    }
}
