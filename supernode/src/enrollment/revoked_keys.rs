//! Loads the revoked keys of servers into memory, for this supernode's port and for the nodes.
//!
//! Invariant: the key of a current member is never refused. A retirement therefore cannot end a quorum, and a machine
//! cannot lock a member out by asking for a certificate for its key.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::Digest;
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use super::tables;
use crate::context::Context;
use crate::model::clusters::cluster;

pub(crate) async fn refresh(context: Arc<Context>) -> Result<Step, RpcError> {
    let mut keys = context.read_local(|db| Ok(outside_clusters(db)?)).await?;
    for key in context.group.status().members.iter().flat_map(|member| &member.public_keys) {
        keys.remove(key);
    }
    context.revoked_keys.replace(keys);
    Ok(Step::Idle)
}

/// The revoked keys that no member of a cluster has.
fn outside_clusters(db: &Connection) -> rusqlite::Result<BTreeSet<Digest>> {
    let mut keys = BTreeSet::from_iter(tables::revoked_keys(db)?);
    if !keys.is_empty() {
        let clusters = cluster::all(db)?.into_iter().filter(|cluster| !cluster.retired);
        for key in clusters.flat_map(|cluster| cluster.members.0.members).flat_map(|member| member.public_keys) {
            keys.remove(&*key);
        }
    }
    Ok(keys.iter().filter_map(|key| Digest::try_from(key.as_slice()).ok()).collect())
}
