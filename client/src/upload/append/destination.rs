//! Finds the file that an append extends, and describes writes to it.

use std::sync::Arc;

use common::error::Kind;
use common::ids::VersionId;
use common::path::RemotePath;
use proto::error::{ErrorCode, RpcError};
use proto::metadata::{SYMLINK, TYPE};
use proto::mounts::v1::{Growth, Inode, LookupReply, LookupRequest, Place, SeenMetadata, Target};

use crate::download::Reader;
use crate::error::Error;
use crate::model::{Entry, check_writable};
use crate::routing::Router;
use crate::upload::look_up_node;

/// A regular file. Writes name it by its inode number, so they follow it through renames.
#[derive(Clone)]
pub(super) struct Destination {
    pub(super) entry: Entry,
    pub(super) place: Place,
    inode: Inode,
}

impl Destination {
    pub(super) async fn find(router: &Router, path: &RemotePath) -> Result<Option<Self>, Error> {
        check_writable(path)?;
        let request = LookupRequest { path: path.to_string(), in_place: true, ..LookupRequest::default() };
        match look_up_node(router, request).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(None),
            reply => Self::from_reply(reply?),
        }
    }

    /// Returns the current state of this file, with a reader of the same version.
    pub(super) async fn open(&self, router: &Arc<Router>) -> Result<(Self, Reader), Error> {
        let request = LookupRequest {
            place: Some(self.place.clone()),
            number: self.inode.number,
            with_content: true,
            in_place: true,
            ..LookupRequest::default()
        };
        let mut reply = look_up_node(router, request).await?;
        let content = reply.content.take();
        let gone = || refusal(RpcError::new(Kind::NotFound, ErrorCode::Absent, format!("{} is gone", self.entry.path)));
        let current = Self::from_reply(reply)?.ok_or_else(gone)?;
        let content = content.ok_or_else(|| Error::protocol("a file without content"))?;
        Ok((current, Reader::from_content(router, &content)?))
    }

    fn from_reply(reply: LookupReply) -> Result<Option<Self>, Error> {
        let Some(node) = reply.node else { return Ok(None) };
        let entry = Entry::try_from(node.entry.unwrap_or_default())?;
        if !entry.is_file() {
            let error =
                RpcError::new(Kind::Conflict, ErrorCode::IsADirectory, format!("{} is a directory", entry.path));
            return Err(refusal(error.hint("name a file in it")));
        }
        if let Some(kind) = entry.metadata.get(TYPE) {
            let kind = if kind == SYMLINK { "a symbolic link" } else { "a special file" };
            let error = RpcError::new(Kind::Invalid, ErrorCode::NotAFile, format!("{} is {kind}", entry.path));
            return Err(refusal(error.hint("name a regular file")));
        }
        entry.require_content()?;
        let (place, inode) = reply.place.zip(node.inode).ok_or_else(|| Error::protocol("a file without an inode"))?;
        Ok(Some(Self { entry, place, inode }))
    }

    /// The target of a version that adds bytes to the file. The empty `seen` keeps all metadata but the time.
    pub(super) fn target(&self, growth: Growth, changed_nanos: i64) -> Target {
        let lineage = match self.inode.lineage {
            0 => self.entry.version().map_or(0, VersionId::get),
            lineage => lineage,
        };
        Target {
            place: Some(self.place.clone()),
            inode: Some(Inode { lineage, changed_nanos, ..self.inode }),
            seen: Some(SeenMetadata::default()),
            growth: growth.into(),
            ..Target::default()
        }
    }
}

pub(super) fn refusal(error: RpcError) -> Error {
    Error::Call { call: "append", source: Box::new(error) }
}
