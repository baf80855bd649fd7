//! Connects a [`Filesystem`] to the kernel.
//!
//! `requests.rs` translates each request, `dispatch.rs` runs it, `call.rs` logs it, and `replies.rs` answers it.
//! `accounting.rs` charges it to a Unix user.

mod accounting;
mod call;
pub(crate) mod call_log;
mod caller;
mod convert;
mod dispatch;
mod listing;
mod read;
mod replies;
mod requests;
mod write;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use fuser::{INodeNo, MountOption, Notifier, SessionACL};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::filesystem::Filesystem;
use crate::kernel::KernelCache;
use crate::state::node::{EntryName, NodeId};
use call_log::CallLog;
use dispatch::Dispatcher;

/// A file system that the kernel has mounted.
pub struct Session {
    unmounter: fuser::SessionUnmounter,
    /// `None` once the session has ended.
    ended: Option<oneshot::Receiver<io::Result<()>>>,
    call_log: CallLog,
}

impl Session {
    /// Mounts `filesystem` at its directory, directly as root and otherwise through `fusermount3`. Its type in the
    /// mount table is `fuse.dbfs`, and its source is the path in DBFS. Call this inside a multi-threaded tokio runtime.
    ///
    /// # Errors
    /// FUSE is unavailable, or the directory cannot be used.
    pub fn start(filesystem: &Filesystem) -> io::Result<Self> {
        let options = &filesystem.context.options;
        let mut config = fuser::Config::default();
        config.acl = if options.allow_other { SessionACL::All } else { SessionACL::Owner };
        config.mount_options = vec![
            MountOption::FSName(options.path.to_string()),
            // `MountOption::Subtype` would reach only `fusermount3`, and a mount by root would have the type `fuse`.
            MountOption::CUSTOM("subtype=dbfs".to_owned()),
            MountOption::DefaultPermissions,
            MountOption::NoAtime,
            MountOption::NoDev,
            MountOption::NoSuid,
            if options.read_only { MountOption::RO } else { MountOption::RW },
        ];
        let dispatcher = Dispatcher::new(filesystem.clone());
        let call_log = dispatcher.call_log.clone();
        let mut session = fuser::Session::new(dispatcher, &options.directory, &config)?;
        filesystem.set_kernel(Arc::new(session.notifier()));
        let unmounter = session.unmount_callable();
        let (sender, ended) = oneshot::channel();
        std::thread::Builder::new().name("fuse".to_owned()).spawn(move || sender.send(session.run()))?;
        Ok(Self { unmounter, ended: Some(ended), call_log })
    }

    /// The switch of this session's log of calls.
    pub fn call_log(&self) -> CallLog {
        self.call_log.clone()
    }

    /// Waits until the directory is unmounted and no longer in use. Cancel-safe.
    ///
    /// # Errors
    /// The connection to the kernel failed.
    pub async fn ended(&mut self) -> io::Result<()> {
        let Some(ended) = &mut self.ended else { return Ok(()) };
        let outcome = ended.await.unwrap_or_else(|_| Err(io::Error::other("the FUSE thread panicked")));
        self.ended = None;
        outcome
    }

    /// Removes the mount from the directory tree. Programs that still use it keep it alive. May block briefly.
    ///
    /// # Errors
    /// The kernel or `fusermount3` refused.
    pub fn unmount(&mut self) -> io::Result<()> {
        self.unmounter.unmount()
    }
}

/// Errors are ignored: they mean that the kernel has nothing cached.
impl KernelCache for Notifier {
    fn forget_content(&self, node: NodeId) -> BoxFuture<'static, ()> {
        let notifier = self.clone();
        notify(Box::new(move || drop(notifier.inval_inode(INodeNo(node.0), 0, 0))))
    }

    fn forget_pages(&self, node: NodeId, ranges: Vec<Range<u64>>) -> BoxFuture<'static, ()> {
        let notifier = self.clone();
        notify(Box::new(move || {
            for Range { start, end } in ranges {
                notifier.inval_inode(INodeNo(node.0), start.cast_signed(), (end - start).cast_signed()).ok();
            }
        }))
    }

    fn forget_names(&self, entries: Vec<EntryName>) -> BoxFuture<'static, ()> {
        let notifier = self.clone();
        notify(Box::new(move || {
            for entry in entries {
                notifier.inval_entry(INodeNo(entry.parent.0), entry.name.as_ref()).ok();
            }
        }))
    }
}

/// A notification blocks while a call holds the locks that it needs.
fn notify(send: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
    tokio::task::spawn_blocking(send).map(drop).boxed()
}
