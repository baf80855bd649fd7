//! The part of a cluster's heartbeat that concerns its stores.

use common::ids::ClusterId;
use proto::error::RpcError;
use proto::kv::v1::StoreDefinition;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use crate::context::Context;
use crate::core::refusal::Refusal;
use crate::model::buckets::{dropped_store, kv_store};
use crate::model::clusters::cluster;

/// Maximum number of purged stores in one reply.
const DROPPED_MAX: u32 = 1000;

/// Deletes the tombstones of the stores that the cluster has purged (`committed`). Returns the cluster's stores, the
/// ids of those that are [`kv_store::earlier`], and the ids of the stores that it still has to purge.
pub(crate) async fn exchange(
    context: &Context,
    id: ClusterId,
    committed: &[u64],
) -> Result<(Vec<StoreDefinition>, Vec<u64>, Vec<u64>), RpcError> {
    let query = move |tables: &Connection| {
        let cluster = cluster::number_of(tables, id)?.ok_or_else(Refusal::unknown_cluster)?;
        let tombstones = kv_store::tombstones(tables, cluster, DROPPED_MAX)?;
        let mut stores =
            Vec::from_iter(kv_store::of_cluster(tables, cluster)?.iter().map(kv_store::KvStore::definition));
        stores.extend(
            dropped_store::all(tables)?.into_iter().filter(|it| it.cluster == cluster).map(|it| it.definition()),
        );
        Ok((stores, kv_store::earlier(tables, cluster)?, tombstones))
    };
    let (stores, earlier, tombstones) = context.read_local(query).await?;
    let (store_ids, dropped): (Vec<u64>, Vec<u64>) = tombstones.into_iter().partition(|id| committed.contains(id));
    if !store_ids.is_empty() {
        let command = log::ForgetStores { cluster_id: id.bytes().to_vec().into(), store_ids };
        if let Err(error) = context.propose(Command::ForgetStores(command), None).await {
            tracing::warn!(cluster = %id, %error, "cannot forget dropped stores; they are sent again");
        }
    }
    Ok((stores, earlier, dropped))
}
