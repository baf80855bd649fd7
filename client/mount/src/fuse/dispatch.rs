//! Runs the calls of the kernel, and ends those that wait too long or are interrupted.
//!
//! A call first runs on the thread that read it. Most calls end there, without a switch of threads. Only a call that
//! has to wait becomes a task.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use common::task;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::call::Call;
use super::call_log::CallLog;
use super::caller::{has_pending_signal, session_of};
use crate::error::{Errno, Error, Result};
use crate::filesystem::Filesystem;

/// A signal interrupts a call only once the call has lasted this long. Programs do not expect `EINTR` from a file, and
/// receive harmless signals all the time, also during an election.
const INTERRUPTIBLE_AFTER: Duration = Duration::from_secs(5);
/// The signals that ask a program to give up. The kernel adds `SIGKILL` to any signal that terminates the program.
const STOP_SIGNALS: [Signal; 6] = [Signal::KILL, Signal::HUP, Signal::INT, Signal::QUIT, Signal::ALARM, Signal::TERM];
/// The kernel reports only the first signal of a call, so later ones are polled.
const SIGNAL_POLL_PERIOD: Duration = Duration::from_millis(200);

/// How long a call may wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    /// Until the outage timeout.
    Read,
    /// For as long as uploads make progress.
    Write,
    /// Like `Write`, but a program never sees `EINTR`, because it cannot repeat a `close`.
    Close,
    /// Until a signal arrives.
    Lock,
}

impl Patience {
    /// Whether the call of a thread that has received a signal should end.
    fn yields_to_signal(self, thread: u32) -> bool {
        match self {
            Self::Read | Self::Write => has_pending_signal(thread, &STOP_SIGNALS).unwrap_or(true),
            Self::Close => has_pending_signal(thread, &[Signal::KILL]).unwrap_or(false),
            Self::Lock => true,
        }
    }
}

pub(super) struct Dispatcher {
    pub(super) filesystem: Filesystem,
    pub(super) runtime: Handle,
    pub(super) call_log: CallLog,
    /// Whether the kernel can map a file through a handle that bypasses its cache (Linux 6.6).
    pub(super) maps_direct_handles: bool,
    /// The calls that have become tasks, by request id. Dropping the sender interrupts the call.
    waiting: Arc<Mutex<HashMap<u64, oneshot::Sender<()>>>>,
}

impl Dispatcher {
    pub(super) fn new(filesystem: Filesystem) -> Self {
        Self {
            filesystem,
            runtime: Handle::current(),
            call_log: CallLog::default(),
            maps_direct_handles: false,
            waiting: Arc::default(),
        }
    }

    /// Runs `work`, and passes its outcome to `reply`.
    pub(super) fn run<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        call: Call,
        patience: Patience,
        work: impl FnOnce(Filesystem) -> F,
        reply: impl FnOnce(Result<T>) + Send + 'static,
    ) {
        let filesystem = match patience {
            Patience::Write | Patience::Lock => self.filesystem.clone().in_session(session_of(call.thread)),
            Patience::Read | Patience::Close => self.filesystem.clone(),
        };
        let mut work: BoxFuture<'static, Result<T>> = Box::pin(work(filesystem));
        match self.poll_once(&mut work) {
            Poll::Ready(outcome) => call.finish(outcome, reply),
            Poll::Pending => self.wait(call, patience, work, Box::new(reply)),
        }
    }

    /// Like [`Dispatcher::run`], for work that never waits.
    pub(super) fn run_at_once<T>(
        &self,
        call: Call,
        work: impl FnOnce(&Filesystem) -> Result<T>,
        reply: impl FnOnce(Result<T>),
    ) {
        let _runtime = self.runtime.enter();
        call.finish(work(&self.filesystem), reply);
    }

    pub(super) fn poll_once<T>(&self, work: &mut BoxFuture<'_, T>) -> Poll<T> {
        let _runtime = self.runtime.enter();
        self.filesystem.context.counts.lock().calls += 1;
        work.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    }

    pub(super) fn wait<T: Send + 'static>(
        &self,
        call: Call,
        patience: Patience,
        work: BoxFuture<'static, Result<T>>,
        reply: Box<dyn FnOnce(Result<T>) + Send>,
    ) {
        let id = call.request_id;
        let (sender, signal) = oneshot::channel();
        self.waiting.lock().insert(id, sender);
        let filesystem = self.filesystem.clone();
        let waiting = Arc::clone(&self.waiting);
        let begun = self.filesystem.context.now();
        self.runtime.spawn(task::boxed(async move {
            let limited = async {
                match patience {
                    Patience::Read => filesystem.servers.wait_patiently(work, || 0).await,
                    Patience::Write | Patience::Close => filesystem.while_progressing(work).await,
                    Patience::Lock => work.await,
                }
            };
            let interrupted = async {
                signal.await.ok();
                if patience != Patience::Lock {
                    filesystem
                        .context
                        .clock
                        .sleep(INTERRUPTIBLE_AFTER.saturating_sub(filesystem.context.now().since(begun)))
                        .await;
                }
                while !patience.yields_to_signal(call.thread) {
                    filesystem.context.clock.sleep(SIGNAL_POLL_PERIOD).await;
                }
            };
            let outcome = tokio::select! {
                biased;
                outcome = limited => outcome,
                () = interrupted => Err(Error::new(Errno::INTR, "a signal interrupted the call")),
            };
            waiting.lock().remove(&id);
            call.finish(outcome, reply);
        }));
    }

    pub(super) fn interrupt_call(&self, id: fuser::RequestId) {
        self.waiting.lock().remove(&id.0);
    }
}
