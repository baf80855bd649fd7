//! A copy in the recovery directory, from its creation until it has all the bytes that it can get.
//!
//! Invariant: a copy has the file's name only if it is complete. Otherwise the name ends in `.partial`, and the copy
//! has holes in place of the bytes that the servers have not supplied.
//!
//! The staged bytes are saved first. Keeping them until the servers supply the rest would block the staging space, and
//! would lose them if the mount is killed meanwhile.

use std::collections::VecDeque;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::upload::Draft;
use common::shutdown::Shutdown;
use common::time::Instant;

use crate::context::Context;
use crate::data::base::Base;
use crate::data::content::{BLOCK_BYTES, Content, View};
use crate::data::extent::{Data, Extent};
use crate::error::{Errno, Error, PASSING, Result};
use crate::servers::Servers;
use crate::state::node::Location;
use crate::tasks::run_blocking;

const STEP_BYTES: u64 = 8 * BLOCK_BYTES;
/// How long one step waits for the servers in a hurry.
const HURRIED_STEP_WAIT: Duration = Duration::from_secs(5);
/// Exceeds the default time for which a cluster keeps the chunks of a version whose publication was refused.
const REFUSED_CHUNKS_WAIT: Duration = Duration::from_secs(15 * 60);
/// The unchanged part of a file is downloaded only up to this size.
const BASE_BYTES_MAX: u64 = 8 << 30;
const NO_ANSWER: Error = Error::new(PASSING, "the servers do not answer");

pub(super) struct PartialCopy {
    pub(super) location: Location,
    pub(super) path: PathBuf,
    /// An earlier attempt to complete the copy has failed.
    pub(super) has_waited: bool,
    created: Instant,
    context: Arc<Context>,
    servers: Arc<Servers>,
    /// Stays open, because the user may move the copy, and another one may then take its path.
    file: Arc<File>,
    base: Arc<Base>,
    /// The extents to download: those of sent chunks, which keep their drafts open, and then the unchanged ones.
    missing: VecDeque<Extent>,
    /// The copy will never be complete.
    has_holes: bool,
    /// Some of the holes are in place of written bytes.
    has_lost_writes: bool,
}

impl PartialCopy {
    /// Saves the staged bytes of `content` durably. Sends no request, and leaves no file after an error.
    pub(super) async fn create(
        context: &Arc<Context>,
        servers: &Arc<Servers>,
        content: &Content,
        at: &Location,
    ) -> Result<Self> {
        let nested = context.options.recovery_directory.join(at.path.as_str().trim_start_matches('/'));
        // The path may be too long here, or lead through an earlier copy.
        let flat = context.options.recovery_directory.join(&at.place.name);
        let create = move || create_unused(&nested, ".partial").or_else(|_| create_unused(&flat, ".partial"));
        let cache = servers.cache.clone();
        let (path, file) = run_blocking(move || cache.with_room(create)).await?;
        let mut copy = Self {
            location: at.clone(),
            path,
            has_waited: false,
            created: context.clock.now(),
            context: Arc::clone(context),
            servers: Arc::clone(servers),
            file: Arc::new(file),
            base: Arc::clone(&content.base),
            missing: list_remote_extents(content),
            has_holes: false,
            has_lost_writes: false,
        };
        if let Err(error) = copy.save_staged(content).await {
            let path = copy.path.clone();
            run_blocking(move || std::fs::remove_file(path)).await.ok();
            return Err(error);
        }
        Ok(copy)
    }

    async fn save_staged(&mut self, content: &Content) -> Result<()> {
        for extent in content.extents() {
            if extent.is_staged() {
                let parts = self.read(&extent).await?;
                self.write(extent.start, parts).await?;
            }
        }
        let file = Arc::clone(&self.file);
        let size = content.size;
        self.has_holes = run_blocking(move || Ok(file.set_len(size).is_err())).await?;
        self.sync().await
    }

    /// Whether the copy lacks bytes that no stored version has.
    pub(super) fn lacks_writes(&self) -> bool {
        self.has_lost_writes || self.missing.front().and_then(draft_of).is_some()
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.file.metadata().is_ok_and(|it| it.nlink() == 0)
    }

    /// Downloads the missing bytes, and gives the copy the file's name if it then has them all.
    ///
    /// # Errors
    /// The failure may pass. Another call continues where this one has stopped.
    pub(super) async fn complete(&mut self, ending: &Shutdown) -> Result<()> {
        let before = self.missing.clone();
        let downloaded = self.download(ending).await;
        if count_bytes(&self.missing) < count_bytes(&before)
            && let Err(error) = self.sync().await
        {
            self.missing = before;
            return Err(error);
        }
        downloaded?;
        if !self.has_holes {
            self.path = self.rename().await?;
        }
        Ok(())
    }

    async fn download(&mut self, ending: &Shutdown) -> Result<()> {
        let mut must_check_room = true;
        // The last attempt must continue with the other extents.
        let awaits_refused = !ending.is_triggered() && self.context.clock.now() < self.created + REFUSED_CHUNKS_WAIT;
        while let Some(next) = self.missing.front().cloned() {
            let step = Extent { length: next.length.min(STEP_BYTES), ..next };
            if step.data == Data::Base && std::mem::take(&mut must_check_room) && !self.has_room_for_base() {
                self.give_up(&step);
                continue;
            }
            match self.read_in_time(&step, ending).await {
                Ok(parts) => {
                    self.write(step.start, parts).await?;
                    self.advance(step.length);
                }
                Err(error) if may_pass(&step, &error, awaits_refused) => return Err(error),
                Err(_) => self.give_up(&step),
            }
        }
        Ok(())
    }

    /// The servers have the unchanged bytes too, so these must leave room for further rescues.
    fn has_room_for_base(&self) -> bool {
        let free_bytes =
            rustix::fs::fstatvfs(&*self.file).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let room = free_bytes.saturating_add(self.servers.cache.statistics().bytes) / 2;
        count_bytes(&self.missing) <= BASE_BYTES_MAX.min(room)
    }

    /// Records that the first `length` bytes of the first missing extent are written.
    fn advance(&mut self, length: u64) {
        if let Some(first) = self.missing.pop_front().filter(|first| first.length > length) {
            let rest = Extent {
                start: first.start + length,
                skip: first.skip + length,
                length: first.length - length,
                ..first
            };
            self.missing.push_front(rest);
        }
    }

    /// Leaves holes for the source of `failed`: the base, a draft that is over, or one chunk of another draft.
    fn give_up(&mut self, failed: &Extent) {
        let ended = draft_of(failed).filter(|draft| draft.is_over()).map(Draft::id);
        let is_of_ended = |extent: &Extent| draft_of(extent).is_some_and(|draft| Some(draft.id()) == ended);
        self.missing.retain(|extent| extent.data != failed.data && !is_of_ended(extent));
        self.has_holes = true;
        self.has_lost_writes |= draft_of(failed).is_some();
    }

    /// Waits for the outage timeout, unless the mount is in a hurry. Unchanged bytes are not worth a delay once the
    /// mount has failed or is ending. Written bytes are, until both have happened.
    async fn read_in_time(&self, step: &Extent, ending: &Shutdown) -> Result<Vec<Bytes>> {
        let context = &self.context;
        let is_written = draft_of(step).is_some();
        let hurry = async {
            if is_written || context.failure().is_none() {
                ending.triggered().await;
            }
            if is_written {
                context.wait_for_state(|_| false).await.ok();
            }
            context.clock.sleep(HURRIED_STEP_WAIT).await;
        };
        let parts = tokio::select! {
            biased;
            parts = context.clock.timeout(context.options.outage_timeout, self.read(step)) => parts,
            () = hurry => None,
        };
        parts.unwrap_or(Err(NO_ANSWER))
    }

    async fn read(&self, extent: &Extent) -> Result<Vec<Bytes>> {
        let view = View { base: Arc::clone(&self.base), extents: vec![extent.clone()] };
        Box::pin(self.servers.gather(view, &self.location)).await
    }

    async fn write(&self, offset: u64, parts: Vec<Bytes>) -> Result<()> {
        let file = Arc::clone(&self.file);
        let cache = self.servers.cache.clone();
        run_blocking(move || cache.with_room(|| file.write_all_at(&parts.concat(), offset))).await
    }

    async fn sync(&self) -> Result<()> {
        let file = Arc::clone(&self.file);
        let path = self.path.clone();
        run_blocking(move || client::durable::sync(&file, &path)).await
    }

    /// Gives the copy the file's name, unless the user has moved it. Returns its path.
    async fn rename(&self) -> Result<PathBuf> {
        let file = Arc::clone(&self.file);
        let partial = self.path.clone();
        let wanted = partial.with_file_name(&self.location.place.name);
        let cache = self.servers.cache.clone();
        run_blocking(move || {
            let inode = file.metadata()?.ino();
            if !std::fs::metadata(&partial).is_ok_and(|it| it.ino() == inode) {
                return Ok(partial);
            }
            let (complete, _) = cache.with_room(|| create_unused(&wanted, ""))?;
            common::disk::rename_durably(&partial, &complete).map(|()| complete)
        })
        .await
    }
}

/// The extents that only the servers have, in the order of [`PartialCopy::missing`].
fn list_remote_extents(content: &Content) -> VecDeque<Extent> {
    let sent = content.extents().filter(|it| draft_of(it).is_some());
    let unchanged = content.view(0..content.size).extents.into_iter().filter(|it| it.data == Data::Base);
    sent.chain(unchanged).collect()
}

fn count_bytes(extents: &VecDeque<Extent>) -> u64 {
    extents.iter().map(|extent| extent.length).sum()
}

fn draft_of(extent: &Extent) -> Option<&Draft> {
    match &extent.data {
        Data::Sent(chunk) => Some(chunk.draft()),
        Data::Zeros | Data::Memory(_) | Data::Disk(_) | Data::Base => None,
    }
}

/// Whether a later read of `extent` may succeed, as after an outage or with a new login. A sent chunk outlasts every
/// refusal of its ticket until its draft is over, but `EIO` means that it is damaged. Once a sealed draft is over, no
/// error shows whether its chunks still exist, so `awaits_refused` decides.
fn may_pass(extent: &Extent, error: &Error, awaits_refused: bool) -> bool {
    match draft_of(extent) {
        Some(draft) if draft.is_over() => awaits_refused && draft.may_be_sealed(),
        Some(_) => error.errno != Errno::IO,
        None => matches!(error.errno, PASSING | Errno::ACCESS),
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
