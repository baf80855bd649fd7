//! Finds out whether another installation still uses a tier, and takes the tier's owner objects ([`s3_client::owner`])
//! from it.
//!
//! Invariant (P7): an owner counts as stopped only after this supernode has seen no refresh for as long as that owner
//! has asked. The clock of the S3 server can only add evidence that the owner runs.

use std::time::Duration;

use common::ids::ClusterId;
use common::time::WallTime;
use consensus::Timeline;
use proto::error::RpcError;
use proto::tier::v1::Owner;
use s3_client::bucket::Bucket;
use s3_client::owner::OwnerObjects;

use crate::context::{Context, affiliation};
use crate::model::buckets::tier_ownership::{self, GroupTimeline, SUPERNODES};
use crate::model::clusters::cluster::ClusterNumber;

/// The evidence about the other owners of a tier.
#[derive(Default)]
pub(super) struct Rivals {
    /// Whether another installation has taken over a tier that the tables do not list as read-only.
    pub(super) is_taken: bool,
    /// The objects that another installation has refreshed.
    pub(super) refreshed: Vec<String>,
    /// How much longer the objects must stay unchanged.
    pub(super) wait: Duration,
    /// Whether a cluster has objects but no refresh, as under release 0.4.0.
    pub(super) is_unknown: bool,
}

/// One of this installation's groups.
struct Group {
    number: ClusterNumber,
    id: ClusterId,
    owner: Owner,
}

async fn groups(context: &Context) -> Result<Vec<Group>, RpcError> {
    let clusters = context.active_clusters().await?.into_iter().map(|cluster| (cluster.number, cluster.id));
    let all = Vec::from_iter(clusters.chain([(SUPERNODES, affiliation::own_group(context))]));
    let with_owners = context.read_local(move |tables| {
        let mut groups = Vec::new();
        for (number, id) in all {
            groups.push(Group { number, id, owner: tier_ownership::own_timelines(tables, number)? });
        }
        Ok(groups)
    });
    with_owners.await
}

/// `rebuilt` lists the groups that wait for the takeover of the tier with the id `tier`.
pub(super) async fn find(
    context: &Context,
    tier: u64,
    bucket: &Bucket,
    rebuilt: &[GroupTimeline],
) -> Result<Rivals, RpcError> {
    let mut rivals = Rivals::default();
    for group in groups(context).await? {
        let objects = OwnerObjects { bucket, group: group.id };
        let is_taken = rebuilt.is_empty() && !objects.is_owned_by(group.owner).await?;
        rivals.is_taken |= is_taken;
        let rebuild = rebuilt.iter().find(|(number, _)| *number == group.number);
        // A group that is neither rebuilt nor displaced has written its refreshes itself.
        if rebuild.is_none() && !is_taken {
            continue;
        }
        let Some(refresh) = objects.last_refresh().await? else {
            rivals.is_unknown |= bucket.has_objects(&s3_client::object::directory(group.id)).await?;
            continue;
        };
        let now = context.clock.now();
        let (first, seen) = *context.backups.tier_refreshes.lock().entry((tier, group.id)).or_insert((refresh, now));
        rivals.wait = rivals.wait.max(refresh.silence_max.saturating_sub(now.since(seen)));
        let name = objects.refresh_name();
        let is_after_rebuild = |time: WallTime| rebuild.is_some_and(|(_, at)| Timeline::starting_at(time).get() > *at);
        if refresh != first || bucket.modified(&name).await?.is_some_and(is_after_rebuild) {
            rivals.refreshed.push(name);
        }
    }
    Ok(rivals)
}

/// Names this installation in all owner objects. From then on, the previous owner changes nothing in the tier.
pub(super) async fn displace(context: &Context, tier: u64, bucket: &Bucket) -> Result<(), RpcError> {
    for group in groups(context).await? {
        OwnerObjects { bucket, group: group.id }.take_over(group.owner).await?;
    }
    context.backups.tier_refreshes.lock().retain(|(id, _), _| *id != tier);
    Ok(())
}
