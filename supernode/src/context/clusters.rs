//! Finds the registered clusters, and asks their leaders.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::ClusterId;
use common::tls::Role;
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{ClusterReply, ClusterRequest};
use proto::control::{CallSpec, Patience, RemoteGroup};
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::Endpoint;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;

use crate::context::Context;
use crate::core::refusal::Refusal;
use crate::model::backups::recovery;
use crate::model::buckets::kv_store::{self, KvStore};
use crate::model::buckets::tier_table;
use crate::model::clusters::cluster::{self, Cluster};

pub(crate) const PATIENCE: Patience = Patience::of(Duration::from_secs(5));

impl Context {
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

    pub(crate) async fn kv_stores(&self) -> Result<Vec<KvStore>, RpcError> {
        self.read_local(|tables| Ok(kv_store::all(tables)?)).await
    }
}

pub(crate) fn remote_group(cluster: &Cluster) -> Arc<RemoteGroup> {
    Arc::new(RemoteGroup::new(&cluster.name, Role::Chunkserver(cluster.name.clone()), Vec::new()))
}

pub(crate) fn endpoints(cluster: &Cluster) -> Vec<Endpoint> {
    let endpoint = |member: &log::Member| Endpoint { control: member.control.clone(), ..Endpoint::default() };
    cluster.members.0.members.iter().map(endpoint).collect()
}
