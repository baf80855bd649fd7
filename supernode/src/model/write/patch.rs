//! Creates a version from the current one and a patch.
//!
//! Invariant (P10): a patch is refused before the rows of its file, or those of all files, exceed their limit.

use common::error::Kind;
use common::ids::{Digest, VersionId};
use common::time::ClusterTime;
use consensus::level_of_tables;
use proto::changes::v1::change::Cause;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::patches::overlay;
use raft_server::row::{Encoded, NUMBER_MAX, TableRow};
use rusqlite::Connection;

use crate::core::edit::{Edit, TRUNCATION_END};
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::names::inode;
use crate::model::patches::base::{self, Base};
use crate::model::patches::blob::{self, BLOB_BYTES};
use crate::model::patches::chain::{self, Chain, PENDING_BYTES_MAX, Position, ROW_BYTES};
use crate::model::patches::layers::Layers;
use crate::model::patches::member::{self, Member};
use crate::model::patches::ranges::{self, Span};
use crate::model::trash::trash_item;
use crate::model::versions::extents;
use crate::model::versions::version::{self, Version};
use crate::model::write::new_version::Admitted;
use crate::model::{counter, levels};

/// An edit of the current version of a file.
pub(crate) struct Patch<'a> {
    current: &'a Version,
    edit: &'a Edit,
    /// The waiting blob that the edit appends.
    blob: Option<&'a Version>,
    member: Option<Member>,
    layers: Layers,
    /// The chain whose head is the current version. Without one, the patch begins a chain with a copy of `layers`.
    chain: Option<Chain>,
    pub(crate) digest: Digest,
    /// Whether `digest` is the BLAKE3 digest of the result.
    is_exact: bool,
}

impl<'a> Patch<'a> {
    pub(crate) fn new(
        tables: &Connection,
        current: &'a Version,
        edit: &'a Edit,
        blob: Option<&'a Version>,
    ) -> rusqlite::Result<Self> {
        let member = member::of_version(tables, current)?;
        let chain = member.map(|member| chain::referenced(tables, member.chain)).transpose()?;
        let chain = chain.filter(|chain| Some(chain.position()) == member.map(Member::position));
        let layers = match member {
            Some(member) => Layers::at(tables, member.position())?,
            None => Layers { base: stored_content(tables, current)?, patches: Span::EMPTY },
        };
        let exact = layers.read_small(tables, edit.size_bytes)?.filter(|_| blob.is_none()).map(|mut bytes| {
            overlay(&mut bytes, 0, &edit.ranges);
            Digest::new(*blake3::hash(&bytes).as_bytes())
        });
        let digest = exact.unwrap_or_else(|| edit.patch_digest(current.digest));
        Ok(Self { current, edit, blob, member, layers, chain, digest, is_exact: exact.is_some() })
    }

    /// Whether the edit, which its writer made to the version `id` with `digest`, is independent of all later changes.
    pub(crate) fn merges_with(&self, tables: &Connection, id: u64, digest: &[u8]) -> rusqlite::Result<bool> {
        let Some(current) = self.member else { return Ok(false) };
        let first =
            Position { chain: current.chain, sequence: chain::referenced(tables, current.chain)?.complete_since };
        let seen = match member::by_id(tables, VersionId::new(id.min(NUMBER_MAX)))?.filter(|it| it.chain == first.chain)
        {
            Some(seen) => Some(seen.position()),
            None => find_base(tables, first, digest)?,
        };
        let Some(seen) = seen.filter(|seen| (first..current.position()).contains(seen)) else { return Ok(false) };
        let later = Span { chain: seen.chain, after: seen.sequence, last: current.sequence };
        let written = later.written(tables, 0..TRUNCATION_END)?;
        let overlaps = self.edit.ranges.iter().any(|it| written.overlaps(&(it.offset..it.offset + it.length)));
        Ok(!overlaps && !written.contains_key(&(TRUNCATION_END - 1)))
    }

    /// `total_bytes_max` is the limit on all patches together.
    pub(crate) fn check_space(&self, tables: &Connection, total_bytes_max: u64) -> Result<(), ApplyError> {
        let copied = if self.chain.is_some() { 0 } else { blob::pending_bytes(tables, self.layers.patches)? };
        let added = copied + self.bytes();
        if self.chain.as_ref().map_or(0, |chain| chain.pending_bytes) + added > PENDING_BYTES_MAX {
            let message = "the file has too many patches that are not folded yet";
            // An upload in its place would send the blob again, and compete with the fold.
            let awaits_fold = self.blob.is_some() && self.chain.as_ref().is_some_and(|chain| chain.failures == 0);
            let busy = || Refusal::new(Kind::Busy, ErrorCode::Busy, message);
            return Err(if awaits_fold { busy() } else { Refusal::not_inline(message) }.into());
        }
        if counter::PATCH_BYTES.get(tables)? + added > total_bytes_max {
            return Err(Refusal::not_inline("the supernodes' space for patches is full").into());
        }
        Ok(())
    }

    fn bytes(&self) -> u64 {
        let of_blob = if self.blob.is_some() { BLOB_BYTES } else { 0 };
        self.edit.content_bytes() + (self.edit.ranges.len() as u64 + 1) * ROW_BYTES + of_blob
    }

    /// Inserts the base and the earlier patches of the new chain `id`.
    fn begin_chain(&self, tables: &Connection, id: u64) -> rusqlite::Result<Chain> {
        let Layers { base, patches } = &self.layers;
        Base { chain: id, sequence: patches.after, version: base.id, due: None }.insert(tables)?;
        patches.copy(tables, id)?;
        blob::copy(tables, *patches, id)?;
        let chain = Chain {
            id,
            bucket: base.bucket,
            head: patches.last,
            path: String::new(),
            path_since: patches.last,
            complete_since: patches.after,
            pending_bytes: blob::pending_bytes(tables, *patches)?,
            idle_since: None,
            failures: 0,
            retry_at: ClusterTime::default(),
        };
        // A base stays readable by itself when it is superseded, but a copy only as a member.
        if self.member.is_none() && self.current.id != base.id {
            to_member(self.current, chain.position()).add(tables)?;
        }
        Ok(chain)
    }
}

impl Admitted<'_> {
    /// Stores the result of `patch`, which was made at `path`, and returns it.
    pub(crate) fn store_patch(
        self,
        patch: &Patch<'_>,
        path: &str,
        metadata: Encoded<log::MetadataList>,
    ) -> rusqlite::Result<Version> {
        let at = self.editor.at;
        let id = counter::next_upload_id(at.tables)?.version();
        let mut chain = patch.chain.clone().map_or_else(|| patch.begin_chain(at.tables, id.get()), Ok)?;
        if chain.path != path {
            path.clone_into(&mut chain.path);
            chain.path_since = chain.head;
        }
        chain.head += 1;
        chain.set_pending(chain.pending_bytes + patch.bytes(), at.now);
        chain.store(at.tables)?;
        patch.edit.ranges.iter().try_for_each(|range| ranges::insert(at.tables, chain.position(), range))?;
        if let Some(appended) = patch.blob {
            blob::insert(at.tables, chain.position(), appended.id)?;
            trash_item::remove(at.tables, appended.trash_id)?;
            extents::retain(at.tables, appended)?;
        }

        let row = Version {
            id,
            user: self.editor.user,
            size_bytes: patch.edit.size_bytes,
            digest: patch.digest,
            modified_wall_millis: self.editor.wall_millis,
            metadata,
            ..*patch.current
        };
        let mut row = extents::share(at.tables, &patch.layers.base, row)?;
        if level_of_tables(at.tables)? >= levels::PURGE_RULES {
            let key = self.editor.rights_of.and_then(|caller| caller.key);
            row.metadata.0.patch_login_id = key.map_or(0, |key| key.login());
        }
        let attributes = row.metadata.0.attributes.get_or_insert_default();
        let patches = Span { chain: chain.id, last: chain.head, ..patch.layers.patches };
        attributes.extents += extents::add_appended(at.tables, id, patches)?;
        attributes.parts = 0;
        attributes.origin = None;
        if !patch.is_exact {
            attributes.patch_digest = patch.digest.bytes().to_vec().into();
        }
        to_member(&row, chain.position()).add(at.tables)?;
        self.with_cause(Cause::Edit).store(&row)?;
        Ok(row)
    }
}

fn to_member(row: &Version, position: Position) -> Member {
    Member {
        version: row.id,
        chain: position.chain,
        sequence: position.sequence,
        size_bytes: row.size_bytes,
        digest: Digest::try_from(row.attributes().patch_digest.as_ref()).unwrap_or(row.digest),
        // A writer chooses the lineage freely.
        lineage: inode::of_version(row).lineage.min(NUMBER_MAX),
        is_released: false,
    }
}

/// The blob of a copy, or else `row` itself.
fn stored_content(tables: &Connection, row: &Version) -> rusqlite::Result<Version> {
    match row.extent_count() {
        1 => version::referenced(tables, extents::at(tables, row.id, 0)?.blob),
        _ => Ok(row.clone()),
    }
}

/// The oldest base from `first` on that has `digest`.
fn find_base(tables: &Connection, first: Position, digest: &[u8]) -> rusqlite::Result<Option<Position>> {
    for base in base::since(tables, first)?.into_iter().rev() {
        if version::referenced(tables, base.version)?.has_digest(digest) {
            return Ok(Some(base.position()));
        }
    }
    Ok(None)
}
