//! Changes the attributes of a version or of an open upload.

use common::ids::UploadId;
use common::lifecycle::Session as State;
use proto::objects::v1::{Attributes, Outcome, Retention, SetDigests, Tags};
use proto::rights::Rights;
use service::row::NUMBER_MAX;

use super::request::{Request, outcome_of};
use crate::core::attributes::{change_retention, check_size, require_object_lock};
use crate::core::node::NameIn;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::uploads::session;
use crate::model::write::author::Authorized;

pub(super) fn set_tags(request: Request<'_>, tags: &Tags) -> Result<Outcome, ApplyError> {
    change(request, &request.authorize(Rights::WRITE)?, |attributes| {
        attributes.tags.clone_from(&tags.tags);
        check_size(attributes)
    })
}

pub(super) fn set_retention(request: Request<'_>, new: Option<Retention>) -> Result<Outcome, ApplyError> {
    let target = request.authorize(Rights::WRITE)?;
    require_object_lock(&target.settings)?;
    let bypass = request.bypasses_governance(&target);
    change(request, &target, |attributes| {
        attributes.retention = change_retention(attributes, new, target.command_time(), bypass)?;
        Ok(())
    })
}

pub(super) fn set_legal_hold(request: Request<'_>, on: bool) -> Result<Outcome, ApplyError> {
    let target = request.authorize(if on { Rights::WRITE } else { Rights::MANAGE })?;
    require_object_lock(&target.settings)?;
    change(request, &target, |attributes| {
        attributes.legal_hold = on;
        Ok(())
    })
}

fn change(
    Request { at, change, .. }: Request<'_>,
    target: &Authorized<'_>,
    edit: impl FnOnce(&mut Attributes) -> Result<(), Refusal>,
) -> Result<Outcome, ApplyError> {
    target.require_visible()?;
    let editor = target.admit_entry()?;
    let slot = Slot::of_key(at.tables, &target.bucket, &change.key)?;
    let found = history::select(at.tables, target.bucket.id, &slot, change.version)?;
    let row = found.and_then(SelectedVersion::into_version).ok_or_else(|| Refusal::no_path(&target.path))?;
    let mut metadata = row.metadata.0.clone();
    edit(metadata.attributes.get_or_insert_default())?;
    let name = (slot.current == Some(row.id)).then_some(NameIn { directory: slot.above, name: &slot.name });
    editor.set_file_metadata(name, &row, metadata)?;
    Ok(outcome_of(&row))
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
