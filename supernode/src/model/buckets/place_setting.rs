//! Checks, stores and reports the setting `place`.

use std::collections::BTreeSet;

use common::error::Kind;
use common::ids::BucketId;
use consensus::level_of_tables;
use proto::buckets::v1 as wire;
use proto::error::ErrorCode;
use rusqlite::Connection;

use crate::core::place::Place;
use crate::core::refusal::Refusal;
use crate::model::clusters::condition::ClusterCondition;
use crate::model::clusters::{cache_rule, place, scan, spread};
use crate::model::levels;

/// Checks that each name of `place` is that of one of `clusters`, or of its site.
pub(super) fn check_names(place: &Place, clusters: &[ClusterCondition]) -> Result<(), Refusal> {
    let known = names_of(clusters);
    let Some(unknown) = place.names().iter().find(|name| !known.contains(&name.as_str())) else { return Ok(()) };
    let message = format!("there is no cluster or site '{unknown:.64}'");
    Err(Refusal::new(Kind::NotFound, ErrorCode::ClusterNotFound, message).hint(describe_choices(clusters)))
}

/// Checks that `place` has `wanted` clusters that are not draining.
pub(super) fn check_size(place: &Place, wanted: u32, clusters: &[ClusterCondition]) -> Result<(), Refusal> {
    let usable = spread::usable(clusters, place).len();
    if place.is_anywhere() || usable >= wanted as usize {
        return Ok(());
    }
    let names = place.names().join(",");
    let message =
        format!("the place {names} has too few clusters that are not draining: {usable}, and --clusters is {wanted}");
    Err(Refusal::invalid(ErrorCode::Clusters, message).hint(describe_choices(clusters)))
}

/// The names of `clusters` and of their sites, sorted.
fn names_of(clusters: &[ClusterCondition]) -> Vec<&str> {
    let names = clusters.iter().flat_map(|cluster| [cluster.name.as_str(), cluster.site.as_str()]);
    names.filter(|name| !name.is_empty()).collect::<BTreeSet<_>>().into_iter().collect()
}

fn describe_choices(clusters: &[ClusterCondition]) -> String {
    match names_of(clusters).join(", ") {
        names if names.is_empty() => "no cluster has registered yet".to_owned(),
        names => format!("a place is `any`, or a list of these clusters and sites: {names}"),
    }
}

/// Gives a new bucket its place. No cluster holds or caches any of its chunks yet.
pub(crate) fn insert(tables: &Connection, bucket: BucketId, new: &Place) -> rusqlite::Result<()> {
    cache_rule::record_change(tables, new, new)?;
    place::set(tables, bucket, new)
}

/// Changes the place of a bucket. Its files move, and leave the caches outside the place.
pub(super) fn replace(tables: &Connection, bucket: BucketId, new: &Place) -> rusqlite::Result<()> {
    cache_rule::record_change(tables, &place::of(tables, bucket)?, new)?;
    place::set(tables, bucket, new)?;
    place::mark_unscanned(tables, bucket)?;
    scan::restart(tables)
}

/// `None` below the level of places, because the replies that are stored for retries are replicated state.
pub(super) fn report(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<wire::Place>> {
    if level_of_tables(tables)? < levels::SITES {
        return Ok(None);
    }
    Ok(Some(wire::Place { names: place::of(tables, bucket)?.names().to_vec() }))
}
