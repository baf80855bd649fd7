//! Versions that a later patch has replaced without keeping them. They have no row in `versions` and count against no
//! quota, but stay readable until their base is trimmed. A reader of a busy file can therefore finish, and a mount can
//! complete a conflict copy (P15).

use common::ids::VersionId;
use common::path::RemotePath;
use proto::mounts::v1::Inode;
use proto::names_log::v1 as log;
use proto::objects::v1::Attributes;
use raft_server::row::Encoded;
use rusqlite::Connection;

use super::chain;
use super::layers::Layers;
use super::member::{self, Member};
use crate::model::access::rules::Permit;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::names::tree::{self, PathLookup};
use crate::model::versions::version::{self, Version};

/// The superseded versions that a reader may get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Those of the current file at the path.
    File,
    /// Those of any file that had the path.
    Path,
    Bucket,
}

/// Finds the superseded version `id` for a reader of `path`.
pub(crate) fn find(
    tables: &Connection,
    permit: &Permit,
    path: &RemotePath,
    id: VersionId,
    reach: Reach,
) -> rusqlite::Result<Option<Version>> {
    let Some(found) = member::by_id(tables, id)?.filter(|found| found.is_released) else { return Ok(None) };
    let chain = chain::referenced(tables, found.chain)?;
    if chain.bucket != permit.bucket.id || !permit.bucket.view.is_live() {
        return Ok(None);
    }
    let successor = match tree::lookup(tables, &permit.bucket, path)? {
        PathLookup::File { version, .. } => member::by_id(tables, version)?,
        PathLookup::Directory(_) | PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => None,
    };
    let successor = successor.filter(|it| it.chain == found.chain && it.sequence >= found.sequence);
    let is_prefix = successor.is_some_and(|it| it.lineage == found.lineage);
    let was_at_path = !permit.is_public && chain.path == path.as_str() && found.sequence >= chain.path_since;
    if !(reach == Reach::Bucket || is_prefix || (was_at_path && (reach == Reach::Path || successor.is_some()))) {
        return Ok(None);
    }
    let successor = successor.map(|it| version::referenced(tables, it.version)).transpose()?;
    to_version(tables, found, successor.as_ref()).map(Some)
}

/// Describes `member` as a version with the owner, the time and the metadata of its `successor`, if one is known.
pub(crate) fn to_version(
    tables: &Connection,
    member: Member,
    successor: Option<&Version>,
) -> rusqlite::Result<Version> {
    let Layers { base, patches } = Layers::at(tables, member.position())?;
    let is_exact = patches.is_empty() && base.digest == member.digest;
    let attributes = Attributes {
        extents: base.extent_count().max(1),
        origin: None,
        patch_digest: if is_exact { Default::default() } else { member.digest.bytes().to_vec().into() },
        ..successor.map(Version::attributes).unwrap_or_default()
    };
    let metadata = log::MetadataList {
        entries: successor.map(|row| row.metadata.0.entries.clone()).unwrap_or_default(),
        attributes: Some(attributes),
        inode: Some(Inode { lineage: member.lineage, ..Inode::default() }),
        ..log::MetadataList::default()
    };
    Ok(Version {
        id: member.version,
        cluster: ClusterNumber::NONE,
        size_bytes: member.size_bytes,
        digest: if patches.is_empty() { base.digest } else { member.digest },
        metadata: Encoded(metadata),
        trash_id: 0,
        ..*successor.unwrap_or(&base)
    })
}
