//! The state of a file between its writes and their publication.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use client::upload::Draft;
use common::time::Instant;
use proto::mounts::v1::Disposal;
use tokio::sync::{Mutex, Semaphore};

use crate::data::content::Content;
use crate::error::Error;

/// How many chunks of one file are sent in parallel.
pub(crate) const CHUNKS_IN_FLIGHT_MAX: u32 = 4;
/// A mount keeps at most one of its own versions of a file per this period, in the trash or the history.
const DISCARD_PERIOD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct File {
    pub(crate) content: Content,
    /// The content at the last `close` or `fsync`, and that time, until its publication begins.
    pub(crate) ready: Option<(Content, Instant)>,
    /// The last change that was made ready.
    pub(crate) submitted: u64,
    /// The last change that was the truncation of an `open`.
    pub(crate) truncated: u64,
    /// Whether the servers have a file under this name once the queue is sent. It may be the file that this one has
    /// replaced.
    pub(crate) is_stored: bool,
    pub(crate) failure: Option<Failure>,
    pub(crate) refused_write: Option<RefusedWrite>,
    /// The content was refused and has left this node, which must not be opened again.
    pub(crate) is_given_up: bool,
    pub(crate) own_version: Option<OwnVersion>,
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

/// A publication that was refused, or that became a conflict copy.
#[derive(Clone)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// Whether a call has returned the error. The program may still have ignored it.
    pub(crate) is_reported: bool,
}

/// The last `write` that was refused.
#[derive(Clone)]
pub(crate) struct RefusedWrite {
    pub(crate) error: Error,
    /// The size that the file would have had.
    pub(crate) size: u64,
}

/// A stored version that this mount has written.
#[derive(Clone, Copy)]
pub(crate) struct OwnVersion {
    pub(crate) id: u64,
    /// When the mount last kept a version of the file. `None` for the empty version of a new file.
    pub(crate) since: Option<Instant>,
}

/// Sends the chunks of a long sequential write before the file is closed.
pub(crate) struct Stream {
    /// The latest consecutive writes.
    pub(crate) run: Range<u64>,
    /// The end of the chunks in `run` that have been started.
    pub(crate) sent: u64,
    pub(crate) draft: Option<Draft>,
    /// Why a chunk was refused. The next write reports it.
    pub(crate) error: Option<Error>,
    pub(crate) slots: Arc<Semaphore>,
}

impl Default for Stream {
    fn default() -> Self {
        let slots = Arc::new(Semaphore::new(CHUNKS_IN_FLIGHT_MAX as usize));
        Self { run: 0..0, sent: 0, draft: None, error: None, slots }
    }
}

impl Stream {
    pub(crate) const fn record_write(&mut self, range: Range<u64>) {
        if range.start != self.run.end {
            (self.run.start, self.sent) = (range.start, range.start);
        }
        self.run.end = range.end;
    }

    pub(crate) fn restart(&mut self) {
        *self = Self { slots: Arc::clone(&self.slots), run: 0..0, sent: 0, draft: None, error: None };
    }
}

impl File {
    /// Takes a snapshot of the content for publication, unless that has been done.
    pub(crate) fn make_ready(&mut self, now: Instant) {
        if self.content.is_dirty() && self.submitted != self.content.sequence {
            self.submitted = self.content.sequence;
            // The first part of a new content must not pass for the whole file.
            self.failure = self.cut_short_by().map(|it| Failure { error: it.error.clone(), is_reported: false });
            if self.failure.is_none() {
                self.ready = Some((self.content.clone(), now));
            }
            // The snapshot's publication seals the draft.
            self.stream.restart();
        }
    }

    /// The refused write, if it has left an entirely new content incomplete.
    pub(crate) fn cut_short_by(&self) -> Option<&RefusedWrite> {
        self.refused_write
            .as_ref()
            .filter(|it| self.content.is_dirty() && self.content.size < it.size && !self.content.uses_base())
    }

    /// Whether `open` has truncated the file, and nothing has been written since.
    pub(crate) const fn is_only_truncated(&self) -> bool {
        self.content.is_dirty() && self.truncated == self.content.sequence
    }

    /// The stored version, if it is so recent that it need not go to the trash when it is replaced.
    pub(crate) fn discardable_version(&self, now: Instant) -> Option<OwnVersion> {
        self.own_version.filter(|own| own.since.is_none_or(|since| now.since(since) < DISCARD_PERIOD))
    }

    /// What becomes of the stored version when the file loses its name. `is_replaced`: another file takes the name.
    pub(crate) fn disposal(&self, is_replaced: bool, now: Instant) -> Disposal {
        let base = &self.content.base;
        let is_open = self.users > 0 && (self.submitted > 0 || base.size > 0) && base.bytes().is_none();
        let discarded = self.discardable_version(now).filter(|_| !is_open && (is_replaced || self.is_temporary));
        Disposal { discard_version: discarded.map_or(0, |own| own.id), is_open }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::base::Base;

    #[test]
    fn only_recent_versions_of_this_mount_skip_the_trash() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let mut file = File::default();
        file.content.reset(Base::new(7, bytes::Bytes::new(), 100, 0));
        assert_eq!(file.disposal(true, at(0)).discard_version, 0);
        file.own_version = Some(OwnVersion { id: 7, since: Some(at(0)) });
        assert_eq!([59, 60].map(|now| file.disposal(true, at(now)).discard_version), [7, 0]);
        assert_eq!(file.disposal(false, at(1)).discard_version, 0, "the deletion of an edited file can be undone");
        file.is_temporary = true;
        assert_eq!(file.disposal(false, at(1)).discard_version, 7);
        file.users = 1;
        assert_eq!(file.disposal(false, at(1)), Disposal { discard_version: 0, is_open: true });
    }
}
