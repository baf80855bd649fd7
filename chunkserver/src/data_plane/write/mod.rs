//! Receives a chunk. A primary receives it from a client, and a delegate receives it from the primary.
//!
//! **Owns** the path of a put through this node: [`admitted_put`] checks the grant and reserves memory, and
//! [`put_receiver`] takes the blocks as they arrive. [`stream`] then handles large chunks, and [`small`] handles chunks
//! that fit one frame. Every block goes to the local store and to the delegate at the same time, from the same memory.
//! [`local_replica`] is the replica at this node, [`receipt`] builds the receipt.
//!
//! **Invariants.** A receipt leaves this node only when every replica it names is on stable storage (P1). Each node
//! that stores a block verifies it against the checksum made at its source (P3). If a put fails, its attempt is
//! abandoned. A replica that is already durable stays until the cluster orders it to be dropped, because a repeated put
//! may have produced a receipt for the same attempt (P1, P6).
//!
//! **Does not know** why this node was chosen, or how the receipt is used.

mod admitted_put;
mod blocks;
mod local_replica;
pub(crate) mod put_receiver;
mod receipt;
mod small;
mod stream;

pub(crate) use admitted_put::check;
pub(crate) use blocks::Blocks;
pub(crate) use put_receiver::PutReceiver;

use std::time::Duration;

use common::ids::NodeId;
use proto::bulk::activity::while_moving;
use proto::bulk::frame::RequestNumber;
use proto::bulk::message::Failure;
use proto::bulk::receipt::Receipt;

use crate::data_plane::server::{DataPlane, Response, ResponseWriter, failure};

/// Why a put ended without a receipt.
pub(crate) enum PutError {
    /// The put failed, and the peer is told why.
    Failed(Failure),
    /// The peer cancelled the put or disconnected.
    Abandoned,
}

impl From<Failure> for PutError {
    fn from(failure: Failure) -> Self {
        PutError::Failed(failure)
    }
}

/// Awaits one step of writing a replica. If the step exceeds `finish_timeout`, the put or copy fails with an error that
/// names `replica_node`.
pub(crate) async fn with_finish_timeout<T>(
    plane: &DataPlane,
    replica_node: NodeId,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let limit = plane.settings().finish_timeout.get();
    let done = plane.clock().timeout(limit, work).await;
    done.unwrap_or_else(|| Err(not_persisted(replica_node, limit)))
}

/// Awaits the delegate's receipt. `finish_timeout` counts only while `received` stays the same, because on a busy link
/// the last blocks can take longer than that to arrive.
async fn await_delegate<T>(
    plane: &DataPlane,
    delegate: NodeId,
    received: impl Fn() -> u64,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let limit = plane.settings().finish_timeout.get();
    let done = while_moving(plane.clock(), limit, received, work, || {}).await;
    done.unwrap_or_else(|| Err(not_persisted(delegate, limit)))
}

fn not_persisted(replica_node: NodeId, limit: Duration) -> Failure {
    failure::too_slow(replica_node, format!("the chunk was not persisted within {limit:?}"))
}

/// Sends the result of a put to the peer.
async fn report(
    plane: &DataPlane,
    answers: &ResponseWriter,
    request: RequestNumber,
    outcome: Result<Receipt, PutError>,
) {
    match outcome {
        Ok(receipt) => {
            plane.counters().puts.inc();
            tracing::debug!("chunk stored");
            answers.send(request, Response::Stored(Box::new(receipt))).await;
        }
        Err(PutError::Failed(failure)) => {
            tracing::debug!(node = %failure.node, code = failure.code.as_str(), "a put failed: {}", failure.message);
            plane.counters().count_failure(failure.kind);
            answers.send(request, Response::Failed(failure)).await;
        }
        Err(PutError::Abandoned) => {}
    }
}
