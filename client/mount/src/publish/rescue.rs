//! Copies content that cannot be published to the recovery directory.
//!
//! Invariant: a copy has the file's name only if it is complete. Otherwise the name ends in `.partial`, and the copy
//! has only the bytes that were staged, with holes between them.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::data::content::{BLOCK_BYTES, Content};
use crate::errno::{Errno, Result};
use crate::filesystem::{Filesystem, run_blocking};
use crate::state::node::Location;

const STEP_BYTES: u64 = 8 * BLOCK_BYTES;
/// How long one step waits for the parts of a file that only the servers have.
const STEP_WAIT: Duration = Duration::from_secs(5);

impl Filesystem {
    /// Saves every file that has unpublished content, and drops that content.
    pub(crate) async fn rescue_all(&self) {
        // Two callers may meet here. The second must not end the process while the first still writes.
        let _rescuing = self.rescuing.lock().await;
        let unsaved = self.state.lock().tree.unsaved();
        for id in unsaved {
            let found = {
                let state = &mut *self.state.lock();
                let (Ok(location), Ok(file)) = (state.tree.location(id), state.tree.file(id)) else { continue };
                let content = file.content.clone();
                file.content.reset(Default::default());
                file.ready = None;
                state.counts.unsaved_files += u64::from(content.is_dirty());
                content.is_dirty().then_some((content, location))
            };
            if let Some((content, location)) = found {
                self.write_copy(&content, &location).await;
            }
        }
    }

    pub(super) async fn rescue(&self, content: Content, location: Location) -> Result<()> {
        let _rescuing = self.rescuing.lock().await;
        self.write_copy(&content, &location).await;
        Ok(())
    }

    async fn write_copy(&self, content: &Content, at: &Location) {
        match self.try_write_copy(content, at).await {
            Ok(copy) => {
                tracing::error!(path = %at.path, copy = %copy.display(), "a file was not published; saved a copy")
            }
            Err(errno) => tracing::error!(path = %at.path, %errno, "a file was not published, and cannot be saved"),
        }
    }

    async fn try_write_copy(&self, content: &Content, at: &Location) -> Result<PathBuf> {
        let target = self.options.recovery_directory.join(at.path.as_str().trim_start_matches('/'));
        let (partial, file) = run_blocking({
            let target = target.clone();
            move || create_unused(&target, ".partial")
        })
        .await?;
        let file = Arc::new(file);
        let mut is_complete = content.size <= self.options.staging_bytes_max.get().max(STEP_BYTES);
        for start in (0..content.size).step_by(STEP_BYTES as usize) {
            is_complete = is_complete && self.copy_range(content, at, start..start + STEP_BYTES, &file).await.is_ok();
        }
        for (start, extent) in content.extents().filter(|(_, extent)| !is_complete && extent.is_staged()) {
            self.copy_range(content, at, start..start + extent.length, &file).await?;
        }
        run_blocking(move || {
            client::durable::sync(&file, &partial)?;
            if !is_complete {
                return Ok(partial);
            }
            let (complete, _) = create_unused(&target, "")?;
            common::disk::rename_durably(&partial, &complete).map(|()| complete)
        })
        .await
    }

    async fn copy_range(
        &self,
        content: &Content,
        at: &Location,
        range: std::ops::Range<u64>,
        file: &Arc<File>,
    ) -> Result<()> {
        let (offset, file) = (range.start, Arc::clone(file));
        let parts = self.clock.timeout(STEP_WAIT, self.gather(content.view(range), at)).await.ok_or(Errno::IO)??;
        run_blocking(move || file.write_all_at(&parts.concat(), offset)).await
    }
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
