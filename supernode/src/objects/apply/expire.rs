//! Removes the versions and multipart uploads that the leader has found to be expired. Each is checked again here.

use common::ids::BucketId;
use proto::names_log::v1 as log;
use proto::ticket::Principal;

use super::audit;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::{bucket, settings};
use crate::model::error::ApplyError;
use crate::model::mounts::lease;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::safeguard::{self, Target, grace};
use crate::model::versions::multipart;
use crate::model::write::editor::Editor;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::ExpireObjects) -> Result<log::Worked, ApplyError> {
    let (id, mut worked) = (BucketId::new(command.bucket_id), log::Worked::default());
    let is_unchanged = settings::configuration(at.tables, id)?.revision == command.revision;
    let Some(bucket) = bucket::by_id(at.tables, id)?.filter(|_| is_unchanged) else {
        return Ok(worked);
    };
    for upload in &command.multipart_ids {
        if let Some(upload) = multipart::by_id(at.tables, *upload)?.filter(|upload| upload.bucket == id)
            && safeguard::allows(at.tables, Target::Upload(upload.id))?
        {
            upload.abort(at.tables)?;
        }
    }
    let mut editor = Editor::new(at, bucket, Principal::NOBODY.user, command.wall_millis, command.trash_keep_millis)?;
    // A rebuild may have lost a legal hold or a change of the rules.
    editor.trash.keep = editor.trash.keep.max(grace::remaining(at.tables, at.now)?);
    for expired in &command.versions {
        let slot = Slot::of_key(at.tables, &editor.bucket, &expired.key)?;
        if expire(&editor, &slot, expired)? {
            audit::record_expiry(at, &slot, expired.version, command.wall_millis)?;
            worked.count += 1;
        }
    }
    Ok(worked)
}

/// Returns false if the version is gone, held, locked or leased, or has changed its place among the versions of its
/// key.
fn expire(editor: &Editor<'_>, slot: &Slot, expired: &log::ExpiredVersion) -> rusqlite::Result<bool> {
    let (tables, bucket) = (editor.at.tables, editor.bucket.id);
    let Some(selected) = history::select(tables, bucket, slot, Some(expired.version))? else {
        return Ok(false);
    };
    let target = match &selected {
        SelectedVersion::Earlier(_, version) => Target::EarlierVersion { version, current: slot.current },
        SelectedVersion::Current(_) | SelectedVersion::Marker(_) => Target::LatestVersion,
    };
    if !safeguard::allows(tables, target)? {
        return Ok(false);
    }
    let is_due = match &selected {
        SelectedVersion::Current(_) if expired.latest && lease::above(tables, &slot.path())?.is_none() => {
            editor.delete(slot)?;
            return editor.prune(slot, None).map(|()| true);
        }
        SelectedVersion::Current(_) => false,
        SelectedVersion::Earlier(_, row) => !expired.latest && editor.check_unlocked(slot, row, false).is_ok(),
        // Removing the latest marker would bring an older version back.
        SelectedVersion::Marker(record) => {
            slot.current.is_some()
                || history::newest(tables, bucket, &slot.key)?.is_some_and(|it| it.version != record.version)
                || history::before(tables, bucket, &slot.key, record.sequence)?.is_none()
        }
    };
    if is_due {
        editor.remove(slot, &selected)?;
    }
    Ok(is_due)
}
