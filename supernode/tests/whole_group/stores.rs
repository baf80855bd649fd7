//! The `Stores` service, and the stores in a cluster's heartbeat.

use std::sync::Arc;

use common::error::Kind;
use common::ids::KeyId;
use common::time::ClusterTime;
use dbfs_tests::eventually;
use proto::access::v1 as access;
use proto::access::v1::access_client::AccessClient;
use proto::kv::v1 as kv;
use proto::kv::v1::stores_client::StoresClient;
use proto::names::v1 as names;
use proto::registry::v1::HeartbeatRequest;
use proto::rights::Rights;
use proto::ticket::{self, Purpose};
use tonic::transport::Channel;

use crate::support::{Client, Cluster, Installation, Outcome, Supernode, hello, opened, small};

/// One supernode, a cluster with three live nodes, and the user `ada`.
struct World {
    installation: Arc<Installation>,
    supernode: Supernode,
    channel: Channel,
    root: Client,
    ada: Client,
    cluster: Cluster,
}

impl World {
    async fn start() -> Self {
        let (installation, supernode, root, mut cluster) = small().await;
        cluster.status.nodes.iter_mut().for_each(|node| node.set_state(names::NodeState::Live));
        cluster.send(cluster.report()).await.unwrap();
        let (channel, ada) = (installation.channel(&supernode.address), root.with_user("ada").await);
        Self { installation, supernode, channel, root, ada, cluster }
    }

    fn stores(&self) -> StoresClient {
        StoresClient::new(self.channel.clone())
    }

    /// Retries only errors that are marked as retryable, as clients do.
    async fn create(&self, request: impl Fn() -> tonic::Request<kv::CreateStoreRequest>) -> Outcome<kv::Store> {
        let attempt = async || match opened(self.stores().create_store(request()).await) {
            Err(error) if error.kind == Kind::Retry => Err(error),
            outcome => Ok(outcome),
        };
        eventually("an answer to CreateStore", attempt).await
    }

    async fn create_store(&self, name: &str, shards: u32) -> Outcome<u64> {
        Ok(self.create(|| self.root.request(new_store(name, shards))).await?.definition.unwrap().id)
    }

    async fn open(&self, client: &Client, name: &str) -> Outcome<kv::OpenStoreReply> {
        opened(self.stores().open_store(client.request(kv::OpenStoreRequest { name: name.to_owned() })).await)
    }

    async fn list(&self, client: &Client, name: &str) -> Outcome<Vec<kv::Store>> {
        let request = client.request(kv::ListStoresRequest { name: name.to_owned() });
        Ok(opened(self.stores().list_stores(request).await)?.stores)
    }

    async fn drop_store(&self, name: &str) {
        self.stores()
            .drop_store(self.root.request(kv::DropStoreRequest { name: name.to_owned(), permanent: false }))
            .await
            .unwrap();
    }

    async fn grant_ada(&self, rights: Rights) {
        let grantee = Some(access::Grantee { name: "ada".to_owned(), ..Default::default() });
        let grant =
            access::ChangeGrantRequest { path: "/db".to_owned(), grantee, add: rights.bits(), remove: 0, kind: 0 };
        AccessClient::new(self.channel.clone()).change_grant(self.root.request(grant)).await.unwrap();
    }
}

fn new_store(name: &str, shards: u32) -> kv::CreateStoreRequest {
    kv::CreateStoreRequest { name: name.to_owned(), shards, replicas: 3, ..Default::default() }
}

#[tokio::test]
async fn retried_creation_returns_its_store_and_heartbeats_carry_it_until_the_purge_is_confirmed() {
    let world = World::start().await;
    let (root, cluster) = (&world.root, &world.cluster);
    let born = root.hello(hello()).await.unwrap().names_time_millis;
    let keyed = || crate::requests::keyed(root, new_store("db", 64), 7, born);
    // The store fills the cluster, so the retry would fail if it tried to place the store again.
    let created = world.create(keyed).await.unwrap();
    assert_eq!(world.create(keyed).await.unwrap(), created);
    assert_eq!(world.create_store("db", 1).await.unwrap_err().code, "E_BUCKET_EXISTS");
    assert_eq!(world.create_store("more", 1).await.unwrap_err().code, "E_NO_CLUSTER");
    let elsewhere = || root.request(kv::CreateStoreRequest { cluster: "beta".to_owned(), ..new_store("more", 1) });
    assert_eq!(world.create(elsewhere).await.unwrap_err().code, "E_CLUSTER_NOT_FOUND");

    let definition = created.definition.unwrap();
    let beat = async |stores_dropped| {
        let reply = cluster.send(HeartbeatRequest { stores_dropped, ..cluster.report() }).await.unwrap();
        (reply.stores, reply.dropped_stores)
    };
    assert_eq!(beat(vec![definition.id, u64::MAX]).await, (vec![definition.clone()], vec![]));
    assert!(Cluster::new(&world.installation, &world.supernode.address, "beta", 2).beat().await.stores.is_empty());
    world.drop_store("db").await;
    let (kept, purged) = beat(vec![]).await;
    assert!(kept[0].dropped_millis.is_some() && purged.is_empty(), "{kept:?} {purged:?}");
    for (client, count) in [(root, 1), (&world.ada, 0)] {
        let listed = world.stores().list_stores(client.request(kv::ListStoresRequest::default())).await.unwrap();
        assert_eq!(listed.get_ref().dropped.len(), count);
    }
    let purge = kv::PurgeStoreRequest { name: "db".to_owned(), store_id: definition.id };
    world.stores().purge_store(root.request(purge)).await.unwrap();
    for _ in 0..2 {
        assert_eq!(beat(vec![]).await, (vec![], vec![definition.id]));
    }
    beat(vec![definition.id]).await;
    assert_eq!(beat(vec![]).await, (vec![], vec![]));
}

#[tokio::test]
async fn users_see_only_their_stores_and_usage_needs_the_list_right() {
    let mut world = World::start().await;
    let absent = world.open(&world.ada, "db").await.unwrap_err();
    let store_id = world.create_store("db", 1).await.unwrap();
    let shards = vec![kv::ShardStatus { keys: 5, ..Default::default() }];
    world.cluster.status.stores = vec![kv::StoreStatus { store_id, shards, ..Default::default() }];
    world.cluster.send(world.cluster.report()).await.unwrap();
    let ada = &world.ada;
    for hidden in [world.open(ada, "db").await.unwrap_err(), world.list(ada, "db").await.unwrap_err()] {
        assert_eq!((&hidden.code, &hidden.message, &hidden.hint), (&absent.code, &absent.message, &absent.hint));
    }
    assert!(world.list(ada, "").await.unwrap().is_empty());
    for (client, stores) in [(&world.root, 1), (ada, 0)] {
        assert_eq!(client.status(names::StatusRequest {}).await.unwrap().clusters[0].stores.len(), stores);
    }
    for (right, keys) in [(Rights::WRITE, 0), (Rights::LIST, 5)] {
        world.grant_ada(right).await;
        assert_eq!(world.list(ada, "").await.unwrap().remove(0).status.unwrap().shards[0].keys, keys);
    }
}

#[tokio::test]
async fn node_gets_tickets_with_the_rights_and_lifetime_of_each_access_key() {
    let world = World::start().await;
    let store_id = world.create_store("db", 1).await.unwrap();
    world.grant_ada(Rights::READ.union(Rights::WRITE)).await;
    let identity = world.installation.node_identity("alpha", "leader");
    let node = world.installation.node_channel(&world.supernode.address, &identity);
    let rules = world.cluster.ticket_rules(0).await.unwrap();
    let keys = rules.keys.iter().map(|key| ticket::VerifyingKey::new(KeyId::new(key.key_id), key.key.to_vec()));
    let keys: Vec<_> = keys.collect();
    let mut users = Vec::new();
    let allowed = Rights::READ.union(Rights::LIST);
    for (user, lifetime_millis, rights) in [(&world.ada, Some(50_000), Rights::READ), (&world.root, None, allowed)] {
        let path = "/db".to_owned();
        let key = access::CreateKeyRequest { path, rights: allowed.bits(), lifetime_millis, ..Default::default() };
        let created = opened(AccessClient::new(world.channel.clone()).create_key(user.request(key)).await).unwrap();
        let (access_key_id, secret_access_key) = (created.key.unwrap().access_key_id, created.secret_access_key);
        let login = access::LoginWithKeyRequest { access_key_id, secret_access_key };
        let mut client = user.clone();
        client.token = opened(AccessClient::new(node.clone()).login_with_key(login).await).unwrap().token;
        let request = client.request(kv::OpenStoreRequest::default());
        let reply = opened(StoresClient::new(node.clone()).open_store(request).await).unwrap();
        assert_eq!(reply.nodes, ["alpha-1:1", "alpha-2:1", "alpha-3:1"]);
        let body = ticket::TicketVerifier::new(1).verify(&keys, ClusterTime::default(), &reply.ticket).unwrap();
        let rights = rights.bits();
        assert_eq!(body.purpose, Some(Purpose::Store(ticket::v1::Store { store_id, rights })));
        assert_eq!(body.expires_millis, reply.issued_millis + reply.expires_in_millis);
        assert!(reply.expires_in_millis <= lifetime_millis.unwrap_or(60_000));
        users.push(body.user_id);
    }
    assert_ne!(users[0], users[1]);
    assert_eq!(world.open(&world.root, "").await.unwrap_err().code, "E_KV_STORE_NOT_FOUND");
}
