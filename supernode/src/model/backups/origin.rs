//! The origin of a version: the record of its publication that its cluster keeps.
//!
//! Rejected alternative: the path hint in a chunk's header is chosen by the client, does not tell a part from a file,
//! and is missing from repaired replicas and from tiers.

use common::ids::UploadId;
use consensus::level_of_tables;
use prost::Message;
use proto::backup::v1::{FoldOrigin, Origin, StoredVersion};
use proto::metadata::OF_ACCESS;
use proto::names_log::v1::MetadataList;
use proto::objects::v1::Attributes;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::model::buckets::bucket;
use crate::model::clusters::location;
use crate::model::patches::chain::{self, Position};
use crate::model::patches::{base, fold, member};
use crate::model::upgrade::old_levels;
use crate::model::uploads::session;
use crate::model::versions::{multipart, version};

/// Of larger metadata, only the mode, the owner and the group are kept (P9).
const METADATA_BYTES_MAX: usize = 4 << 10;

/// The origin of the published `upload`. For a copy, it has a path only while the session of the original exists.
pub(crate) fn of_upload(tables: &Connection, upload: UploadId) -> rusqlite::Result<Origin> {
    let id = location::version_of(tables, upload.version())?;
    let origin = Origin { version: id.get(), ..Origin::default() };
    let Some(session) = session::by_id(tables, id.upload())? else { return Ok(origin) };
    if session.is_move()
        && let Some(position) = fold::position_of_blob(tables, id)?
    {
        return Ok(Origin { version: id.get(), ..of_fold(tables, position)? });
    }
    let write = session.metadata.0.write.filter(|write| write.by_path.is_none()).unwrap_or_default();
    if write.for_append {
        // Nothing records the offset of the blob, so it must never take the place of its file.
        return Ok(Origin { path: session.path, maybe_partial: true, ..origin });
    }
    let Some(row) = version::by_id(tables, id)? else {
        // The original waits for this copy, and may still be refused. Its path is therefore only a hint.
        return Ok(if write.multipart_id.is_none() { Origin { path: session.path, ..origin } } else { origin });
    };
    let metadata = match write.multipart_id {
        None => Some(row.metadata),
        Some(id) if write.part_number == 1 => multipart::by_id(tables, id)?.map(|upload| upload.metadata),
        Some(_) => None,
    };
    Ok(Origin {
        path: session.path,
        bucket_id: row.bucket.get(),
        owner_id: bucket::owner(tables, row.bucket)?.get(),
        user_id: row.user.get(),
        key: write.key,
        multipart_id: write.multipart_id.unwrap_or(0),
        part_number: write.part_number,
        metadata: encode_metadata(metadata.unwrap_or_default().0).into(),
        ..origin
    })
}

/// Describes the content at `position` as a file of its own. If its version is superseded, the next one stands in.
fn of_fold(tables: &Connection, position: Position) -> rusqlite::Result<Origin> {
    let chain = chain::referenced(tables, position.chain)?;
    let mut fold = FoldOrigin {
        chain_id: position.chain,
        sequence: position.sequence,
        patch_digest: member::at(tables, position)?.map(|it| it.digest.bytes().to_vec()).unwrap_or_default().into(),
        modified_wall_millis: 0,
    };
    let mut origin = Origin::default();
    // A version from the next base on cannot stand in, because its time would not put the two folds in order.
    let end = base::below(tables, position)?.end(tables)?;
    if let Some(nearest) = member::live(tables, chain.id, position.sequence..end, 1)?.pop() {
        let row = version::referenced(tables, nearest.version)?;
        let attributes =
            Some(Attributes { extents: 0, origin: None, patch_digest: Default::default(), ..row.attributes() });
        fold.modified_wall_millis = row.modified_wall_millis;
        origin.user_id = row.user.get();
        origin.metadata = encode_metadata(MetadataList { attributes, ..row.metadata.0 }).into();
    }
    // Content that was never at the path must not come under the grants of that path (P9).
    if position.sequence >= chain.path_since {
        origin.bucket_id = chain.bucket.get();
        origin.owner_id = bucket::owner(tables, chain.bucket)?.get();
    }
    Ok(Origin { path: chain.path, fold: Some(fold), ..origin })
}

fn encode_metadata(metadata: MetadataList) -> Vec<u8> {
    let whole = MetadataList { replica: None, commit: None, ..metadata };
    let entries = whole.entries.iter().filter(|entry| OF_ACCESS.contains(&entry.key.as_str())).cloned().collect();
    let access = MetadataList { entries, ..MetadataList::default() };
    let fitting = [whole, access].into_iter().find(|list| list.encoded_len() <= METADATA_BYTES_MAX);
    fitting.unwrap_or_default().encode_to_vec()
}

/// Like [`of_stored`], for an adoption. Tables without patches take a fold for an ordinary upload.
pub(super) fn of_staged(tables: &Connection, stored: &StoredVersion) -> rusqlite::Result<Origin> {
    let origin = of_stored(stored);
    let has_patches = level_of_tables(tables)? >= old_levels::SAFEGUARDS;
    let is_valid = |fold: &FoldOrigin| fold.chain_id.max(fold.sequence).max(fold.modified_wall_millis) <= NUMBER_MAX;
    Ok(Origin { fold: origin.fold.filter(|fold| has_patches && is_valid(fold)), ..origin })
}

/// The origin that a cluster has reported. Without one, only the version is set.
pub(crate) fn of_stored(stored: &StoredVersion) -> Origin {
    let origin = Origin::decode(stored.origin.as_ref()).unwrap_or_default();
    Origin { version: if origin.version == 0 { stored.id } else { origin.version }, ..origin }
}
