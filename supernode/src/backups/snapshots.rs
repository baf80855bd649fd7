//! Code shared by backup requests and scheduled backups: reading the groups' databases, and the backup status.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::ClusterId;
use common::tls::Role;
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{BackupStatus, ClusterReply, ClusterRequest, ReadSnapshotRequest, SnapshotPiece};
use proto::control::{CallSpec, Patience, RemoteGroup};
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::ReadShardRequest;
use proto::names::v1::Endpoint;
use proto::names_log::v1::{self as log, command::Body as Command, recovery::Step};
use service::backup::stored::parse_shard_group;

use super::{backup, recovery};
use crate::clusters::cluster::{self, Cluster};
use crate::context::Context;
use crate::core::refusal::Refusal;
use crate::machine::counter::LOCATIONS_IN_DOUBT;
use crate::machine::levels;
use crate::names_group::unexpected_reply;
use crate::stores::kv_store::{self, KvStore};
use crate::tiers::tier_table;

const PATIENCE: Patience = Patience::of(Duration::from_secs(5));

impl Context {
    pub(crate) async fn read_snapshot(&self, request: ReadSnapshotRequest) -> Result<SnapshotPiece, RpcError> {
        if request.group == proto::SUPERNODES {
            return self.backups.exports.read(&self.group, &self.clock, &request).await;
        }
        if let Some((store, shard)) = parse_shard_group(&request.group) {
            return self.read_shard(store, shard, &request).await;
        }
        let cluster = self.active_cluster(&request.group).await?;
        self.ask_cluster(&cluster, Question::Snapshot(request)).await?.piece.ok_or_else(unexpected_reply)
    }

    /// The name under which a tier holds the backups of this installation.
    pub(crate) fn backup_group(&self) -> String {
        hex::encode(self.group.status().cluster_id.bytes())
    }

    pub(crate) async fn kv_stores(&self) -> Result<Vec<KvStore>, RpcError> {
        self.read_local(|tables| Ok(kv_store::all(tables)?)).await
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

    /// The clusters that are not retired.
    pub(crate) async fn active_clusters(&self) -> Result<Vec<Cluster>, RpcError> {
        self.read_local(|tables| Ok(cluster::all(tables)?.into_iter().filter(|one| !one.retired).collect())).await
    }

    pub(crate) async fn active_cluster(&self, name: &str) -> Result<Cluster, RpcError> {
        let found = self.active_clusters().await?.into_iter().find(|cluster| cluster.name == name);
        Ok(found.ok_or_else(|| Refusal::no_cluster(name))?)
    }

    /// Asks the leader of `cluster`.
    pub(crate) async fn ask_cluster(&self, cluster: &Cluster, question: Question) -> Result<ClusterReply, RpcError> {
        let (name, number) = (&cluster.name, cluster.number);
        let request = ClusterRequest {
            cluster_id: cluster.id.bytes().to_vec().into(),
            names_timeline: self.group.timeline().get(),
            cluster_timeline: self.read_local(move |tables| Ok(recovery::cluster_timeline(tables, number)?)).await?,
            tiers: self.read_local(|tables| Ok(tier_table::all(tables)?.iter().map(|tier| tier.id).collect())).await?,
            question: Some(question),
        };
        let group = Arc::clone(self.backups.clusters.lock().entry(cluster.id).or_insert_with(|| remote_group(cluster)));
        group.learn(&endpoints(cluster));
        let answer = self.peers.ask(CallSpec::leader("read metadata", &group), PATIENCE, &request).await;
        answer.map_err(|error| {
            let message = format!("cannot read the metadata of cluster {name}: {}", error.message);
            match error.kind {
                // The caller must not follow a redirect to the cluster's leader.
                Kind::NotLeader | Kind::Retry => RpcError::new(Kind::Retry, ErrorCode::ClusterSilent, message),
                _ => RpcError { message, ..error },
            }
        })
    }

    pub(crate) async fn commit_recovery(&self, cluster: Option<ClusterId>, step: Step) -> Result<(), RpcError> {
        let cluster_id = cluster.map(|id| id.bytes().to_vec().into()).unwrap_or_default();
        self.propose(Command::Recovery(log::Recovery { cluster_id, step: Some(step) }), None).await.map(drop)
    }

    /// `None` below level `BACKUPS`.
    pub(crate) async fn backup_status(&self) -> Result<Option<BackupStatus>, RpcError> {
        if self.group.level() < levels::BACKUPS {
            return Ok(None);
        }
        let (latest, is_unconfirmed) = self
            .read_local(|tables| Ok((backup::LATEST.get(tables)?, service::recovery::is_unconfirmed(tables)?)))
            .await?;
        let mut unconfirmed = Vec::from_iter(is_unconfirmed.then(|| proto::SUPERNODES.to_owned()));
        let (clusters, reports) = (self.active_clusters().await?, self.reports.all(self.policy()));
        let waits = |one: &Cluster| reports.get(&one.id).is_some_and(|report| report.status.recovery_unconfirmed);
        unconfirmed.extend(clusters.into_iter().filter(waits).map(|cluster| cluster.name));
        // If a rebuilt cluster was retired before its rebuild was confirmed, the confirmation is still needed. The
        // retired cluster is not listed, so report the supernodes as unconfirmed instead.
        if unconfirmed.is_empty() && self.read_local(|tables| Ok(LOCATIONS_IN_DOUBT.get(tables)?)).await? > 0 {
            unconfirmed.push(proto::SUPERNODES.to_owned());
        }
        let age = self.now().as_millis().saturating_sub(latest);
        let interval_millis = self.config.backup.is_scheduled().then(|| self.config.backup.interval.as_millis());
        let overdue = interval_millis.is_some_and(|interval| age / 2 > interval);
        let (age_millis, key_without_backup) = ((latest > 0).then_some(age), self.key_without_backup().await?);
        Ok(Some(BackupStatus { age_millis, interval_millis, overdue, unconfirmed, key_without_backup }))
    }
}

fn remote_group(cluster: &Cluster) -> Arc<RemoteGroup> {
    Arc::new(RemoteGroup::new(&cluster.name, Role::Chunkserver(cluster.name.clone()), Vec::new()))
}

fn endpoints(cluster: &Cluster) -> Vec<Endpoint> {
    let endpoint = |member: &log::Member| Endpoint { control: member.control.clone(), ..Endpoint::default() };
    cluster.members.0.members.iter().map(endpoint).collect()
}
