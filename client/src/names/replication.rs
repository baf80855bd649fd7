//! The calls that control and observe [copies across clusters](crate::replication).

use std::sync::Arc;

use common::units::ByteCount;
use proto::replication::v1 as wire;

use super::pages::Pages;
use crate::error::Error;
use crate::handles::{Clusters, Replication};
use crate::replication::{BacklogEntry, ReplicationStatus};
use crate::routing::CallSpec;

impl Clusters<'_> {
    /// Admin: begins to move all files out of a cluster, or lets a draining cluster store files again. With `dry_run`,
    /// only checks the request.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `Conflict` if a bucket needs more clusters than would remain.
    pub async fn set_draining(self, name: &str, draining: bool, dry_run: bool) -> Result<ReplicationStatus, Error> {
        let request = wire::DrainClusterRequest { name: name.to_owned(), cancel: !draining, dry_run };
        Ok(self.0.change("drain cluster", request).await?.into())
    }
}

impl Replication<'_> {
    /// Admin: limits the bytes per second that each cluster receives from other clusters. `None` removes the limit.
    ///
    /// # Errors
    /// `Denied`, `Invalid` if `rate` is below 1 MiB.
    pub async fn limit(self, rate: Option<ByteCount>) -> Result<ReplicationStatus, Error> {
        let request = wire::LimitReplicationRequest { bytes_per_second_max: rate.map(ByteCount::get) };
        Ok(self.0.change("limit replication", request).await?.into())
    }

    /// Admin: returns the progress of replication. The figures include every acknowledged upload.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn status(self) -> Result<ReplicationStatus, Error> {
        Ok(self.0.ask_leader("replication status", wire::GetReplicationRequest {}).await?.into())
    }

    /// Admin: lists the versions that are not fully replicated or are lost, in order of version.
    pub fn backlog(self) -> Pages<BacklogEntry> {
        let router = Arc::clone(&self.0.0);
        Pages::new(move |token| {
            let router = Arc::clone(&router);
            async move {
                let spec = CallSpec::leader("list backlog", router.supernodes());
                let request = wire::ListBacklogRequest { after: token.parse().unwrap_or(0) };
                let reply = router.ask(spec, request).await?;
                let next = reply.next.map(|next| next.to_string()).unwrap_or_default();
                Ok((reply.entries.into_iter().map(BacklogEntry::from).collect(), next))
            }
        })
    }
}
