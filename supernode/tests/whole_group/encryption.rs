//! What an encrypted installation gives to a cluster whose new leader has not heard from its nodes yet.

use std::sync::Arc;

use common::encryption::MasterKeys;
use common::error::Kind;
use common::net::Network;
use dbfs_tests::eventually;
use proto::buckets::v1::buckets_client::BucketsClient;
use proto::buckets::v1::{BucketConfig, ConfigureBucketRequest};
use proto::kv::v1::CreateStoreRequest;
use proto::kv::v1::stores_client::StoresClient;
use proto::names::v1::NodeState;
use proto::registry::v1::HeartbeatReply;
use tonic::transport::Channel;

use crate::support::{Client, Cluster, Installation, ROOT_PASSWORD, Supernode, opened};

/// An encrypted installation with the clusters `alpha` and `beta`. The nodes of `beta` have not reported yet.
struct World {
    _installation: Arc<Installation>,
    _supernode: Supernode,
    channel: Channel,
    root: Client,
    beta: Cluster,
}

impl World {
    async fn start() -> Self {
        let installation = Installation::new();
        let keys = MasterKeys::read("7".repeat(64).as_bytes()).unwrap();
        let supernode = Supernode::start_with_keys(Network::tcp(None), installation.config("s1"), Some(keys)).await;
        let root = Client::new(&installation, &supernode.address).login("root", ROOT_PASSWORD).await;
        let mut alpha = Cluster::new(&installation, &supernode.address, "alpha", 1);
        report_nodes(&mut alpha, Some(true)).await;
        eventually("the encryption rule", async || {
            alpha.beat().await;
            alpha.ticket_rules(0).await.unwrap().requires_encryption.then_some(()).ok_or("not in force")
        })
        .await;
        let mut beta = Cluster::new(&installation, &supernode.address, "beta", 2);
        report_nodes(&mut beta, None).await;
        let channel = installation.channel(&supernode.address);
        Self { _installation: installation, _supernode: supernode, channel, root, beta }
    }
}

/// Sends a heartbeat in which all nodes are live. With `None`, the leader does not know whether they have a key.
async fn report_nodes(cluster: &mut Cluster, has_key: Option<bool>) -> HeartbeatReply {
    for node in &mut cluster.status.nodes {
        node.set_state(NodeState::Live);
        (node.heartbeat_age_millis, node.encrypted) = (has_key.map(|_| 0), has_key == Some(true));
    }
    cluster.status.accepts_files = has_key.is_some();
    let report = cluster.report();
    eventually("a heartbeat", async || cluster.send(report.clone()).await).await
}

#[tokio::test]
async fn cluster_copies_files_only_after_a_node_has_reported_a_key() {
    let mut world = World::start().await;
    report_nodes(&mut world.beta, Some(true)).await;
    let config = Some(BucketConfig { clusters: Some(2), ..Default::default() });
    let request = ConfigureBucketRequest { name: "root".to_owned(), config, ..Default::default() };
    BucketsClient::new(world.channel.clone()).configure_bucket(world.root.request(request)).await.unwrap();

    for (has_key, replicates) in [(None, false), (Some(false), false), (Some(true), true)] {
        assert_eq!(report_nodes(&mut world.beta, has_key).await.replicates, replicates, "{has_key:?}");
    }
}

#[tokio::test]
async fn cluster_gets_a_store_only_after_its_nodes_have_reported_a_key() {
    let mut world = World::start().await;
    let (name, cluster) = ("table".to_owned(), "beta".to_owned());
    let store = CreateStoreRequest { name, cluster, shards: 1, replicas: 3, ..Default::default() };
    let mut stores = StoresClient::new(world.channel.clone());

    let refusal = opened(stores.create_store(world.root.request(store.clone())).await).unwrap_err();
    assert_eq!(refusal.kind, Kind::Retry);
    assert!(refusal.message.contains("needs 3 live nodes"), "{refusal}");

    report_nodes(&mut world.beta, Some(true)).await;
    stores.create_store(world.root.request(store)).await.unwrap();
}
