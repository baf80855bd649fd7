//! The open uploads, as their leader knows them, and the attempts at their chunks.
//!
//! An upload's sequence number comes from a block of numbers that an earlier commit reserved. The upload gets its
//! database row when it is sealed. If it stays open for a while, [`crate::cluster::background::persist_uploads`]
//! creates the row earlier. Opening the upload of a small file therefore needs no commit of its own. Until an upload
//! has a row, only this leader knows about it. If the leader dies, the client opens the upload again at the next
//! leader, under another sequence number, and sends its chunks again.
//!
//! Invariants: a sequence number is assigned to one upload only. An upload that may have a row is looked up in the
//! tables before it gets a new sequence number. While an upload has no row, it is in [`Uploads::unrecorded`], so
//! that its chunks are not mistaken for orphans (P6). An attempt is charged only while its upload is open, so the end
//! of the upload releases every charge (P8).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use common::ids::{AttemptId, ClusterUploadSeq, Epoch, NodeId, ReplicaId, UploadId, UserId};
use common::random::Random;
use common::time::Instant;
use parking_lot::Mutex;
use proto::error::RpcError;
use raft_server::open_uploads::{OpenUploads, ReservedNumbers};

use super::core::placement::{self, Placement};
use super::core::write_quota::{Chunk, PlannedAttempt, QuotaExhausted, QuotaLimits, WriteQuota};

/// Limit on ended uploads that are remembered individually.
const ENDED_MAX: usize = 10_000;
/// Each user gets a range of 2^40 attempt numbers. There are 2^24 such ranges.
const ATTEMPTS_PER_USER_BITS: u32 = 40;

/// An upload known to be open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OpenUpload {
    pub(crate) number: ClusterUploadSeq,
    pub(crate) chunk_bytes: u64,
    /// Whether it has a row.
    pub(crate) recorded: bool,
    /// Whether this leader has planned a chunk on one node. The seal accepts that even if the cluster has grown since.
    pub(crate) has_single_copies: bool,
    /// Whether its client was active since the last commit of active uploads.
    touched: bool,
}

impl OpenUpload {
    /// An upload whose client is active.
    const fn new_active(number: ClusterUploadSeq, chunk_bytes: u64, recorded: bool) -> Self {
        Self { number, chunk_bytes, recorded, has_single_copies: false, touched: true }
    }
}

/// The attempt that a client may write for a chunk.
#[derive(Debug)]
pub(crate) enum Assignment {
    New(PlannedAttempt),
    /// An earlier attempt at the chunk, because the quota allows no new one.
    Repeated(PlannedAttempt),
}

/// Why a chunk gets no attempt.
#[derive(Debug)]
pub(crate) enum AttemptRefusal {
    UploadEnded,
    Quota(QuotaExhausted),
    Placement(placement::Refusal),
}

/// Owns a leader's soft state of uploads.
#[derive(Default)]
pub(crate) struct Uploads {
    epoch: Epoch,
    /// The sequence numbers that are reserved but not assigned yet.
    numbers: ReservedNumbers,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    open: OpenUploads<OpenUpload>,
    /// Uploads with ids up to this one may have rows that are not loaded here.
    rows_up_to: UploadId,
    /// Uploads above `rows_up_to` that ended in this leadership.
    ended: BTreeSet<UploadId>,
    /// The number of the last attempt of each user.
    last_attempts: BTreeMap<UserId, u64>,
    /// The disk space charged to each user.
    quota: WriteQuota,
}

impl State {
    /// Returns an unused attempt number. Each user has a separate, randomly placed range of numbers, so that attempt
    /// ids do not reveal how much other users upload (P9).
    fn next_attempt_number(&mut self, user: UserId, random: &Random) -> u64 {
        let attempts = &mut self.last_attempts;
        let last = attempts.get(&user).copied().unwrap_or_else(|| {
            let first = || random.number() >> ATTEMPTS_PER_USER_BITS << ATTEMPTS_PER_USER_BITS;
            let is_free = |first: &u64| attempts.values().all(|last| (last ^ first) >> ATTEMPTS_PER_USER_BITS != 0);
            std::iter::repeat_with(first).find(is_free).unwrap_or_default()
        });
        attempts.insert(user, last + 1);
        last + 1
    }
}

impl Uploads {
    /// Creates the state for a new leader. The tables may already have rows for uploads up to `rows_up_to`.
    pub(crate) fn new(epoch: Epoch, rows_up_to: UploadId, limits: QuotaLimits) -> Self {
        let state = State { rows_up_to, quota: WriteQuota::new(limits), ..State::default() };
        Self { epoch, numbers: ReservedNumbers::default(), state: Mutex::new(state) }
    }

    /// Returns the upload if it is known to be open, and records that its client is active.
    pub(crate) fn find(&self, upload: UploadId) -> Option<OpenUpload> {
        let mut known = self.state.lock();
        let open = known.open.get_mut(upload)?;
        open.touched = true;
        Some(*open)
    }

    /// Whether the tables may have a row of an upload that is not open here.
    pub(crate) fn may_have_row(&self, upload: UploadId) -> bool {
        let known = self.state.lock();
        upload <= known.rows_up_to || known.ended.contains(&upload)
    }

    /// Adds an open upload that has a row.
    pub(crate) fn add_recorded(&self, upload: UploadId, number: ClusterUploadSeq, chunk_bytes: u64) -> OpenUpload {
        let open = OpenUpload::new_active(number, chunk_bytes, true);
        self.state.lock().open.insert_recorded(upload, open);
        open
    }

    /// Returns an unused sequence number. `reserve` commits a new block of numbers when needed.
    pub(crate) async fn take_number<F>(&self, reserve: impl Fn() -> F) -> Result<ClusterUploadSeq, RpcError>
    where
        F: Future<Output = Result<RangeInclusive<u64>, RpcError>> + Send + 'static,
    {
        let (number, _) = self.numbers.take(|_| reserve()).await?;
        Ok(ClusterUploadSeq::new(number))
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
        *self.state.lock().open.begin(upload, OpenUpload::new_active(number, chunk_bytes, false), now)
    }

    /// Assigns an attempt at `chunk` to `writer`. A new attempt goes to the nodes that `place` chooses, and is charged.
    /// Among earlier attempts, one whose nodes satisfy `suits` is preferred. Neither function may use the leadership.
    pub(crate) fn assign_attempt(
        &self,
        chunk: &Chunk,
        writer: UserId,
        place: impl FnOnce() -> Result<Placement, placement::Refusal>,
        suits: impl Fn(Placement) -> bool,
        random: &Random,
        now: Instant,
    ) -> Result<Assignment, AttemptRefusal> {
        let mut known = self.state.lock();
        if known.open.get(chunk.upload).is_none() {
            return Err(AttemptRefusal::UploadEnded);
        }
        if let Some(earlier) = known.quota.admit(chunk, suits, now).map_err(AttemptRefusal::Quota)? {
            return Ok(Assignment::Repeated(earlier));
        }
        let place = place().map_err(AttemptRefusal::Placement)?;
        if let Some(open) = known.open.get_mut(chunk.upload) {
            open.has_single_copies |= place.delegate.is_none();
        }
        let attempt = AttemptId::new(self.epoch, known.next_attempt_number(writer, random));
        let planned = PlannedAttempt { attempt, place, length: chunk.length };
        known.quota.charge(chunk, &planned);
        Ok(Assignment::New(planned))
    }

    /// See [`WriteQuota::record_hold`].
    pub(crate) fn record_hold(&self, upload: UploadId) {
        self.state.lock().quota.record_hold(upload);
    }

    /// Records that an upload was sealed with the attempts `named`, which hold `size` newly written bytes.
    pub(crate) fn record_seal(&self, upload: UploadId, named: &BTreeSet<AttemptId>, size: u64, now: Instant) {
        self.state.lock().quota.record_seal(upload, named, size, now);
    }

    /// Records that an upload has ended. The end must already be committed, because this call allows the upload's data
    /// to be dropped.
    pub(crate) fn record_end(&self, upload: UploadId, now: Instant) {
        let mut known = self.state.lock();
        known.open.remove(upload);
        known.quota.record_upload_end(upload, now);
        if upload > known.rows_up_to {
            known.ended.insert(upload);
        }
        while known.ended.len() > ENDED_MAX {
            if let Some(lowest) = known.ended.pop_first() {
                known.rows_up_to = lowest;
            }
        }
    }

    /// Returns at most `limit` unused attempts of ended uploads that `node` can drop. See [`WriteQuota::due_drops`].
    pub(crate) fn due_drops(&self, node: NodeId, now: Instant, limit: usize) -> BTreeSet<AttemptId> {
        self.state.lock().quota.due_drops(node, now, limit)
    }

    /// Records that `node` has dropped `replicas`. Returns those that may have a drop order in the log.
    pub(crate) fn record_drops(&self, node: NodeId, replicas: Vec<ReplicaId>) -> Vec<ReplicaId> {
        self.state.lock().quota.record_drops(node, replicas)
    }

    /// Records that rows of uploads up to `upload` were deleted.
    pub(crate) fn mark_forgotten(&self, upload: UploadId) {
        let mut known = self.state.lock();
        known.rows_up_to = known.rows_up_to.max(upload);
        let rows_up_to = known.rows_up_to;
        known.ended.retain(|ended| *ended > rows_up_to);
    }

    pub(crate) fn count(&self) -> usize {
        self.state.lock().open.count()
    }

    /// Returns the open uploads that have no row.
    pub(crate) fn unrecorded(&self) -> BTreeSet<UploadId> {
        self.state.lock().open.unrecorded().map(|(upload, _)| upload).collect()
    }

    /// Records that an upload now has a row with the sequence number `number`. Does nothing if the upload has ended
    /// meanwhile.
    pub(crate) fn mark_recorded(&self, upload: UploadId, number: ClusterUploadSeq) {
        let mut known = self.state.lock();
        if let Some(open) = known.open.get(upload).copied() {
            known.open.insert_recorded(upload, OpenUpload { number, recorded: true, ..open });
        }
    }

    /// Returns at most `limit` uploads that have no row and have been open for at least the duration `long`.
    pub(crate) fn long_lived(&self, now: Instant, long: Duration, limit: usize) -> Vec<(UploadId, OpenUpload)> {
        self.state.lock().open.long_lived(now, long).take(limit).map(|(upload, open)| (upload, *open)).collect()
    }

    /// Returns at most `limit` uploads that have a row and whose clients were active since the last call. The next call
    /// returns any uploads beyond the limit.
    pub(crate) fn take_active(&self, limit: usize) -> Vec<UploadId> {
        let mut known = self.state.lock();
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
        self.state.lock().open.get(upload).is_some_and(|open| open.touched)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UPLOAD: UploadId = UploadId::new(8);
    const NUMBER: ClusterUploadSeq = ClusterUploadSeq::new(4);
    const NODE: NodeId = NodeId::new(1);

    impl Uploads {
        pub(crate) fn reserved_numbers(&self) -> &ReservedNumbers {
            &self.numbers
        }
    }

    fn uploads() -> Uploads {
        let limits = QuotaLimits { settled_after: Duration::from_secs(60), ..QuotaLimits::default() };
        Uploads::new(Epoch::new(3), UploadId::new(7), limits)
    }

    fn assign(uploads: &Uploads, user: UserId, random: &Random) -> Result<AttemptId, AttemptRefusal> {
        let chunk = Chunk { user, upload: UPLOAD, index: 0, length: 64, room: 1 << 20, has_quota: true };
        let place = || Ok(Placement { primary: NODE, delegate: None });
        match uploads.assign_attempt(&chunk, user, place, |_| true, random, moment(1))? {
            Assignment::New(planned) => Ok(planned.attempt),
            Assignment::Repeated(_) => panic!("the quota allows a new attempt"),
        }
    }

    fn moment(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn an_upload_without_a_row_is_never_forgotten_while_it_is_open() {
        let uploads = uploads();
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
        let uploads = uploads();
        assert!(uploads.may_have_row(UploadId::new(7)));
        assert!(!uploads.may_have_row(UPLOAD));
        uploads.begin(UPLOAD, NUMBER, 64, moment(1));
        uploads.record_end(UPLOAD, moment(2));
        uploads.mark_recorded(UPLOAD, NUMBER);
        assert!(uploads.find(UPLOAD).is_none());
        assert!(uploads.may_have_row(UPLOAD));
        for upload in 10..10 + ENDED_MAX as u64 {
            uploads.record_end(UploadId::new(upload), moment(2));
        }
        assert!(uploads.may_have_row(UPLOAD), "evicted from `ended`, but covered by `rows_up_to`");
        assert!(!uploads.may_have_row(UploadId::new(1 << 40)));
        uploads.mark_forgotten(UploadId::new(1 << 41));
        assert!(uploads.may_have_row(UploadId::new(1 << 40)));
    }

    #[test]
    fn attempts_never_repeat() {
        let uploads = uploads();
        let random = Random::seeded(1);
        uploads.begin(UPLOAD, NUMBER, 64, moment(1));
        let next = |user| assign(&uploads, UserId::new(user), &random).unwrap().sequence();
        let first = next(1);
        let others = [next(2), next(2)];
        assert_eq!(next(1), first + 1, "ids must not reveal other users' attempts");
        assert!(others.iter().all(|other| other.abs_diff(first) > 1 << 30), "{others:?} {first}");
    }

    #[test]
    fn ended_upload_releases_its_attempts_and_gets_no_more() {
        let uploads = uploads();
        let random = Random::seeded(1);
        uploads.begin(UPLOAD, NUMBER, 64, moment(1));
        let attempt = assign(&uploads, UserId::new(1), &random).unwrap();
        assert!(uploads.due_drops(NODE, moment(1), 10).is_empty());
        uploads.record_end(UPLOAD, moment(1));
        assert!(matches!(assign(&uploads, UserId::new(1), &random), Err(AttemptRefusal::UploadEnded)));
        assert_eq!(uploads.due_drops(NODE, moment(2), 10), [attempt].into());
    }
}
