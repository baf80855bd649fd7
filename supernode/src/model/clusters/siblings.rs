//! Finds the clusters of the other parts of a multipart object, so that its copies stay together.

use common::ids::VersionId;
use consensus::level_of_tables;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::{backlog, location};
use crate::model::upgrade::old_levels;
use crate::model::uploads::session;
use crate::model::versions::{extents, version};

/// The object that a blob belongs to.
pub(super) struct Siblings {
    /// The same for all parts of the object.
    pub(super) object: VersionId,
    /// The clusters that store the adjacent parts, or are about to receive them.
    pub(super) clusters: Vec<ClusterNumber>,
}

/// `None` if no extent refers to `blob`. A held upload has no extent yet, so its session names the object.
pub(super) fn find(tables: &Connection, blob: VersionId, is_held: bool) -> rusqlite::Result<Option<Siblings>> {
    if level_of_tables(tables)? < old_levels::PARTS_TOGETHER {
        return Ok(None);
    }
    let place = if is_held {
        let write = session::by_id(tables, blob.upload())?.and_then(|session| session.metadata.0.write);
        write.and_then(|write| Some((VersionId::new(write.multipart_id?.min(NUMBER_MAX)), write.part_number)))
    } else {
        extents::oldest_of_blob(tables, blob)?.map(|extent| (extent.version, extent.number))
    };
    let Some((object, number)) = place else { return Ok(None) };
    let mut clusters = Vec::new();
    for extent in [extents::before(tables, object, number, 1)?, extents::after(tables, object, number, 1)?].concat() {
        let Some(row) = version::by_id(tables, extent.blob)? else { continue };
        clusters.extend(location::of(tables, row.id, row.cluster)?.iter().map(|location| location.cluster));
        clusters.extend(backlog::find(tables, row.id)?.map(|task| task.target));
    }
    Ok(Some(Siblings { object, clusters }))
}
