//! [`Recovery`] copies content that cannot be published to the recovery directory.
//!
//! Invariant (P15): until the unmount, a failure that may pass never ends a rescue. Content that the local disk refuses
//! stays staged, and a copy that the servers cannot complete keeps its drafts. Both are tried again.

mod partial_copy;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::path::RemotePath;
use common::shutdown::Shutdown;
use parking_lot::Mutex;
use proto::mounts::UNSAVED_PATHS_MAX;
use proto::mounts::v1::UnsavedFiles;
use tokio::sync::Notify;

use self::partial_copy::PartialCopy;
use crate::context::Context;
use crate::data::content::Content;
use crate::report::printable;
use crate::servers::Servers;
use crate::state::node::Location;
use crate::tasks::run_blocking;

/// How often a rescue is repeated after a failure that may pass.
const RESCUE_PERIOD: Duration = Duration::from_secs(10);
/// Each waiting copy is an open file. Beyond this number, a copy waits only if it lacks written bytes.
const WAITING_COPIES_MAX: usize = 100;
const COUNTED_FILES_MAX: usize = 10_000;

pub(crate) struct Recovery {
    context: Arc<Context>,
    servers: Arc<Servers>,
    /// The refused content that is not in the recovery directory yet.
    refused: Mutex<Vec<RefusedFile>>,
    /// Held while files are copied to the recovery directory.
    rescuing: tokio::sync::Mutex<()>,
    /// The copies that still need bytes from the servers.
    waiting: Mutex<Vec<PartialCopy>>,
    /// Held while those bytes are downloaded. New rescues do not wait for that.
    resuming: tokio::sync::Mutex<()>,
    /// The number of copies that have ended without some written bytes.
    lacking_writes: AtomicUsize,
    ending: Shutdown,
    rescued: Notify,
}

struct RefusedFile {
    content: Content,
    location: Location,
}

impl Recovery {
    pub(crate) fn new(context: &Arc<Context>, servers: &Arc<Servers>) -> Self {
        Self {
            context: Arc::clone(context),
            servers: Arc::clone(servers),
            refused: Mutex::default(),
            rescuing: tokio::sync::Mutex::default(),
            waiting: Mutex::default(),
            resuming: tokio::sync::Mutex::default(),
            lacking_writes: AtomicUsize::new(0),
            ending: Shutdown::new(),
            rescued: Notify::new(),
        }
    }

    /// Repeats the rescues that have failed, and saves all unpublished files if the mount fails.
    pub(crate) async fn run(&self) {
        let repeat = async {
            loop {
                self.context.clock.sleep(RESCUE_PERIOD).await;
                self.write_copies().await;
            }
        };
        let resume = async {
            loop {
                self.context.clock.sleep(RESCUE_PERIOD).await;
                self.resume_copies().await;
            }
        };
        let rescue_after_failure = async {
            self.context.wait_for_state(|_| false).await.ok();
            self.rescue_all().await;
        };
        tokio::join!(repeat, resume, rescue_after_failure);
    }

    /// Saves all unpublished files at the unmount, and makes the last attempt to complete each copy.
    pub(crate) async fn finish(&self) {
        self.ending.trigger();
        self.rescue_all().await;
        self.resume_copies().await;
    }

    /// Waits until another copy is in the recovery directory.
    pub(crate) async fn wait_for_rescue(&self) {
        self.rescued.notified().await;
    }

    /// Says how many files lack written bytes in the recovery directory too, if any do.
    pub(crate) fn describe_loss(&self) -> Option<String> {
        let unwritten = self.refused.lock().len();
        let lacking = self.lacking_writes.load(Ordering::Relaxed);
        if unwritten > 0 {
            return Some(format!("{unwritten} of them could not be written to that directory either"));
        }
        (lacking > 0).then(|| format!("{lacking} of them could not be read back from the servers completely"))
    }

    /// Saves every file that has unpublished content, and drops that content.
    async fn rescue_all(&self) {
        {
            let state = &mut *self.context.state();
            for id in state.tree.unsaved() {
                let Ok(location) = state.tree.location(id) else { continue };
                let Ok(file) = state.tree.file(id) else { continue };
                self.refused.lock().push(RefusedFile { content: file.content().clone(), location });
                self.context.counts.lock().unsaved_files += 1;
                file.reset(Default::default());
                file.take_ready();
            }
        }
        self.write_copies().await;
    }

    pub(crate) fn rescue(self: &Arc<Self>, content: Content, location: Location) {
        self.context.counts.lock().unsaved_files += 1;
        self.refused.lock().push(RefusedFile { content, location });
        drop(self.context.tasks.spawn(self, |recovery| async move {
            recovery.write_copies().await;
            Ok(())
        }));
    }

    /// Moves the refused content to the recovery directory.
    async fn write_copies(&self) {
        // Two callers may meet here. The second must not end the process while the first still writes.
        let _rescuing = self.rescuing.lock().await;
        let mut refused = std::mem::take(&mut *self.refused.lock());
        // The download of sent chunks may take long, and the process may be killed meanwhile.
        refused.sort_by_cached_key(|file| file.content.relies_on_draft());
        for file in refused {
            self.context.staging.shrink().await;
            let at = &file.location;
            match Box::pin(PartialCopy::create(&self.context, &self.servers, &file.content, at)).await {
                Ok(copy) => {
                    drop(file);
                    Box::pin(self.complete(copy)).await;
                }
                Err(error) => {
                    tracing::error!(path = %at.path, %error, "a file was not published, and cannot be saved yet");
                    self.refused.lock().push(file);
                }
            }
        }
    }

    async fn resume_copies(&self) {
        let _resuming = self.resuming.lock().await;
        let waiting = std::mem::take(&mut *self.waiting.lock());
        for copy in waiting {
            if !copy.is_deleted() {
                Box::pin(self.complete(copy)).await;
            }
        }
    }

    /// Makes one attempt to complete `copy`, and keeps the copy for another attempt if the failure may pass.
    async fn complete(&self, mut copy: PartialCopy) {
        let is_last_attempt = self.ending.is_triggered();
        let outcome = copy.complete(&self.ending).await;
        let may_wait = !is_last_attempt && (copy.lacks_writes() || self.waiting.lock().len() < WAITING_COPIES_MAX);
        match outcome {
            Err(error) if may_wait => {
                if !std::mem::replace(&mut copy.has_waited, true) {
                    tracing::error!(
                        path = %copy.location.path, copy = %copy.path.display(), %error,
                        "a file was not published, and its copy is still partial; remove the cause before you unmount"
                    );
                    self.rescued.notify_one();
                }
                self.waiting.lock().push(copy);
            }
            _ => {
                let path = &copy.location.path;
                tracing::error!(%path, copy = %copy.path.display(), "a file was not published; saved a copy");
                self.lacking_writes.fetch_add(usize::from(copy.lacks_writes()), Ordering::Relaxed);
                self.rescued.notify_one();
            }
        }
    }
}

/// The files in the recovery directory, including those of earlier mounts; `None` if there are none.
pub(crate) async fn list_unsaved(directory: PathBuf) -> Option<UnsavedFiles> {
    let list = move || {
        let mut unsaved = UnsavedFiles { directory: printable(&directory.to_string_lossy()), ..Default::default() };
        let files =
            walkdir::WalkDir::new(&directory).min_depth(1).into_iter().flatten().filter(|it| it.file_type().is_file());
        for file in files.take(COUNTED_FILES_MAX) {
            unsaved.count += 1;
            let path = file.path().strip_prefix(&directory).ok().and_then(Path::to_str);
            let path = path.and_then(|path| RemotePath::root().join(&printable(path)).ok());
            unsaved.paths.extend(path.filter(|_| unsaved.paths.len() < UNSAVED_PATHS_MAX).map(|it| it.to_string()));
        }
        unsaved.paths.sort();
        Ok(unsaved)
    };
    run_blocking(list).await.ok().filter(|unsaved| unsaved.count > 0)
}
