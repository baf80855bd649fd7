//! The state of a file between its writes and their publication.
//!
//! Invariant: the content changes only through [`File`], so the [`WriteState`] always describes it. This file sends
//! nothing: `publish/` does, and records the outcomes here.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use client::upload::{Draft, DraftChunk};
use common::time::Instant;
use proto::mounts::v1::Disposal;
use tokio::sync::Mutex;

use super::stream::Stream;
use super::write_state::{Failure, WriteState};
use crate::data::base::Base;
use crate::data::content::{Content, Data};
use crate::data::staging::Staging;
use crate::error::{Error, Result};

/// A mount keeps at most one of its own versions of a file per this period, in the trash or the history.
const DISCARD_PERIOD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct File {
    content: Content,
    state: WriteState,
    /// The latest snapshot, until its publication begins.
    ready: Option<Snapshot>,
    /// Whether the file has ever been submitted. Its stored version may then be newer than the base.
    was_submitted: bool,
    pub(crate) refused_write: Option<RefusedWrite>,
    pub(crate) stored: StoredVersion,
    /// Created by this mount, and has no earlier version that was worth keeping.
    pub(crate) is_temporary: bool,
    /// Open handles, and calls that wait for a publication.
    pub(crate) users: u32,
    /// The handles that may write elsewhere than at the end.
    pub(crate) overwriters: u32,
    /// The inode number under which the file was last locked, while it is open.
    pub(crate) lock_number: Option<u64>,
    /// The kernel's size or pages may belong to an earlier version, or it may know the file under an earlier name.
    pub(crate) is_stale_in_kernel: bool,
    pub(crate) stream: Stream,
    /// Orders the requests that depend on the file's name and version.
    pub(crate) turn: Arc<Mutex<()>>,
}

/// The content at a `close` or an `fsync`.
pub(crate) struct Snapshot {
    pub(crate) content: Content,
    pub(crate) taken_at: Instant,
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
    /// A version that this mount may discard while it is recent.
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
}

/// A stored version that this mount has written.
#[derive(Clone, Copy)]
pub(crate) struct OwnVersion {
    pub(crate) id: u64,
    /// When the mount last kept a version of the file. `None` for the empty version of a new file.
    pub(crate) since: Option<Instant>,
}

impl File {
    pub(crate) const fn content(&self) -> &Content {
        &self.content
    }

    pub(crate) const fn state(&self) -> &WriteState {
        &self.state
    }

    pub(crate) const fn ready(&self) -> Option<&Snapshot> {
        self.ready.as_ref()
    }

    pub(crate) const fn has_unpublished_changes(&self) -> bool {
        self.state.has_unpublished_changes()
    }

    /// The last change was the truncation of an `open`.
    pub(crate) const fn mark_truncated_by_open(&mut self) {
        self.content.mark_truncated_by_open();
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8], staging: &Arc<Staging>) {
        self.content.write(offset, bytes, staging);
        self.stream.record_write(offset..offset + bytes.len() as u64);
        self.state.mark_dirty();
    }

    pub(crate) fn truncate(&mut self, size: u64) {
        self.content.truncate(size);
        self.stream.record_write(size..size);
        self.state.mark_dirty();
    }

    /// Drops all changes, and continues with `base`.
    pub(crate) fn reset(&mut self, base: Base) {
        self.content.reset(base);
        self.state.mark_clean();
    }

    /// Continues with the stored version `base`, unless local changes depend on the current one.
    pub(crate) fn follow(&mut self, base: Base) {
        let differs = base.digest != self.content.base.digest;
        if differs && self.content.is_only_truncated() {
            self.content.base = base.into();
        } else if !self.has_unpublished_changes() && (differs || base.version != self.content.base.version) {
            self.reset(base);
        }
        if differs {
            self.is_stale_in_kernel = true;
            self.stored = StoredVersion::Kept;
            self.is_temporary = false;
        }
    }

    /// Takes a snapshot of the content for publication, unless that has been done.
    pub(crate) fn submit(&mut self, now: Instant) {
        let WriteState::Dirty { .. } = self.state else { return };
        self.was_submitted = true;
        // The first part of a new content must not pass for the whole file.
        if let Some(refused) = self.cut_short_by() {
            self.state = WriteState::Failed(refused.error.clone().into());
        } else {
            self.state = WriteState::Submitted;
            self.ready = Some(Snapshot { content: self.content.clone(), taken_at: now });
        }
        // The snapshot's publication seals the draft.
        self.stream.restart();
    }

    /// Prepares an `fsync`, which asks for the content as it is. After a reported refusal, there may be room now.
    pub(crate) fn allow_retry(&mut self) {
        self.refused_write = None;
        if let WriteState::Failed(Failure { is_reported: true, .. }) = self.state {
            self.state.mark_dirty();
        }
    }

    /// Takes the snapshot, to publish it or to drop it.
    pub(crate) fn take_ready(&mut self) -> Option<Content> {
        self.ready.take().map(|snapshot| snapshot.content)
    }

    /// Records that the servers have `base`, which is the content as it was after the change `sequence`.
    pub(crate) fn record_published(&mut self, base: &Arc<Base>, sequence: u64) {
        // Content that was dropped meanwhile stays dropped.
        if self.has_unpublished_changes() {
            self.content.rebase(base, sequence);
        }
        if let Some(ready) = &mut self.ready {
            ready.content.rebase(base, sequence);
        }
        if !self.content.is_dirty() {
            self.state.mark_clean();
        }
    }

    /// Records that a publication was refused. If a later snapshot waits, its outcome decides instead.
    pub(crate) fn record_refusal(&mut self, error: Error) {
        self.state.set_failure(self.ready.is_none().then(|| error.into()));
    }

    /// Records that the version just published has become a conflict copy.
    pub(crate) fn record_conflict(&mut self, error: Error) {
        self.state.set_failure(Some(error.into()));
        self.stored = StoredVersion::Kept;
    }

    /// See [`WriteState::report`].
    pub(crate) fn report_failure(&mut self) -> Result<()> {
        self.state.report()
    }

    /// Ends a failure once no program and no snapshot can repair it. Returns the content, if that is unpublished.
    pub(crate) fn settle_failure(&mut self) -> Option<AbandonedContent> {
        if self.users > 0 || self.ready.is_some() {
            return None;
        }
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

    /// See [`Content::relocate`].
    pub(crate) fn relocate(&mut self, range: Range<u64>, sequence: u64, data: Data) {
        self.content.relocate(range, sequence, data);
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
        self.refused_write
            .as_ref()
            .filter(|it| self.has_unpublished_changes() && self.content.size < it.size && !self.content.uses_base())
    }

    /// The stored version, if it is so recent that it need not go to the trash when it is replaced.
    pub(crate) fn discardable_version(&self, now: Instant) -> Option<OwnVersion> {
        self.stored.own().filter(|own| own.since.is_none_or(|since| now.since(since) < DISCARD_PERIOD))
    }

    /// What becomes of the stored version when the file loses its name. `is_replaced`: another file takes the name.
    pub(crate) fn disposal(&self, is_replaced: bool, now: Instant) -> Disposal {
        let base = &self.content.base;
        let is_open = self.users > 0 && (self.was_submitted || base.size > 0) && base.bytes().is_none();
        let discarded = self.discardable_version(now).filter(|_| !is_open && (is_replaced || self.is_temporary));
        Disposal { discard_version: discarded.map_or(0, |own| own.id), is_open }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::new(Duration::ZERO);
    const REFUSAL: Error = Error::new(crate::error::Errno::DQUOT, "refused");
    const CONFLICT: Error = Error::new(crate::error::Errno::STALE, "conflict");

    fn append(file: &mut File) {
        file.write(file.content.size, b"x", &Staging::new("unused".into(), u64::MAX, 0));
    }

    /// An open file with one written byte.
    fn dirty_file() -> File {
        let mut file = File { users: 1, ..File::default() };
        append(&mut file);
        file
    }

    fn begin_publication(file: &mut File) -> Content {
        file.submit(NOW);
        assert_eq!(file.state, WriteState::Submitted);
        file.take_ready().unwrap()
    }

    fn finish_publication(file: &mut File, sent: &Content) {
        file.record_published(&Arc::new(Base::new(1, bytes::Bytes::new(), sent.size, 0)), sent.sequence);
    }

    #[test]
    fn write_during_a_publication_stays_dirty() {
        let mut file = dirty_file();
        let first = begin_publication(&mut file);
        append(&mut file);
        finish_publication(&mut file, &first);
        assert_eq!(file.state, WriteState::Dirty { earlier: None });
        let second = begin_publication(&mut file);
        finish_publication(&mut file, &second);
        assert_eq!(file.state, WriteState::Clean);
    }

    #[test]
    fn refusal_is_repeated_until_fsync_retries() {
        let mut file = dirty_file();
        begin_publication(&mut file);
        file.record_refusal(REFUSAL);
        file.allow_retry();
        assert_eq!(file.state, WriteState::Failed(REFUSAL.into()), "a refusal is reported before it is retried");
        for _ in 0..2 {
            file.submit(NOW);
            assert_eq!(file.report_failure(), Err(REFUSAL));
        }
        file.allow_retry();
        let retried = begin_publication(&mut file);
        finish_publication(&mut file, &retried);
        assert_eq!(file.report_failure(), Ok(()));
    }

    #[test]
    fn conflict_outlasts_a_waiting_snapshot_and_is_reported_once() {
        let mut file = dirty_file();
        let first = begin_publication(&mut file);
        append(&mut file);
        file.submit(NOW);
        finish_publication(&mut file, &first);
        file.record_conflict(CONFLICT);
        let second = file.take_ready().unwrap();
        finish_publication(&mut file, &second);
        assert_eq!([file.report_failure(), file.report_failure()], [Err(CONFLICT), Ok(())]);
    }

    #[test]
    fn refused_content_is_abandoned_with_later_writes_after_the_last_close() {
        let mut file = dirty_file();
        begin_publication(&mut file);
        file.record_refusal(REFUSAL);
        append(&mut file);
        assert!(file.settle_failure().is_none());
        file.users = 0;
        assert_eq!(file.settle_failure().unwrap().content.size, 2);
        assert_eq!(file.state, WriteState::Abandoned);
    }

    #[test]
    fn only_recent_versions_of_this_mount_skip_the_trash() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let mut file = File::default();
        file.reset(Base::new(7, bytes::Bytes::new(), 100, 0));
        assert_eq!(file.disposal(true, at(0)).discard_version, 0);
        file.stored = StoredVersion::Own(OwnVersion { id: 7, since: Some(at(0)) });
        assert_eq!([59, 60].map(|now| file.disposal(true, at(now)).discard_version), [7, 0]);
        assert_eq!(file.disposal(false, at(1)).discard_version, 0, "the deletion of an edited file can be undone");
        file.is_temporary = true;
        assert_eq!(file.disposal(false, at(1)).discard_version, 7);
        file.users = 1;
        assert_eq!(file.disposal(false, at(1)), Disposal { discard_version: 0, is_open: true });
    }
}
