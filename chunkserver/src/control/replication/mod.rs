//! Copies files from other clusters into this one. Runs only on the leader.
//!
//! The leader acts as a client of both clusters: it downloads with a read ticket, and fills an upload that the
//! supernodes have opened. It keeps no durable state. Every poll returns all copies that should be in progress. If this
//! leader does not report a copy as running, the supernodes restart that copy.
mod file;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::error::RpcError;
use proto::registry::v1 as wire;
use server::background::Step;

use super::upload::budget::Budget;
use super::upload::jobs::Jobs;
use super::upload::links::Links;

const PERIOD: Duration = Duration::from_millis(500);

struct Replicator {
    links: Arc<Links>,
    budget: Arc<Budget>,
    running: Jobs<wire::ClusterCopy>,
    /// The total bytes received as of the previous poll.
    reported_bytes: u64,
}

pub(crate) async fn run(links: Arc<Links>) {
    let mut pace = links.cluster.periodic_loop("replication", PERIOD);
    let mut replicator = Replicator { links, budget: Arc::default(), running: Jobs::default(), reported_bytes: 0 };
    loop {
        pace.pause(Box::pin(replicator.poll()).await, std::future::pending()).await;
    }
}

impl Replicator {
    async fn poll(&mut self) -> Result<Step, RpcError> {
        let cluster = Arc::clone(&self.links.cluster);
        let Some(leadership) = cluster.require_leadership().ok().filter(|ours| ours.replicates.load(Ordering::Relaxed))
        else {
            self.running.cancel_all();
            return Ok(Step::Idle);
        };
        let error = self.remove_finished().map(|error| error.message).unwrap_or_default();
        let received = cluster.metrics.replication_bytes.get();
        let request = wire::PollCopiesRequest {
            cluster_id: cluster.cluster_id().bytes().to_vec().into(),
            epoch: leadership.epoch.get(),
            affiliation: Some(cluster.affiliation().await?),
            running: self.running.upload_ids(),
            received_bytes: received - std::mem::replace(&mut self.reported_bytes, received),
            error,
        };
        let reply = cluster.supernodes.poll_copies(&request).await?;
        self.links.update(&reply)?;
        let orders = reply.copies.into_iter().map(|copy| (copy.upload_id, copy)).collect();
        self.running.follow(orders, |order| file::copy(Arc::clone(&self.links), Arc::clone(&self.budget), order));
        Ok(Step::More)
    }

    /// Returns the error of one of the finished copies, if any failed.
    fn remove_finished(&mut self) -> Option<RpcError> {
        let mut errors = self.running.remove_finished();
        let files = errors.len() as u64;
        self.links.cluster.metrics.replication_failures.inc_by(files);
        errors.pop().inspect(|error| tracing::warn!(files, %error, "cannot copy files from another cluster; retrying"))
    }
}
