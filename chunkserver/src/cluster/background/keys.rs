//! Replaces the data-plane key periodically.

use proto::cluster_log::v1::{RotateKeys, command::Command as C};
use proto::error::RpcError;
use server::background::Step;

use crate::cluster::leadership::Leadership;
use crate::cluster::store::key;
use crate::cluster::{Cluster, Leader};

/// Number of keys to keep. Old keys are needed to verify the receipts of long uploads. Nodes accept only the newest
/// two.
const KEYS_KEPT_MAX: u32 = 8;

pub(super) async fn rotate_if_due(Leader { cluster, leadership }: Leader) -> Result<Step, RpcError> {
    let newest = cluster.read_local(key::all).await?.first().map(|row| row.made);
    let period = cluster.config.timings.key_period.get();
    if newest.is_none_or(|made| cluster.group.now().since(made) >= period) {
        rotate(&cluster, &leadership).await?;
    }
    Ok(Step::Idle)
}

/// Commits a new random key, which becomes the current one.
pub(super) async fn rotate(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let secret = cluster.random.bytes::<{ key::SECRET_BYTES }>();
    let command = RotateKeys { secret: secret.to_vec().into(), kept_max: KEYS_KEPT_MAX };
    cluster.commit(leadership.epoch, C::RotateKeys(command)).await?;
    let rows = cluster.read_local(key::all).await?;
    leadership.replace_keys(key::to_data_plane_keys(&rows));
    tracing::info!(key = ?rows.first().map(|row| row.id), "replaced the data-plane key");
    Ok(())
}
