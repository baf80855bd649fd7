//! Changes the attributes of a version or of an open upload.

use common::error::Kind;
use common::ids::UploadId;
use common::lifecycle::Session as State;
use proto::changes::v1::change::Cause;
use proto::error::ErrorCode;
use proto::objects::v1::{Attributes, Outcome, Retention, SetDigests, Tags};
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;

use super::request::{Request, outcome_of};
use crate::core::attributes::{change_retention, check_size, require_object_lock};
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::names::history::SelectedVersion;
use crate::model::names::slot::Slot;
use crate::model::uploads::session;
use crate::model::write::author::Authorized;

pub(super) fn set_tags(request: Request<'_>, tags: &Tags) -> Result<Outcome, ApplyError> {
    let cause = if tags.tags.is_empty() { Cause::TagsDeleted } else { Cause::TagsSet };
    change(request, &request.authorize(Rights::WRITE)?, cause, |attributes| {
        attributes.tags.clone_from(&tags.tags);
        check_size(attributes)
    })
}

pub(super) fn set_retention(request: Request<'_>, new: Option<Retention>) -> Result<Outcome, ApplyError> {
    let target = request.authorize(Rights::WRITE)?;
    require_object_lock(&target.settings)?;
    let bypass = request.bypasses_governance(&target);
    change(request, &target, Cause::Retention, |attributes| {
        attributes.retention = change_retention(attributes, new, target.command_time(), bypass)?;
        Ok(())
    })
}

pub(super) fn set_legal_hold(request: Request<'_>, on: bool) -> Result<Outcome, ApplyError> {
    let target = request.authorize(if on { Rights::WRITE } else { Rights::MANAGE })?;
    require_object_lock(&target.settings)?;
    change(request, &target, Cause::LegalHold, |attributes| {
        attributes.legal_hold = on;
        Ok(())
    })
}

/// Brings the tags and the lock of an imported version up to date with its source.
pub(super) fn import(request: Request<'_>, new: &Attributes) -> Result<Outcome, ApplyError> {
    let target = request.authorize(Rights::WRITE)?;
    target.require_importer()?;
    if new.retention.is_some() || new.legal_hold {
        require_object_lock(&target.settings)?;
    }
    store_edit(request, &target, Cause::Unspecified, |attributes| {
        let origins = attributes.origin.as_ref().zip(new.origin.as_ref());
        if origins.is_none_or(|(old, new)| old.edited || old.source != new.source) {
            let message = format!("this version of {} was changed here, or is not from this source", target.path);
            return Err(Refusal::new(Kind::Conflict, ErrorCode::Precondition, message));
        }
        attributes.retention = change_retention(attributes, new.retention, target.command_time(), true)?;
        attributes.legal_hold = new.legal_hold;
        attributes.tags.clone_from(&new.tags);
        check_size(attributes)
    })
}

/// Makes a change that no later import undoes.
fn change(
    request: Request<'_>,
    target: &Authorized<'_>,
    cause: Cause,
    edit: impl FnOnce(&mut Attributes) -> Result<(), Refusal>,
) -> Result<Outcome, ApplyError> {
    store_edit(request, target, cause, |attributes| {
        let before = attributes.clone();
        edit(attributes)?;
        if *attributes != before
            && let Some(origin) = &mut attributes.origin
        {
            origin.edited = true;
        }
        Ok(())
    })
}

fn store_edit(
    request: Request<'_>,
    target: &Authorized<'_>,
    cause: Cause,
    edit: impl FnOnce(&mut Attributes) -> Result<(), Refusal>,
) -> Result<Outcome, ApplyError> {
    let Request { at, change, .. } = request;
    target.require_visible()?;
    let editor = target.admit_entry()?.with_cause(cause);
    let slot = Slot::of_key(at.tables, &target.bucket, &change.key)?;
    let found = request.select(target, &slot)?;
    let imported_id = found.as_ref().map(|it| it.imported_id(at.tables, &slot)).transpose()?.unwrap_or_default();
    let row = found.and_then(SelectedVersion::into_version).ok_or_else(|| Refusal::no_path(&target.path))?;
    let mut metadata = row.metadata.0.clone();
    edit(metadata.attributes.get_or_insert_default())?;
    let changes_file = slot.current == Some(row.id) && metadata != row.metadata.0;
    editor.set_file_metadata(&slot, &row, metadata)?;
    if changes_file {
        editor.touch_file(&slot, row.id)?;
    }
    Ok(Outcome { imported_id, ..outcome_of(&row) })
}

pub(super) fn set_digests(Request { at, caller, .. }: Request<'_>, new: &SetDigests) -> Result<Outcome, ApplyError> {
    let id = UploadId::new(new.upload_id.min(NUMBER_MAX));
    let found = session::by_id(at.tables, id)?.filter(|upload| upload.state == State::Open);
    let (owner, login) = found.as_ref().map(|upload| (upload.user, upload.login)).unzip();
    check(caller, Action::Upload { id, owner, login })?;
    let mut metadata = found.map(|upload| upload.metadata.0).unwrap_or_default();
    let write = metadata.write.as_mut().ok_or_else(|| Refusal::no_upload(id))?;
    let attributes = write.attributes.get_or_insert_default();
    attributes.digests.clone_from(&new.digests);
    check_size(attributes)?;
    session::set_metadata(at.tables, id, metadata)?;
    Ok(Outcome::default())
}
