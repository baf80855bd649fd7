//! The state of a file between its writes and their publication.
//!
//! Invariant: the content changes only through [`File`], so the [`WriteState`] always describes it. This file sends
//! nothing: `publish/` does, and records the outcomes here.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use client::upload::{Draft, DraftChunk};
use common::time::Instant;
use proto::mounts::v1::{Disposal, ExpectedFile, Place};
use tokio::sync::Mutex;

use super::growth::Growth;
use super::read_around::ReadAround;
use super::reliance::Reliance;
use super::stream::Stream;
use super::write_state::{Failure, WriteState};
use crate::data::base::Base;
use crate::data::content::{Content, Progress};
use crate::data::extent::{Data, Extent};
use crate::data::staging::{MemoryBlock, Staging};
use crate::error::{Error, Result};

/// A mount keeps at most one intermediate state of an open file per this period, in the trash or the history.
const DISCARD_PERIOD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct File {
    content: Content,
    state: WriteState,
    /// The latest submission, until its publication begins.
    ready: Option<Submission>,
    /// Whether the file has ever been submitted. Its stored version may then be newer than the base.
    was_submitted: bool,
    /// Why accepted bytes went elsewhere than to the file. Later publications do not repair that.
    unreported: Option<Error>,
    /// Set once the file continues as a conflict copy. Every later publication reports it again.
    conflict: Option<Error>,
    /// The inode number whose lock the programs have lost. They must close the file.
    pub(crate) lost_lock: Option<u64>,
    /// The locks on which the unpublished changes rely.
    pub(crate) reliance: Reliance,
    pub(crate) refused_write: Option<RefusedWrite>,
    /// See `Inode.is_incomplete`.
    pub(crate) is_marked_incomplete: bool,
    pub(crate) stored: StoredVersion,
    /// The stored file that the first publication replaces, because this one was renamed over it.
    pub(crate) replaced: Option<Box<ExpectedFile>>,
    /// Where an `open` has created the file. Cleared when a later call begins to change it.
    pub(crate) created_at: Option<Box<Place>>,
    /// The number of the handle that made the last change, unless that was a truncation.
    writer: Option<u64>,
    /// Open handles, and calls that wait for a publication.
    pub(crate) users: u32,
    /// The handles that may write elsewhere than at the end.
    pub(crate) overwriters: u32,
    /// The inode number under which the file was last locked, while it is open.
    pub(crate) lock_number: Option<u64>,
    /// The file keeps its version despite `lock_number`, because its lock does not exclude the holder of a lease.
    pub(crate) is_pinned: bool,
    /// The kernel's size or pages may belong to an earlier version, or it may know the file under an earlier name.
    pub(crate) is_stale_in_kernel: bool,
    pub(crate) removals: OpenRemovals,
    pub(crate) stream: Stream,
    pub(crate) growth: Growth,
    /// `None` until the kernel reads the file, and for small files.
    pub(crate) read_around: Option<Box<ReadAround>>,
    /// Orders the requests that depend on the file's name and version.
    pub(crate) turn: Arc<Mutex<()>>,
}

/// The changes that took a name from the file while it was open (`context/removals.rs`).
#[derive(Default)]
pub(crate) struct OpenRemovals {
    /// Whether the change that is being made reports the file as open.
    pub(crate) is_pending: bool,
    pub(crate) times: Vec<i64>,
}

/// The content to publish.
pub(crate) struct Submission {
    pub(crate) content: Content,
    pub(crate) taken_at: Instant,
    /// No program has asked for it, so the file stays `Dirty`, and nobody learns of a refusal.
    pub(crate) is_interim: bool,
}

/// Refused content that has left its file.
pub(crate) struct AbandonedContent {
    pub(crate) content: Content,
    pub(crate) failure: Failure,
}

/// The last `write` that was refused.
#[derive(Clone)]
pub(crate) struct RefusedWrite {
    pub(crate) error: Error,
    /// The size that the file would have had.
    pub(crate) size: u64,
    /// An `fsync` has asked for the content without it.
    pub(crate) is_waived: bool,
}

/// The version that the servers have under a file's name once the queue is sent. It may belong to the file that this
/// one has replaced.
#[derive(Clone, Copy, Default)]
pub(crate) enum StoredVersion {
    /// The file is only local until its first publication begins.
    #[default]
    Absent,
    /// A version that goes to the trash or the history when it is replaced.
    Kept,
    /// A version of this mount, which the next write may turn into an intermediate state.
    Own(OwnVersion),
}

impl StoredVersion {
    pub(crate) const fn exists(self) -> bool {
        !matches!(self, Self::Absent)
    }

    pub(crate) const fn own(self) -> Option<OwnVersion> {
        match self {
            Self::Own(own) => Some(own),
            Self::Absent | Self::Kept => None,
        }
    }

    /// The size of the version that `content` replaces as a whole, or that its interim versions have replaced.
    pub(crate) fn replaced_bytes(self, content: &Content) -> u64 {
        if content.is_emptied() {
            return content.base.size;
        }
        self.own().filter(|own| own.is_interim).map_or(0, |own| own.replaced_bytes)
    }
}

/// A stored version that this mount has written.
#[derive(Clone, Copy, Default)]
pub(crate) struct OwnVersion {
    pub(crate) id: u64,
    /// When the mount last kept a version of the file. `None` for the empty version of a new file.
    pub(crate) since: Option<Instant>,
    pub(crate) is_interim: bool,
    /// It has grown from the version of another open file, and may be the only copy of those bytes.
    pub(crate) has_earlier_bytes: bool,
    /// See [`StoredVersion::replaced_bytes`].
    pub(crate) replaced_bytes: u64,
}

impl OwnVersion {
    fn is_recent(self, now: Instant) -> bool {
        self.since.is_none_or(|since| now.since(since) < DISCARD_PERIOD)
    }
}

impl File {
    pub(crate) const fn content(&self) -> &Content {
        &self.content
    }

    pub(crate) const fn state(&self) -> &WriteState {
        &self.state
    }

    pub(crate) const fn ready(&self) -> Option<&Submission> {
        self.ready.as_ref()
    }

    pub(crate) const fn has_unpublished_changes(&self) -> bool {
        self.state.has_unpublished_changes()
    }

    /// Whether the content depends on a stored version that is lost.
    pub(crate) fn is_lost(&self) -> bool {
        self.content.base.is_lost() && self.content.uses_base()
    }

    /// The last change was the truncation of an `open`.
    pub(crate) const fn mark_truncated_by_open(&mut self) {
        self.content.mark_truncated_by_open();
    }

    /// Call this before a write through the handle with this number.
    pub(crate) fn record_writer(&mut self, handle: u64) {
        if self.writer.replace(handle) != Some(handle) {
            self.content.mark_new_writer();
        }
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8], staging: &Arc<Staging>) {
        self.growth.is_edited |= offset < self.content.size;
        self.content.write(offset, bytes, staging);
        self.stream.record_write(offset..offset + bytes.len() as u64);
        self.state.mark_dirty();
    }

    pub(crate) fn append(&mut self, bytes: &[u8], staging: &Arc<Staging>) {
        let offset = self.content.size;
        self.content.append(bytes, self.growth.unfinished_until.is_some(), staging);
        self.stream.record_write(offset..self.content.size);
        self.state.mark_dirty();
    }

    /// See [`Content::zero`].
    pub(crate) fn zero(&mut self, range: Range<u64>) {
        self.growth.is_edited = true;
        self.content.zero(range);
        self.state.mark_dirty();
    }

    pub(crate) fn truncate(&mut self, size: u64) {
        self.growth.is_edited = size > 0;
        self.writer = None;
        self.content.mark_new_writer();
        self.content.truncate(size);
        self.stream.record_write(size..size);
        self.state.mark_dirty();
    }

    /// Drops all changes, and continues with `base`.
    pub(crate) fn reset(&mut self, base: Base) {
        self.writer = None;
        self.is_marked_incomplete = base.is_incomplete;
        self.content.reset(base);
        self.state.mark_clean();
    }

    /// Continues with the stored version `base`, unless local changes depend on the current one.
    pub(crate) fn follow(&mut self, base: Base) {
        self.is_marked_incomplete = base.is_incomplete;
        self.is_stale_in_kernel |= self.content.base.follow_loss(&base);
        let differs = base.digest != self.content.base.digest;
        if differs && self.content.is_only_truncated() {
            self.content.base = base.into();
        } else if differs && self.content.has_only_appends() {
            let base = Arc::new(base);
            self.content.move_to(&base);
            self.ready.iter_mut().for_each(|ready| ready.content.move_to(&base));
            self.stream.restart();
        } else if !self.has_unpublished_changes() && (differs || base.version != self.content.base.version) {
            self.reset(base);
        }
        if differs {
            self.is_stale_in_kernel = true;
            self.stored = StoredVersion::Kept;
        }
    }

    /// Submits the content for publication, unless that has been done.
    pub(crate) fn submit(&mut self, now: Instant) {
        let WriteState::Dirty { .. } = self.state else { return };
        self.growth.is_edited = false;
        self.growth.due = None;
        self.was_submitted = true;
        // The first part of a new content must not pass for the whole file.
        if let Some(refused) = self.cut_short_by() {
            self.state = WriteState::Failed(refused.error.clone().into());
        } else {
            self.state = WriteState::Submitted;
            self.ready = Some(Submission { content: self.content.freeze(), taken_at: now, is_interim: false });
        }
        // The submission's publication seals the draft.
        self.stream.restart();
    }

    /// The content of a new file, for [`File::submit_creation`].
    pub(crate) fn freeze_creation(&mut self) -> Content {
        self.content.freeze()
    }

    /// Publishes the file as `empty`, unless some content of it is stored or about to be.
    pub(crate) fn submit_creation(&mut self, empty: &Content, now: Instant) {
        if !self.stored.exists() && self.ready.is_none() {
            self.ready = Some(Submission { content: empty.clone(), taken_at: now, is_interim: false });
        }
    }

    /// Whether the file has only grown since its last submission, or since it was emptied.
    pub(crate) fn is_growing(&self) -> bool {
        matches!(self.state, WriteState::Dirty { .. })
            && !self.growth.is_edited
            && self.content.size > 0
            && self.cut_short_by().is_none()
    }

    /// See [`StoredVersion::replaced_bytes`].
    pub(crate) fn replaced_bytes(&self) -> u64 {
        self.stored.replaced_bytes(&self.content)
    }

    /// Whether an interim version would fit without a purge of the replaced content.
    pub(crate) fn has_interim_room(&self) -> bool {
        self.growth.room_bytes.is_none_or(|room| self.content.size + self.replaced_bytes() <= room)
    }

    /// Makes an interim submission of a growing file.
    pub(crate) fn submit_interim(&mut self, now: Instant) {
        if self.is_growing() && self.has_interim_room() && self.ready.is_none() && !self.content.relies_on_draft() {
            self.was_submitted = true;
            self.ready = Some(Submission { content: self.content.freeze(), taken_at: now, is_interim: true });
            self.stream.restart();
        }
    }

    /// Whether the stored version is an interim one, or soon will be.
    pub(crate) fn has_interim_version(&self) -> bool {
        self.growth.is_storing || self.stored.own().is_some_and(|own| own.is_interim)
    }

    /// Prepares an `fsync`, which asks for the content as it is, unless that would put a fragment in place of the
    /// stored bytes. After a reported refusal, there may be room now.
    pub(crate) fn allow_retry(&mut self) {
        let replaces_bytes = self.content.is_cut() || self.replaced_bytes() > 0;
        if let Some(refused) = &mut self.refused_write {
            refused.is_waived = !replaces_bytes;
        }
        // The kernel sends no `fsync` during a `write`.
        self.growth.unfinished_until = None;
        if let WriteState::Failed(Failure { is_reported: true, .. }) = self.state {
            self.state.mark_dirty();
        }
    }

    /// Takes the submission, to publish it or to drop it.
    pub(crate) const fn take_ready(&mut self) -> Option<Submission> {
        self.ready.take()
    }

    /// Records how much of `submission` the servers have.
    pub(crate) fn record_published(&mut self, submission: &Content, progress: &Progress) {
        // Content that was dropped meanwhile stays dropped.
        if self.has_unpublished_changes() {
            self.content.advance(submission, progress);
        }
        if let Some(ready) = &mut self.ready {
            ready.content.advance(submission, progress);
        }
        self.ready.take_if(|ready| !ready.content.is_dirty());
        if let WriteState::Dirty { earlier } = &mut self.state {
            earlier.take_if(|_| progress.rest.is_none());
        }
        if !self.content.is_dirty() {
            self.state.mark_clean();
        }
        if self.conflict.is_some() {
            self.unreported.clone_from(&self.conflict);
        }
        if progress.is_merged {
            self.is_stale_in_kernel = true;
            self.stream.restart();
        }
    }

    /// Records that a publication was refused. If a later submission waits, its outcome decides instead.
    pub(crate) fn record_refusal(&mut self, error: Error) {
        self.state.set_failure(self.ready.as_ref().is_none_or(|ready| ready.is_interim).then(|| error.into()));
    }

    /// Records that changes have gone to a conflict copy or to the recovery directory.
    pub(crate) fn record_diversion(&mut self, error: Error) {
        self.unreported = Some(error);
        self.stored = StoredVersion::Kept;
    }

    /// Records that these and all later changes go to a conflict copy.
    pub(crate) fn record_conflict(&mut self, error: Error) {
        self.conflict = Some(error.clone());
        self.record_diversion(error);
    }

    /// See [`WriteState::report`]. Each diversion is reported once.
    pub(crate) fn report_failure(&mut self) -> Result<()> {
        self.state.report()?;
        self.unreported.take().map_or(Ok(()), Err)?;
        self.check_not_fenced()
    }

    pub(crate) const fn is_conflict_copy(&self) -> bool {
        self.conflict.is_some()
    }

    /// The epoch that the unpublished changes must carry. No lock guards a conflict copy.
    pub(crate) fn lock_epoch(&self) -> u64 {
        if self.is_conflict_copy() { 0 } else { self.reliance.epoch() }
    }

    /// Fails if a lock was lost. The content may then be outdated, and a change would rely on it.
    pub(crate) fn check_not_fenced(&self) -> Result<()> {
        self.lost_lock.map_or(Ok(()), |_| Err(Error::LOST_LOCK))
    }

    /// Fails if a lock would not be one on the file that the programs have opened.
    pub(crate) fn check_lockable(&self) -> Result<()> {
        self.check_not_fenced()?;
        self.conflict.clone().map_or(Ok(()), Err)
    }

    /// Ends a failure once no program and no submission can repair it. Returns the content, if that is unpublished.
    pub(crate) fn settle_failure(&mut self) -> Option<AbandonedContent> {
        if self.users > 0 || self.ready.is_some() {
            return None;
        }
        self.unreported = None;
        let failure = self.state.failure()?.clone();
        if let WriteState::Diverted(_) = self.state {
            self.state = WriteState::Clean;
            return None;
        }
        let content = self.content.clone();
        self.content.reset(Base::default());
        self.state = WriteState::Abandoned;
        Some(AbandonedContent { content, failure })
    }

    /// See [`Content::relocate`]. The extent may also belong to the local copy of the base.
    pub(crate) fn relocate(&mut self, extent: &Extent, data: Data) {
        self.content.base.with_local_copy(|copy| copy.relocate(extent, data.clone()));
        self.content.relocate(extent, data);
    }

    /// The blocks in memory of the content and of the submission.
    pub(crate) fn memory_blocks(&self) -> impl Iterator<Item = Arc<MemoryBlock>> {
        self.content.memory_blocks().chain(self.ready.iter().flat_map(|ready| ready.content.memory_blocks()))
    }

    /// See [`Content::use_disk_copies`].
    pub(crate) fn use_disk_copies(&mut self) {
        self.content.use_disk_copies();
        if let Some(ready) = &mut self.ready {
            ready.content.use_disk_copies();
        }
    }

    /// See [`Content::record_sent`].
    pub(crate) fn record_sent(&mut self, chunk: DraftChunk, sequence: u64) {
        self.content.record_sent(chunk, sequence);
    }

    /// See [`Content::drop_copies`].
    pub(crate) fn drop_copies(&mut self, draft: &Draft) -> bool {
        self.content.drop_copies(draft)
    }

    /// The refused write, if it has left an entirely new content incomplete.
    pub(crate) fn cut_short_by(&self) -> Option<&RefusedWrite> {
        let refused = self.missing_write().filter(|it| !it.is_waived && self.has_unpublished_changes());
        refused.filter(|_| !self.content.uses_base() || self.replaced_bytes() > 0)
    }

    /// The refused write that must fit before the file takes another one.
    pub(crate) fn blocking_write(&self) -> Option<&RefusedWrite> {
        self.cut_short_by().or(self.missing_write().filter(|it| !it.is_waived && self.has_interim_version()))
    }

    /// The refused write, unless the file has reached its size since.
    pub(crate) fn missing_write(&self) -> Option<&RefusedWrite> {
        self.refused_write.as_ref().filter(|it| self.content.size < it.size)
    }

    /// Whether the next submission would take the place of a save that has not been sent.
    pub(crate) fn would_replace_save(&self) -> bool {
        matches!(self.state, WriteState::Dirty { .. })
            && self.ready.as_ref().is_some_and(|ready| !self.content.continues(&ready.content))
    }

    /// The stored version, if `content` makes it an intermediate state. Any content continues the creation of a file.
    pub(crate) fn continued_version(&self, content: &Content) -> Option<OwnVersion> {
        let own = self.stored.own()?;
        let keeps_bytes = content.extends_base() && content.base.version == own.id;
        (own.since.is_none() || (content.continues_base() && (keeps_bytes || !own.has_earlier_bytes))).then_some(own)
    }

    /// The stored version, if `content` may replace it without a trace.
    pub(crate) fn superseded_version(&self, content: &Content, now: Instant) -> Option<OwnVersion> {
        self.continued_version(content).filter(|own| own.is_recent(now) || own.is_interim)
    }

    /// What becomes of the stored version when the file loses its name.
    pub(crate) fn disposal(&self) -> Disposal {
        let base = &self.content.base;
        let is_open = self.users > 0 && (self.was_submitted || base.size > 0) && base.bytes().is_none();
        Disposal { discard_version: 0, is_open }
    }

    /// The disposal for a change that takes a name from the file, and ends with `Filesystem::remove_name`.
    pub(crate) fn disposal_to_send(&mut self) -> Disposal {
        let disposal = self.disposal();
        self.removals.is_pending = disposal.is_open;
        disposal
    }
}

#[cfg(test)]
mod tests;
