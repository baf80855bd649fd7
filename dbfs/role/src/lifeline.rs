//! The lifeline is a pipe from `dbfs up` to the stdin of each server that it started. When the parent dies, for
//! whatever reason, the pipe closes and the server exits too, so that no process is left over. A parent that leaves its
//! children running writes [`DETACH`] first.

use std::io::{self, Read};
use std::process::{Child, ExitStatus};
use std::time::Duration;

use cli::process::exit_immediately;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;

/// The byte that a parent writes into the lifeline before it leaves its children running.
pub const DETACH: u8 = b'D';

/// How long a graceful shutdown may take after the parent has died.
const ORPHAN_GRACE: Duration = Duration::from_secs(10);
const EXIT_POLL_PERIOD: Duration = Duration::from_millis(10);

/// Ends this process when its parent has died.
pub(crate) fn exit_with_parent(shutdown: &Shutdown, clock: &Clock) {
    let (gone, parent_gone) = tokio::sync::oneshot::channel();
    // A separate thread, because the read blocks and must not delay the exit.
    std::thread::spawn(move || {
        let mut byte = [0];
        let detached = matches!(io::stdin().read(&mut byte), Ok(1)) && byte == [DETACH];
        if !detached {
            // An error means that this process is already ending.
            let _ = gone.send(());
        }
    });
    let shutdown = shutdown.clone();
    let clock = clock.clone();
    task::spawn(async move {
        if parent_gone.await.is_ok() {
            tracing::info!("the parent process has died: shutting down");
            shutdown.trigger();
            clock.sleep(ORPHAN_GRACE).await;
            exit_immediately();
        }
    });
}

/// A child process without a lifeline. It is killed when this is dropped.
pub struct ChildGuard(pub Child);

impl ChildGuard {
    /// Waits until the process has exited.
    pub async fn wait(&mut self, clock: &Clock) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.0.try_wait()? {
                return Ok(status);
            }
            clock.sleep(EXIT_POLL_PERIOD).await;
        }
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // `kill` and `wait` fail only if the process has already ended.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
