//! Decides where a mount's version is published: at its target, or beside it as a conflict copy.
//!
//! Invariant: a version that depends on the file's earlier content or on a lock never replaces another writer's data.
//! Equal content is a conflict too: two writers may append the same line. Only the idempotency key identifies a retry.

use common::error::Kind;
use common::ids::{BucketId, Digest};
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::metadata::OF_CONTENT;
use proto::mounts::v1::{Inode, Target};
use proto::mounts::{ROOT_NUMBER, v1 as wire};
use proto::names_log::v1 as log;
use proto::objects::v1::Attributes;
use proto::rights::Rights;

use crate::core::permission::Caller;
use crate::core::publication::Condition;
use crate::core::refusal::Refusal;
use crate::core::update;
use crate::model::access::rules::{self, Permit};
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::restrictions;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::levels;
use crate::model::mounts::{lease, lock, place, registration};
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};
use crate::model::uploads::session::UploadSession;
use crate::model::versions::version::{self, Version};
use crate::model::write::destination::{Destination, NewVersion};
use crate::model::write::editor::{Disposal, Editor, SHARED_KEEP};
use crate::model::write::plan::Plan;

/// A version that a mount wants to publish.
pub(crate) struct NewFile<'a> {
    pub(crate) caller: Caller,
    pub(crate) entries: Vec<log::Metadata>,
    pub(crate) size_bytes: u64,
    pub(crate) digest: Digest,
    /// Applies if the target's inode has no time.
    pub(crate) changed_nanos: i64,
    pub(crate) wall_millis: u64,
    pub(crate) trash_keep_millis: u64,
    pub(crate) session: Option<&'a UploadSession>,
}

/// Checks the fields of `target` that do not depend on the tables.
pub(crate) fn validate(target: &Target) -> Result<(), Refusal> {
    place::check_name(&place::require(target.place.as_ref())?.name)?;
    let number = target.inode.unwrap_or_default().number;
    if number > ROOT_NUMBER && !inode::is_of_file(number) {
        return Err(Refusal::invalid(ErrorCode::Number, format!("{number} cannot be the inode number of a file")));
    }
    if !target.if_digest.is_empty() {
        Digest::try_from(target.if_digest.as_ref()).map_err(|error| Refusal::invalid(ErrorCode::Digest, error))?;
    }
    target.seen.iter().try_for_each(update::check_seen)?;
    if target.conflict_path.is_empty() { Ok(()) } else { parse_path(&target.conflict_path).map(drop) }
}

/// The part of `asked` that applies to a change at `path`.
pub(crate) fn disposal(
    editor: &Editor<'_>,
    caller: Caller,
    path: &RemotePath,
    asked: Option<wire::Disposal>,
) -> rusqlite::Result<Disposal> {
    let (tables, wire::Disposal { discard_version, is_open }) = (editor.at.tables, asked.unwrap_or_default());
    let mut discarded = None;
    let mut is_shared = false;
    if discard_version != 0
        && editor.settings.object_lock.is_none()
        && let PathLookup::File { version, .. } = tree::lookup(tables, &editor.bucket, path)?
        && version.get() == discard_version
        && let row = version::referenced(tables, version)?
        && row.user == caller.id
        && rules::rights(tables, caller, path)?.contains(Rights::DELETE)
    {
        discarded = Some(version);
        is_shared =
            level_of_tables(tables)? >= levels::SAFEGUARDS && may_be_base_of_other_mount(editor.at, path, &row)?;
    }
    Ok(Disposal { discarded, is_open, is_shared })
}

/// Whether another mount may have unpublished changes on top of `row`. Opening a file commits nothing, so every mount
/// that can write at `path` counts, unless the caller has excluded the other writers with a lease or a lock.
fn may_be_base_of_other_mount(at: ApplyContext<'_>, path: &RemotePath, row: &Version) -> rusqlite::Result<bool> {
    if row.size_bytes == 0 || holds_lock(at, path, row.bucket, inode::of_version(row).number)? {
        return Ok(false);
    }
    registration::has_other_writer(at, path, SHARED_KEEP)
}

/// Whether the calling mount has a lock on the file `number`, or a lease above it.
fn holds_lock(at: ApplyContext<'_>, path: &RemotePath, bucket: BucketId, number: u64) -> rusqlite::Result<bool> {
    Ok(lock::of_file(at.tables, bucket, number)?.iter().any(|lock| Some(lock.mount) == at.mount.id)
        || lease::above(at.tables, path.as_str())?.is_some_and(|mount| Some(mount.id) == at.mount.id))
}

/// Decides whether and where `new` may be published. Also returns whether it is a conflict copy. Writes nothing.
pub(crate) fn plan<'a>(
    at: ApplyContext<'a>,
    target: Option<&Target>,
    mut new: NewFile<'_>,
) -> Result<(Plan<'a>, bool), ApplyError> {
    let target = target.ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the mount has not set a target"))?;
    validate(target)?;
    let (tables, caller) = (at.tables, new.caller);
    let (path, permit, is_conflict) = choose_path(at, target, &new)?;
    if new.session.is_some_and(|session| session.path.split('/').nth(1) != path.bucket()) {
        return Err(Refusal::invalid(ErrorCode::OtherBucket, format!("{path} is not in the upload's bucket")).into());
    }
    restrictions::of(tables, permit.bucket.id)?.check(&path, new.size_bytes)?;
    let mut editor = Editor::new(at, permit.bucket.clone(), caller.id, new.wall_millis, new.trash_keep_millis)?;
    editor.disposal = disposal(&editor, caller, &path, target.replaced.filter(|_| !is_conflict))?;
    let owner = user::by_id(tables, permit.bucket.owner)?.ok_or_else(|| Refusal::no_path(&path))?;
    let slot = NewVersion {
        caller,
        permit: &permit,
        path: &path,
        condition: Condition { if_absent: target.if_absent || is_conflict, ..Condition::default() },
        size_bytes: new.size_bytes,
        quota: permit.quota(tables, &owner, new.session.map_or(0, |session| session.bytes_reserved_for(owner.id)))?,
        entries: owner.entries,
        released: editor.disposal.released(),
    }
    .resolve_path(at)?;

    let inode = target.inode.filter(|inode| inode.number > ROOT_NUMBER && !is_conflict).map(|inode| {
        let changed_nanos = if inode.changed_nanos == 0 { new.changed_nanos } else { inode.changed_nanos };
        Inode { changed_nanos, modified_nanos: 0, ..inode }
    });
    if level_of_tables(tables)? >= levels::SAFEGUARDS {
        // A conflict copy lies beside its file.
        let name = &place::require(target.place.as_ref())?.name;
        let file = match is_conflict {
            true if slot.parents.is_empty() => tree::file(tables, slot.above, name)?,
            _ => slot.current.filter(|_| target.seen.is_some()),
        };
        if let Some(id) = file {
            new.entries =
                merge_entries(&new.entries, target, &version::referenced(tables, id)?, is_conflict, permit.sees_entry)?;
        }
    }
    let mut attributes = Attributes::default();
    if let Some(old) = slot.current.filter(|_| permit.sees_entry).map(|id| version::referenced(tables, id)) {
        let old = old?;
        if old.digest != new.digest {
            update::drop_stale_entries(&mut new.entries, &old.metadata.0);
        }
        if inode.is_some_and(|inode| inode.number == inode::of_version(&old).number) {
            update::inherit(&mut new.entries, &mut attributes, &old.metadata.0);
        }
    } else if is_conflict {
        new.entries.retain(|entry| !OF_CONTENT.contains(&entry.key.as_str()));
    }
    let mut metadata = editor.build_metadata(new.entries, Some(attributes))?;
    metadata.0.inode = inode;
    Ok((Plan { editor, path, destination: Destination::File(slot), metadata, digest: new.digest }, is_conflict))
}

/// The metadata of a version whose target now has the file `current`. A conflict copy has content of both writers'
/// files, so its mode allows only what both modes allow.
fn merge_entries(
    written: &[log::Metadata],
    target: &Target,
    current: &Version,
    is_conflict: bool,
    sees_current: bool,
) -> Result<Vec<log::Metadata>, Refusal> {
    let is_same_file = inode::of_version(current).number == target.inode.unwrap_or_default().number;
    let current = &current.metadata.0.entries;
    let merged = match &target.seen {
        Some(seen) if is_same_file && sees_current => update::merge(written, seen, current)?,
        _ => written.to_vec(),
    };
    if is_conflict { update::restrict_mode(&update::restrict_mode(&merged, written)?, current) } else { Ok(merged) }
}

/// The path of the target or of its conflict copy, and whether it is the latter.
fn choose_path(
    at: ApplyContext<'_>,
    target: &Target,
    new: &NewFile<'_>,
) -> Result<(RemotePath, Permit, bool), ApplyError> {
    let may_conflict = target.if_locked || !target.if_digest.is_empty();
    let parent = match place::authorize(at.tables, new.caller, target.place.as_ref(), Rights::WRITE) {
        Ok((path, permit)) if !may_conflict || holds(at, target, new, (&path, &permit))? => {
            return Ok((path, permit, false));
        }
        Ok((path, _)) if target.conflict_path.is_empty() => {
            let message = format!("another writer has changed {path}, or has taken its lock");
            return Err(Refusal::new(Kind::Conflict, ErrorCode::Version, message).into());
        }
        Ok((path, _)) => path.parent(),
        Err(ApplyError::Refused(why))
            if may_conflict && why.kind() == Kind::NotFound && !target.conflict_path.is_empty() =>
        {
            None
        }
        Err(error) => return Err(error),
    };
    let mut path = parse_path(&target.conflict_path)?;
    if let Some(parent) = parent {
        path = parse_path(&format!("{parent}/{}", path.name().unwrap_or_default()))?;
    }
    let permit = rules::authorize(at.tables, new.caller, &path, Rights::WRITE)?;
    Ok((path, permit, true))
}

/// Whether `if_digest` and `if_locked` hold.
fn holds(
    at: ApplyContext<'_>,
    target: &Target,
    new: &NewFile<'_>,
    (path, permit): (&RemotePath, &Permit),
) -> rusqlite::Result<bool> {
    let (tables, number) = (at.tables, target.inode.unwrap_or_default().number);
    if target.if_locked && !holds_lock(at, path, permit.bucket.id, number)? {
        return Ok(false);
    }
    let accepts_equal_content = level_of_tables(tables)? < levels::SAFEGUARDS;
    let is_base = |row: Version| {
        // The answer must not reveal the content of a file that the caller may not see (P9).
        (permit.sees_entry || row.user == new.caller.id)
            && inode::of_version(&row).number == number
            && ((accepts_equal_content && row.digest == new.digest) || row.digest.bytes() == target.if_digest.as_ref())
    };
    match tree::lookup(tables, &permit.bucket, path)? {
        _ if target.if_digest.is_empty() => Ok(true),
        PathLookup::File { version, .. } => version::referenced(tables, version).map(is_base),
        _ => Ok(false),
    }
}
