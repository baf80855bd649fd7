//! Copies content that cannot be published to the recovery directory.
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
use proto::mounts::UNSAVED_PATHS_MAX;
use proto::mounts::v1::UnsavedFiles;

use crate::data::content::{BLOCK_BYTES, Content, Data};
use crate::error::Result;
use crate::filesystem::{Filesystem, run_blocking};
use crate::report::printable;
use crate::state::node::Location;
use crate::state::{RefusedFile, State};

const STEP_BYTES: u64 = 8 * BLOCK_BYTES;
/// How long one step of a mount that has failed or is ending waits for the servers.
const HURRIED_STEP_WAIT: Duration = Duration::from_secs(5);
/// The unchanged part of a file is downloaded only up to this size.
const BASE_BYTES_MAX: u64 = 8 << 30;
const COUNTED_FILES_MAX: usize = 10_000;

impl Filesystem {
    /// Saves every file that has unpublished content, and drops that content.
    pub(crate) async fn rescue_all(&self) {
        {
            let state = &mut *self.state.lock();
            for id in state.tree.unsaved() {
                let Ok(location) = state.tree.location(id) else { continue };
                let Ok(file) = state.tree.file(id) else { continue };
                state.refused.push(RefusedFile { content: file.content().clone(), location });
                state.counts.unsaved_files += 1;
                file.reset(Default::default());
                file.take_ready();
            }
        }
        self.write_copies().await;
    }

    pub(super) fn rescue(&self, state: &mut State, content: Content, location: Location) {
        state.counts.unsaved_files += 1;
        state.refused.push(RefusedFile { content, location });
        drop(self.spawn(|filesystem| async move {
            filesystem.write_copies().await;
            Ok(())
        }));
    }

    /// Moves the refused content to the recovery directory.
    pub(crate) async fn write_copies(&self) {
        // Two callers may meet here. The second must not end the process while the first still writes.
        let _rescuing = self.rescuing.lock().await;
        let refused = std::mem::take(&mut self.state.lock().refused);
        for file in refused {
            self.shrink_staging_file().await;
            let at = &file.location;
            match Box::pin(self.write_copy(&file.content, at)).await {
                Ok(copy) => {
                    tracing::error!(path = %at.path, copy = %copy.display(), "a file was not published; saved a copy");
                    self.rescued.notify_one();
                }
                Err(error) => {
                    tracing::error!(path = %at.path, %error, "a file was not published, and cannot be saved yet");
                    self.state.lock().refused.push(file);
                }
            }
        }
    }

    async fn write_copy(&self, content: &Content, at: &Location) -> Result<PathBuf> {
        let name = at.place.name.clone();
        let nested = self.options.recovery_directory.join(at.path.as_str().trim_start_matches('/'));
        // The path may be too long here, or lead through an earlier copy.
        let flat = self.options.recovery_directory.join(&name);
        let create = move || create_unused(&nested, ".partial").or_else(|_| create_unused(&flat, ".partial"));
        let cache = self.cache.clone();
        let (partial, file) = run_blocking(move || cache.with_room(create)).await?;
        let file = Arc::new(file);
        let filled = self.fill_copy(content, at, &file).await;
        let size = content.size;
        let cache = self.cache.clone();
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
        if content.base_bytes() > BASE_BYTES_MAX.min(free_bytes.saturating_add(self.cache.statistics().bytes) / 2) {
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
                let wait = if self.writable_state().is_ok() { self.options.outage_timeout } else { HURRIED_STEP_WAIT };
                let step = self.copy_range(content, at, start..range.end.min(start + STEP_BYTES), file);
                if self.clock.timeout(wait, step).await != Some(Ok(())) {
                    return false;
                }
            }
        }
        true
    }

    async fn copy_range(&self, content: &Content, at: &Location, range: Range<u64>, file: &Arc<File>) -> Result<()> {
        let offset = range.start;
        let file = Arc::clone(file);
        let parts = self.gather(content.view(range), at).await?;
        let cache = self.cache.clone();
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
