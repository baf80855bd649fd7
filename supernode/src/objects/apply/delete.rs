//! Deletes the current version of a key, or one given version.

use proto::objects::v1::{Outcome, VersioningState};
use proto::rights::Rights;

use super::request::{AuthorizedPath, Request};
use crate::core::publication::{Condition, check_condition};
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::fields::check_entries;
use crate::model::mounts::lease;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::Slot;

pub(super) fn apply(request: Request<'_>) -> Result<Outcome, ApplyError> {
    let (Request { at, change, .. }, condition) = (request, request.condition());
    let AuthorizedPath { path, permit, editor } = request.authorize(Rights::DELETE)?;
    if condition != Condition::default() && !permit.sees_entry {
        return Err(Refusal::needs_rights(path.as_str(), Rights::READ).into());
    }
    let expired = lease::check(at, path.as_str())?;
    let slot = Slot::of_key(at.tables, &editor.bucket, &change.key)?;
    let (version, versioned, delete_marker) = if change.version.is_some() {
        let Some(selected) = history::select(at.tables, editor.bucket.id, &slot, change.version)? else {
            return Ok(Outcome::default());
        };
        let removed = match &selected {
            SelectedVersion::Current(row) | SelectedVersion::Earlier(_, row) => {
                editor.check_unlocked(&slot, row, request.bypasses_governance(&path)?)?;
                (row.id.get(), row.is_versioned(), false)
            }
            SelectedVersion::Marker(record) => (record.version.get(), record.versioned, true),
        };
        editor.remove(&slot, &selected)?;
        removed
    } else {
        check_condition(path.as_str(), condition, slot.current)?;
        // Deleting a file must succeed even at the entry limit. Adding a delete marker for a key that has no file may
        // be refused.
        check_entries(at, editor.bucket.owner, usize::from(editor.keeps_history() && slot.current.is_none()))?;
        match editor.delete(&slot)? {
            Some(marker) => (marker.get(), editor.settings.versioning() == VersioningState::Enabled, true),
            None => (slot.current.filter(|_| permit.sees_entry).map_or(0, |id| id.get()), false, false),
        }
    };
    editor.prune(&slot, Some(request.caller))?;
    expired.end(at.tables)?;
    Ok(Outcome { version, versioned, delete_marker, ..Outcome::default() })
}
