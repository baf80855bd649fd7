//! Searches the objects that were written after a backup for chunks that the restored tables lack. They join the stray
//! chunks of the disks, from which the confirmation rebuilds files.
//!
//! Invariant (P6): the confirmation decides about every such chunk, or else its object counts as *unexamined*. That
//! is the case if the object has no readable labels, or was found only after the confirmation. A takeover deletes
//! unexamined data only if it is forced.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use proto::error::RpcError;
use raft_server::recovery::end_of_lost_ids;
use rusqlite::Connection;
use s3_client::contents::{Contents, Label, Labels};

use super::verify::Round;
use crate::cluster::core::strays::{Piece, TierRecord};
use crate::cluster::store::chunk;
use crate::cluster::store::counter::{TIER_OBJECT_ADOPTED_LATE, TIER_OBJECT_AT_REBUILD};
use crate::cluster::store::tiering::objects::{self, ObjectRow};

/// Searches those of the objects `numbers` that the lost history wrote. Returns how many of them are unexamined.
pub(super) async fn search(round: &Round<'_>, numbers: Vec<u64>) -> Result<u64, RpcError> {
    let definition = &round.tier.definition;
    let group = &round.cluster().group;
    if definition.owner.unwrap_or_default().cluster_timeline >= group.timeline().get() && group.divergences().is_empty()
    {
        return Ok(0);
    }
    let query = move |tables: &Connection| {
        let lost = TIER_OBJECT_AT_REBUILD.get(tables)? + 1..=end_of_lost_ids(tables)?;
        let later = numbers.into_iter().filter(|number| lost.contains(number));
        later.filter_map(|number| objects::find_stored(tables, number).transpose()).collect()
    };
    let mut later: Vec<ObjectRow> = round.cluster().scan_local(query).await?;
    later.retain(|object| object.tier == definition.id);
    let searches = stream::iter(later).map(|object| examine(round, object));
    let outcomes: Vec<bool> = searches.buffer_unordered(round.transfers_max()).try_collect().await?;
    Ok(outcomes.iter().filter(|is_examined| !**is_examined).count() as u64)
}

/// Returns false if the object is unexamined.
async fn examine(round: &Round<'_>, object: ObjectRow) -> Result<bool, RpcError> {
    let cluster = round.cluster();
    let contents = round.tier.contents(&round.tier.buckets.primary, object.number, object.bytes).await?;
    let Some(Contents { header, labels }) = contents else { return Ok(false) };
    let attempts = Vec::from_iter(header.records.iter().map(|record| record.attempt));
    let find_unknown = move |tables: &Connection| {
        let mut unknown = BTreeSet::new();
        for attempt in attempts {
            unknown.extend(chunk::find(tables, attempt)?.is_none().then_some(attempt));
        }
        Ok(unknown)
    };
    let unknown = cluster.scan_local(find_unknown).await?;
    if unknown.is_empty() {
        return Ok(true);
    }
    let Labels::Intact(labels) = labels else { return Ok(false) };
    if !cluster.overview.current().await?.recovery_unconfirmed {
        return Ok(object.number > cluster.read_local(|tables| TIER_OBJECT_ADOPTED_LATE.get(tables)).await?);
    }
    let mut strays = round.leadership.strays.lock();
    for (record, label) in header.records.iter().zip(labels).filter(|(record, _)| unknown.contains(&record.attempt)) {
        let Label { attempt, version, index, digest, file_digest, path } = label;
        let piece = Piece {
            attempt,
            version,
            index,
            length: record.length,
            digest: Some(digest),
            file_digest,
            replicas: BTreeMap::new(),
            in_tier: Some(TierRecord { object: object.number, position: record.position }),
        };
        strays.add_from_tier(piece, path);
    }
    Ok(true)
}
