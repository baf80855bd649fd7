//! Copies files from other clusters into this one. Runs only on the leader.
//!
//! The leader acts as a client of both clusters: it downloads with a read ticket, and fills an upload that the
//! supernodes have opened. It keeps no durable state. Every poll returns all copies that should be in progress. If this
//! leader does not report a copy as running, the supernodes restart that copy.
//!
//! Read `file.rs` first, then `chunk.rs`.
mod chunk;
mod file;
mod links;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use common::net::Network;
use common::tls::Reloadable;
use futures::FutureExt;
use proto::error::RpcError;
use proto::registry::v1 as wire;
use rustls::ClientConfig;
use server::background::Step;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::cluster::Cluster;
use links::Links;

const PERIOD: Duration = Duration::from_millis(500);

struct Replicator {
    links: Arc<Links>,
    /// By upload id.
    running: BTreeMap<u64, RunningCopy>,
    /// The total bytes received as of the previous poll.
    reported_bytes: u64,
}

struct RunningCopy {
    /// Delivers renewed tickets. Dropping it cancels the copy.
    order: watch::Sender<wire::ClusterCopy>,
    task: JoinHandle<Result<(), RpcError>>,
}

/// `data` is the runtime that moves the chunks.
pub(crate) async fn run(cluster: Arc<Cluster>, network: Network, tls: Reloadable<ClientConfig>, data: Handle) {
    let mut pace = cluster.periodic_loop("replication", PERIOD);
    let links = Arc::new(Links::new(cluster, network, tls, data));
    let mut replicator = Replicator { links, running: BTreeMap::new(), reported_bytes: 0 };
    loop {
        pace.pause(Box::pin(replicator.poll()).await, std::future::pending()).await;
    }
}

impl Replicator {
    async fn poll(&mut self) -> Result<Step, RpcError> {
        let cluster = Arc::clone(&self.links.cluster);
        let Some(leadership) = cluster.require_leadership().ok().filter(|ours| ours.replicates.load(Ordering::Relaxed))
        else {
            self.running.clear();
            return Ok(Step::Idle);
        };
        let error = self.remove_finished().map(|error| error.message).unwrap_or_default();
        let received = cluster.metrics.replication_bytes.get();
        let request = wire::PollCopiesRequest {
            cluster_id: cluster.cluster_id().bytes().to_vec().into(),
            epoch: leadership.epoch.get(),
            affiliation: Some(cluster.affiliation().await?),
            running: self.running.keys().copied().collect(),
            received_bytes: received - std::mem::replace(&mut self.reported_bytes, received),
            error,
        };
        let reply = cluster.supernodes.poll_copies(&request).await?;
        self.links.update(&reply)?;
        self.running.retain(|id, _| reply.copies.iter().any(|copy| copy.upload_id == *id));
        for copy in reply.copies {
            if let Some(running) = self.running.get(&copy.upload_id) {
                running.order.send_replace(copy);
            } else {
                let (id, (order, orders)) = (copy.upload_id, watch::channel(copy));
                let task = tokio::spawn(file::copy(Arc::clone(&self.links), orders));
                self.running.insert(id, RunningCopy { order, task });
            }
        }
        Ok(Step::More)
    }

    /// Returns the error of one of the finished copies, if any failed.
    fn remove_finished(&mut self) -> Option<RpcError> {
        let finished = self.running.extract_if(.., |_, copy| copy.task.is_finished());
        let mut errors: Vec<RpcError> =
            finished.filter_map(|(_, copy)| copy.task.now_or_never()?.ok()?.err()).collect();
        let files = errors.len() as u64;
        self.links.cluster.metrics.replication_failures.inc_by(files);
        errors.pop().inspect(|error| tracing::warn!(files, %error, "cannot copy files from another cluster; retrying"))
    }
}
