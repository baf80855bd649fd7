//! The decisions that only the writes of mounts need: whether a version is discarded, and whether a write conflicts.
//!
//! Invariant (P6): a save is never discarded, whatever the mount asks for. See `model/versions/intermediate.rs`.

use common::ids::Digest;
use consensus::level_of_tables;
use proto::mounts::v1 as wire;
use proto::mounts::v1::{ExpectedFile, Target};
use proto::objects::v1::VersioningState;
use proto::rights::Rights;

use crate::model::levels;
use crate::model::mounts::{lease, lock, read_lock, registration};
use crate::model::names::inode;
use crate::model::names::tree::PathLookup;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::Version;
use crate::model::write::author::Authorized;
use crate::model::write::editor::Disposal;
use crate::model::write::versioning::SHARED_KEEP;

impl Authorized<'_> {
    /// The part of `asked` that applies to the file at this path, when it is deleted or another file takes its name.
    pub(crate) fn disposal(&self, asked: Option<wire::Disposal>) -> rusqlite::Result<Disposal> {
        self.disposal_of_state(asked, 0)
    }

    /// Like [`Authorized::disposal`], for a write whose open file has stored the version `continued`.
    pub(super) fn disposal_of_state(
        &self,
        asked: Option<wire::Disposal>,
        continued: u64,
    ) -> rusqlite::Result<Disposal> {
        let wire::Disposal { discard_version, is_open } = asked.unwrap_or_default();
        let level = level_of_tables(self.at.tables)?;
        let mut disposal = Disposal { is_open, is_intermediate: level < levels::KEPT_SAVES, ..Disposal::default() };
        if (discard_version != 0 || continued != 0)
            && self.settings.object_lock.is_none()
            && let Some(row) = self.file()?
            && row.user == self.user
            && self.has_rights(Rights::DELETE)
        {
            // An empty version whose content was refused is no save.
            let is_withdrawn =
                row.id.get() == discard_version && row.size_bytes == 0 && inode::of_version(row).is_incomplete;
            disposal.is_intermediate |= (row.id.get() == continued || is_withdrawn) && !self.is_last_versioned(row);
            if disposal.is_intermediate && row.id.get() == discard_version {
                disposal.discarded = Some(row.id);
                disposal.is_shared = level >= old_levels::SAFEGUARDS && self.other_mount_may_need(row)?;
            }
        }
        Ok(disposal)
    }

    /// Whether the history would keep `row`, but not the version that replaces it.
    pub(super) fn is_last_versioned(&self, row: &Version) -> bool {
        self.settings.versioning() == VersioningState::Suspended && row.is_versioned()
    }

    /// See [`Disposal::is_shared`].
    pub(super) fn other_mount_may_need(&self, row: &Version) -> rusqlite::Result<bool> {
        Ok(self.may_be_base_of_other_mount(row)?
            || read_lock::exists(self.at.tables, row.bucket, inode::of_version(row).number)?)
    }

    /// Whether `if_digest`, `if_locked` and `expected` of `target` hold, for a new version with the content `digest`.
    pub(crate) fn meets_conditions(&self, target: &Target, digest: Digest) -> rusqlite::Result<bool> {
        let number = target.inode.unwrap_or_default().number;
        if (target.if_locked && !self.holds_lock(number)?) || !self.is_as_expected(target.expected.as_ref())? {
            return Ok(false);
        }
        if target.if_digest.is_empty() {
            return Ok(true);
        }
        let Some(row) = self.file()? else { return Ok(false) };
        let accepts_equal_content = level_of_tables(self.at.tables)? < old_levels::SAFEGUARDS;
        Ok(self.may_compare(row)
            && inode::of_version(row).number == number
            && ((accepts_equal_content && row.digest == digest) || row.has_digest(&target.if_digest)))
    }

    /// Whether the name is unused, or holds the `expected` entry. Without a digest, any content is accepted.
    pub(crate) fn is_as_expected(&self, expected: Option<&ExpectedFile>) -> rusqlite::Result<bool> {
        let Some(ExpectedFile { number, digest }) = expected else { return Ok(true) };
        let tables = self.at.tables;
        let Some(row) = self.file()? else {
            return Ok(match self.lookup()? {
                PathLookup::Directory(id) => {
                    self.permit.sees_entry && inode::of_directory(tables, id)?.number == *number
                }
                // A new file would replace one that has the same S3 key under an alias.
                _ => self.slot()?.is_some_and(|slot| slot.current.is_none()),
            });
        };
        let name = if self.at.mount.in_place { None } else { self.file_name()? };
        let shown_number = name.map_or(inode::of_version(row).number, |name| name.own_number);
        Ok(self.may_compare(row) && shown_number == *number && (digest.is_empty() || row.has_digest(digest)))
    }

    /// A condition must not reveal the content of a file that the caller may not see (P9).
    fn may_compare(&self, row: &Version) -> bool {
        self.permit.sees_entry || row.user == self.user
    }

    /// Whether another mount may have unpublished changes on top of `row`. Opening a file commits nothing, so every
    /// mount that can write here counts, unless the caller has excluded the other writers with a lease or a lock.
    fn may_be_base_of_other_mount(&self, row: &Version) -> rusqlite::Result<bool> {
        if row.size_bytes == 0 || self.holds_lock(inode::of_version(row).number)? {
            return Ok(false);
        }
        registration::has_other_writer(self.at, &self.path, SHARED_KEEP)
    }

    /// Whether the calling mount has a lock on the file `number`, or a lease above it.
    pub(crate) fn holds_lock(&self, number: u64) -> rusqlite::Result<bool> {
        let at = self.at;
        Ok(lock::of_file(at.tables, self.bucket.id, number)?.iter().any(|lock| Some(lock.mount) == at.mount.id)
            || lease::above(at.tables, self.path.as_str())?.is_some_and(|mount| Some(mount.id) == at.mount.id))
    }
}
