//! Copies files from other clusters into this one. The leader coordinates, and the nodes move the bytes.
//!
//! The leader fills an upload that the supernodes have opened (`file.rs`). It orders each chunk's primary to pull the
//! chunk (`order.rs`, `api.rs`, `puller.rs`), and seals the upload with the receipts.
//!
//! It keeps no durable state. Every poll returns all copies that should be in progress, and the supernodes restart a
//! copy that the leader does not report as running. A new leader therefore asks for the list first, and continues those
//! copies from the replicas on the nodes' disks (`recovery.rs`).
pub(crate) mod api;
mod file;
mod locations;
mod order;
pub(crate) mod puller;
mod recovery;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use futures::FutureExt;
use proto::error::RpcError;
use proto::registry::v1 as wire;
use server::background::Step;

use super::upload::budget::Budget;
use super::upload::jobs::Jobs;
use puller::Puller;

const PERIOD: Duration = Duration::from_millis(500);

struct Replicator {
    puller: Arc<Puller>,
    /// For the pulls of all nodes.
    budget: Arc<Budget>,
    arrivals: Arc<file::Arrivals>,
    running: Jobs<wire::ClusterCopy>,
    /// The leadership to which `running` belongs.
    epoch: Option<Epoch>,
}

pub(crate) async fn run(puller: Arc<Puller>) {
    let cluster = Arc::clone(&puller.links.cluster);
    let mut pace = cluster.periodic_loop("replication", PERIOD);
    let mut replicator =
        Replicator { puller, budget: Arc::default(), arrivals: Arc::default(), running: Jobs::default(), epoch: None };
    loop {
        replicator.puller.cancel_forgotten();
        let outcome = Box::pin(replicator.poll()).await;
        match cluster.require_leadership() {
            // A writer may be waiting for the first copy.
            Ok(ours) if outcome == Ok(Step::Idle) => {
                let mut replicates = ours.replicates.subscribe();
                pace.pause(outcome, async { drop(replicates.wait_for(|it| *it).await) }).await;
            }
            _ => pace.pause(outcome, pending()).await,
        }
    }
}

impl Replicator {
    async fn poll(&mut self) -> Result<Step, RpcError> {
        let links = Arc::clone(&self.puller.links);
        let cluster = &links.cluster;
        let Some(leadership) = cluster.require_leadership().ok().filter(|ours| *ours.replicates.borrow()) else {
            self.running.cancel_all();
            return Ok(Step::Idle);
        };
        let epoch = leadership.epoch;
        let resumes = self.epoch != Some(epoch);
        if resumes {
            self.running.cancel_all();
            // A node that has just started cannot yet sign receipts for its replicas.
            if cluster.context.keys().current().is_none() {
                return Ok(Step::NotYet);
            }
        }
        let error = self.remove_finished().map(|error| error.message).unwrap_or_default();
        let request = wire::PollCopiesRequest {
            cluster_id: cluster.cluster_id().bytes().to_vec().into(),
            epoch: epoch.get(),
            running: self.running.upload_ids(),
            resumes,
            error,
            affiliation: Some(cluster.affiliation().await?),
            received_bytes: links.take_received(),
        };
        let topology = cluster.topology.view().await?;
        let reply = cluster.supernodes.poll_copies(&request).await?;
        links.update(&reply)?;
        let nodes = if order::nodes_can_pull(cluster) { leadership.nodes.candidates(&topology).len() } else { 1 };
        self.budget.resize(nodes, reply.bytes_per_second_max);
        let resumed = reply.copies.iter().filter(|copy| resumes && copy.size >= recovery::FILE_BYTES_MIN);
        let resumed: Vec<u64> = resumed.map(|copy| copy.upload_id).collect();
        let recovery = recovery::recover(Arc::clone(&self.puller), resumed).boxed().shared();
        let context = file::CopyContext {
            puller: Arc::clone(&self.puller),
            budget: Arc::clone(&self.budget),
            arrivals: Arc::clone(&self.arrivals),
            epoch,
        };
        let orders = reply.copies.into_iter().map(|copy| (copy.upload_id, copy)).collect();
        self.running.follow(orders, |order| file::copy(context.clone(), recovery.clone(), order));
        self.epoch = Some(epoch);
        Ok(Step::More)
    }

    /// Returns the error of one of the finished copies, if any failed.
    fn remove_finished(&mut self) -> Option<RpcError> {
        let mut errors = self.running.remove_finished();
        let files = errors.len() as u64;
        self.puller.links.cluster.metrics.replication_failures.inc_by(files);
        errors.pop().inspect(|error| tracing::warn!(files, %error, "cannot copy files from another cluster; retrying"))
    }
}
