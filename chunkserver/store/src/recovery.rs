//! Recovers a disk at start: reads the last valid checkpoint, the journals, and the segment data written after that
//! checkpoint.
//!
//! Invariants:
//! - Acknowledged records are found. Unacknowledged ones are found whole or not at all. Replicas with a tombstone are
//!   not found.
//! - Everything found is synced before it becomes visible. A killed process may leave records that exist only in the
//!   page cache, so a power cut would lose them. After a failed fsync, even a later fsync might not write the cached
//!   records ([`super::sync_recovered::sync_found`]).
//! - The store never writes into a segment of an earlier process: recovery seals each segment after its last record
//!   ([`super::replay`]).
//! - If something cannot be read or synced, it is not deleted, sealed, truncated or omitted from a checkpoint; the disk
//!   is held instead. A held disk serves only the records that are known to be valid, and nothing on it changes until
//!   the whole recovery succeeds ([`super::disk_retry`]). Damage (bytes that are readable but wrong) does not cause a
//!   disk to be held.
//!
//! Recovery scans each segment that the checkpoint does not list as sealed, starting at the segment's recorded end. It
//! then applies all journals. Without an intact checkpoint it scans all segments.
//!
//! The result depends on the time of the crash:
//!
//! - A crash between a record's first write and its fsync leaves any subset of its sectors. Recovery syncs and keeps
//!   the record if it is complete, and otherwise truncates it.
//! - A crash between the fsync and the acknowledgement leaves a complete record, which is kept.
//! - A crash after a tombstone is written, but before the next checkpoint has synced the hole, can leave the record's
//!   data. The hole is punched again.

use std::collections::BTreeSet;
use std::path::PathBuf;

use common::disk::buffer::AlignedBuf;
use common::disk::{Disk, OpenMode, PAGE_BYTES};
use common::error::chain;
use common::ids::{DiskId, ReplicaId};

use super::checkpoint::remove_if_exists;
use super::checkpoint_file::{self, CheckpointFile, Snapshot};
use super::disk_handle::CheckpointList;
use super::disk_identity::temporary_name;
use super::error::Error;
use super::index::{DiskContent, DiskNumber, Entry, JournalEntry};
use super::journal::{self, JOURNAL_BYTES};
use super::records::Records;
use super::schema::{DecodeError, PAGE, describe_unsupported_version};
use super::segment::{Owner, SegmentName};
use super::sync_recovered::sync_found;

/// The recovery report of one data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    pub disk: DiskId,
    pub path: PathBuf,
    /// The directory was empty and became a new disk.
    pub is_new: bool,
    pub records: u64,
    /// Readable records that were found in segments and not in a checkpoint.
    pub replayed: u64,
    /// Bytes read from segments.
    pub scanned_bytes: u64,
    /// Records that a crash left incomplete. Recovery removed them.
    pub torn: u64,
    /// Damaged records, marked as suspect.
    pub suspects: u64,
    /// Records whose segment is missing, although a checkpoint lists them and the leader never dropped them.
    pub lost: Vec<ReplicaId>,
    /// Other problems that an operator should know, one sentence each.
    pub problems: Vec<String>,
}

/// The result of a disk's recovery, before it is merged into the index.
pub(super) struct RecoveredDisk {
    pub(super) content: DiskContent,
    pub(super) records: Records<Entry>,
    /// Records whose segment is missing.
    pub(super) missing: Vec<ReplicaId>,
    /// Journal entries, oldest first.
    pub(super) notes: Vec<JournalEntry>,
    pub(super) checkpoints: CheckpointList,
    pub(super) next_journal: u64,
    /// Bytes of all files that are not segments.
    pub(super) other_bytes: u64,
    pub(super) report: Recovered,
}

/// Reads `disk`, seals its segments and persists the data that it finds. If an I/O error occurs or the data has an
/// unsupported format, the disk is held.
pub(super) async fn load(disk: &Disk, owner: Owner, number: DiskNumber, is_new: bool) -> RecoveredDisk {
    let mut loaded = RecoveredDisk::new(disk, owner, is_new);
    if let Err(error) = loaded.load_all(disk, owner, number).await {
        // Discard the partial result. Without all journal entries, recovery cannot tell which records were dropped.
        // Without all segments, it cannot tell which records are missing.
        loaded.records = Records::default();
        loaded.content.segments.clear();
        loaded.hold(chain(&error));
    }
    loaded
}

impl RecoveredDisk {
    fn new(disk: &Disk, owner: Owner, is_new: bool) -> Self {
        Self {
            content: DiskContent::default(),
            records: Records::default(),
            missing: Vec::new(),
            notes: Vec::new(),
            checkpoints: CheckpointList { next_number: 1, ..CheckpointList::default() },
            next_journal: 1,
            other_bytes: PAGE,
            report: Recovered {
                disk: owner.disk,
                path: disk.describe().into(),
                is_new,
                records: 0,
                replayed: 0,
                scanned_bytes: 0,
                torn: 0,
                suspects: 0,
                lost: Vec::new(),
                problems: Vec::new(),
            },
        }
    }

    pub(super) fn report_problem(&mut self, sentence: String) {
        self.report.problems.push(sentence);
    }

    /// Marks the disk as held. Only the first reason is kept.
    fn hold(&mut self, reason: String) {
        self.report_problem(format!("the disk is read-only until this is resolved: {reason}"));
        self.content.held.get_or_insert(reason);
    }

    /// Fails if a file that the rest of recovery depends on cannot be read, or has a version that this build does not
    /// support.
    async fn load_all(&mut self, disk: &Disk, owner: Owner, number: DiskNumber) -> Result<(), Error> {
        let names = disk.list().await?;
        for name in names.iter().filter(|name| name.ends_with(&temporary_name(""))) {
            if let Err(error) = remove_if_exists(disk, name).await {
                self.report_problem(format!("failed to remove {name}: {error}"));
            }
        }
        self.load_checkpoint(disk, owner, number, &names).await?;
        self.load_journals(disk, owner, &names).await?;
        let segments: BTreeSet<SegmentName> = names.iter().filter_map(|name| SegmentName::parse(name)).collect();
        self.record_missing_segments(&segments);
        let mut left = 0;
        let mut first = None;
        for name in segments {
            match self.load_segment(disk, number, name).await {
                Err(Error::Disk(error)) => {
                    left += 1;
                    first = first.or(Some(error));
                }
                outcome => outcome?,
            }
        }
        if let Some(error) = first {
            self.hold(format!("{left} segments could not be read or made durable: {}", chain(&error)));
        }
        Ok(())
    }

    async fn load_checkpoint(
        &mut self,
        disk: &Disk,
        owner: Owner,
        number: DiskNumber,
        names: &[String],
    ) -> Result<(), Error> {
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| checkpoint_file::parse_name(name)).collect();
        numbers.sort_unstable();
        self.checkpoints.next_number = numbers.last().map_or(1, |last| last + 1);
        let mut is_found = false;
        for at in numbers.into_iter().rev() {
            let opened = match CheckpointFile::open(disk, owner, at).await {
                // Only the newest valid checkpoint is loaded. Older ones only determine which journals are kept.
                Ok(Ok(file)) if !is_found => match file.read(number).await {
                    Ok(Some(snapshot)) => {
                        self.apply_snapshot(file.journal(), snapshot);
                        is_found = true;
                        Ok(Ok(file))
                    }
                    Ok(None) => Ok(Err(DecodeError::Damaged)),
                    Err(error) => Err(error),
                },
                opened => opened,
            };
            match opened {
                Ok(Ok(file)) => {
                    self.other_bytes += file.bytes();
                    self.checkpoints.files.insert(0, (at, file.journal()));
                }
                Ok(Err(DecodeError::OtherVersion(version))) => {
                    let reason = format!("it has a checkpoint {}", describe_unsupported_version(version));
                    return Err(Error::Directory { path: disk.describe().into(), reason });
                }
                Ok(Err(DecodeError::Damaged)) => {
                    // The damaged checkpoint is not added to the list. It is deleted once two newer checkpoints exist.
                    self.report_problem(format!("checkpoint {at} is damaged; the segments are read instead"));
                }
                Err(Error::Disk(error)) if error.is_of_medium() => {
                    self.report_problem(format!("checkpoint {at} cannot be read: {}", chain(&error)));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn apply_snapshot(&mut self, journal: u64, snapshot: Snapshot) {
        let Snapshot { highest_segment, epoch, segments, records, tombstones, hole_bytes } = snapshot;
        self.next_journal = journal;
        self.content.highest_segment = highest_segment;
        self.content.epoch = epoch;
        self.content.segments = segments.into_iter().collect();
        self.content.hole_bytes = hole_bytes;
        self.records = records;
        for replica in tombstones {
            // A tombstone may belong to a record on an unrecovered disk. The checkpoint does not say which tombstones
            // are affected, so assume that all are.
            self.content.tombstones.insert(replica, true);
        }
    }

    async fn load_journals(&mut self, disk: &Disk, owner: Owner, names: &[String]) -> Result<(), Error> {
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| journal::parse_name(name)).collect();
        numbers.sort_unstable();
        for number in numbers {
            self.next_journal = self.next_journal.max(number + 1);
            self.other_bytes += JOURNAL_BYTES;
            let file = disk.open(&journal::file_name(number), OpenMode::ReadDirect).await?;
            let bytes = JOURNAL_BYTES as usize;
            let content = file.read(0, bytes, AlignedBuf::unpooled(bytes)).await?;
            let end = content.len() as u64;
            let mut damaged = 0;
            for (at, page) in content.as_slice().chunks(PAGE_BYTES).enumerate() {
                match journal::decode_page(owner.disk, number, at as u64 * PAGE, page) {
                    Ok(notes) => self.notes.extend(notes),
                    Err(DecodeError::OtherVersion(version)) => {
                        let reason = format!("it has a journal {}", describe_unsupported_version(version));
                        return Err(Error::Directory { path: disk.describe().into(), reason });
                    }
                    Err(DecodeError::Damaged) if page.iter().all(|byte| *byte == 0) => {}
                    Err(DecodeError::Damaged) => damaged += 1,
                }
            }
            if damaged > 1 {
                self.report_problem(format!("journal {number} has {damaged} damaged pages; deletions may be undone"));
            }
            // A killed process may have left unsynced entries. They take effect now, so they must be made durable.
            if let Err(error) = sync_journal(disk, number, end).await {
                self.hold(format!("journal {number} could not be made durable: {}", chain(&error)));
            }
        }
        Ok(())
    }

    fn record_missing_segments(&mut self, there: &BTreeSet<SegmentName>) {
        let there: BTreeSet<_> = there.iter().map(|name| name.id).collect();
        self.content.segments.retain(|id, _| there.contains(id));
        let missing = &mut self.missing;
        self.records.retain(|replica, entry| {
            let is_there = there.contains(&entry.segment);
            if !is_there {
                missing.push(replica);
            }
            is_there
        });
    }
}

async fn sync_journal(disk: &Disk, number: u64, end: u64) -> Result<(), Error> {
    let file = disk.open(&journal::file_name(number), OpenMode::Update).await?;
    sync_found(&file, std::slice::from_ref(&(0..end))).await
}
