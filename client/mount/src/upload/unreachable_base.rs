//! Notices that an upload waits for unchanged bytes that only a failed cluster stores.
//!
//! The upload then stops, so that its memory is free for the files that other clusters take. `steps.rs` decides how the
//! publication continues. If it waits, its changes move to the staging file. With one cluster, an upload just waits.

use std::time::Duration;

use common::task;

use super::Uploader;
use super::job::Job;
use crate::error::{Error, Result};
use crate::state::node::NodeId;

/// How long a read takes before the cluster is probed, and the pause between probes.
const PROBE_PERIOD: Duration = Duration::from_secs(1);

impl Uploader {
    /// Runs `read`, which reads bytes of the job's content. May fail with [`Error::UNREACHABLE_BASE`].
    pub(super) async fn watch_base<T>(&self, job: &Job, read: impl Future<Output = Result<T>>) -> Result<T> {
        if self.servers.client.connection().may_fail_over() == Some(false) {
            return read.await;
        }
        tokio::select! {
            biased;
            outcome = read => outcome,
            () = Box::pin(self.wait_for_silence(job)) => Err(Error::UNREACHABLE_BASE),
        }
    }

    /// Waits until the base of `job` can be read, or until a read would fail permanently. `job` is the rest of
    /// `original`, a publication of the file `id`.
    pub(super) async fn wait_for_base(&self, id: NodeId, original: &mut Job, job: &mut Job) {
        job.stalls.notify_one();
        loop {
            self.spill_file(id, original).await;
            original.content.use_disk_copies();
            job.content.use_disk_copies();
            let Ok(Some(reader)) = self.kept_base(&job.content, &job.location).await else { return };
            if reader.becomes_reachable().await {
                return;
            }
            // A new reader learns if the cluster is retired.
            job.content.base.set_reader(None);
            self.context.clock.sleep(PROBE_PERIOD).await;
        }
    }

    /// Copies the blocks of `job` and of the file's later changes to the staging file, as far as that has room. Other
    /// writes would otherwise wait for this memory, because they can spill only open files, and no job.
    async fn spill_file(&self, id: NodeId, job: &Job) {
        let mut blocks = Vec::from_iter(job.content.memory_blocks());
        if let Ok(file) = self.context.state().tree.file(id) {
            blocks.extend(file.memory_blocks());
        }
        if blocks.is_empty() {
            return;
        }
        let cache = self.servers.cache.clone();
        let copy = move || blocks.iter().try_for_each(|block| cache.with_room(|| block.copy_to_disk()));
        if let Ok(Err(error)) = task::spawn_blocking(copy).await {
            tracing::debug!(path = %job.location.path, %error, "a waiting edit stays in memory");
        }
        if let Ok(file) = self.context.state().tree.file(id) {
            file.use_disk_copies();
        }
    }

    async fn wait_for_silence(&self, job: &Job) {
        loop {
            self.context.clock.sleep(PROBE_PERIOD).await;
            if !job.content.base.has_local_copy()
                && let Ok(Some(reader)) = self.kept_base(&job.content, &job.location).await
                && !reader.is_reachable().await
            {
                job.content.base.set_reader(None);
                return;
            }
        }
    }
}
