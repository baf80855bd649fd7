//! Uploads that the leader of the supernodes or of a cluster opens without a Raft commit
//! (`docs/internals/decisions.md#uploads-open-without-a-commit`).
//!
//! These uploads exist only in the leader's memory ([`OpenUploads`]). Each takes its upload number from a block that an
//! earlier commit reserved ([`ReservedNumbers`]). The command that ends the upload writes its database row. If the
//! upload stays open for a long time, a separate command writes the row earlier. If the leader fails before the row is
//! written, the client opens the upload again. `OpenUploads` and `ReservedNumbers` are valid only until the leader
//! loses leadership.
//!
//! Two rules ensure that each upload has only one outcome. First, when a supernode becomes leader, it marks each
//! reserved upload number as lost unless its upload has a row (`CloseUploads`). Second, a seal request carries the
//! epoch in which its upload number was issued, so a later leader rejects the seal of an uncommitted upload.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use common::ids::UploadId;
use common::task;
use common::time::Instant;
use proto::error::RpcError;
use tokio::sync::{Mutex, MutexGuard};

/// How many upload numbers one commit reserves. Numbers that a failed leader leaves unassigned are never used. Keep the
/// block small, because a group detects that it has lost state only when it sees a number beyond the reserved block.
pub const NUMBERS_RESERVED: u32 = 128;
/// When only this many upload numbers are left, the next block is reserved in the background, so that no request waits
/// for it.
const NUMBERS_LOW: usize = 64;

/// Assigns each reserved upload number once.
#[derive(Clone, Debug, Default)]
pub struct ReservedNumbers(Arc<Mutex<FreeNumbers>>);

#[derive(Debug, Default)]
pub struct FreeNumbers {
    /// Reserved and not assigned yet.
    pub free: VecDeque<u64>,
    /// Whether a reservation is in progress. The block that it returns may be lower than every number in `free`.
    pub reserving: bool,
}

impl ReservedNumbers {
    /// Returns the next upload number and a lock guard. Other callers cannot take or see numbers until the guard is
    /// dropped. `reserve` commits a new block when needed. Fails if no number is free and `reserve` fails.
    pub async fn take<F>(
        &self,
        reserve: impl Fn(&FreeNumbers) -> F,
    ) -> Result<(u64, MutexGuard<'_, FreeNumbers>), RpcError>
    where
        F: Future<Output = Result<RangeInclusive<u64>, RpcError>> + Send + 'static,
    {
        let mut numbers = self.lock().await;
        if (1..=NUMBERS_LOW).contains(&numbers.free.len()) && !numbers.reserving {
            task::spawn(self.clone().reserve_ahead(reserve(&numbers)));
            numbers.reserving = true;
        }
        loop {
            if let Some(number) = numbers.free.pop_front() {
                return Ok((number, numbers));
            }
            let block = reserve(&numbers).await?;
            numbers.free.extend(block);
        }
    }

    pub async fn lock(&self) -> MutexGuard<'_, FreeNumbers> {
        self.0.lock().await
    }

    async fn reserve_ahead(self, reserving: impl Future<Output = Result<RangeInclusive<u64>, RpcError>>) {
        let reserved = reserving.await;
        let mut numbers = self.lock().await;
        numbers.reserving = false;
        match reserved {
            Ok(block) => numbers.free.extend(block),
            Err(error) => tracing::debug!(%error, "cannot reserve upload numbers; the next upload tries again"),
        }
    }
}

/// A leader's in-memory state for each open upload, and the set of uploads that have no row.
#[derive(Debug)]
pub struct OpenUploads<T> {
    open: BTreeMap<UploadId, T>,
    /// When each upload without a row was opened.
    unrecorded: BTreeMap<UploadId, Instant>,
}

impl<T> Default for OpenUploads<T> {
    fn default() -> Self {
        Self { open: BTreeMap::new(), unrecorded: BTreeMap::new() }
    }
}

impl<T> OpenUploads<T> {
    /// Adds an upload that has no row. If the upload is already open, returns its existing state.
    pub fn begin(&mut self, upload: UploadId, state: T, now: Instant) -> &T {
        self.open.entry(upload).or_insert_with(|| {
            self.unrecorded.insert(upload, now);
            state
        })
    }

    /// Adds or replaces an upload that has a row.
    pub fn insert_recorded(&mut self, upload: UploadId, state: T) {
        self.unrecorded.remove(&upload);
        self.open.insert(upload, state);
    }

    pub fn remove(&mut self, upload: UploadId) -> Option<T> {
        self.unrecorded.remove(&upload);
        self.open.remove(&upload)
    }

    pub fn get(&self, upload: UploadId) -> Option<&T> {
        self.open.get(&upload)
    }

    pub fn get_mut(&mut self, upload: UploadId) -> Option<&mut T> {
        self.open.get_mut(&upload)
    }

    pub fn count(&self) -> usize {
        self.open.len()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (UploadId, &mut T)> {
        self.open.iter_mut().map(|(upload, state)| (*upload, state))
    }

    /// The uploads without a row, in order of id.
    pub fn unrecorded(&self) -> impl Iterator<Item = (UploadId, &T)> {
        self.unrecorded.keys().filter_map(|upload| Some((*upload, self.get(*upload)?)))
    }

    /// The uploads that have no row and, at `now`, have been open for at least the duration `long`. Their rows are due
    /// to be written.
    pub fn long_lived(&self, now: Instant, long: Duration) -> impl Iterator<Item = (UploadId, &T)> {
        let lasting = self.unrecorded.iter().filter(move |(_, since)| now.since(**since) >= long);
        lasting.filter_map(|(upload, _)| Some((*upload, self.get(*upload)?)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use common::error::Kind;

    use super::*;

    #[tokio::test]
    async fn each_number_is_assigned_once_also_when_commits_fail() {
        let (numbers, commits) = (ReservedNumbers::default(), AtomicU64::new(0));
        let reserve = |_: &FreeNumbers| {
            let commit = commits.fetch_add(1, Ordering::Relaxed);
            let block = commit * 100..=commit * 100 + 99;
            std::future::ready(
                (commit % 2 == 1).then_some(block).ok_or_else(|| RpcError::new(Kind::Retry, "E_BUSY", "")),
            )
        };
        assert!(numbers.take(reserve).await.is_err());
        let mut taken = std::collections::BTreeSet::new();
        for _ in 0..1000 {
            // Blocks are reserved ahead, so that no caller waits for a commit or sees it fail.
            assert!(taken.insert(numbers.take(reserve).await.unwrap().0));
            tokio::task::yield_now().await;
        }
    }
}
