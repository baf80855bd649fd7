//! Tells the versions that mounts have published at their targets from conflict copies.

use std::collections::BTreeMap;

use common::ids::UploadId;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::objects::v1::Write;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::context::Context;
use crate::model::uploads::session;
use crate::model::versions::version;

/// The inode number of each upload's target.
#[derive(Default)]
pub(super) struct MountTargets(BTreeMap<UploadId, u64>);

impl MountTargets {
    /// Call this before the publication, which erases the targets from the sessions.
    pub(super) async fn read(context: &Context, items: &[log::PublishItem]) -> Result<Self, RpcError> {
        let mut targets = Self::default();
        let mut recorded = Vec::new();
        for item in items {
            let id = UploadId::new(item.upload_id);
            match item.opening.as_ref().and_then(|opening| opening.upload.as_ref()) {
                Some(upload) => targets.add(id, upload.write.as_ref()),
                None if item.upload_id <= NUMBER_MAX => recorded.push(id),
                None => {}
            }
        }
        if recorded.is_empty() {
            return Ok(targets);
        }
        let query = move |tables: &Connection| {
            for id in recorded {
                targets.add(id, session::by_id(tables, id)?.and_then(|session| session.metadata.0.write).as_ref());
            }
            Ok(targets)
        };
        context.read_local(query).await
    }

    fn add(&mut self, id: UploadId, write: Option<&Write>) {
        if let Some(inode) = write.and_then(|write| write.mount.as_ref()?.target.as_ref()?.inode) {
            self.0.insert(id, inode.number);
        }
    }

    /// Whether the version of the upload `id` has the number of its target. A conflict copy gets a number of its own.
    pub(super) fn is_at_target(&self, tables: &Connection, id: UploadId) -> rusqlite::Result<bool> {
        let Some(number) = self.0.get(&id) else { return Ok(false) };
        let stored = version::by_id(tables, id.version())?.and_then(|row| row.metadata.0.inode);
        Ok(stored.is_some_and(|inode| inode.number == *number))
    }
}
