//! A model of Linux above a mount: system calls, and the caches of names, attributes and pages that answer them.
//!
//! It follows `fs/fuse` where that decides what a program sees. A file has one page, and modes are not checked.

mod caches;
mod files;
mod names;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use mount::{Errno, Filesystem, SessionId};

use self::caches::Caches;
pub use self::files::{APPEND, Creation, Descriptor, LockStyle, READ, REPLACE, UPDATE};
use super::machine::Mode;

pub type Result<T, E = Errno> = std::result::Result<T, E>;

/// Its clones share all state.
#[derive(Clone)]
pub struct Kernel {
    pub mode: Mode,
    pub filesystem: Filesystem,
    caches: Caches,
    /// The system calls in progress. Their nodes must not be forgotten.
    calls: Rc<Cell<u32>>,
    failed_syncs: Rc<Cell<u64>>,
    last_owner: Rc<Cell<u64>>,
}

impl Kernel {
    pub fn new(filesystem: Filesystem, mode: Mode) -> Self {
        let caches = Caches::default();
        filesystem.set_kernel(Arc::new(caches.clone()));
        Self { mode, filesystem, caches, calls: Rc::default(), failed_syncs: Rc::default(), last_owner: Rc::default() }
    }

    /// The same kernel, for the programs of another session. A lost lock stops only the session of its holder.
    pub fn in_session(&self, id: u32) -> Self {
        Self { filesystem: self.filesystem.clone().in_session(SessionId::new(id)), ..self.clone() }
    }

    /// Sends a request to the mount, with the time limit of a real one.
    async fn request<T>(&self, work: impl Future<Output = Result<T, mount::Error>>) -> Result<T> {
        let outcome = self.filesystem.while_progressing(futures::FutureExt::boxed_local(work)).await;
        outcome.inspect_err(|error| tracing::debug!(%error, "a request failed")).map_err(|error| error.errno)
    }

    /// Runs a system call that takes a path. After `ESTALE`, it repeats the call once, and then trusts no cached name.
    async fn with_paths<T>(&self, call: impl AsyncFn(Names) -> Result<T>) -> Result<T> {
        self.calls.set(self.calls.get() + 1);
        let outcome = match Box::pin(call(Names::Cached)).await {
            Err(Errno::STALE) => Box::pin(call(Names::Current)).await,
            outcome => outcome,
        };
        self.calls.set(self.calls.get() - 1);
        if self.calls.get() == 0 {
            self.caches.take_unused().into_iter().for_each(|(id, count)| self.filesystem.forget(id, count));
        }
        outcome
    }

    /// Runs `change`, and returns once it is durable.
    ///
    /// A mount with a queue reports a refusal to the next `sync DIR`, which may be that of another program.
    pub async fn durably<T>(&self, change: impl Future<Output = Result<T>>) -> Result<T> {
        let failed_before = self.failed_syncs.get();
        let value = Box::pin(change).await?;
        if self.mode != Mode::Shared && self.request(self.filesystem.sync_directory()).await.is_err() {
            self.failed_syncs.set(self.failed_syncs.get() + 1);
        }
        if self.failed_syncs.get() == failed_before { Ok(value) } else { Err(Errno::IO) }
    }
}

/// Which names a lookup accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    Cached,
    Current,
}
