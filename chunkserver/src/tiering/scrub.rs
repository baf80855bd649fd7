//! Verifies the content of a tier in the background, at an even pace of one pass per `tier.scrub_period` (P5).
//!
//! The progress is in the tables, because a pass outlasts many leaders. A pass runs from the newest object to the
//! oldest, so it ends even if the tier grows faster than it is verified.

use futures::{StreamExt, stream};
use proto::error::RpcError;
use proto::tier_log::v1::{Scrubbed, step::Step};
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use super::verify::Round;
use crate::cluster::store::tiering::{objects, scrub};

/// Limit on the objects of one step.
const OBJECTS_MAX: u32 = 16;

/// Verifies the objects that are due. Returns whether there are more.
pub(super) async fn step(round: &Round<'_>) -> Result<bool, RpcError> {
    let cluster = round.cluster();
    let tier_id = round.tier.definition.id;
    let period = cluster.config.tier.scrub_period.as_millis();
    let total = cluster.overview.current().await?.tiering.tier(tier_id).map_or(0, |tier| tier.objects);
    if period == 0 || total == 0 {
        return Ok(false);
    }
    let now = cluster.group.now().as_millis();
    let Some(progress) = cluster.read_local(move |tables| scrub::find(tables, tier_id)).await? else {
        round.commit(Step::Scrubbed(Scrubbed { tier_id, below: NUMBER_MAX, until_millis: now })).await?;
        return Ok(false);
    };
    let millis_per_object = (period / total).max(1);
    // After an outage, at most one pass is made up for.
    let start = progress.until_millis.max(now.saturating_sub(period));
    let due = (now.saturating_sub(start) / millis_per_object).min(OBJECTS_MAX.into()) as u32;
    if due == 0 {
        return Ok(false);
    }
    let query = move |tables: &Connection| objects::numbers_below(tables, tier_id, progress.below, due);
    let numbers = cluster.read_local(query).await?;
    let below = numbers.last().copied().filter(|_| numbers.len() == due as usize).unwrap_or(NUMBER_MAX);
    let until_millis = start + numbers.len() as u64 * millis_per_object;
    let checks = stream::iter(numbers).map(|number| async move {
        // An unreadable object must not stop the pass. As a suspect, it is retried and its error is reported.
        let outcome = round.verify_stored(number).await;
        outcome.inspect_err(|_| round.leadership.tiers.lock().suspects.add(&[number]))
    });
    let outcomes: Vec<_> = checks.buffer_unordered(round.transfers_max()).collect().await;
    round.commit(Step::Scrubbed(Scrubbed { tier_id, below, until_millis })).await?;
    cluster.metrics.tier_scrubbed_objects.inc_by(outcomes.iter().flatten().count() as u64);
    outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?;
    Ok(due == OBJECTS_MAX)
}
