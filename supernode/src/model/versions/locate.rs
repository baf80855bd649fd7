//! Finds the stored content of a version at one offset, in a form that its reader supports.

use std::collections::BTreeMap;

use common::ids::{Digest, VersionId};
use proto::error::ErrorCode;
use proto::mounts::WINDOW_BYTES_MAX;
use proto::names::v1::PatchWindow;
use proto::ticket::v1::ReplicaHint;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::location;
use crate::model::clusters::overview::{Source, sources};
use crate::model::error::ApplyError;
use crate::model::patches::blob::{self, Appended};
use crate::model::patches::chain::Position;
use crate::model::patches::layers::Layers;
use crate::model::patches::{member, ranges};
use crate::model::versions::loss::{self, Cause};
use crate::model::versions::version::{self, Version};
use crate::model::versions::{content, extents};

/// The part of a version that a client wants to read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reading {
    /// `None` from a client that cannot read multipart versions.
    pub(crate) offset: Option<u64>,
    /// 0 from a client that cannot apply patches.
    pub(crate) patch_bytes_max: u32,
    /// The content that was current at an earlier attempt of this call, which has waited for its fold.
    pub(crate) awaited: Option<Position>,
}

#[derive(Clone, Debug)]
pub(crate) struct Located {
    /// For a version with parts or patches, the blob at the offset. `holder` is then the location of that blob.
    pub(crate) part: Option<Part>,
    pub(crate) patches: Option<PatchWindow>,
    pub(crate) holder: ContentLocation,
    /// Whether no cluster has any chunk of the content or part.
    pub(crate) is_gone: bool,
    /// In the first cluster of `holder`.
    pub(crate) replica: Option<ReplicaHint>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Part {
    pub(crate) blob: VersionId,
    pub(crate) offset: u64,
    pub(crate) size_bytes: u64,
    pub(crate) digest: Digest,
}

/// Where the content of a version is stored.
#[derive(Clone, Debug)]
pub(crate) enum ContentLocation {
    /// In these clusters, best first.
    Clusters(Vec<Source>),
    /// Inline in the names group. The field is the content itself.
    Names(Vec<u8>),
    /// The reader must wait for the fold of this position.
    Unfolded(Position),
}

impl Located {
    pub(crate) fn of_version(
        tables: &Connection,
        caller: Caller,
        row: &Version,
        reading: Reading,
    ) -> Result<Self, ApplyError> {
        let Some(member) = member::of_version(tables, row)? else {
            return Self::without_patches(tables, row, reading);
        };
        let layers = Layers::at(tables, member.position())?;
        if layers.patches.is_empty() {
            return Self::without_patches(tables, &layers.base, reading);
        }
        let holder = match layers.read_small(tables, row.size_bytes)? {
            Some(bytes) if blake3::hash(&bytes).as_bytes() == row.digest.bytes() => ContentLocation::Names(bytes),
            _ if reading.patch_bytes_max > 0 && layers.may_reveal_base(tables, caller)? => {
                return Ok(Self::with_patches(tables, &layers, row.size_bytes, reading)?);
            }
            _ => ContentLocation::Unfolded(member.position()),
        };
        Ok(Self { part: None, patches: None, holder, is_gone: false, replica: None })
    }

    /// A window of content that has `size_bytes`. It ends where the content needs another blob.
    pub(crate) fn with_patches(
        tables: &Connection,
        layers: &Layers,
        size_bytes: u64,
        reading: Reading,
    ) -> rusqlite::Result<Self> {
        let start = reading.offset.unwrap_or(0).min(size_bytes.saturating_sub(1));
        let mut written = layers.patches.written(tables, start..size_bytes)?;
        let mut appended: BTreeMap<u64, Appended> =
            blob::of_span(tables, layers.patches)?.into_iter().map(|it| (it.patch, it)).collect();
        let mut end = size_bytes;
        let located = match written.get(&start).and_then(|patch| appended.remove(patch)) {
            Some(own) => {
                written = written.into_iter().filter(|(_, patch)| *patch != own.patch).collect();
                if own.is_folded {
                    end = own.range.end.min(end);
                }
                let offset = if own.is_folded { 0 } else { own.range.start };
                Self::of_blob(tables, &version::referenced(tables, own.blob)?, offset)?
            }
            None => {
                let located = Self::of_blob_at(tables, &layers.base, start)?;
                let part_end = located.part.map(|part| part.offset + part.size_bytes);
                end = part_end.filter(|end| *end < layers.base.size_bytes).unwrap_or(end).min(end);
                located
            }
        };
        let next_blob = written.iter().find(|(_, patch)| appended.contains_key(patch));
        let end = next_blob.map_or(end, |(range, _)| range.start.min(end));
        let bytes_max = reading.patch_bytes_max.min(WINDOW_BYTES_MAX).into();
        Ok(Self { patches: Some(ranges::to_window(tables, written, start..end, bytes_max)?), ..located })
    }

    fn without_patches(tables: &Connection, row: &Version, reading: Reading) -> Result<Self, ApplyError> {
        let has_parts = row.extent_count() > 1;
        if has_parts && reading.offset.is_none() {
            let message = "this file was uploaded in parts, which this client version cannot read";
            return Err(Refusal::invalid(ErrorCode::ClientVersion, message).hint("upgrade the client").into());
        }
        let located = Self::of_blob_at(tables, row, reading.offset.unwrap_or(0))?;
        Ok(Self { part: located.part.filter(|_| has_parts), ..located })
    }

    /// The blob of `row` that contains `offset`, or the last one.
    fn of_blob_at(tables: &Connection, row: &Version, offset: u64) -> rusqlite::Result<Self> {
        if row.extent_count() == 0 {
            return Self::of_blob(tables, row, 0);
        }
        let extent = extents::at(tables, row.id, offset.min(row.size_bytes.saturating_sub(1)))?;
        Self::of_blob(tables, &version::referenced(tables, extent.blob)?, extent.start_bytes)
    }

    /// The blob `row`, which begins at `offset` in the file.
    fn of_blob(tables: &Connection, row: &Version, offset: u64) -> rusqlite::Result<Self> {
        let Version { id: blob, cluster, size_bytes, digest, ref metadata, .. } = *row;
        let holder = match cluster {
            ClusterNumber::NONE => ContentLocation::Names(content::read_checked(tables, blob, size_bytes)?),
            first => ContentLocation::Clusters(sources(tables, location::of(tables, blob, first)?)?),
        };
        // A cluster to which the blob was moved or copied stores it under another id.
        let is_original =
            matches!(&holder, ContentLocation::Clusters(all) if all.first().is_some_and(|it| it.stored_as == blob));
        Ok(Self {
            part: Some(Part { blob, offset, size_bytes, digest }),
            patches: None,
            holder,
            is_gone: matches!(loss::of_blob(tables, blob)?, Some(Cause::Retired | Cause::Missing)),
            replica: metadata.0.replica.clone().filter(|_| is_original),
        })
    }

    /// The position for whose fold the reader must wait.
    pub(crate) const fn unfolded(&self) -> Option<Position> {
        match self.holder {
            ContentLocation::Unfolded(position) => Some(position),
            ContentLocation::Clusters(_) | ContentLocation::Names(_) => None,
        }
    }
}
