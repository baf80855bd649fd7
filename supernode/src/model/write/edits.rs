//! Finds out whether a new version is an edit of the one that it replaces, and records that.

use common::ids::VersionId;
use common::units::CHUNK_BYTES_MAX;
use consensus::level_of_tables;
use proto::mounts::v1 as wire;
use proto::names::v1::KeptContent;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::core::difference::{Changed, Difference};
use crate::core::edit::Edit;
use crate::model::clusters::location;
use crate::model::levels;
use crate::model::names::inode;
use crate::model::patches::cost;
use crate::model::upgrade::old_levels;
use crate::model::versions::edited::{self, Succession};
use crate::model::versions::references;
use crate::model::versions::version::{self, Version};
use crate::model::write::author::Authorized;
use crate::model::write::editor::Editor;

/// What a new version takes over from earlier content.
#[derive(Clone, Copy, Default)]
pub(crate) enum Basis<'a> {
    #[default]
    Nothing,
    /// Everything of the current version that this patch does not change.
    Patch(&'a Edit),
    /// The chunks that the cluster has kept for an update.
    Chunks(&'a KeptContent),
    /// All but one chunk, as assumed for an update that has not sent its chunks yet.
    Expected,
}

impl<'a> Basis<'a> {
    pub(crate) fn of_upload(kept: Option<&'a KeptContent>) -> Self {
        kept.map_or(Self::Nothing, Self::Chunks)
    }

    /// How the new version differs from `replaced`, if it is an edit of it. A mount's version has a `target`.
    pub(super) fn compare(
        self,
        tables: &Connection,
        replaced: VersionId,
        target: Option<&wire::Target>,
    ) -> rusqlite::Result<Option<Difference>> {
        if (matches!(self, Self::Nothing) && target.is_none()) || level_of_tables(tables)? < old_levels::SPACE_RULES {
            return Ok(None);
        }
        let old = version::referenced(tables, replaced)?;
        let changed = match self {
            _ if old.size_bytes == 0 => return Ok(None),
            Self::Patch(edit) => Some(Changed::of(edit.ranges.iter().map(|it| it.offset..it.offset + it.length))),
            Self::Chunks(kept) if is_base(tables, kept, &old)? => {
                kept.ranges.as_ref().map(|ranges| Changed::decode(ranges).inverted())
            }
            Self::Expected if level_of_tables(tables)? >= levels::FOLD_RULES => {
                Some(Changed::of(std::iter::once(0..cost::usual_chunk_bytes(old.size_bytes))))
            }
            Self::Chunks(_) | Self::Expected | Self::Nothing => None,
        };
        let is_in_place = match self {
            Self::Patch(edit) => !edit.truncates,
            Self::Chunks(_) | Self::Expected | Self::Nothing => {
                let old = inode::of_version(&old);
                let generation = if old.generation == 0 { old.lineage } else { old.generation };
                target.and_then(|target| target.inode).is_some_and(|new| new.generation == generation)
            }
        };
        let changed = changed.or_else(|| is_in_place.then(Changed::everything));
        Ok(changed.map(|changed| Difference { changed, is_in_place }))
    }
}

/// An upload may keep the chunks of any file in its bucket.
fn is_base(tables: &Connection, kept: &KeptContent, old: &Version) -> rusqlite::Result<bool> {
    let base = location::version_of(tables, VersionId::new(kept.base.min(NUMBER_MAX)))?;
    Ok(references::blobs_of(tables, old.id)? == [base])
}

impl Authorized<'_> {
    /// The difference to assume before an upload has sent its chunks, if it is an update or a mount's change in place:
    /// one chunk. Its publication counts the real difference. A mount assumes the largest chunk size, because it must
    /// refuse a write before the file is closed.
    pub(crate) fn foresee_edit(
        &self,
        is_update: bool,
        target: Option<&wire::Target>,
    ) -> rusqlite::Result<Option<Difference>> {
        let tables = self.at.tables;
        let Some(old) = self.file()? else { return Ok(None) };
        if is_update && let Some(expected) = Basis::Expected.compare(tables, old.id, None)? {
            return Ok(Some(expected));
        }
        let is_edit = level_of_tables(tables)? >= old_levels::SPACE_RULES
            && (is_update || Basis::Nothing.compare(tables, old.id, target)?.is_some());
        Ok(is_edit
            .then(|| Difference { changed: Changed::of(std::iter::once(0..CHUNK_BYTES_MAX)), is_in_place: false }))
    }
}

impl Editor<'_> {
    /// Records that `new` is about to replace the current version `old`.
    pub(super) fn record_edit(&self, old: VersionId, new: VersionId, difference: &Difference) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let succession = Succession {
            old: &version::referenced(tables, old)?,
            new,
            difference,
            is_discarded: self.disposal.discarded == Some(old),
            is_intermediate: self.disposal.is_intermediate
                && difference.is_in_place
                && self.settings.object_lock.is_none(),
        };
        edited::record(tables, self.at.now, succession)
    }
}
