//! The trash: list, restore, empty.

use std::time::Duration;

use common::ids::VersionId;
use common::path::RemotePath;
use common::units::ByteCount;
use proto::error::ErrorCode;
use proto::names::v1::EntryKind;
use proto::trash::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use super::{Entry, Pages};
use crate::error::Error;
use crate::handles::Trash;
use crate::json;

/// A deleted or replaced file, or a deleted directory, that can be restored.
///
/// A *part* is a file or directory inside a deleted directory. It has the id and the times of that directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct TrashItem {
    /// The id by which it is restored.
    pub id: u64,
    /// `file` for a version of a file, `directory` for a directory with its content.
    pub kind: &'static str,
    /// The original path.
    #[serde(serialize_with = "json::text")]
    #[schema(value_type = String)]
    pub path: RemotePath,
    /// The version, for a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64)]
    pub version: Option<VersionId>,
    /// The length, for a file.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: Option<ByteCount>,
    /// For a file, the user who wrote it, or that user's heir. Absent if that user was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    pub owner: Option<String>,
    /// The time since the deletion or replacement.
    #[serde(rename = "trashed_ago_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub trashed_ago: Duration,
    /// The time until the item is deleted permanently.
    #[serde(rename = "due_in_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub due_in: Duration,
    /// The original path of the deleted directory that contains this entry. `id` then identifies that directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    pub inside: Option<String>,
    /// Whether a restore merges this deleted directory with a directory that now exists at its original path. The
    /// existing directory was created by an earlier restore of a part.
    #[serde(skip)]
    pub merges: bool,
    /// Whether the content of the file is lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// Why the item does not expire: `recovery` after the rebuild of a group, or `successor` while the file that
    /// replaced it cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    pub held: Option<String>,
    /// Whether the item is kept beyond its trash period.
    #[serde(skip)]
    pub overdue: bool,
}

impl TryFrom<wire::Item> for TrashItem {
    type Error = Error;
    fn try_from(item: wire::Item) -> Result<Self, Error> {
        let path =
            item.path.parse().map_err(|_| Error::protocol(format!("a trash item with the path {:?}", item.path)))?;
        let is_file = item.kind() == EntryKind::File;
        Ok(Self {
            id: item.trash_id,
            kind: if is_file { "file" } else { "directory" },
            path,
            version: item.version.filter(|_| is_file).map(VersionId::new),
            size: item.size.filter(|_| is_file).map(ByteCount::new),
            owner: Some(item.owner).filter(|name| !name.is_empty()),
            trashed_ago: Duration::from_millis(item.trashed_ago_millis),
            due_in: Duration::from_millis(item.due_in_millis),
            inside: Some(item.inside).filter(|path| !path.is_empty()),
            merges: item.merges,
            lost: item.lost,
            held: Some(item.held).filter(|reason| !reason.is_empty()),
            overdue: item.overdue,
        })
    }
}

impl Trash<'_> {
    /// Lists the deleted and replaced files at or below `path` that can be restored, newest first, page by page.
    pub fn list(self, path: &RemotePath) -> Pages<TrashItem> {
        self.trash_pages(wire::ListRequest { path: path.to_string(), ..wire::ListRequest::default() })
    }

    /// Like [`Trash::list`], but if `path` was inside a deleted directory, also lists the file or directory at
    /// `path`.
    pub fn entries(self, path: &RemotePath) -> Pages<TrashItem> {
        self.trash_pages(wire::ListRequest { path: path.to_string(), inside: true, ..wire::ListRequest::default() })
    }

    /// Lists the files and directories directly inside a deleted directory, ordered by name.
    pub fn children(self, directory: &TrashItem) -> Pages<TrashItem> {
        let (path, children_of) = (directory.path.to_string(), Some(directory.id));
        self.trash_pages(wire::ListRequest { path, children_of, ..wire::ListRequest::default() })
    }

    fn trash_pages(self, request: wire::ListRequest) -> Pages<TrashItem> {
        let client = self.0.clone();
        Pages::new(move |page_token| {
            let (client, request) = (client.clone(), wire::ListRequest { page_token, ..request.clone() });
            async move {
                let reply: wire::ListReply = client.read("list trash", request).await?;
                let items: Result<_, Error> = reply.items.into_iter().map(TrashItem::try_from).collect();
                Ok((items?, reply.next_page_token))
            }
        })
    }

    /// Restores an item of the trash to its original path, or to `to` in the same bucket. A directory returns with the
    /// files that were deleted with it, also from the history. If that takes several requests and is interrupted, the
    /// item stays in the trash, and the same call continues.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Conflict` if the target path exists. `E_RESTORE_INCOMPLETE` if a directory has returned
    /// without some of its files.
    pub async fn restore(self, id: u64, to: Option<&RemotePath>) -> Result<Entry, Error> {
        self.restore_from(id, String::new(), to).await
    }

    /// Restores one file or directory from inside the deleted directory `id`. `part` is the original path of the entry
    /// to restore. The entry is restored to that path, or to `to` if given. The directory's other content stays in the
    /// trash.
    ///
    /// # Errors
    /// The same as for [`Trash::restore`].
    pub async fn restore_part(self, id: u64, part: &RemotePath, to: Option<&RemotePath>) -> Result<Entry, Error> {
        self.restore_from(id, part.to_string(), to).await
    }

    async fn restore_from(self, trash_id: u64, part: String, to: Option<&RemotePath>) -> Result<Entry, Error> {
        let request = wire::RestoreRequest { trash_id, part, to: to.map(RemotePath::to_string).unwrap_or_default() };
        loop {
            match self.0.change("restore from the trash", request.clone()).await {
                // One step of a large directory has succeeded.
                Err(error) if error.error_code() == ErrorCode::Partial => {}
                reply => return reply?.try_into(),
            }
        }
    }

    /// Permanently deletes only the trash item `id`, which was at or below `path`. If the item is a deleted directory
    /// that contains `path`, deletes only that part of it.
    ///
    /// # Errors
    /// `NotFound` if the item is gone or was elsewhere, `Denied`.
    pub async fn purge_item(self, id: u64, path: &RemotePath) -> Result<(), Error> {
        let request = wire::EmptyRequest { path: path.to_string(), trash_id: Some(id), trash_id_max: None };
        self.0.change("empty the trash", request).await.map(drop)
    }

    /// Permanently deletes the trash items at or below `path`. If `path` was inside a deleted directory, also deletes
    /// that part of the directory. Returns the number of deleted items and parts. If the caller may not list the trash,
    /// the call also deletes items that enter the trash while it runs.
    ///
    /// # Errors
    /// `NotFound`, `Denied`.
    pub async fn empty(self, path: &RemotePath) -> Result<u64, Error> {
        // The request covers only items up to the newest one that exists now. A retry after a lost answer therefore
        // does not purge items that entered the trash meanwhile.
        let mut pages = self.entries(path);
        let trash_id_max = loop {
            match pages.next_page().await {
                Ok(Some(page)) if page.is_empty() => {}
                Ok(page) => break Some(page.unwrap_or_default().first().map_or(0, |item| item.id)),
                // The caller may have the delete right without the list right.
                Err(error) if matches!(error.error_code(), ErrorCode::NotFound | ErrorCode::Denied) => break None,
                Err(error) => return Err(error),
            }
        };
        let request = wire::EmptyRequest { path: path.to_string(), trash_id: None, trash_id_max };
        Ok(self.0.change("empty the trash", request).await?.items)
    }
}
