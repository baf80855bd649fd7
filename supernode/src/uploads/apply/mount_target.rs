//! Decides where a mount's version is published: at its target, or beside it as a conflict copy.
//!
//! Invariant: a version that depends on the name's earlier content or on a lock never replaces another writer's data.
//! Equal content is a conflict too: two writers may append the same line. Only the idempotency key identifies a retry.

use common::error::Kind;
use common::ids::Digest;
use proto::error::ErrorCode;
use proto::mounts::ROOT_NUMBER;
use proto::mounts::v1::{Inode, Outcome, Target};
use proto::names_log::v1 as log;
use proto::rights::Rights;

use crate::core::publication::Condition;
use crate::core::refusal::Refusal;
use crate::core::update;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::fields::parse_path;
use crate::model::mounts::place::{self, Directory};
use crate::model::mounts::{follow, registration};
use crate::model::names::{change_time, inode};
use crate::model::uploads::session::UploadSession;
use crate::model::write::author::{Address, Author, Authorized};
use crate::model::write::editor::Disposal;
use crate::model::write::edits::Basis;
use crate::model::write::growth::Derivation;
use crate::model::write::new_version::{Credit, NewVersion};
use crate::model::write::other_names::Replacement;
use crate::uploads::apply::plan::Plan;

/// A version that a mount wants to publish.
pub(crate) struct NewFile<'a> {
    pub(crate) entries: Vec<log::Metadata>,
    pub(crate) size_bytes: u64,
    pub(crate) digest: Digest,
    /// Applies if the target's inode has no time.
    pub(crate) changed_nanos: i64,
    pub(crate) session: Option<&'a UploadSession>,
    pub(crate) basis: Basis<'a>,
}

/// Checks the fields of `target` that do not depend on the tables.
pub(crate) fn validate(target: &Target) -> Result<(), Refusal> {
    place::check_name(&place::require(target.place.as_ref())?.name)?;
    let number = target.inode.unwrap_or_default().number;
    if number > ROOT_NUMBER && !inode::is_of_file(number) {
        return Err(Refusal::invalid(ErrorCode::Number, format!("{number} cannot be the inode number of a file")));
    }
    check_digest(&target.if_digest)?;
    target.expected.iter().try_for_each(|expected| check_digest(&expected.digest))?;
    target.seen.iter().try_for_each(update::check_seen)?;
    if target.conflict_path.is_empty() { Ok(()) } else { parse_path(&target.conflict_path).map(drop) }
}

/// Checks the digest of a condition, which may be empty.
pub(crate) fn check_digest(digest: &[u8]) -> Result<(), Refusal> {
    if digest.is_empty() {
        return Ok(());
    }
    Digest::try_from(digest).map(drop).map_err(|error| Refusal::invalid(ErrorCode::Digest, error))
}

/// Decides whether and where `new` may be published. The outcome lacks the version. Writes nothing.
pub(crate) fn plan<'a>(
    author: Author<'a>,
    target: Option<&Target>,
    new: NewFile<'_>,
) -> Result<(Plan<'a>, Outcome), ApplyError> {
    let target = target.ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the mount has not set a target"))?;
    validate(target)?;
    let target = &with_stored_number(author, target)?;
    let (chosen, is_conflict) = choose_path(author, target, new.digest)?;
    let path = chosen.path.clone();
    if new.session.is_some_and(|session| session.path.split('/').nth(1) != path.bucket()) {
        return Err(Refusal::invalid(ErrorCode::OtherBucket, format!("{path} is not in the upload's bucket")).into());
    }
    let version = NewVersion {
        size_bytes: new.size_bytes,
        condition: Condition { if_absent: target.if_absent || is_conflict, ..Condition::default() },
        credit: new.session.map_or(Credit::Nothing, Credit::Reserved),
        disposal: if is_conflict { Disposal::default() } else { chosen.disposal_for(target, Derivation::Whole)? },
        replacement: Some(Replacement { target, derivation: Derivation::Whole }),
        basis: new.basis,
        former: None,
    };
    let admitted = chosen.offer(version)?.admit_at_path()?;
    let mut metadata = match is_conflict {
        true => admitted.metadata_of_conflict(&new.entries, target)?,
        false => admitted.metadata_of_mount(new.entries, target, new.digest)?,
    };
    metadata.0.set_growth(target.growth());
    let current = chosen.file()?;
    metadata.0.inode = target.inode.filter(|inode| inode.number > ROOT_NUMBER && !is_conflict).map(|inode| {
        let changed_nanos = if inode.changed_nanos == 0 { new.changed_nanos } else { inode.changed_nanos };
        let changed_nanos = current.map_or(changed_nanos, |row| change_time::after(author.at, row, changed_nanos));
        Inode { changed_nanos, modified_nanos: 0, is_incomplete: false, ..inode }
    });
    let outcome = Outcome { is_conflict, moved_to: chosen.moved_to, ..Outcome::default() };
    Ok((Plan { admitted, path, metadata, digest: new.digest }, outcome))
}

/// Replaces the number under which a mount without hard links knows the file.
fn with_stored_number(author: Author<'_>, target: &Target) -> Result<Target, ApplyError> {
    let mut target = target.clone();
    if let Some(inode) = target.inode.as_mut().filter(|_| !author.at.mount.in_place) {
        inode.number = follow::stored_number(author.at.tables, place::require(target.place.as_ref())?, inode.number)?;
    }
    Ok(target)
}

/// A new file is created at its place. Any other version follows its file.
pub(super) fn address_of(target: &Target) -> Address<'_> {
    let place = target.place.as_ref();
    match target.inode {
        Some(Inode { number, .. }) if !target.if_absent && target.expected.is_none() => Address::File { place, number },
        _ => Address::Place(place),
    }
}

/// The path of the target or of its conflict copy, and whether it is the latter.
fn choose_path<'a>(author: Author<'a>, target: &Target, digest: Digest) -> Result<(Authorized<'a>, bool), ApplyError> {
    let may_conflict = target.if_locked || !target.if_digest.is_empty() || target.expected.is_some();
    let has_locks = match registration::check_lock_epoch(author.at, target.lock_epoch) {
        Err(lost) if target.conflict_path.is_empty() => return Err(lost.into()),
        checked => checked.is_ok(),
    };
    let parent = match author.authorize(address_of(target), Rights::WRITE) {
        Ok(own) if has_locks && own.meets_conditions(target, digest)? => return Ok((own, false)),
        Ok(Authorized { path, .. }) if target.conflict_path.is_empty() => {
            let message = format!("another writer has changed {path}, or has taken its lock");
            return Err(Refusal::new(Kind::Conflict, ErrorCode::Version, message).into());
        }
        // The mount looks for the copy beside the name that it knows.
        Ok(own) if own.moved_to.is_some() => {
            let number = place::require(target.place.as_ref())?.directory;
            split_refusal(Directory::find(author.at.tables, author.caller, number))?.ok().map(|it| it.path)
        }
        Ok(own) => own.path.parent(),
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
    Ok((author.authorize(Address::Path(&path), Rights::WRITE)?, true))
}
