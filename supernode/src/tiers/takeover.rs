//! Examines a read-only tier before it is taken over: counts the objects that will be deleted, and looks for writes of
//! the original installation.

use common::error::Kind;
use common::time::WallTime;
use consensus::Timeline;
use futures::{StreamExt, TryStreamExt};
use proto::error::{ErrorCode, RpcError};
use proto::tier::v1 as wire;
use s3_client::bucket::Bucket;
use s3_client::object::{directory, file_name};

use super::tier_status;
use crate::context::Context;
use crate::model::buckets::tier_ownership::{GroupTimeline, SUPERNODES};
use crate::model::counter::LOCATIONS_IN_DOUBT;

/// Limit on the listed objects that a cluster does not know yet. Only a running original writes such objects.
const UNKNOWN_MAX: usize = 10_000;

/// `rebuilt` lists the groups that do not own the tier with the id `tier`, whose primary bucket is `bucket`.
pub(super) async fn examine(
    context: &Context,
    tier: u64,
    bucket: &Bucket,
    rebuilt: &[GroupTimeline],
) -> Result<wire::Takeover, RpcError> {
    // The confirmation decides which data belongs to no file. Before it, the count would be too low.
    if context.read_local(|tables| Ok(LOCATIONS_IN_DOUBT.get(tables)?)).await? > 0 {
        let refusal = RpcError::new(Kind::Conflict, ErrorCode::TierReadOnly, "the recovery is not confirmed yet");
        return Err(refusal.hint("run `dbfs backup report` and `dbfs backup confirm` first"));
    }
    let timeline_of = |group| rebuilt.iter().find(|(it, _)| *it == group).map(|(_, timeline)| Timeline::new(*timeline));
    let is_after = |time: WallTime, timeline: Timeline| Timeline::starting_at(time) > timeline;
    let mut found = wire::Takeover::default();
    if let Some(timeline) = timeline_of(SUPERNODES) {
        let newest = s3_client::backups::newest(bucket, &context.backup_group()).await?;
        found.foreign_writes.extend(newest.filter(|(time, _)| is_after(*time, timeline)).map(|(_, name)| name));
    }
    for cluster in context.active_clusters().await? {
        let timeline = timeline_of(cluster.number);
        if timeline.or(timeline_of(SUPERNODES)).is_none() {
            continue;
        }
        let survey = tier_status::survey(context, cluster.id, tier).ok_or_else(|| {
            let message = format!("cluster {} has not compared the tier with its metadata yet", cluster.name);
            RpcError::new(Kind::Retry, ErrorCode::Tier, message).hint("check `dbfs tier status`, and try again")
        })?;
        found.objects = found.objects.saturating_add(survey.unused_objects);
        found.bytes = found.bytes.saturating_add(survey.unused_bytes);
        found.unexamined_objects = found.unexamined_objects.saturating_add(survey.unexamined_objects);
        // A cluster that was not rebuilt has written its newest objects itself.
        let Some(timeline) = timeline else { continue };
        let (directory, last) = (directory(cluster.id), file_name(survey.last_object));
        let unknown: Vec<(String, u64)> = bucket.list(&directory, &last).take(UNKNOWN_MAX).try_collect().await?;
        found.objects = found.objects.saturating_add(unknown.len() as u64);
        found.bytes = unknown.iter().fold(found.bytes, |sum, (_, size)| sum.saturating_add(*size));
        let newest = format!("{directory}/{}", unknown.last().map_or(&last, |(name, _)| name));
        if bucket.modified(&newest).await?.is_some_and(|time| is_after(time, timeline)) {
            found.foreign_writes.push(newest);
        }
    }
    Ok(found)
}
