//! Notices that an upload waits for unchanged bytes that only a failed cluster stores.
//!
//! The upload then stops, so that its memory is free for the files that other clusters take. `steps.rs` decides how the
//! publication continues. With one cluster, an upload just waits.

use std::time::Duration;

use super::Uploader;
use super::job::Job;
use crate::error::{Error, Result};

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

    /// Waits until the base can be read, or until a read would fail permanently.
    pub(super) async fn wait_for_base(&self, job: &Job) {
        job.stalls.notify_one();
        while let Ok(Some(reader)) = self.kept_base(&job.content, &job.location).await
            && !reader.becomes_reachable().await
        {
            // A new reader learns if the cluster is retired.
            job.content.base.set_reader(None);
            self.context.clock.sleep(PROBE_PERIOD).await;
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
