//! Checks a write against the quotas of the directories above it.
//!
//! Invariant: such a quota refuses only growth that comes from outside its directory. It never refuses a deletion, not
//! even one that reveals a larger earlier version, and never a restore to the original path. It purges nothing.
//!
//! A writer who may not write beside a limited directory must not bypass the quota by replacing the directory. For her
//! it is *pinned*: she cannot move or replace it, and deleting it leaves an empty one with the same quota.

use common::error::Kind;
use common::ids::DirectoryId;
use common::path::RemotePath;
use proto::changes::v1::change::Kind as ChangeKind;
use proto::error::ErrorCode;
use proto::names_log::v1::MetadataList;
use proto::objects::v1::Write;
use proto::quota_room::Amount;
use proto::rights::Rights;

use crate::core::directory_quota::{self, Charges, DirectoryQuota, Shortage};
use crate::core::node::NameIn;
use crate::core::quota::round_up_room;
use crate::core::refusal::Refusal;
use crate::core::tense::Tense;
use crate::model::access::rules;
use crate::model::error::ApplyError;
use crate::model::mounts::registration::is_share_link;
use crate::model::names::former::{self, Past};
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::quotas::table::{self, Ancestry};
use crate::model::trash::trash_merge;
use crate::model::versions::multipart::Multipart;
use crate::model::versions::version;
use crate::model::write::author::Authorized;
use crate::model::write::editor::Editor;
use crate::model::write::writer::Writer;

/// Where restored content was before.
#[derive(Clone, Copy)]
pub(crate) struct FormerPlace<'a> {
    pub(crate) path: &'a str,
    /// When it had that path. Its directories may have moved since, both into and out of a limited one.
    pub(crate) past: Past,
}

/// The amount that a version of `size_bytes` adds at `slot`.
fn amount_at(slot: &Slot, size_bytes: u64) -> Amount {
    let is_marker = size_bytes == 0 && slot.rest() == Some("");
    if is_marker { Amount::default() } else { Amount::file(size_bytes) }
}

impl Authorized<'_> {
    /// The charges of a file of `size_bytes` at `slot`. The replaced file gives its bytes only if the caller
    /// `sees_replaced`, because the room would reveal its size (P9).
    pub(super) fn charges_at(
        &self,
        slot: &Slot,
        size_bytes: u64,
        sees_replaced: bool,
        former: Option<FormerPlace<'_>>,
    ) -> rusqlite::Result<Charges> {
        if amount_at(slot, size_bytes).files == 0 {
            return Ok(Charges::default());
        }
        self.charge_to(self.quotas_entered(slot.above, former)?, slot, sees_replaced)
    }

    fn charge_to(&self, quotas: Vec<DirectoryQuota>, slot: &Slot, sees_replaced: bool) -> rusqlite::Result<Charges> {
        let Some(replaced) = slot.current.filter(|_| !quotas.is_empty()) else {
            return Ok(Charges::new(quotas, Amount::default()));
        };
        let freed = amount_at(slot, version::referenced(self.at.tables, replaced)?.size_bytes);
        Ok(Charges::new(quotas, if sees_replaced { freed } else { Amount { bytes: 0, ..freed } }))
    }

    /// The quotas at and above `directory`, without those that content from `place` is already inside of.
    fn quotas_entered(
        &self,
        directory: DirectoryId,
        place: Option<FormerPlace<'_>>,
    ) -> rusqlite::Result<Vec<DirectoryQuota>> {
        let tables = self.at.tables;
        let mut quotas = table::above(tables, self.bucket.id, directory)?;
        let Some(place) = place else { return Ok(quotas) };
        quotas.retain(|quota| {
            // A restore in steps brings back a directory with its quota first, and then the content.
            let is_restored_too = directory_quota::contains(self.written_path.as_str(), &quota.path);
            !is_restored_too && !directory_quota::contains(&quota.path, place.path)
        });
        if quotas.is_empty() {
            return Ok(quotas);
        }
        let parent = place.path.rsplit_once('/').unwrap_or_default().0;
        let names = Vec::from_iter(parent.split('/').skip(2));
        let originals = former::originals(tables, &self.bucket, &names, place.past)?;
        quotas.retain(|quota| !originals.iter().flatten().any(|original| original.id == Some(quota.directory)));
        Ok(quotas)
    }

    /// The charges of the part `number` of `upload`, as if the upload were then completed with all of its parts.
    pub(super) fn charges_of_part(&self, upload: &Multipart, number: u32) -> rusqlite::Result<Charges> {
        let tables = self.at.tables;
        // An import may become an earlier version.
        let is_import = upload.metadata.0.attributes.as_ref().is_some_and(|attributes| attributes.origin.is_some());
        if is_import || !table::exists_in(tables, self.bucket.id)? {
            return Ok(Charges::default());
        }
        let slot = Slot::of_key(tables, &self.bucket, &upload.key)?;
        let charges = self.charges_at(&slot, u64::MAX, self.permit.sees_entry, None)?;
        if charges.is_empty() {
            return Ok(charges);
        }
        Ok(charges.with_earlier_bytes(upload.bytes_without_part(tables, number)?))
    }

    /// The charges of bytes that a later patch appends to the file at this path.
    pub(super) fn charges_of_blob(&self) -> rusqlite::Result<Charges> {
        let tables = self.at.tables;
        if table::exists_in(tables, self.bucket.id)?
            && let PathLookup::File { directory, .. } = self.lookup()?
        {
            return Ok(Charges::new(table::above(tables, self.bucket.id, directory)?, Amount::file(0)));
        }
        Ok(Charges::default())
    }

    /// The charges of an open upload to this path, for a new ticket. They omit the other parts of a multipart upload.
    pub(crate) fn charges_of_upload(&self, write: Option<&Write>) -> rusqlite::Result<Charges> {
        let tables = self.at.tables;
        let slot = match write {
            _ if !table::exists_in(tables, self.bucket.id)? => None,
            Some(write) if write.for_append => return self.charges_of_blob(),
            Some(write) if write.origin().is_some() || write.multipart_id.is_some() => None,
            Some(write) if write.by_path.is_none() => Some(Slot::of_key(tables, &self.bucket, &write.key)?),
            Some(_) | None => self.slot()?,
        };
        slot.map_or(Ok(Charges::default()), |slot| self.charges_at(&slot, u64::MAX, self.permit.sees_entry, None))
    }

    /// The size that `charges` allow, for a ticket or a mount. `None` without a limit. Coarse for a link (P9).
    pub(crate) fn directory_size_max(&self, charges: &Charges) -> rusqlite::Result<Option<u64>> {
        match charges.size_max() {
            Some(bytes) if is_share_link(self.at.tables, self.caller)? => Ok(Some(round_up_room(bytes))),
            size_max => Ok(size_max),
        }
    }

    /// Checks the move of the file at `source` to `destination`, which is at this path.
    pub(super) fn check_moved_file(
        &self,
        source: &Slot,
        destination: &Slot,
        size_bytes: u64,
    ) -> Result<(), ApplyError> {
        let added = amount_at(destination, size_bytes);
        // A marker that gets a name becomes a file.
        let inside = (amount_at(source, size_bytes) == added).then_some(source.above);
        if inside == Some(destination.above) {
            return Ok(());
        }
        let quotas = self.quotas_moved_into(inside, destination.above)?;
        self.refuse_shortage(self.charge_to(quotas, destination, self.permit.sees_entry)?.find_shortage(added))
    }

    /// Checks the move of the directory `id` from `parent` to this path, whose deepest existing ancestor is `above`.
    pub(super) fn check_moved_directory(
        &self,
        id: DirectoryId,
        parent: DirectoryId,
        above: DirectoryId,
    ) -> Result<(), ApplyError> {
        let charges = Charges::new(self.quotas_moved_into(Some(parent), above)?, Amount::default());
        if charges.is_empty() {
            return Ok(());
        }
        self.refuse_shortage(charges.find_shortage(table::usage(self.at.tables, id)?))
    }

    /// The quotas that are at or above `to`, but not at or above `from`.
    fn quotas_moved_into(&self, from: Option<DirectoryId>, to: DirectoryId) -> rusqlite::Result<Vec<DirectoryQuota>> {
        let mut quotas = table::above(self.at.tables, self.bucket.id, to)?;
        if let Some(from) = from.filter(|_| !quotas.is_empty()) {
            let source = Ancestry::of(self.at.tables, from)?;
            quotas.retain(|quota| !source.contains(quota.directory));
        }
        Ok(quotas)
    }

    /// Checks a restore from `former` to this path, which replaces no file. `measure` returns the restored amount.
    pub(crate) fn check_restored(
        &self,
        former: FormerPlace<'_>,
        measure: impl FnOnce() -> rusqlite::Result<Amount>,
    ) -> Result<(), ApplyError> {
        if former.path == self.path.as_str() {
            return Ok(());
        }
        let directory = match self.lookup()? {
            PathLookup::Directory(directory)
            | PathLookup::File { directory, .. }
            | PathLookup::Nothing { above: directory, .. } => directory,
            PathLookup::BelowFile(_) => return Ok(()),
        };
        let charges = Charges::new(self.quotas_entered(directory, Some(former))?, Amount::default());
        if charges.is_empty() {
            return Ok(());
        }
        self.refuse_shortage(charges.find_shortage(measure()?))
    }

    pub(super) fn refuse_shortage(&self, shortage: Option<Shortage<'_>>) -> Result<(), ApplyError> {
        let Some(Shortage { quota, unit, needed, .. }) = shortage else { return Ok(()) };
        Err(self.refuse_writer(|viewer| Ok(viewer.of_directory(quota, unit)?.refuse(needed)))?.into())
    }
}

impl Writer<'_> {
    /// Whether the directory `id` at `path` is pinned for this writer. An entry grant pins nothing, because it leaves
    /// the path with its directory.
    pub(super) fn is_pinned(&self, id: DirectoryId, path: &RemotePath) -> rusqlite::Result<bool> {
        let tables = self.at.tables;
        let Some((caller, parent)) = self.rights_of.zip(path.parent()) else { return Ok(false) };
        if caller.controls(self.bucket.owner) || !table::is_limited(tables, self.bucket.id, id)? {
            return Ok(false);
        }
        let at_path = rules::rights(tables, caller.in_tense(Tense::Timeless), path)?;
        Ok(!at_path.intersection(Rights::WRITE.union(Rights::DELETE)).is_empty()
            && !rules::rights(tables, caller, &parent)?.contains(Rights::WRITE))
    }

    /// Call this before the directory `id` at `path` is moved, replaced, or removed without any content.
    pub(crate) fn check_not_pinned(&self, id: DirectoryId, path: &RemotePath) -> Result<(), ApplyError> {
        if !self.is_pinned(id, path)? {
            return Ok(());
        }
        let message = format!("{path} has a quota, so moving or removing it needs the right write on its parent");
        let refusal = Refusal::new(Kind::Denied, ErrorCode::Denied, message).mark_denied(path.as_str());
        Err(refusal.hint("move or delete its content instead").into())
    }
}

impl Editor<'_> {
    /// Creates an empty directory at `place`, which the pinned directory `deleted` has just left for the trash. It gets
    /// the same attributes and quota, and a restore merges it into the original.
    pub(super) fn replace_pinned(&self, deleted: DirectoryId, place: NameIn<'_>) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let names = [place.name.to_owned()];
        let id = tree::create_directories(tables, self.bucket.id, place.directory, &names, self.wall_millis)?;
        let MetadataList { entries, inherited, .. } = tree::metadata(tables, deleted)?;
        tree::set_metadata(tables, id, MetadataList { entries, explicit: true, inherited, ..MetadataList::default() })?;
        table::set(tables, self.bucket.id, id, table::limits(tables, deleted)?)?;
        self.record_directory(ChangeKind::Created, id)?;
        trash_merge::record(tables, deleted, id, 1)
    }
}
