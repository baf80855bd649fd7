//! Code shared by backup requests and scheduled backups: reading the groups' databases.

use std::sync::Arc;

use common::error::Kind;
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{ReadSnapshotRequest, SnapshotPiece};
use proto::control::CallSpec;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::ReadShardRequest;
use raft_server::backup::stored::parse_shard_group;

use crate::context::Context;
use crate::context::clusters::{PATIENCE, endpoints, remote_group};
use crate::context::names_group::unexpected_reply;
use crate::model::delegations::queries::recall_for_backup;

impl Context {
    pub(crate) async fn read_snapshot(&self, request: ReadSnapshotRequest) -> Result<SnapshotPiece, RpcError> {
        if request.group == proto::SUPERNODES {
            if request.offset == 0
                && let Some(recall) = self.read_local(|tables| Ok(recall_for_backup(tables)?)).await?
            {
                // An empty piece makes the caller ask again.
                return self.recall(&recall).await.map(|()| SnapshotPiece::default());
            }
            return self.backups.exports.read(&self.group, &self.clock, &request).await;
        }
        if let Some((store, shard)) = parse_shard_group(&request.group) {
            return self.read_shard(store, shard, &request).await;
        }
        let cluster = self.active_cluster(&request.group).await?;
        self.ask_cluster(&cluster, Question::Snapshot(request)).await?.piece.ok_or_else(unexpected_reply)
    }

    /// Reads a piece of a shard's snapshot from the shard's leader. If the shard is unavailable, the error is not
    /// retryable, so that the backup skips the shard and continues.
    async fn read_shard(
        &self,
        name: &str,
        shard: u32,
        snapshot: &ReadSnapshotRequest,
    ) -> Result<SnapshotPiece, RpcError> {
        let stores = self.kv_stores().await?;
        let store = stores.iter().find(|store| store.name == name && shard < store.shards).ok_or_else(|| {
            RpcError::new(
                Kind::NotFound,
                ErrorCode::KvStoreNotFound,
                format!("there is no shard {shard} of store {name}"),
            )
        })?;
        let unavailable = |reason: &str| {
            let message = format!("cannot read shard {shard} of store {name}: {reason}");
            RpcError::new(Kind::Conflict, ErrorCode::KvNotReady, message)
        };
        let cluster = self.active_clusters().await?.into_iter().find(|cluster| cluster.id == store.cluster_id);
        let cluster = cluster.ok_or_else(|| unavailable("its cluster is retired"))?;
        let group = {
            let mut known = self.backups.shards.lock();
            known.retain(|(id, _), _| stores.iter().any(|store| store.id == *id));
            Arc::clone(known.entry((store.id, shard)).or_insert_with(|| remote_group(&cluster)))
        };
        group.learn(&endpoints(&cluster));
        let request = ReadShardRequest { store_id: store.id, shard, snapshot: Some(snapshot.clone()) };
        let answer = self.peers.ask(CallSpec::leader("read shard", &group), PATIENCE, &request).await;
        answer.map_err(|error| unavailable(&error.message))
    }
}
