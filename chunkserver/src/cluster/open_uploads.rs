//! The open uploads, as their leader knows them.
//!
//! An upload's sequence number comes from a block of numbers that an earlier commit reserved. The upload gets its
//! database row when it is sealed. If it stays open for a while, [`crate::cluster::background::persist_uploads`]
//! creates the row earlier. Opening the upload of a small file therefore needs no commit of its own. Until an upload
//! has a row, only this leader knows about it. If the leader dies, the client opens the upload again at the next
//! leader, under another sequence number, and sends its chunks again.
//!
//! Invariants: a sequence number is assigned to one upload only. An upload that may have a row is looked up in the
//! tables before it gets a new sequence number. While an upload has no row, it is in [`KnownUploads::unrecorded`], so
//! that its chunks are not mistaken for orphans (P6).

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::{ClusterUploadSeq, UploadId};
use common::time::Instant;
use parking_lot::Mutex;
use service::open_uploads::OpenUploads;

/// Limit on ended uploads that are remembered individually.
const ENDED_MAX: usize = 10_000;

/// An upload known to be open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OpenUpload {
    pub(crate) number: ClusterUploadSeq,
    pub(crate) chunk_bytes: u64,
    /// Whether it has a row.
    pub(crate) recorded: bool,
    /// Whether its client was active since the last commit of active uploads.
    touched: bool,
}

impl OpenUpload {
    /// An upload whose client is active.
    const fn new_active(number: ClusterUploadSeq, chunk_bytes: u64, recorded: bool) -> Self {
        Self { number, chunk_bytes, recorded, touched: true }
    }
}

/// Guards the leader's in-memory state of uploads.
pub(crate) struct KnownUploads(Mutex<UploadsState>);

struct UploadsState {
    open: OpenUploads<OpenUpload>,
    /// Uploads with ids up to this one may have rows that are not loaded here.
    rows_up_to: UploadId,
    /// Uploads above `rows_up_to` that ended in this leadership.
    ended: BTreeSet<UploadId>,
}

impl KnownUploads {
    /// Creates the state for a new leader. The tables may already have rows for uploads up to `rows_up_to`.
    pub(crate) fn new(rows_up_to: UploadId) -> Self {
        Self(Mutex::new(UploadsState { open: Default::default(), rows_up_to, ended: BTreeSet::new() }))
    }

    /// Returns the upload if it is known to be open, and records that its client is active.
    pub(crate) fn find(&self, upload: UploadId) -> Option<OpenUpload> {
        let mut known = self.0.lock();
        let open = known.open.get_mut(upload)?;
        open.touched = true;
        Some(*open)
    }

    /// Whether the tables may have a row of an upload that is not open here.
    pub(crate) fn may_have_row(&self, upload: UploadId) -> bool {
        let known = self.0.lock();
        upload <= known.rows_up_to || known.ended.contains(&upload)
    }

    /// Adds an open upload that has a row.
    pub(crate) fn add_recorded(&self, upload: UploadId, number: ClusterUploadSeq, chunk_bytes: u64) -> OpenUpload {
        let open = OpenUpload::new_active(number, chunk_bytes, true);
        self.0.lock().open.insert_recorded(upload, open);
        open
    }

    /// Opens an upload under a reserved `number`. If a concurrent call has already opened the upload, returns the
    /// existing entry.
    pub(crate) fn begin(
        &self,
        upload: UploadId,
        number: ClusterUploadSeq,
        chunk_bytes: u64,
        now: Instant,
    ) -> OpenUpload {
        *self.0.lock().open.begin(upload, OpenUpload::new_active(number, chunk_bytes, false), now)
    }

    /// Records that an upload has ended.
    pub(crate) fn mark_ended(&self, upload: UploadId) {
        let mut known = self.0.lock();
        known.open.remove(upload);
        if upload > known.rows_up_to {
            known.ended.insert(upload);
        }
        while known.ended.len() > ENDED_MAX {
            if let Some(lowest) = known.ended.pop_first() {
                known.rows_up_to = lowest;
            }
        }
    }

    /// Records that rows of uploads up to `upload` were deleted.
    pub(crate) fn mark_forgotten(&self, upload: UploadId) {
        let mut known = self.0.lock();
        known.rows_up_to = known.rows_up_to.max(upload);
        let rows_up_to = known.rows_up_to;
        known.ended.retain(|ended| *ended > rows_up_to);
    }

    /// Returns the number of open uploads.
    pub(crate) fn count(&self) -> usize {
        self.0.lock().open.count()
    }

    /// Returns the open uploads that have no row.
    pub(crate) fn unrecorded(&self) -> BTreeSet<UploadId> {
        self.0.lock().open.unrecorded().map(|(upload, _)| upload).collect()
    }

    /// Records that an upload now has a row with the sequence number `number`. Does nothing if the upload has ended
    /// meanwhile.
    pub(crate) fn mark_recorded(&self, upload: UploadId, number: ClusterUploadSeq) {
        let mut known = self.0.lock();
        if let Some(open) = known.open.get(upload).copied() {
            known.open.insert_recorded(upload, OpenUpload { number, recorded: true, ..open });
        }
    }

    /// Returns at most `limit` uploads that have no row and have been open for at least the duration `long`.
    pub(crate) fn long_lived(&self, now: Instant, long: Duration, limit: usize) -> Vec<(UploadId, OpenUpload)> {
        self.0.lock().open.long_lived(now, long).take(limit).map(|(upload, open)| (upload, *open)).collect()
    }

    /// Returns at most `limit` uploads that have a row and whose clients were active since the last call. The next call
    /// returns any uploads beyond the limit.
    pub(crate) fn take_active(&self, limit: usize) -> Vec<UploadId> {
        let mut known = self.0.lock();
        let touched = known.open.iter_mut().filter(|(_, open)| open.touched && open.recorded);
        touched
            .take(limit)
            .map(|(upload, open)| {
                open.touched = false;
                upload
            })
            .collect()
    }

    /// Whether the upload's client was active since the last commit of active uploads.
    pub(crate) fn is_active(&self, upload: UploadId) -> bool {
        self.0.lock().open.get(upload).is_some_and(|open| open.touched)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UPLOAD: UploadId = UploadId::new(8);
    const NUMBER: ClusterUploadSeq = ClusterUploadSeq::new(4);

    fn moment(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn an_upload_without_a_row_is_never_forgotten_while_it_is_open() {
        let uploads = KnownUploads::new(UploadId::new(7));
        let open = uploads.begin(UPLOAD, NUMBER, 64, moment(1));
        assert!(!open.recorded);
        assert_eq!(uploads.begin(UPLOAD, ClusterUploadSeq::new(5), 64, moment(2)), open);
        assert_eq!(uploads.unrecorded(), [UPLOAD].into());
        assert!(uploads.take_active(10).is_empty());
        let second = Duration::from_secs(1);
        assert!(uploads.long_lived(moment(1), second, 10).is_empty());
        assert_eq!(uploads.long_lived(moment(2), second, 10), [(UPLOAD, open)]);
        uploads.mark_recorded(UPLOAD, NUMBER);
        assert!(uploads.unrecorded().is_empty());
        assert!(uploads.long_lived(moment(9), second, 10).is_empty());
        assert_eq!(uploads.take_active(10), [UPLOAD]);
        assert!(uploads.take_active(10).is_empty());
        assert!(uploads.find(UPLOAD).is_some() && uploads.is_active(UPLOAD));
    }

    #[test]
    fn ended_and_earlier_uploads_are_looked_up_in_the_tables() {
        let uploads = KnownUploads::new(UploadId::new(7));
        assert!(uploads.may_have_row(UploadId::new(7)));
        assert!(!uploads.may_have_row(UPLOAD));
        uploads.begin(UPLOAD, NUMBER, 64, moment(1));
        uploads.mark_ended(UPLOAD);
        uploads.mark_recorded(UPLOAD, NUMBER);
        assert!(uploads.find(UPLOAD).is_none());
        assert!(uploads.may_have_row(UPLOAD));
        for upload in 10..10 + ENDED_MAX as u64 {
            uploads.mark_ended(UploadId::new(upload));
        }
        assert!(uploads.may_have_row(UPLOAD), "evicted from `ended`, but covered by `rows_up_to`");
        assert!(!uploads.may_have_row(UploadId::new(1 << 40)));
        uploads.mark_forgotten(UploadId::new(1 << 41));
        assert!(uploads.may_have_row(UploadId::new(1 << 40)));
    }
}
