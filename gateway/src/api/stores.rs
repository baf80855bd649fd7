//! Key-value stores. The gateway lists them, but does not serve their keys.

use client::kv::{ReplicaInfo, ShardInfo, StoreInfo, StoreState};
use common::units::ByteCount;
use serde::Serialize;
use utoipa::ToSchema;

use super::page::Page;
use crate::auth::Caller;
use crate::extract::Json;
use crate::problem::Problem;

#[derive(Serialize, ToSchema)]
pub(super) struct Store {
    name: String,
    owner: String,
    cluster: String,
    /// The number of replicas that each shard should have.
    replicas: u32,
    /// Null if there is no limit.
    #[schema(required)]
    quota_bytes: Option<u64>,
    /// 0 without the list right.
    keys: u64,
    /// The size of the keys and values; 0 without the list right.
    bytes: u64,
    /// False if some shard has not been counted recently. `keys` and `bytes` then mean nothing.
    usage_known: bool,
    state: StoreState,
    /// The addresses (`host:port`) for Redis clients.
    resp: Vec<String>,
    /// Whether these addresses require TLS.
    resp_tls: bool,
    shards: Vec<Shard>,
}

#[derive(Serialize, ToSchema)]
struct Shard {
    index: u32,
    /// The name of a node; null if the shard has no leader.
    #[schema(required)]
    leader: Option<String>,
    keys: u64,
    bytes: u64,
    /// Whether too few replicas have data for the shard to elect a leader again.
    lost: bool,
    replicas: Vec<ReplicaInfo>,
}

impl From<StoreInfo> for Store {
    fn from(store: StoreInfo) -> Self {
        Self {
            name: store.name,
            owner: store.owner,
            cluster: store.cluster,
            replicas: store.replicas,
            quota_bytes: store.quota.map(ByteCount::get),
            keys: store.keys,
            bytes: store.bytes,
            usage_known: store.usage_known,
            state: store.state,
            resp: store.resp,
            resp_tls: store.resp_tls,
            shards: store.shards.into_iter().map(Shard::from).collect(),
        }
    }
}

impl From<ShardInfo> for Shard {
    fn from(shard: ShardInfo) -> Self {
        Self {
            index: shard.index,
            leader: shard.leader,
            keys: shard.keys,
            bytes: shard.bytes,
            lost: shard.lost,
            replicas: shard.replicas,
        }
    }
}

/// Lists the key-value stores in which the caller has a right, with their status.
#[utoipa::path(get, path = "/api/v1/stores", tag = "cluster",
    responses((status = OK, description = "The stores", body = Page<Store>)))]
pub(super) async fn list_stores(caller: Caller) -> Result<Json<Page<Store>>, Problem> {
    Ok(Json(Page::new(caller.stores().await?, None)))
}
