//! Deletes the current version of a key, or one given version.

use common::ids::VersionId;
use proto::objects::v1::{Origin, Outcome, VersioningState};
use proto::rights::Rights;

use super::request::Request;
use crate::core::publication::{Condition, check_condition};
use crate::model::access::by_key;
use crate::model::error::ApplyError;
use crate::model::mounts::lease::Leases;
use crate::model::names::history::SelectedVersion;
use crate::model::names::slot::Slot;
use crate::model::write::delete::Deletion;
use crate::model::write::editor::Exemption;

pub(super) fn apply(request: Request<'_>) -> Result<Outcome, ApplyError> {
    let Request { at, change, .. } = request;
    let target = request.authorize(Rights::DELETE)?;
    if request.condition() != Condition::default() {
        target.require_visible()?;
    }
    let exemptions: &[Exemption] = if request.bypasses_governance(&target) { &[Exemption::Governance] } else { &[] };
    let editor = target.admit(Leases::Entry(target.path.as_str()), exemptions)?;
    let slot = Slot::of_key(at.tables, &target.bucket, &change.key)?;
    if change.version.is_none() && change.version_id.is_empty() {
        check_condition(target.path.as_str(), request.condition(), slot.current)?;
        let version = slot.current.filter(|_| target.permit.sees_entry).map_or(0, |id| id.get());
        return Ok(match editor.delete_key(&slot)? {
            Some(marker) => outcome_of_marker(marker, target.settings.versioning() == VersioningState::Enabled),
            None => Outcome { version, ..Outcome::default() },
        });
    }
    let Some(selected) = request.select(&target, &slot)? else {
        return Ok(Outcome::default());
    };
    let imported_id = selected.imported_id(at.tables, &slot)?;
    editor.delete_version(&slot, &selected, Deletion::Restorable)?;
    Ok(match selected {
        SelectedVersion::Current(row) | SelectedVersion::Earlier(_, row) => {
            Outcome { version: row.id.get(), versioned: row.is_versioned(), imported_id, ..Outcome::default() }
        }
        SelectedVersion::Marker(record) => {
            Outcome { imported_id, ..outcome_of_marker(record.version, record.versioned) }
        }
    })
}

pub(super) fn import_marker(request: Request<'_>, origin: &Origin) -> Result<Outcome, ApplyError> {
    let target = request.authorize(Rights::DELETE)?;
    let slot = by_key::slot_for_write(request.at.tables, request.caller, &target.bucket, &request.change.key)?;
    Ok(outcome_of_marker(target.import_marker(&slot, origin)?, !origin.version_id.is_empty()))
}

fn outcome_of_marker(id: VersionId, versioned: bool) -> Outcome {
    Outcome { version: id.get(), versioned, delete_marker: true, ..Outcome::default() }
}
