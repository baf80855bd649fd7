//! Reports unreadable copies to their cluster, which then asks the nodes to verify those copies.
//!
//! Invariant: reports never delay a transfer, and use bounded memory (P10). At most one request per cluster is in
//! flight, and copies found meanwhile go into the next request. Reports are hints, and are dropped if no leader accepts
//! them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::task;
use futures::future::BoxFuture;
use proto::files::v1 as files;

use super::{CallSpec, Cluster, Router};
use crate::error::Error;

/// How long a request looks for the cluster's leader.
const GIVE_UP_AFTER: Duration = Duration::from_secs(5);

impl Router {
    /// Reports in the background that a copy could not be read. `read_grant` identifies the copy.
    pub(crate) fn report_copy(self: &Arc<Self>, cluster: &Arc<Cluster>, read_grant: &Bytes) {
        if cluster.copy_reports.add(read_grant) {
            let (router, cluster) = (Arc::clone(self), Arc::clone(cluster));
            self.reporting.spawn(task::boxed(async move { router.send_reports(&cluster).await }));
        }
    }

    async fn send_reports(&self, cluster: &Cluster) {
        while let Some(read_grants) = cluster.copy_reports.next_batch() {
            let copies = read_grants.len();
            let spec =
                CallSpec { give_up_after: Some(GIVE_UP_AFTER), ..CallSpec::leader("report copies", &cluster.group) };
            let message = files::ReportCopiesRequest { read_grants };
            let reply: Result<files::ReportCopiesReply, Error> = self.ask(spec, message).await;
            if let Err(error) = reply {
                tracing::debug!(copies, %error, "cannot report unreadable copies to the cluster");
            }
        }
    }

    /// Waits up to `time_max` for the pending reports to be delivered.
    pub(crate) fn finish_reports(&self, time_max: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.reporting.close();
            self.settings.seams.clock.timeout(time_max, self.reporting.wait()).await;
            self.reporting.reopen();
        })
    }
}
