//! Bounds the disk space that a user can occupy, regardless of how the client behaves.
//!
//! A node stores an attempt without asking its leader, so an attempt is charged to its user as soon as it is planned.
//! The charge ends when the nodes report that they have dropped the attempt. Sealed bytes stay charged for
//! [`QuotaLimits::settled_after`] after the seal. That is long enough for the cluster to drop a version that was
//! refused, or that was published and deleted immediately.
//!
//! Invariants: a user's charges stay below twice the quota plus [`QuotaLimits::spare_bytes`]. Repeated attempts at a
//! chunk may use only half of that limit, so that retries never take the space that the upload's remaining chunks need.
//! If a client keeps retrying, the leader reuses an earlier attempt instead of planning a new one. This uses no more
//! space, because a node stores each attempt only once. Only attempts of ended uploads are dropped (P6).
//!
//! A user without a quota may fill the disks with files anyway. For that user, only repeated attempts are limited, to a
//! share of the free space. One user may write both with and without a quota, for example an administrator in other
//! users' buckets. Such a user has a separate account for each case.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use common::ids::{AttemptId, Epoch, Generation, NodeId, ReplicaId, UploadId, UserId};
use common::time::Instant;
use proto::CHUNKS_PER_VERSION_MAX;

use super::placement::Placement;

/// Limit on the attempts of one user: twice the maximum number of chunks in a version.
const ATTEMPTS_PER_USER_MAX: u32 = 2 * CHUNKS_PER_VERSION_MAX;
/// Minimum charge per attempt, because an attempt also takes memory here and a header on disk.
const ATTEMPT_BYTES_MIN: u64 = 4096;
/// Charges for sealed bytes expire in batches. This is the number of batches per [`QuotaLimits::settled_after`].
const STEPS: u32 = 32;
const FIRST_ATTEMPT: AttemptId = AttemptId::new(Epoch::new(0), 0);
const LAST_ATTEMPT: AttemptId = AttemptId::new(Epoch::new(u64::MAX), u64::MAX);

/// Limits on written bytes, and how long they stay charged.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct QuotaLimits {
    /// Bytes allowed beyond twice the quota. This margin matters if the quota is small.
    pub(crate) spare_bytes: u64,
    /// Delay between the end of an unsealed upload and the first order to drop its attempts.
    pub(crate) drop_delay: Duration,
    /// The same delay for the unused attempts of a held upload, whether or not it was sealed.
    pub(crate) held_drop_delay: Duration,
    /// Time in which the cluster drops the chunks of a version that was refused or deleted.
    pub(crate) settled_after: Duration,
}

/// A chunk that a user wants to write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Chunk {
    pub(crate) user: UserId,
    pub(crate) upload: UploadId,
    pub(crate) index: u32,
    /// The most bytes that the attempt may have.
    pub(crate) length: u64,
    /// Quota available to the upload, in bytes. If there is no quota, this is the limit on the total bytes of repeated
    /// attempts.
    pub(crate) room: u64,
    pub(crate) has_quota: bool,
}

impl Chunk {
    fn account(&self) -> AccountId {
        AccountId { user: self.user, has_quota: self.has_quota }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct AccountId {
    user: UserId,
    has_quota: bool,
}

/// An attempt that a client may write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PlannedAttempt {
    pub(crate) attempt: AttemptId,
    pub(crate) place: Placement,
    pub(crate) length: u64,
}

/// The user's charges have reached the limit, and there is no earlier attempt at the chunk to reuse. The text has no
/// figure, because the charges include the uploads of other writers (P9).
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the write allowance of twice the quota is used up by unfinished and recent uploads, until their space can be \
     reclaimed"
)]
pub(crate) struct QuotaExhausted;

#[derive(Clone, Copy, Debug)]
struct Attempt {
    account: AccountId,
    place: Placement,
    length: u64,
    /// Whether there was an earlier attempt at the same chunk.
    is_repeated: bool,
    /// How many times this attempt was reused for a later plan.
    repeats: u32,
}

#[derive(Debug)]
struct OpenAttempts {
    account: AccountId,
    room: u64,
    /// Whether the attempts may be the only copy of their data. If the upload fails, its client reads them back (P15).
    is_held: bool,
    /// Sorted by chunk index, then in planning order.
    attempts: BTreeMap<(u32, AttemptId), Attempt>,
}

/// An attempt of an upload that has ended.
#[derive(Debug)]
struct UnreclaimedAttempt {
    attempt: Attempt,
    /// Time of the first drop order.
    due: Instant,
}

#[derive(Default, Debug)]
struct Account {
    attempts: u32,
    /// Total bytes of the attempts counted in `attempts`.
    bytes: u64,
    /// The part of `bytes` in repeated attempts.
    repeated_bytes: u64,
    recent: VecDeque<ChargeBatch>,
}

/// A group of charges that expire at the same time.
#[derive(Debug)]
struct ChargeBatch {
    until: Instant,
    sealed_bytes: u64,
    /// The largest quota that was available to an upload.
    room: u64,
}

/// The accounts of all users. They last for one leader epoch.
#[derive(Default, Debug)]
pub(crate) struct WriteQuota {
    terms: QuotaLimits,
    accounts: BTreeMap<AccountId, Account>,
    open: BTreeMap<UploadId, OpenAttempts>,
    leftovers: BTreeMap<AttemptId, UnreclaimedAttempt>,
    /// The keys of `leftovers`, by the time of their first drop order.
    by_due: BTreeSet<(Instant, AttemptId)>,
    /// The drops that nodes have not reported yet.
    drops: BTreeSet<(NodeId, Instant, AttemptId)>,
}

impl WriteQuota {
    pub(crate) fn new(terms: QuotaLimits) -> Self {
        Self { terms, ..Self::default() }
    }

    /// Returns `None` if a new attempt at `chunk` is allowed. Otherwise returns the least reused earlier attempt,
    /// preferring one whose nodes satisfy `suits`.
    ///
    /// Errors: no new attempt is allowed, and the chunk has no earlier attempt.
    pub(crate) fn admit(
        &mut self,
        chunk: &Chunk,
        suits: impl Fn(Placement) -> bool,
        now: Instant,
    ) -> Result<Option<PlannedAttempt>, QuotaExhausted> {
        let account = self.accounts.entry(chunk.account()).or_default();
        account.record_usage(0, chunk.room, now, self.terms.settled_after);
        let open = self.open.get_mut(&chunk.upload).into_iter();
        let mut earlier = open.flat_map(|open| open.attempts.range_mut(attempt_key_range(chunk.index))).peekable();
        if account.has_room(chunk, earlier.peek().is_some(), self.terms.spare_bytes) {
            return Ok(None);
        }
        let again = earlier
            .filter(|(_, earlier)| earlier.length >= chunk.length)
            .min_by_key(|(_, earlier)| (!suits(earlier.place), earlier.repeats));
        let ((_, attempt), earlier) = again.ok_or(QuotaExhausted)?;
        earlier.repeats += 1;
        Ok(Some(PlannedAttempt { attempt: *attempt, place: earlier.place, length: earlier.length }))
    }

    /// Charges a new attempt at `chunk`.
    pub(crate) fn charge(&mut self, chunk: &Chunk, planned: &PlannedAttempt) {
        let new =
            || OpenAttempts { account: chunk.account(), room: chunk.room, is_held: false, attempts: BTreeMap::new() };
        let attempts = &mut self.open.entry(chunk.upload).or_insert_with(new).attempts;
        let is_repeated = attempts.range(attempt_key_range(chunk.index)).next().is_some();
        let (account, PlannedAttempt { place, length, .. }) = (chunk.account(), *planned);
        let attempt = Attempt { account, place, length, is_repeated, repeats: 0 };
        attempts.insert((chunk.index, planned.attempt), attempt);
        self.accounts.entry(account).or_default().add(&attempt);
    }

    /// Records that the client of `upload` is about to drop its own copy of the data.
    pub(crate) fn record_hold(&mut self, upload: UploadId) {
        if let Some(open) = self.open.get_mut(&upload) {
            open.is_held = true;
        }
    }

    /// Records that an upload was sealed with `size` newly written bytes. `named` holds the attempts that the seal
    /// uses. The upload's other attempts can be dropped.
    pub(crate) fn record_seal(&mut self, upload: UploadId, named: &BTreeSet<AttemptId>, size: u64, now: Instant) {
        let Some(mut ended) = self.open.remove(&upload) else { return };
        let account = self.accounts.entry(ended.account).or_default();
        account.record_usage(size, ended.room, now, self.terms.settled_after);
        ended.attempts.retain(|(_, attempt), known| {
            let is_named = named.contains(attempt);
            if is_named && let Some(account) = self.accounts.get_mut(&known.account) {
                account.remove(known);
            }
            !is_named
        });
        self.schedule_drops(ended, now, Duration::ZERO);
    }

    /// Records that an upload has ended. Unless it was sealed, all of its attempts can be dropped after a while.
    pub(crate) fn record_upload_end(&mut self, upload: UploadId, now: Instant) {
        if let Some(ended) = self.open.remove(&upload) {
            self.schedule_drops(ended, now, self.terms.drop_delay);
        }
    }

    fn schedule_drops(&mut self, ended: OpenAttempts, now: Instant, delay: Duration) {
        let due = now + if ended.is_held { delay.max(self.terms.held_drop_delay) } else { delay };
        for ((_, id), attempt) in ended.attempts {
            self.drops.extend(attempt.place.nodes().map(|node| (node, due, id)));
            self.by_due.insert((due, id));
            self.leftovers.insert(id, UnreclaimedAttempt { attempt, due });
        }
    }

    /// Returns at most `limit` attempts whose first-generation replicas `node` can drop. The caller checks that no
    /// version references them. If a node does not report a drop in time, the charge ends anyway. The replica is then
    /// dropped when the node returns and reports its inventory.
    pub(crate) fn due_drops(&mut self, node: NodeId, now: Instant, limit: usize) -> BTreeSet<AttemptId> {
        while let Some((due, attempt)) = self.by_due.first().copied()
            && due + self.terms.settled_after <= now
        {
            self.release_charge(attempt);
        }
        let of_node = (node, Instant::default(), FIRST_ATTEMPT)..=(node, now, LAST_ATTEMPT);
        self.drops.range(of_node).take(limit).map(|(_, _, attempt)| *attempt).collect()
    }

    /// Records that `node` has dropped `replicas`. Returns the replicas that may have a drop order in the log. Drops
    /// that [`WriteQuota::due_drops`] ordered are not in the log, so the first report of such a drop is left out of the
    /// result.
    pub(crate) fn record_drops(&mut self, node: NodeId, mut replicas: Vec<ReplicaId>) -> Vec<ReplicaId> {
        replicas.retain(|replica| {
            let attempt = replica.attempt();
            // Uploads write only the first generation.
            let is_written = replica.generation() == Generation::FIRST;
            let Some(leftover) = self.leftovers.get(&attempt).filter(|_| is_written) else { return true };
            let due = leftover.due;
            if !self.drops.remove(&(node, due, attempt)) {
                return true;
            }
            let mut nodes = leftover.attempt.place.nodes();
            if !nodes.any(|other| self.drops.contains(&(other, due, attempt))) {
                self.release_charge(attempt);
            }
            false
        });
        replicas
    }

    /// Ends the charge for an attempt of an ended upload.
    fn release_charge(&mut self, attempt: AttemptId) {
        let Some(leftover) = self.leftovers.remove(&attempt) else { return };
        self.by_due.remove(&(leftover.due, attempt));
        for node in leftover.attempt.place.nodes() {
            self.drops.remove(&(node, leftover.due, attempt));
        }
        if let Some(account) = self.accounts.get_mut(&leftover.attempt.account) {
            account.remove(&leftover.attempt);
        }
    }
}

/// The keys of all attempts at the chunk `index`.
const fn attempt_key_range(index: u32) -> RangeInclusive<(u32, AttemptId)> {
    RangeInclusive::new((index, FIRST_ATTEMPT), (index, LAST_ATTEMPT))
}

impl Attempt {
    fn charge(&self) -> u64 {
        self.length.max(ATTEMPT_BYTES_MIN)
    }
}

impl Account {
    fn add(&mut self, attempt: &Attempt) {
        self.attempts += 1;
        self.bytes += attempt.charge();
        self.repeated_bytes += if attempt.is_repeated { attempt.charge() } else { 0 };
    }

    fn remove(&mut self, attempt: &Attempt) {
        self.attempts -= 1;
        self.bytes -= attempt.charge();
        self.repeated_bytes -= if attempt.is_repeated { attempt.charge() } else { 0 };
    }

    /// Records `sealed_bytes` and the available quota (`room`), and keeps them at least until `now + span`. Removes
    /// expired entries.
    fn record_usage(&mut self, sealed_bytes: u64, room: u64, now: Instant, span: Duration) {
        while self.recent.front().is_some_and(|first| first.until <= now) {
            self.recent.pop_front();
        }
        let until = now + span;
        match self.recent.back_mut().filter(|last| until <= last.until) {
            Some(last) => {
                last.sealed_bytes += sealed_bytes;
                last.room = last.room.max(room);
            }
            None => self.recent.push_back(ChargeBatch { until: until + span / STEPS, sealed_bytes, room }),
        }
    }

    fn charged_bytes(&self) -> u64 {
        self.bytes + self.recent.iter().map(|recent| recent.sealed_bytes).sum::<u64>()
    }

    /// Whether another attempt at `chunk` may be planned.
    fn has_room(&self, chunk: &Chunk, is_repeated: bool, spare_bytes: u64) -> bool {
        // The available quota shrinks with each upload, so use the largest recent value.
        let room = self.recent.iter().map(|recent| recent.room).max().unwrap_or(0);
        let limit = room.saturating_add(spare_bytes);
        self.attempts < ATTEMPTS_PER_USER_MAX
            && (!chunk.has_quota || self.charged_bytes() + chunk.length <= limit.saturating_add(room))
            && (!is_repeated || self.repeated_bytes + chunk.length <= limit)
    }
}

#[cfg(test)]
mod tests;
