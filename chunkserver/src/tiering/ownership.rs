//! Keeps this cluster's claim to a tier ([`s3_client::owner`]), and notices when another installation has taken it
//! over.

use std::time::Duration;

use s3_client::Error;
use s3_client::owner::{OwnerObjects, TAKEN_OVER};

use super::node::Tier;
use crate::cluster::{Cluster, Leadership};

/// The time between two refreshes, as a multiple of `tier.period`.
const REFRESH_PERIODS: u32 = 2;

pub(super) fn refresh_period(cluster: &Cluster) -> Duration {
    REFRESH_PERIODS * cluster.config.tier.period.get()
}

/// Reads whether the tier still has the owner that its definition names.
pub(super) async fn check(cluster: &Cluster, leadership: &Leadership, tier: &Tier) -> Result<bool, Error> {
    let is_owner = objects(cluster, tier).is_owned_by(tier.definition.owner.unwrap_or_default()).await?;
    let taken_over = &mut leadership.tiers.lock().taken_over;
    if is_owner {
        taken_over.remove(&tier.definition.id);
    } else if taken_over.insert(tier.definition.id) {
        tracing::error!(tier = tier.definition.name, "{TAKEN_OVER}");
    }
    Ok(is_owner)
}

/// Shows a restored copy of this cluster that its original runs.
pub(super) async fn refresh(cluster: &Cluster, leadership: &Leadership, tier: &Tier) -> Result<(), Error> {
    if !check(cluster, leadership, tier).await? {
        return Err(taken_over_error());
    }
    objects(cluster, tier).refresh(refresh_period(cluster), cluster.random.number()).await
}

pub(super) fn taken_over_error() -> Error {
    Error::Misconfigured { reason: TAKEN_OVER.to_owned(), hint: "" }
}

fn objects<'a>(cluster: &Cluster, tier: &'a Tier) -> OwnerObjects<'a> {
    OwnerObjects { bucket: &tier.buckets.primary, group: cluster.cluster_id() }
}
