//! Admits a record: decides whether it may be written, and to which disk.
//!
//! Invariant (P10): admission never waits for another writer; it refuses instead. Otherwise two nodes could deadlock:
//! a primary would hold a segment while it waits for its delegate, and the delegate would wait for a segment in turn.

use std::pin::pin;
use std::sync::Arc;

use common::error::Kind;
use common::ids::{DiskId, ReplicaId};
use common::task;
use futures::stream::{self, Stream, StreamExt};

use super::BEING_DRAINED;
use super::disk_handle::DiskHandle;
use super::error::Error;
use super::index::{Entry, State};
use super::record::{Layout, RecordMeta};
use super::small_record_batcher::SMALL_WRITERS_PER_DISK_MAX;
use super::space::Reservation;
use super::store_state::StoreState;
use super::writer::{Begun, OpenRecord, Writer, is_valid_length, layout_for};

/// Whether the store already has a matching record of the replica.
enum Presence {
    Absent,
    Same(ReplicaId),
}

impl StoreState {
    pub(super) async fn begin(
        self: Arc<Self>,
        meta: RecordMeta,
        length_max: u64,
        disk: Option<DiskId>,
    ) -> Result<Begun, Error> {
        if !is_valid_length(length_max) {
            let reason = format!("replica {}: a chunk cannot be {length_max} bytes long", meta.replica);
            return Err(Error::Invalid { reason });
        }
        self.check_open()?;
        if let Presence::Same(replica) = self.presence(&meta)? {
            let stored = self.stored_replica(replica).await?;
            if disk.is_some_and(|disk| disk != stored.disk) {
                return Err(Error::Conflict { attempt: replica.attempt(), state: "stored on another disk" });
            }
            return Ok(Begun::Stored(stored));
        }
        if length_max <= self.config.small_record_bytes_max.get() {
            return self.begin_small(meta, length_max, disk).await;
        }
        // Run in a separate task, so that the segment is released even if the caller is cancelled.
        let runtime = self.runtime.clone();
        runtime.spawn(task::boxed(self.begin_streamed(meta, length_max, disk))).await.map_err(|_| Error::Closed)?
    }

    async fn begin_small(
        self: Arc<Self>,
        meta: RecordMeta,
        length_max: u64,
        disk: Option<DiskId>,
    ) -> Result<Begun, Error> {
        let bytes = layout_for(length_max).record_bytes(length_max);
        let mut refusal = self.offline_refusal(disk);
        let mut candidates = pin!(self.disks_by_preference(disk));
        while let Some(handle) = candidates.next().await {
            match self.reserve(&handle, bytes, false) {
                Ok(reservation) => {
                    self.mark_writing(&meta, &handle)?;
                    let open = self.open(&handle, meta, length_max, reservation);
                    return Ok(Begun::Writing(Writer::new(open)));
                }
                Err(error) => refusal.add(error),
            }
        }
        Err(refusal.into_error(bytes))
    }

    async fn begin_streamed(
        self: Arc<Self>,
        meta: RecordMeta,
        length_max: u64,
        disk: Option<DiskId>,
    ) -> Result<Begun, Error> {
        let bytes = Layout::Bulk.record_bytes(length_max);
        let mut refusal = self.offline_refusal(disk);
        let mut candidates = pin!(self.disks_by_preference(disk));
        while let Some(handle) = candidates.next().await {
            let reservation = match self.reserve(&handle, bytes, true) {
                Ok(reservation) => reservation,
                Err(error) => {
                    refusal.add(error);
                    continue;
                }
            };
            self.mark_writing(&meta, &handle)?;
            let mut open = self.open(&handle, meta.clone(), length_max, reservation);
            match handle.disk.acquire().await {
                Ok(segment) => {
                    let segment = open.segment.insert(segment);
                    match segment.allocate(bytes, 0).await {
                        Ok(()) => return Ok(Begun::Writing(Writer::new(open))),
                        Err(error) => refusal.add(error),
                    }
                }
                Err(error) => refusal.add(error),
            }
            open.abandon().await;
        }
        Err(refusal.into_error(bytes))
    }

    fn open(
        self: &Arc<Self>,
        handle: &DiskHandle,
        meta: RecordMeta,
        length_max: u64,
        reservation: Reservation,
    ) -> OpenRecord {
        OpenRecord {
            inner: Arc::clone(self),
            disk: Arc::clone(&handle.disk),
            meta,
            length_max,
            segment: None,
            reservation,
            progress: Box::default(),
        }
    }

    /// The error to return if no attached disk is eligible for the record.
    fn offline_refusal(&self, disk: Option<DiskId>) -> Refusal {
        if let Some(disk) = disk {
            let missing = || Error::Unwritable { reason: format!("disk {disk} is not in use here") };
            return Refusal(self.handle_of(disk).is_err().then(missing));
        }
        let offline = self.slots.iter().find_map(|slot| slot.offline());
        let offline = offline.map(|disk| format!("{}: {}", disk.path, disk.reason));
        let draining = self.disks().find(|handle| self.is_draining(handle));
        let draining = draining.map(|handle| format!("{}: {BEING_DRAINED}", handle.disk.disk.describe()));
        Refusal(offline.or(draining).map(|reason| Error::Unwritable { reason }))
    }

    /// Yields the disks in order of preference: healthy ones first, then by free space per active writer. Yields only
    /// `disk` if it is given, and otherwise skips draining disks.
    ///
    /// Each disk is yielded twice. The first pass uses the cached free space, so that a hanging disk does not delay a
    /// record that another disk can take. The second pass yields each disk after measuring its free space.
    fn disks_by_preference(&self, disk: Option<DiskId>) -> impl Stream<Item = DiskHandle> + Send + use<> {
        let is_allowed = |handle: &&DiskHandle| match disk {
            Some(disk) => disk == handle.disk.owner.disk,
            None => !self.is_draining(handle),
        };
        let mut disks = Vec::new();
        for (at, handle) in self.disks().filter(is_allowed).enumerate() {
            let room = handle.disk.space.usage();
            let score = room.free / (1 + u64::from(room.writers));
            disks.push(((handle.disk.is_degraded(), std::cmp::Reverse(score), at), handle.clone()));
        }
        disks.sort_by_key(|(score, _)| *score);
        let disks: Vec<DiskHandle> = disks.into_iter().map(|(_, handle)| handle).collect();
        let measured = stream::iter(disks.clone()).map(|handle| async move {
            if handle.disk.refusal_reason().is_none() {
                handle.disk.refresh_free_space().await;
            }
            handle
        });
        stream::iter(disks).chain(measured.buffer_unordered(usize::MAX))
    }

    fn reserve(&self, handle: &DiskHandle, bytes: u64, bulk: bool) -> Result<Reservation, Error> {
        let disk = &handle.disk;
        if let Some(reason) = disk.refusal_reason() {
            let reason = format!("{}: {reason}", disk.disk.describe());
            return Err(Error::Unwritable { reason });
        }
        let limit = if bulk { self.config.writers_per_disk_max } else { SMALL_WRITERS_PER_DISK_MAX };
        let reservation = disk.space.reserve(bytes, bulk, limit).map_err(|refused| match refused {
            super::space::ReserveError::Full => Error::Full { bytes },
            super::space::ReserveError::Busy => Error::Busy { what: "chunks written" },
        })?;
        for other in self.disks().filter(|other| other.disk.number != disk.number) {
            other.disk.space.record_other_reservation(&disk.space, bytes);
        }
        Ok(reservation)
    }

    /// Marks the replica as being written. Fails if a concurrent call has already begun, stored or dropped it.
    fn mark_writing(&self, meta: &RecordMeta, handle: &DiskHandle) -> Result<(), Error> {
        self.index.write(|content| {
            let replica = meta.replica;
            let attempt = replica.attempt();
            if content.has_tombstone(replica) {
                return Err(Error::Dropped { attempt });
            }
            if content.writing.contains_key(&replica) || content.records.contains(replica) {
                return Err(Error::Conflict { attempt, state: "being written by another request" });
            }
            content.writing.insert(replica, handle.disk.number);
            Ok(())
        })
    }

    fn presence(&self, meta: &RecordMeta) -> Result<Presence, Error> {
        let replica = meta.replica;
        let attempt = replica.attempt();
        let conflict = |state| Err(Error::Conflict { attempt, state });
        self.index.read(|content| {
            if content.has_tombstone(replica) {
                return Err(Error::Dropped { attempt });
            }
            if content.writing.contains_key(&replica) {
                return conflict("being written by another request");
            }
            match content.records.get(replica) {
                None => Ok(Presence::Absent),
                Some(entry) => match entry.state {
                    State::Stored if is_same(entry, meta) => Ok(Presence::Same(replica)),
                    State::Stored => conflict("stored with another upload, version or index"),
                    State::Suspect => conflict("stored but damaged"),
                    State::Dropped => Err(Error::Dropped { attempt }),
                },
            }
        })
    }
}

fn is_same(entry: &Entry, meta: &RecordMeta) -> bool {
    entry.upload == meta.upload && entry.version == meta.version && entry.index == meta.index
}

/// The error to return if no disk accepts the record. A busy disk takes precedence over a full disk, because being busy
/// is temporary. A full disk takes precedence over a failed disk, because its error names the remedy.
struct Refusal(Option<Error>);

impl Refusal {
    fn add(&mut self, error: Error) {
        let rank = |error: &Error| match error.kind() {
            Kind::Busy => 2,
            Kind::Full => 1,
            _ => 0,
        };
        if self.0.as_ref().is_none_or(|known| rank(&error) > rank(known)) {
            self.0 = Some(error);
        }
    }

    fn into_error(self, bytes: u64) -> Error {
        match self.0 {
            Some(error) if error.kind() == Kind::Full => Error::Full { bytes },
            Some(error) => error,
            None => Error::Unwritable { reason: "it has no data directories".to_owned() },
        }
    }
}
