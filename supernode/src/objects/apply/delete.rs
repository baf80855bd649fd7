//! Deletes the current version of a key, or one given version.

use common::ids::VersionId;
use proto::objects::v1::{Outcome, VersioningState};
use proto::rights::Rights;

use super::request::Request;
use crate::core::publication::{Condition, check_condition};
use crate::model::error::ApplyError;
use crate::model::mounts::lease::Leases;
use crate::model::names::history::{self, SelectedVersion};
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
    if change.version.is_none() {
        check_condition(target.path.as_str(), request.condition(), slot.current)?;
        let version = slot.current.filter(|_| target.permit.sees_entry).map_or(0, |id| id.get());
        return Ok(match editor.delete_key(&slot)? {
            Some(marker) => outcome_of_marker(marker, target.settings.versioning() == VersioningState::Enabled),
            None => Outcome { version, ..Outcome::default() },
        });
    }
    let Some(selected) = history::select(at.tables, target.bucket.id, &slot, change.version)? else {
        return Ok(Outcome::default());
    };
    editor.delete_version(&slot, &selected, Deletion::Restorable)?;
    Ok(match selected {
        SelectedVersion::Current(row) | SelectedVersion::Earlier(_, row) => {
            Outcome { version: row.id.get(), versioned: row.is_versioned(), ..Outcome::default() }
        }
        SelectedVersion::Marker(record) => outcome_of_marker(record.version, record.versioned),
    })
}

fn outcome_of_marker(id: VersionId, versioned: bool) -> Outcome {
    Outcome { version: id.get(), versioned, delete_marker: true, ..Outcome::default() }
}
