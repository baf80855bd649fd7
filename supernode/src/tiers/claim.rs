//! Keeps the supernodes' claim to each tier ([`s3_client::owner`]), which covers the backups and the copy of the tier's
//! secret. Each cluster keeps its own claim.

use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use futures::future::join_all;
use proto::error::RpcError;
use proto::tier::v1::Owner;
use s3_client::bucket::{Bucket, Buckets};
use s3_client::owner::{OwnerObjects, TAKEN_OVER};
use server::background::Step;

use crate::context::{Context, affiliation};
use crate::model::buckets::tier_ownership::{self, SUPERNODES};
use crate::model::buckets::tier_table::{self, Tier};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two refreshes, as a multiple of `timings.tidy_period`.
const REFRESH_PERIODS: u32 = 2;

pub(crate) fn period(context: &Context) -> Duration {
    REFRESH_PERIODS * context.config.timings.tidy_period.get()
}

/// Fails if another installation has taken over the tier. The tier must not be read-only for the supernodes.
pub(crate) async fn require(context: &Context, bucket: &Bucket) -> Result<(), s3_client::Error> {
    let owner = Owner { names_timeline: context.group.timeline().get(), cluster_timeline: 0 };
    if objects(context, bucket).is_owned_by(owner).await? {
        return Ok(());
    }
    Err(s3_client::Error::Misconfigured { reason: TAKEN_OVER.to_owned(), hint: "" })
}

/// Shows a restored copy of the supernodes that its original runs.
pub(crate) async fn refresh(context: Arc<Context>, _: Epoch) -> Result<Step, RpcError> {
    let timeline = context.group.timeline().get();
    let owned = context.read_local(move |tables| {
        let mut owned = Vec::new();
        for tier in tier_table::all(tables)? {
            owned.extend((tier_ownership::owning_timeline(tables, tier.id, SUPERNODES)? >= timeline).then_some(tier));
        }
        Ok(owned)
    });
    join_all(owned.await?.into_iter().map(|tier| Box::pin(refresh_one(&context, tier)))).await;
    Ok(Step::Idle)
}

async fn refresh_one(context: &Context, tier: Tier) {
    let refresh = async {
        let bucket = Buckets::open(&tier.location.0, &context.clock, TIMEOUT)?.primary;
        require(context, &bucket).await?;
        objects(context, &bucket).refresh(period(context), context.random.number()).await
    };
    // The clusters report the same failures in the tier's status.
    if let Err(error) = refresh.await {
        tracing::debug!(tier = tier.name, %error, "cannot refresh the claim to a tier");
    }
}

fn objects<'a>(context: &Context, bucket: &'a Bucket) -> OwnerObjects<'a> {
    OwnerObjects { bucket, group: affiliation::own_group(context) }
}
