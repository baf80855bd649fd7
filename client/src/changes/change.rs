//! One change in a feed.
//!
//! Its JSON form is the output of `dbfs watch --json` and of the gateway's event streams. A kind or cause from a later
//! release is no error, because a reader could never get past that change (P12).

use common::ids::VersionId;
use common::time::WallTime;
use common::units::ByteCount;
use proto::changes::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use super::cursor::Cursor;
use crate::error::Error;
use crate::json;

/// The change of one file or directory. The texts come from other users, so escape them before displaying them.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Change {
    /// `created`, `modified`, `moved`, `deleted`, `attributes`, `version_deleted` or `rescan`.
    #[schema(value_type = String)]
    pub kind: ChangeKind,
    /// The full path.
    pub path: String,
    /// The S3 key; null for a directory. Listings by path omit an empty object whose key ends in a slash.
    pub key: Option<String>,
    /// The earlier path of a moved file.
    pub from_path: Option<String>,
    /// The earlier key of a moved file.
    pub from_key: Option<String>,
    /// Whether the entry is a directory.
    pub directory: bool,
    /// `form` (S3 POST), `copy`, `multipart`, `edit` (append or write in place), `restore`, `reveal` (an earlier
    /// version became current), `lifecycle`, `tags_set`, `tags_deleted`, `retention` or `legal_hold`. Null for other
    /// changes.
    #[schema(value_type = Option<String>)]
    pub cause: Option<Cause>,
    /// The version that was written, moved, changed or removed, or the delete marker.
    #[schema(value_type = Option<u64>)]
    pub version: Option<VersionId>,
    /// The id that S3 shows for `version`; null if the bucket has never had versioning.
    pub version_id: Option<String>,
    /// Whether `version` is a delete marker.
    pub delete_marker: bool,
    /// The length of the content; null for directories and deletions.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = Option<u64>)]
    pub size: Option<ByteCount>,
    /// The S3 ETag without quotes; null for directories and deletions.
    pub etag: Option<String>,
    /// The media type, if the writer gave one.
    pub content_type: Option<String>,
    /// The time of the change, by the wall clock of a supernode.
    #[serde(rename = "time_millis")]
    #[schema(value_type = u64)]
    pub time: WallTime,
    /// The user who made the change, if any.
    pub user: Option<String>,
    /// The cursor (`--cursor`) that continues after this change.
    #[schema(value_type = String)]
    pub cursor: Cursor,
}

/// The effect of a [`Change`] on the listing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChangeKind {
    /// The entry has appeared.
    Created,
    /// Another version has replaced the file.
    Modified,
    /// The entry has disappeared. With a delete marker, it may have been absent already.
    Deleted,
    /// The file has left `from_path`, and replaces any file at `path`.
    Moved,
    /// The metadata, tags or lock of a directory or of any version have changed.
    Attributes,
    /// An earlier version or a delete marker was removed. The listing is unchanged.
    VersionDeleted,
    /// The feed does not describe the change. List `path` and everything below it again.
    Rescan,
}

/// The operation behind a [`Change`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// An S3 POST upload.
    Form,
    /// A copy on the servers.
    Copy,
    /// The completion of a multipart upload.
    Multipart,
    /// An append or a write in place. The next such change of the file replaces this one in the feed.
    Edit,
    /// A restore from the trash or a snapshot, or after a rebuild.
    Restore,
    /// An earlier version became current, because the latest version or delete marker was removed.
    Reveal,
    /// A lifecycle rule or a limit on the history.
    Lifecycle,
    /// The tags were set.
    TagsSet,
    /// The tags were deleted.
    TagsDeleted,
    /// The retention was changed.
    Retention,
    /// The legal hold was changed.
    LegalHold,
}

impl TryFrom<wire::Event> for Change {
    type Error = Error;

    fn try_from(event: wire::Event) -> Result<Self, Error> {
        let change = event.change.ok_or_else(|| Error::protocol("an event without a change"))?;
        let non_empty = |text: String| (!text.is_empty()).then_some(text);
        let kind = convert_kind(change.kind());
        let has_content = !change.directory && !matches!(kind, ChangeKind::Deleted | ChangeKind::VersionDeleted);
        Ok(Self {
            kind,
            cause: convert_cause(change.cause()),
            path: change.path,
            key: non_empty(change.key),
            from_path: non_empty(change.from_path),
            from_key: non_empty(change.from_key),
            directory: change.directory,
            version: (change.version != 0).then_some(VersionId::new(change.version)),
            version_id: non_empty(change.version_id),
            delete_marker: change.delete_marker,
            size: has_content.then_some(ByteCount::new(change.size)),
            etag: non_empty(change.etag),
            content_type: non_empty(change.content_type),
            time: WallTime::from_millis(change.wall_millis),
            user: non_empty(change.user),
            cursor: Cursor::from_wire(&event.cursor)?,
        })
    }
}

const fn convert_kind(kind: wire::change::Kind) -> ChangeKind {
    use wire::change::Kind as Wire;
    match kind {
        Wire::Created => ChangeKind::Created,
        Wire::Modified => ChangeKind::Modified,
        Wire::Deleted => ChangeKind::Deleted,
        Wire::Moved => ChangeKind::Moved,
        Wire::Attributes => ChangeKind::Attributes,
        Wire::VersionDeleted => ChangeKind::VersionDeleted,
        // Listing again is a correct reaction to any unknown change.
        Wire::Rescan | Wire::Unspecified => ChangeKind::Rescan,
    }
}

const fn convert_cause(cause: wire::change::Cause) -> Option<Cause> {
    use wire::change::Cause as Wire;
    Some(match cause {
        Wire::Unspecified => return None,
        Wire::Form => Cause::Form,
        Wire::Copy => Cause::Copy,
        Wire::Multipart => Cause::Multipart,
        Wire::Edit => Cause::Edit,
        Wire::Restore => Cause::Restore,
        Wire::Reveal => Cause::Reveal,
        Wire::Lifecycle => Cause::Lifecycle,
        Wire::TagsSet => Cause::TagsSet,
        Wire::TagsDeleted => Cause::TagsDeleted,
        Wire::Retention => Cause::Retention,
        Wire::LegalHold => Cause::LegalHold,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_from_a_later_release_asks_for_a_listing() {
        let change = Some(wire::Change { kind: 99, cause: 99, ..Default::default() });
        let change = Change::try_from(wire::Event { change, cursor: "c".to_owned() }).unwrap();
        assert_eq!((change.kind, change.cause), (ChangeKind::Rescan, None));
    }
}
