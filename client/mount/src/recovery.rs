//! [`Recovery`] copies content that cannot be published to the recovery directory.
//!
//! Invariant: a copy has the file's name only if it is complete. Otherwise the name ends in `.partial`, and the copy
//! has holes in place of the bytes that the servers did not supply. Content that the local disk refuses stays staged,
//! and is tried again (P15).

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::path::RemotePath;
use parking_lot::Mutex;
use proto::mounts::UNSAVED_PATHS_MAX;
use proto::mounts::v1::UnsavedFiles;
use tokio::sync::Notify;

use crate::context::Context;
use crate::data::content::{BLOCK_BYTES, Content, Data};
use crate::error::Result;
use crate::report::printable;
use crate::servers::Servers;
use crate::state::node::Location;
use crate::tasks::run_blocking;

const STEP_BYTES: u64 = 8 * BLOCK_BYTES;
/// How long one step of a mount that has failed or is ending waits for the servers.
const HURRIED_STEP_WAIT: Duration = Duration::from_secs(5);
/// The unchanged part of a file is downloaded only up to this size.
const BASE_BYTES_MAX: u64 = 8 << 30;
/// How often a rescue is repeated while the local disk refuses it.
const RESCUE_PERIOD: Duration = Duration::from_secs(10);
const COUNTED_FILES_MAX: usize = 10_000;

pub(crate) struct Recovery {
    context: Arc<Context>,
    servers: Arc<Servers>,
    /// The refused content that is not in the recovery directory yet.
    refused: Mutex<Vec<RefusedFile>>,
    /// Held while files are copied to the recovery directory.
    rescuing: tokio::sync::Mutex<()>,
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
            rescued: Notify::new(),
        }
    }

    /// Repeats the rescues that the local disk has refused, and saves all unpublished files if the mount fails.
    pub(crate) async fn run(&self) {
        let repeat = async {
            loop {
                self.context.clock.sleep(RESCUE_PERIOD).await;
                self.write_copies().await;
            }
        };
        let rescue_after_failure = async {
            self.context.wait_for_state(|_| false).await.ok();
            self.rescue_all().await;
        };
        tokio::join!(repeat, rescue_after_failure);
    }

    /// Waits until another copy is in the recovery directory.
    pub(crate) async fn wait_for_rescue(&self) {
        self.rescued.notified().await;
    }

    /// The number of files that the local disk has refused so far.
    pub(crate) fn count_unwritten(&self) -> usize {
        self.refused.lock().len()
    }

    /// Saves every file that has unpublished content, and drops that content.
    pub(crate) async fn rescue_all(&self) {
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
        let refused = std::mem::take(&mut *self.refused.lock());
        for file in refused {
            self.context.staging.shrink().await;
            let at = &file.location;
            match Box::pin(self.write_copy(&file.content, at)).await {
                Ok(copy) => {
                    tracing::error!(path = %at.path, copy = %copy.display(), "a file was not published; saved a copy");
                    self.rescued.notify_one();
                }
                Err(error) => {
                    tracing::error!(path = %at.path, %error, "a file was not published, and cannot be saved yet");
                    self.refused.lock().push(file);
                }
            }
        }
    }

    async fn write_copy(&self, content: &Content, at: &Location) -> Result<PathBuf> {
        let name = at.place.name.clone();
        let nested = self.context.options.recovery_directory.join(at.path.as_str().trim_start_matches('/'));
        // The path may be too long here, or lead through an earlier copy.
        let flat = self.context.options.recovery_directory.join(&name);
        let create = move || create_unused(&nested, ".partial").or_else(|_| create_unused(&flat, ".partial"));
        let cache = self.servers.cache.clone();
        let (partial, file) = run_blocking(move || cache.with_room(create)).await?;
        let file = Arc::new(file);
        let filled = self.fill_copy(content, at, &file).await;
        let size = content.size;
        let cache = self.servers.cache.clone();
        run_blocking(move || {
            let is_complete = filled == Ok(true) && file.set_len(size).is_ok();
            let filled = filled.map_err(|error| io::Error::new(error.errno.kind(), error));
            if let Err(error) = filled.and_then(|_| client::durable::sync(&file, &partial)) {
                std::fs::remove_file(&partial).ok();
                return Err(error);
            }
            if !is_complete {
                return Ok(partial);
            }
            let (complete, _) = cache.with_room(|| create_unused(&partial.with_file_name(&name), ""))?;
            common::disk::rename_durably(&partial, &complete).map(|()| complete)
        })
        .await
    }

    /// Writes the staged bytes, then the sent ones, and then the unchanged ones. Returns whether it wrote them all.
    async fn fill_copy(&self, content: &Content, at: &Location, file: &Arc<File>) -> Result<bool> {
        let mut sent = Vec::new();
        for extent in content.extents() {
            let range = extent.range();
            match extent.data {
                Data::Memory(_) | Data::Disk(_) => self.copy_range(content, at, range, file).await?,
                Data::Sent(_) => sent.push(range),
                Data::Zeros | Data::Base => {}
            }
        }
        if !self.download_ranges(content, at, sent, file).await {
            return Ok(false);
        }
        // The servers have the unchanged bytes too, so these must leave room for further rescues.
        let free_bytes =
            rustix::fs::fstatvfs(file).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        if content.base_bytes()
            > BASE_BYTES_MAX.min(free_bytes.saturating_add(self.servers.cache.statistics().bytes) / 2)
        {
            return Ok(false);
        }
        let unchanged = content.view(0..content.size).extents.into_iter().filter(|it| matches!(it.data, Data::Base));
        let unchanged = unchanged.map(|it| it.range()).collect();
        Ok(self.download_ranges(content, at, unchanged, file).await)
    }

    /// Returns false at the first failure.
    async fn download_ranges(
        &self,
        content: &Content,
        at: &Location,
        ranges: Vec<Range<u64>>,
        file: &Arc<File>,
    ) -> bool {
        for range in ranges {
            for start in range.clone().step_by(STEP_BYTES as usize) {
                let wait = if self.context.writable_state().is_ok() {
                    self.context.options.outage_timeout
                } else {
                    HURRIED_STEP_WAIT
                };
                let step = self.copy_range(content, at, start..range.end.min(start + STEP_BYTES), file);
                if self.context.clock.timeout(wait, step).await != Some(Ok(())) {
                    return false;
                }
            }
        }
        true
    }

    async fn copy_range(&self, content: &Content, at: &Location, range: Range<u64>, file: &Arc<File>) -> Result<()> {
        let offset = range.start;
        let file = Arc::clone(file);
        let parts = self.servers.gather(content.view(range), at).await?;
        let cache = self.servers.cache.clone();
        run_blocking(move || cache.with_room(|| file.write_all_at(&parts.concat(), offset))).await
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

/// Creates a file whose name begins like that of `path`, ends in `suffix`, and is not in use.
fn create_unused(path: &Path, suffix: &str) -> io::Result<(PathBuf, File)> {
    const SUFFIX_BYTES_MAX: usize = 20;
    path.parent().map_or(Ok(()), |parent| DirBuilder::new().recursive(true).mode(0o700).create(parent))?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let short = name.split_at(name.floor_char_boundary(common::path::COMPONENT_BYTES_MAX - SUFFIX_BYTES_MAX)).0;
    let mut attempt = 1_u32;
    loop {
        let path = path.with_file_name(match attempt {
            1 if suffix.is_empty() => name.to_string(),
            1 => format!("{short}{suffix}"),
            _ => format!("{short}.{attempt}{suffix}"),
        });
        match OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => attempt += 1,
            opened => return opened.map(|file| (path, file)),
        }
    }
}
