//! The trash: list, restore, empty.

use std::time::Duration;

use common::ids::VersionId;
use common::path::RemotePath;
use common::units::ByteCount;
use proto::names::v1::EntryKind;
use proto::trash::v1 as wire;
use serde::Serialize;

use super::{Entry, Pages};
use crate::client::Client;
use crate::error::Error;
use crate::json;
use crate::routing::{CallSpec, rpc};

/// A deleted or replaced file, or a deleted directory, that can be restored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct TrashItem {
    /// The id by which it is restored.
    pub id: u64,
    /// `file` for a version of a file, `directory` for a directory with its content.
    pub kind: &'static str,
    /// The original path.
    #[serde(serialize_with = "json::text")]
    pub path: RemotePath,
    /// The version, for a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<VersionId>,
    /// The length, for a file.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "json::bytes")]
    pub size: Option<ByteCount>,
    /// The time since the deletion or replacement.
    #[serde(rename = "trashed_ago_millis", serialize_with = "json::millis")]
    pub trashed_ago: Duration,
    /// The time until it is released.
    #[serde(rename = "due_in_millis", serialize_with = "json::millis")]
    pub due_in: Duration,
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
            trashed_ago: Duration::from_millis(item.trashed_ago_millis),
            due_in: Duration::from_millis(item.due_in_millis),
        })
    }
}

impl Client {
    /// Lists the deleted and replaced files at or below `path` that can be restored, newest first, page by page.
    pub fn trash(&self, path: &RemotePath) -> Pages<TrashItem> {
        let (client, path) = (self.clone(), path.to_string());
        Pages::new(move |page_token| {
            let request = wire::ListRequest { path: path.clone(), page_token, ..wire::ListRequest::default() };
            let client = client.clone();
            async move {
                let reply: wire::ListReply = client.read("list trash", request, rpc!(trash.list)).await?;
                let items: Result<_, Error> = reply.items.into_iter().map(TrashItem::try_from).collect();
                Ok((items?, reply.next_page_token))
            }
        })
    }

    /// Restores an item of the trash to its original path, or to `to` in the same bucket.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Conflict` if the target path exists.
    pub async fn restore(&self, id: u64, to: Option<&RemotePath>) -> Result<Entry, Error> {
        let to = to.map(RemotePath::to_string).unwrap_or_default();
        let request = wire::RestoreRequest { trash_id: id, to };
        self.change("restore from the trash", request, rpc!(trash.restore)).await?.try_into()
    }

    /// Releases the trash items at or below `path`, which cannot be restored afterwards, and returns their number.
    ///
    /// # Errors
    /// `NotFound`, `Denied`.
    pub async fn empty_trash(&self, path: &RemotePath) -> Result<u64, Error> {
        // The request covers only items up to the newest one that exists now. A retry after a lost answer therefore
        // releases nothing that was deleted meanwhile.
        let mut pages = self.trash(path);
        let mut newest = None;
        while newest.is_none()
            && let Some(page) = pages.next_page().await?
        {
            newest = page.first().map(|item| item.id);
        }
        let trash_id_max = Some(newest.unwrap_or(0));
        let request = wire::EmptyRequest { path: path.to_string(), trash_id: None, trash_id_max };
        let spec = CallSpec::leader("empty the trash", self.0.supernodes());
        let reply: wire::EmptyReply = self.0.ask(spec, request, rpc!(trash.empty)).await?;
        Ok(reply.items)
    }
}
