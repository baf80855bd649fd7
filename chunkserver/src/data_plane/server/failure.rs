//! Converts errors of this node into failure responses. A response contains the failed node's id, the error kind, a
//! stable code, and a one-sentence message.

use common::error::{Kind, chain};
use common::ids::NodeId;
use proto::bulk::error::Error as PeerError;
use proto::bulk::grant;
use proto::bulk::message::Failure;
use proto::error::ErrorCode;

use chunkstore::error::Error as StoreError;

pub(crate) fn from_grant_error(me: NodeId, error: grant::Error) -> Failure {
    Failure::new(me, error.kind(), error.code(), error.to_string())
}

/// The grant is for a different operation. The response is the same as for a forged grant (P9).
pub(crate) fn not_permitted(me: NodeId) -> Failure {
    from_grant_error(me, grant::Error::Invalid)
}

pub(crate) fn from_store_error(me: NodeId, error: &StoreError) -> Failure {
    let kind = match error.kind() {
        // An error that is fatal for this node need not end the client's upload: another node can take the chunk.
        Kind::Fatal => Kind::Retry,
        kind => kind,
    };
    let code = match kind {
        Kind::Full => ErrorCode::DiskFull,
        Kind::Busy => ErrorCode::DiskBusy,
        Kind::NotFound => ErrorCode::ChunkNotHere,
        Kind::Corrupt => ErrorCode::BlockCorrupt,
        Kind::Conflict => ErrorCode::AttemptConflict,
        Kind::Invalid => ErrorCode::PutShape,
        Kind::Retry | Kind::NotLeader | Kind::Stale | Kind::Denied | Kind::Fatal => ErrorCode::DiskFailed,
    };
    let block = match error {
        StoreError::Corrupt { block, .. } => Some(*block),
        _ => None,
    };
    Failure { block, ..Failure::new(me, kind, code, chain(error)) }
}

pub(crate) fn from_delegate_error(me: NodeId, error: PeerError) -> Failure {
    let (kind, node, retry_after) = (error.kind(), error.node(), error.retry_after());
    match error {
        PeerError::Failed(failure) => failure,
        // This node has reached its own connection limit, so the failure names this node and not the delegate.
        PeerError::NoneFree { .. } => Failure::new(me, kind, ErrorCode::DelegateConnections, chain(&error)),
        PeerError::Refused { goodbye, .. } => {
            Failure { retry_after, ..Failure::new(node, kind, goodbye.code.clone(), goodbye.message) }
        }
        other => Failure::new(node, kind, ErrorCode::DelegateUnreachable, chain(&other)),
    }
}

/// The blocks or lengths of a put are inconsistent.
pub(crate) fn malformed(me: NodeId, what: &str) -> Failure {
    Failure::new(me, Kind::Invalid, ErrorCode::PutShape, what)
}

/// The put is longer than its grant allows. A grant allows the requested length or the user's remaining quota,
/// whichever is smaller.
pub(crate) fn grant_exceeded(me: NodeId) -> Failure {
    Failure::new(
        me,
        Kind::Full,
        ErrorCode::OverReservation,
        "the chunk is larger than its grant or the remaining quota allows",
    )
}

/// A transfer is slower than the minimum rate, or a disk does not respond.
pub(crate) fn too_slow(node: NodeId, message: impl Into<String>) -> Failure {
    Failure::new(node, Kind::Retry, ErrorCode::TooSlow, message)
}
