//! The replica at this node.

use std::time::Duration;

use common::error::Kind;
use common::ids::ReplicaId;
use proto::bulk::grant::Operation;
use proto::bulk::message::{Failure, PutEnd};
use proto::error::ErrorCode;

use super::admitted_put::AdmittedPut;
use super::blocks::Blocks;
use crate::data_plane::server::{DataPlane, failure};
use chunkstore::record::{RecordMeta, Stored};
use chunkstore::writer::{Begun, Writer};

/// How often a put checks whether its disk is stalled.
const STALL_CHECK_PERIOD: Duration = Duration::from_millis(500);

/// Awaits `put`, but fails it once the leader finds its disk stalled. Other nodes can then store the chunk sooner.
pub(super) async fn unless_disk_stalls<T, E: From<Failure>>(
    plane: &DataPlane,
    admitted: &AdmittedPut,
    mut put: impl Future<Output = Result<T, E>> + Unpin,
) -> Result<T, E> {
    let replica = ReplicaId::first(admitted.grant.attempt);
    loop {
        if let Some(outcome) = plane.clock().timeout(STALL_CHECK_PERIOD, &mut put).await {
            return outcome;
        }
        if plane.store().disk_writing(replica).is_some_and(|disk| plane.context().is_stalled(disk)) {
            return Err(failure::too_slow(plane.me(), "the disk is not responding").into());
        }
    }
}

/// The local replica of a put in progress. Dropping this value abandons the replica, unless an earlier put stored it.
pub(super) enum LocalReplica {
    Writing(Writer),
    /// An earlier put stored the replica. The client is repeating the put because the response was lost.
    Stored(Stored),
}

impl LocalReplica {
    pub(super) async fn begin(plane: &DataPlane, admitted: &AdmittedPut) -> Result<Self, Failure> {
        let meta = RecordMeta {
            replica: ReplicaId::first(admitted.grant.attempt),
            upload: admitted.grant.upload,
            version: admitted.grant.version,
            index: admitted.grant.index,
            path_hint: admitted.begin.path_hint.clone(),
        };
        let length_max = admitted.begin.length_hint.unwrap_or(admitted.grant.length_max);
        match plane.store().begin(meta, length_max, None).await {
            Ok(Begun::Writing(mut writer)) => {
                if admitted.is_preferred_by_readers() {
                    writer.expect_reads();
                }
                Ok(LocalReplica::Writing(writer))
            }
            Ok(Begun::Stored(stored)) => Ok(LocalReplica::Stored(stored)),
            Err(error) => Err(failure::from_store_error(plane.me(), &error)),
        }
    }

    /// Appends blocks. The store verifies them against their checksums.
    pub(super) async fn append(&mut self, plane: &DataPlane, blocks: &Blocks) -> Result<(), Failure> {
        match self {
            LocalReplica::Writing(writer) => writer
                .append(blocks.data.clone(), &blocks.checksums)
                .await
                .map_err(|error| failure::from_store_error(plane.me(), &error)),
            LocalReplica::Stored(_) => Ok(()),
        }
    }

    /// Makes the replica durable. Fails if an earlier put has stored a different chunk.
    pub(super) async fn finish(
        self,
        plane: &DataPlane,
        admitted: &AdmittedPut,
        end: PutEnd,
    ) -> Result<Stored, Failure> {
        let stored = match self {
            LocalReplica::Writing(writer) => {
                let stored =
                    writer.finish(end.digest).await.map_err(|error| failure::from_store_error(plane.me(), &error))?;
                if matches!(admitted.grant.operation, Operation::WritePrimary { .. }) {
                    let bytes = stored.length.saturating_sub(plane.store().hole_bytes(stored.replica));
                    plane.context().stored().add(stored.version.upload(), bytes);
                }
                stored
            }
            LocalReplica::Stored(stored) => stored,
        };
        let grant = &admitted.grant;
        let same = (stored.upload, stored.version, stored.index) == (grant.upload, grant.version, grant.index)
            && (stored.length, stored.digest) == (end.length, end.digest);
        if same {
            return Ok(stored);
        }
        let message = format!("attempt {} is already stored here with different content", grant.attempt);
        Err(Failure::new(plane.me(), Kind::Conflict, ErrorCode::AttemptConflict, message))
    }
}
