//! Reports why a transfer or a call is waiting, or starts again.
//!
//! Short waits are normal, and many chunks wait for the same reason. Reports are therefore delayed and rate-limited.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use common::path::RemotePath;
use common::time::{Clock, Instant};
use common::units::ByteCount;
use parking_lot::Mutex;

use crate::error::Error;
use crate::progress::Progress;

/// Shorter waits are not reported.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// The shortest time between two reports of one client.
const REPORT_PERIOD: Duration = Duration::from_secs(10);
/// A restart that discards this many bytes is always reported.
const LARGE_RESTART_BYTES: u64 = 16 << 20;

type Listener = Arc<dyn Fn(&str) + Send + Sync>;

pub(crate) struct WaitReporter {
    clock: Clock,
    listener: Mutex<Option<Listener>>,
    reported: Mutex<Option<Instant>>,
    restart_reported: Mutex<Option<Instant>>,
}

impl WaitReporter {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, listener: Mutex::default(), reported: Mutex::default(), restart_reported: Mutex::default() }
    }

    pub(crate) fn set_listener(&self, listener: Listener) {
        *self.listener.lock() = Some(listener);
    }

    /// Reports that `action` has made no progress since `since`, because of `reason`.
    pub(crate) fn report(&self, since: Instant, action: &str, reason: &dyn Display) {
        let now = self.clock.now();
        let mut reported = self.reported.lock();
        if now.since(since) < REPORT_AFTER || reported.is_some_and(|last| now.since(last) < REPORT_PERIOD) {
            return;
        }
        *reported = Some(now);
        drop(reported);
        let (text, listener) = (format!("waiting to {action}: {reason}"), self.listener.lock().clone());
        match listener {
            Some(listener) => listener(&text),
            None => tracing::info!("{text}"),
        }
    }

    /// Resets the `progress` of an upload that has left its cluster because of `cause`, and says so. Many small files
    /// leave at once, so the listener hears of only one.
    pub(crate) fn report_restart(&self, path: &RemotePath, progress: &Progress, cause: &Error) {
        let sent = ByteCount::new(progress.now().bytes_done);
        progress.record_restart();
        let reason = match cause.root_cause() {
            Error::Call { source, .. } => source.message.clone(),
            other => other.to_string(),
        };
        tracing::info!(%path, %sent, reason, "sending the file again in another cluster");
        let now = self.clock.now();
        let mut reported = self.restart_reported.lock();
        if sent.get() < LARGE_RESTART_BYTES && reported.is_some_and(|last| now.since(last) < REPORT_PERIOD) {
            return;
        }
        *reported = Some(now);
        drop(reported);
        let listener = self.listener.lock().clone();
        if let Some(listener) = listener {
            // Escaped, because the listener may write to a terminal.
            let name = path.as_str().escape_debug();
            listener(&format!("{reason}: {name} starts again in another cluster, after {sent}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use common::error::Kind;
    use common::time::ManualTime;
    use proto::error::{ErrorCode, RpcError};

    use super::*;

    #[test]
    fn every_large_restart_is_reported_and_one_of_many_small_ones() {
        let reporter = WaitReporter::new(ManualTime::default().clock());
        let lines = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&lines);
        reporter.set_listener(Arc::new(move |line: &str| heard.lock().push(line.to_owned())));
        let source = Box::new(RpcError::new(Kind::Retry, ErrorCode::ClusterUnreachable, "beta has failed"));
        let cause = Error::Call { call: "upload", source };
        for bytes in [1 << 20, 2 << 20, 90 << 20] {
            let progress = Progress::new();
            progress.record_transferred(bytes);
            reporter.report_restart(&"/me/f".parse().unwrap(), &progress, &cause);
            assert_eq!(progress.now().bytes_done, 0);
        }
        let expected =
            [1, 90].map(|it| format!("beta has failed: /me/f starts again in another cluster, after {it} MiB"));
        assert_eq!(*lines.lock(), expected);
    }
}
