//! While this node leads, applies the tier policies (`policies.rs`) and runs one worker per tier.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{AttemptId, Epoch};
use common::task;
use proto::error::RpcError;
use server::background::Step;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use super::node::Tiering;
use super::{policies, worker};

const PERIOD: Duration = Duration::from_millis(500);

struct Leader {
    tiering: Arc<Tiering>,
    data: Handle,
    /// The worker tasks, keyed by epoch and tier.
    workers: BTreeMap<(Epoch, u64), AbortOnDropHandle<()>>,
    /// The cursor of the scan that releases unneeded chunk records in the tiers.
    released: AttemptId,
}

/// `data` is the runtime that moves the chunks. Never returns.
pub(crate) async fn run(tiering: Arc<Tiering>, data: Handle) {
    let mut pace = tiering.cluster.periodic_loop("tier_policies", PERIOD);
    let mut leader = Leader { tiering, data, workers: BTreeMap::new(), released: AttemptId::MIN };
    loop {
        pace.pause(Box::pin(leader.step()).await, std::future::pending()).await;
    }
}

impl Leader {
    async fn step(&mut self) -> Result<Step, RpcError> {
        let cluster = Arc::clone(&self.tiering.cluster);
        let Ok(leadership) = cluster.require_leadership() else {
            self.workers.clear();
            return Ok(Step::Idle);
        };
        let overview = cluster.overview.current().await?;
        self.workers.retain(|(epoch, tier), task| {
            *epoch == leadership.epoch && overview.tiering.tier(*tier).is_some() && !task.is_finished()
        });
        for tier in &overview.tiering.tiers {
            self.workers.entry((leadership.epoch, tier.id)).or_insert_with(|| {
                let work = worker::run(Arc::clone(&self.tiering), Arc::clone(&leadership), tier.id);
                AbortOnDropHandle::new(self.data.spawn(task::boxed(work)))
            });
        }
        policies::recall(&cluster, &leadership, &overview).await?;
        let releases = policies::release(&cluster, &leadership, &overview, &mut self.released).await?;
        let assigns = policies::apply_policies(&cluster, &leadership, &overview).await?;
        Ok(if releases || assigns { Step::More } else { Step::Idle })
    }
}
