//! Folds the patches that the supernodes hold into chunks of this cluster. Runs only on the leader.
//!
//! Every poll returns all folds that should be in progress. If this leader does not report a fold as running, the
//! supernodes abort it, and begin it again later.
//!
//! Read `file.rs` first, then `chunk.rs`.
mod base;
mod chunk;
mod file;
#[cfg(test)]
mod fuzz;
mod source;
mod window;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use proto::error::RpcError;
use proto::registry::v1 as wire;
use server::background::Step;

use super::upload::jobs::Jobs;
use super::upload::links::Links;

const PERIOD: Duration = Duration::from_millis(500);

struct FoldWorker {
    links: Arc<Links>,
    budgets: Arc<file::Budgets>,
    running: Jobs<wire::Fold>,
}

pub(crate) async fn run(links: Arc<Links>) {
    let mut pace = links.cluster.periodic_loop("folds", PERIOD);
    let mut worker = FoldWorker { links, budgets: Arc::default(), running: Jobs::default() };
    loop {
        let outcome = Box::pin(worker.poll()).await;
        match worker.links.cluster.require_leadership() {
            // A reader may be waiting for the first fold.
            Ok(ours) if outcome.is_ok() => {
                let mut has_patches = ours.has_patches.subscribe();
                pace.pause(outcome, async { drop(has_patches.wait_for(|has| *has).await) }).await;
            }
            _ => pace.pause(outcome, pending()).await,
        }
    }
}

impl FoldWorker {
    async fn poll(&mut self) -> Result<Step, RpcError> {
        let cluster = &self.links.cluster;
        let Some(leadership) = cluster.require_leadership().ok().filter(|ours| *ours.has_patches.borrow()) else {
            self.running.cancel_all();
            return Ok(Step::Idle);
        };
        let errors = self.running.remove_finished();
        if let Some(error) = errors.last() {
            cluster.metrics.fold_failures.inc_by(errors.len() as u64);
            tracing::warn!(files = errors.len(), %error, "cannot fold patches into chunks; retrying");
        }
        let request = wire::PollFoldsRequest {
            cluster_id: cluster.cluster_id().bytes().to_vec().into(),
            epoch: leadership.epoch.get(),
            affiliation: Some(cluster.affiliation().await?),
            running: self.running.upload_ids(),
        };
        let folds = cluster.supernodes.poll_folds(&request).await?.folds;
        let orders = folds.into_iter().map(|fold| (fold.upload_id, fold)).collect();
        self.running.follow(orders, |order| file::fold(Arc::clone(&self.links), Arc::clone(&self.budgets), order));
        Ok(Step::More)
    }
}
