//! Admits the get of a small version whose reader has a ticket, but no manifest and no grant.
//!
//! Invariant (P9): the ticket's hint only locates a record. The record is sent only if it was written for the ticket's
//! version. After any refusal, the reader asks for the manifest.

use std::time::Duration;

use chunkstore::record::Stored;
use common::error::Kind;
use common::ids::{AttemptId, ClusterUploadSeq, VersionId};
use proto::bulk::grant::{Grant, Operation};
use proto::bulk::message::Failure;
use proto::error::ErrorCode;
use proto::ticket::Purpose;

use crate::data_plane::server::{DataPlane, failure};

/// How long an admitted get may wait for its turn and for the disk.
const GRANT_LIFETIME: Duration = Duration::from_secs(10);

/// The grant that `ticket` stands for, if it is valid and names the replica `attempt` at this node. Its upload number
/// is unknown.
pub(super) fn to_grant(plane: &DataPlane, ticket: &[u8], attempt: AttemptId) -> Option<Grant> {
    let context = plane.context();
    let body = plane.names().verify(ticket).ok()?;
    let Some(Purpose::Read(read)) = &body.purpose else { return None };
    let hint = read.replica.as_ref()?;
    let is_named = read.cluster_id.as_ref() == context.cluster_id().bytes()
        && hint.node_id == plane.me().get()
        && hint.attempt.as_ref() == attempt.to_bytes();
    is_named.then(|| Grant {
        operation: Operation::Read,
        node: plane.me(),
        attempt,
        upload: ClusterUploadSeq::new(0),
        version: VersionId::new(read.stored_as.unwrap_or(read.version)),
        index: 0,
        length_max: read.size,
        epoch: context.epoch(),
        expires: context.now() + GRANT_LIFETIME,
        principal: body.principal(),
        load_key: body.load_key,
    })
}

/// Checks the record that the hint has led to. A hot chunk is refused, because its manifest spreads the readers over
/// more replicas.
pub(super) fn check_record(plane: &DataPlane, grant: &Grant, record: &Stored) -> Result<(), Failure> {
    if (record.version, record.index, record.length) != (grant.version, grant.index, grant.length_max) {
        return Err(failure::not_permitted(plane.me()));
    }
    if plane.heat().is_hot(grant.attempt) {
        let message = "the chunk is hot; ask for its manifest";
        return Err(Failure::new(plane.me(), Kind::Stale, ErrorCode::ReadsBusy, message));
    }
    Ok(())
}
