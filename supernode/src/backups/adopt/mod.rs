//! Gives names back to the files that rolled-back supernodes have lost, without copying their content.
//!
//! The versions of all clusters are [`staged`] first, and then adopted in the order of their times. The versions of
//! one path thus replace each other as they did originally, and the parts of a multipart upload meet again. Ids do not
//! give that order, because a leader reserves them in blocks.
//!
//! Invariant (P14): an adoption destroys nothing. It ignores quotas, purges no trash, and keeps every replaced version
//! in the history or the trash.

mod fold;
mod place;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::slice;
use std::time::Duration;

use common::ids::{UserId, VersionId};
use common::lifecycle::Version as State;
use common::path::RemotePath;
use place::Place;
use prost::Message;
use proto::backup::v1::{ConfirmRecoveryReply, Origin, RecoveredFile};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::objects::{PART_BYTES_MIN, path_of_key};
use raft_server::recovery::end_of_lost_ids;
use raft_server::row::{Encoded, NUMBER_MAX};

use crate::core::refusal::Refusal;
use crate::model::access::heirs;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::backups::recovery;
use crate::model::backups::staged::{self, Found};
use crate::model::buckets::bucket::Bucket;
use crate::model::counter;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::mounts::lease::Leases;
use crate::model::names::history;
use crate::model::names::slot::Slot;
use crate::model::versions::extents;
use crate::model::versions::multipart::{self, Multipart};
use crate::model::versions::version::{self, Version};
use crate::model::write::assemble::assemble;
use crate::model::write::editor::{Editor, Exemption};
use crate::model::write::writer::{Timing, Writer};

/// Limit on the files of one command.
const FILES_MAX: usize = if cfg!(test) { 2 } else { 100 };
/// A replaced file stays in the trash at least this long. It may have been renamed in the lost history, not replaced.
const TRASH_KEEP_MIN: Duration = Duration::from_secs(24 * 3600);

pub(super) fn apply(at: ApplyContext<'_>, command: &log::AdoptFiles) -> Result<ConfirmRecoveryReply, ApplyError> {
    let largest = command.user_id.max(command.wall_millis).max(command.trash_keep_millis);
    if largest > NUMBER_MAX {
        return Err(Refusal::number_too_large(largest).into());
    }
    let admin = user::by_id(at.tables, UserId::new(command.user_id))?.filter(|user| user.admin);
    let admin = admin.ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "lost+found needs an administrator"))?;
    let adopter = Adopter { at, admin, command };
    let mut adopted = Vec::new();
    for _ in 0..FILES_MAX {
        let Some(id) = staged::oldest(at.tables)? else { break };
        match staged::take(at.tables, id)? {
            Some(found) if found.origin.multipart_id != 0 => adopted.push(adopter.adopt_parts(found)?),
            Some(found) if fold::add_as_base(at, &found)? => adopted.push(RecoveredFile {
                path: found.origin.path,
                version: found.id.get(),
                size: found.stored.size,
                ..RecoveredFile::default()
            }),
            Some(found) if !adopter.add_as_copy(&found)? => adopted.push(adopter.adopt_file(&found)?),
            _ => {}
        }
    }
    if !adopted.is_empty() {
        // The clusters must look up the tier policies of these versions again.
        counter::TIER_POLICY.next(at.tables)?;
    }
    Ok(ConfirmRecoveryReply { adopted, more: staged::oldest(at.tables)?.is_some() })
}

struct Adopter<'a> {
    at: ApplyContext<'a>,
    admin: User,
    command: &'a log::AdoptFiles,
}

impl<'a> Adopter<'a> {
    /// Content without an origin may be a copy of a file that was adopted before it. Returns whether it is.
    fn add_as_copy(&self, found: &Found) -> rusqlite::Result<bool> {
        match found.locations.as_slice() {
            [only] if found.origin.path.is_empty() && !only.damaged => {
                recovery::adopt_copy(self.at.tables, only.cluster, &found.stored)?;
                recovery::is_referenced(self.at.tables, only.cluster, only.stored_as)
            }
            _ => Ok(false),
        }
    }

    fn adopt_file(&self, found: &Found) -> Result<RecoveredFile, ApplyError> {
        let origin = &found.origin;
        let is_whole = found.is_readable() && !found.origin.maybe_partial;
        let Place { bucket, slot } = match self.original(origin)?.filter(|_| is_whole) {
            Some(place) => place,
            None => self.lost_and_found(found.id, origin, slice::from_ref(found), is_whole)?,
        };
        let editor = self.admit(bucket, origin, Leases::Exempt)?;
        let row = insert(&editor, found, metadata(&editor, decode_metadata(origin))?)?;
        link(&editor, &slot, &row, is_whole && fold::is_outdated(self.at.tables, found)?)
    }

    /// Joins the parts of the multipart upload to which `first` belongs. Nothing records whether the upload was
    /// completed, so it counts as whole only if no part is missing and the last one is short.
    fn adopt_parts(&self, first: Found) -> Result<RecoveredFile, ApplyError> {
        let tables = self.at.tables;
        let origin = first.origin.clone();
        let mut parts = vec![first];
        for id in staged::parts_of(tables, origin.multipart_id)? {
            parts.extend(staged::take(tables, id)?);
        }
        parts.sort_by_key(|part| (part.stored.modified_wall_millis, part.id));
        let mut id = VersionId::new(origin.multipart_id);
        let home = place::original_bucket(tables, &origin)?;
        let recorded = multipart::by_id(tables, id.get())?;
        // The backup may have the first parts.
        let begun = recorded.clone().filter(|upload| home.as_ref().is_some_and(|home| home.id == upload.bucket));
        let mut sizes = BTreeMap::new();
        if begun.is_some() {
            for extent in extents::all(tables, id)? {
                sizes.insert(extent.number, version::referenced(tables, extent.blob)?.size_bytes);
            }
        } else if recorded.is_some() || version::by_id(tables, id)?.is_some() {
            id = counter::next_upload_id(self.at.tables)?.version();
        }
        sizes.extend(parts.iter().map(|part| (part.origin.part_number, part.stored.size)));
        let is_whole = is_whole(&sizes) && parts.iter().all(Found::is_readable);
        let beside = format!("{}{}", origin.key, place::suffix(id, is_whole));
        let Place { bucket, slot } = match (self.original(&origin)?.filter(|_| is_whole), home) {
            (Some(place), _) => place,
            // The parts in the backup cannot move to another bucket.
            (None, Some(bucket)) if begun.is_some() => {
                let key = if path_of_key(&bucket.name, &beside).is_ok() { beside } else { format!("~{id}~") };
                Place { slot: Slot::of_key(tables, &bucket, &key)?, bucket }
            }
            (None, _) => self.lost_and_found(id, &origin, &parts, is_whole)?,
        };
        let editor = self.admit(bucket, &origin, Leases::Exempt)?;
        let upload = begun.map_or_else(|| create_upload(&editor, id, &slot, &parts), Ok)?;
        let modified_wall_millis = parts.last().map_or(0, |part| part.stored.modified_wall_millis);
        for part in &parts {
            insert(&editor, part, Encoded::default())?;
            upload.add_part(tables, part.origin.part_number, part.id, self.at.now)?;
        }
        let mut chosen = BTreeMap::new();
        for extent in extents::all(tables, id)? {
            chosen.insert(extent.number, version::referenced(tables, extent.blob)?);
        }
        let row = assemble(&editor, &upload, &chosen, metadata(&editor, upload.metadata.0.clone())?)?;
        let row = with_imported_time(Version { modified_wall_millis, ..row });
        editor.reinstate_row(&row)?;
        link(&editor, &slot, &row, false)
    }

    /// The place of the upload, unless it is unusable or leased. No lease keeps a file from its substitute place.
    fn original(&self, origin: &Origin) -> Result<Option<Place>, ApplyError> {
        let Some(place) = place::original(self.at.tables, origin)? else { return Ok(None) };
        let Ok(path) = origin.path.parse::<RemotePath>() else { return Ok(None) };
        let admitted = self.admit(place.bucket.clone(), origin, Leases::Avoided(path.as_str()));
        Ok(split_refusal(admitted)?.is_ok().then_some(place))
    }

    fn lost_and_found(
        &self,
        id: VersionId,
        origin: &Origin,
        parts: &[Found],
        is_whole: bool,
    ) -> rusqlite::Result<Place> {
        let allowed = place::allowed_clusters(self.at.tables, parts)?;
        let bucket = place::private_bucket(self.at, &self.admin, self.command.wall_millis, &allowed)?;
        place::lost_and_found(self.at.tables, bucket, id, &origin.path, is_whole)
    }

    /// If the uploader was created after the backup, the bucket's owner takes their place. In a group's bucket, the
    /// administrator does. An uploader with an heir stays the writer, because a writer has rights that an heir lacks.
    fn admit(&self, bucket: Bucket, origin: &Origin, leases: Leases<'_>) -> Result<Editor<'a>, ApplyError> {
        let owner = user::by_id(self.at.tables, bucket.owner)?.filter(|owner| !owner.is_group());
        let uploader = UserId::new(origin.user_id);
        let is_known = heirs::owner_name(self.at.tables, uploader)?.is_some();
        let user = if is_known { uploader } else { owner.map_or(self.admin.id, |owner| owner.id) };
        let timing =
            Timing { wall_millis: self.command.wall_millis, trash_keep_millis: self.command.trash_keep_millis };
        let writer = Writer::exempt_from_rights(self.at, bucket, user, timing)?.with_trash_period_min(TRASH_KEEP_MIN);
        writer.admit(leases, &[Exemption::Limits])
    }
}

/// `sizes` holds the size of each part by its number.
fn is_whole(sizes: &BTreeMap<u32, u64>) -> bool {
    let full = sizes.values().next().map_or(0, |first| PART_BYTES_MIN.max(*first));
    sizes.keys().copied().eq((1..).take(sizes.len())) && sizes.values().next_back().is_some_and(|last| *last < full)
}

fn create_upload(editor: &Editor<'_>, id: VersionId, slot: &Slot, parts: &[Found]) -> rusqlite::Result<Multipart> {
    let first = parts.iter().rfind(|part| part.origin.part_number == 1);
    let upload = Multipart {
        id,
        bucket: editor.bucket.id,
        key: slot.key.clone(),
        user: editor.user,
        metadata: Encoded(first.map(|part| decode_metadata(&part.origin)).unwrap_or_default()),
        created_wall_millis: editor.wall_millis,
        touched: editor.at.now,
    };
    upload.create(editor.at.tables).map(|()| upload)
}

fn decode_metadata(origin: &Origin) -> log::MetadataList {
    log::MetadataList::decode(origin.metadata.as_ref()).unwrap_or_default()
}

/// Fits the original metadata to the bucket's restored settings.
fn metadata(editor: &Editor<'_>, original: log::MetadataList) -> rusqlite::Result<Encoded<log::MetadataList>> {
    let mut attributes = original.attributes.unwrap_or_default();
    if let Some(origin) = attributes.origin.take()
        && editor.may_reinstate(&origin)?
    {
        attributes.origin = Some(origin);
    }
    if editor.settings.object_lock.is_none() {
        (attributes.retention, attributes.legal_hold) = (None, false);
    }
    Ok(editor.build_metadata(original.entries, Some(attributes)).unwrap_or_default())
}

fn insert(editor: &Editor<'_>, found: &Found, metadata: Encoded<log::MetadataList>) -> rusqlite::Result<Version> {
    let row = Version {
        id: found.id,
        state: State::Published,
        bucket: editor.bucket.id,
        user: editor.user,
        cluster: found.cluster(),
        size_bytes: found.stored.size,
        digest: found.digest,
        modified_wall_millis: found.stored.modified_wall_millis,
        metadata,
        trash_id: 0,
    };
    let row = with_imported_time(row);
    editor.reinstate_row(&row)?;
    found.record_locations(editor.at.tables)?;
    Ok(row)
}

fn with_imported_time(row: Version) -> Version {
    Version { modified_wall_millis: row.origin().map_or(row.modified_wall_millis, |it| it.modified_wall_millis), ..row }
}

/// Makes `row` current, unless it is outdated, or the key was written or deleted after the rebuild or has a newer
/// adopted version.
fn link(editor: &Editor<'_>, slot: &Slot, row: &Version, is_outdated: bool) -> Result<RecoveredFile, ApplyError> {
    let tables = editor.at.tables;
    let latest = slot.current.or(history::newest(tables, editor.bucket.id, &slot.key)?.map(|record| record.version));
    let rebuild = VersionId::new(end_of_lost_ids(tables)?);
    let in_doubt = counter::UPLOADS_IN_DOUBT.get(tables)?;
    let current =
        slot.current.filter(|id| id.get() >= in_doubt).map(|id| version::referenced(tables, id)).transpose()?;
    let mut superseded = is_outdated
        || latest.is_some_and(|latest| latest > rebuild)
        || current.is_some_and(|current| current.modified_wall_millis > row.modified_wall_millis);
    if let Some(origin) = row.origin() {
        superseded = !editor.reinstate_imported(slot, row, origin)?;
    } else if superseded {
        editor.reinstate_earlier(slot, row.id, rebuild)?;
    } else {
        editor.reinstate_current(slot, row.id)?;
    }
    editor.restrict_lost_parents(slot, row)?;
    Ok(RecoveredFile { path: slot.path(), version: row.id.get(), size: row.size_bytes, superseded, multipart_id: 0 })
}
