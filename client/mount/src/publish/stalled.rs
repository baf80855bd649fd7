//! Sends one file of a round, and continues outside the round if its edit stalls. See `state/stalled.rs`.

use std::sync::Arc;

use super::Publisher;
use crate::context::changes::ChangeInFlight;
use crate::error::Result;
use crate::state::node::NodeId;
use crate::upload::job::Job;

/// A file that a round publishes.
pub(super) struct Queued {
    pub(super) id: NodeId,
    pub(super) job: Job,
    pub(super) _change: ChangeInFlight,
}

impl Publisher {
    /// Returns when the publication has ended, or continues in a task.
    pub(super) async fn send_upload(self: &Arc<Self>, file: Queued) {
        let id = file.id;
        let place = file.job.location.place.clone();
        let stalls = Arc::clone(&file.job.stalls);
        let mut upload = Box::pin(Arc::clone(self).store_queued(file));
        loop {
            tokio::select! {
                biased;
                _ = &mut upload => return,
                () = stalls.notified() => {}
            }
            if self.context.state().tree.try_stall(id, &place) {
                break;
            }
        }
        drop(self.context.tasks.start(upload));
    }

    async fn store_queued(self: Arc<Self>, mut file: Queued) -> Result<()> {
        let _turn = self.context.take_turn(Some(file.id)).await;
        let outcome = self.uploader.store(file.id, &mut file.job).await;
        self.finish_job(file.id, &file.job, outcome).ok();
        if self.context.state().tree.stalled.contains(&file.id) {
            if let Err(error) = Box::pin(self.send_later_changes(file.id)).await {
                *self.unreported.lock() = Some(error);
            }
            self.context.state().tree.stalled.remove(&file.id);
            self.context.notify_change();
        }
        Ok(())
    }

    /// Sends the changes that were queued before the edit stalled. No round takes them.
    async fn send_later_changes(&self, id: NodeId) -> Result<()> {
        loop {
            let job = self.take_job(&mut *self.context.working_state()?, id)?;
            let Some(mut job) = job else { return self.send_attributes(id).await };
            let outcome = self.uploader.store(id, &mut job).await;
            self.finish_job(id, &job, outcome)?;
        }
    }
}
