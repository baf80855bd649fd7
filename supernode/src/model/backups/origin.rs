//! The origin of a version: the record of its publication that its cluster keeps.
//!
//! Rejected alternative: the path hint in a chunk's header is chosen by the client, does not tell a part from a file,
//! and is missing from repaired replicas and from tiers.

use common::ids::UploadId;
use prost::Message;
use proto::backup::v1::{Origin, StoredVersion};
use rusqlite::Connection;

use crate::model::buckets::bucket;
use crate::model::clusters::location;
use crate::model::uploads::session;
use crate::model::versions::{multipart, version};

/// Larger metadata is left out.
const METADATA_BYTES_MAX: usize = 4 << 10;

/// The origin of the published `upload`. For a copy, it has a path only while the session of the original exists.
pub(crate) fn of_upload(tables: &Connection, upload: UploadId) -> rusqlite::Result<Origin> {
    let id = location::version_of(tables, upload.version())?;
    let origin = Origin { version: id.get(), ..Origin::default() };
    let (Some(row), Some(session)) = (version::by_id(tables, id)?, session::by_id(tables, id.upload())?) else {
        return Ok(origin);
    };
    let write = session.metadata.0.write.filter(|write| write.by_path.is_none()).unwrap_or_default();
    let metadata = match write.multipart_id {
        None => Some(row.metadata),
        Some(id) if write.part_number == 1 => multipart::by_id(tables, id)?.map(|upload| upload.metadata),
        Some(_) => None,
    };
    let metadata = metadata.map(|it| it.0.encode_to_vec()).filter(|bytes| bytes.len() <= METADATA_BYTES_MAX);
    Ok(Origin {
        path: session.path,
        bucket_id: row.bucket.get(),
        owner_id: bucket::owner(tables, row.bucket)?.get(),
        user_id: row.user.get(),
        key: write.key,
        multipart_id: write.multipart_id.unwrap_or(0),
        part_number: write.part_number,
        metadata: metadata.unwrap_or_default().into(),
        ..origin
    })
}

/// The origin that a cluster has reported. Without one, only the version is set.
pub(crate) fn of_stored(stored: &StoredVersion) -> Origin {
    let origin = Origin::decode(stored.origin.as_ref()).unwrap_or_default();
    Origin { version: if origin.version == 0 { stored.id } else { origin.version }, ..origin }
}
