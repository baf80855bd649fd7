//! Joins the parts of a multipart upload into one version.

use std::collections::BTreeMap;

use common::lifecycle::{Version as State, VersionEvent};
use proto::names_log::v1 as log;
use proto::objects::digest_of_parts;
use raft_server::row::{Encoded, TableRow};

use crate::model::clusters::cluster::ClusterNumber;
use crate::model::versions::extents::{self, Extent};
use crate::model::versions::multipart::Multipart;
use crate::model::versions::version::{self, Version};
use crate::model::write::editor::Editor;

/// Ends `upload`, discards its other parts, and returns the row to insert for the version that consists of `parts`.
pub(crate) fn assemble(
    editor: &Editor<'_>,
    upload: &Multipart,
    parts: &BTreeMap<u32, Version>,
    mut metadata: Encoded<log::MetadataList>,
) -> rusqlite::Result<Version> {
    let (tables, size_bytes) = (editor.at.tables, parts.values().map(|part| part.size_bytes).sum());
    let attributes = metadata.0.attributes.get_or_insert_default();
    (attributes.parts, attributes.extents) = (parts.len() as u32, parts.len() as u32);

    let mut start_bytes = 0;
    for extent in upload.remove(tables)? {
        let Some(part) = parts.get(&extent.number) else {
            upload.discard_part(tables, extent.blob)?;
            continue;
        };
        Extent { start_bytes, ..extent }.insert(tables)?;
        version::transition(tables, part.id, VersionEvent::Trash, 0)?;
        extents::retain(tables, part)?;
        start_bytes += part.size_bytes;
    }
    let digest = match parts.values().next() {
        Some(only) if parts.len() == 1 => only.digest,
        _ => digest_of_parts(parts.values().map(|part| (part.size_bytes, part.digest))),
    };
    Ok(Version {
        id: upload.id,
        state: State::Published,
        bucket: upload.bucket,
        user: editor.user,
        cluster: ClusterNumber::NONE,
        size_bytes,
        digest,
        modified_wall_millis: editor.wall_millis,
        metadata,
        trash_id: 0,
    })
}
