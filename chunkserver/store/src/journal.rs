//! The journal of one disk: small entries that must be durable immediately. One task writes it; concurrent callers
//! share a sync (group commit).
//!
//! A journal file is a sequence of self-contained pages. A page torn by a crash therefore invalidates no other page.
//! The checksum is bound to the disk, the file's number and the page's offset. An entry is a kind (1 byte) followed by
//! 24 bytes of content. Kind 1 is a tombstone and kind 3 marks a suspect record. Both contain a replica id. Kind 2
//! contains an epoch, followed by 16 zero bytes.
//!
//! Invariant: entries are applied to the index after the sync that covers them and before their callers get a result.
//! The task that applies them also rotates the files. After it rotates from file N to the next, the index therefore
//! contains all entries of N, and a checkpoint made then no longer needs N.
//!
//! Space for a file is allocated in advance and the next file is created early, so that deletions can be persisted on
//! a full disk (P11).
//!
//! # Format
//!
//! A file is 1 MiB long. Each page contains the tag `DBFS.jnl` (8), version (2), entry count (2), zero (4), disk (16),
//! journal number (8), up to 161 entries, zeros, and a positional checksum in the last 8 bytes. The checksum's seed is
//! `a ^ rotl(b, 1) ^ rotl(number, 32)`, where `a` and `b` are the halves of the disk id.
//!
//! A page of zeros is unwritten. A single damaged page is treated as a torn write, whose entries were never
//! acknowledged. If more pages are damaged, the store reports them to the operator.

use bytes::{Buf, BufMut};
use std::sync::Arc;

use common::disk::buffer::AlignedBuf;
use common::disk::{DiskFile, OpenMode, PAGE_BYTES};
use common::ids::{DiskId, Epoch, ReplicaId};
use common::shutdown::Shutdown;
use common::task;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::disk::StoreDisk;
use super::error::Error;
use super::index::JournalEntry;
use super::schema::{
    DecodeError, FORMAT_VERSION, JOURNAL_TAG, PAGE, check_version, parse_file_number, positional_checksum,
};

/// Length of a journal file: room for about 40,000 entries.
pub(super) const JOURNAL_BYTES: u64 = 1 << 20;

const NAME_PREFIX: &str = "journal-";
const CREATE: &str = "create the next journal";
const HEAD_BYTES: usize = 8 + 2 + 2 + 4 + 16 + 8;
const NOTE_BYTES: usize = 25;
const NOTES_PER_PAGE_MAX: usize = (PAGE_BYTES - HEAD_BYTES - 8) / NOTE_BYTES;
/// The maximum number of entries that share one sync.
const NOTES_PER_SYNC_MAX: usize = 10_000;
const REQUESTS_WAITING_MAX: usize = 256;

/// A handle to the task.
#[derive(Clone)]
pub(super) struct Journal {
    requests: mpsc::Sender<Request>,
}

enum Request {
    Append(Vec<JournalEntry>, oneshot::Sender<Result<(), Error>>),
    Rotate(oneshot::Sender<u64>),
}

impl Journal {
    /// Starts the task that writes the journals of `disk` until `stop`.
    pub(super) fn start(disk: Arc<StoreDisk>, stop: Shutdown) -> (Self, JoinHandle<()>) {
        let (requests, inbox) = mpsc::channel(REQUESTS_WAITING_MAX);
        let task = Task { disk, current: None };
        (Self { requests }, task::spawn(task.run(inbox, stop)))
    }

    /// Persists `notes` and applies them to the index. If the disk is full or poisoned by a failed fsync, the entries
    /// are not applied, and they may or may not be durable.
    pub(super) async fn append(&self, notes: Vec<JournalEntry>) -> Result<(), Error> {
        let (answer, answered) = oneshot::channel();
        let request = Request::Append(notes, answer);
        self.requests.send(request).await.map_err(|_| Error::Closed)?;
        answered.await.map_err(|_| Error::Closed)?
    }

    /// Rotates to the next file and returns its number. The index then contains all entries of files with lower
    /// numbers.
    pub(super) async fn rotate(&self) -> Result<u64, Error> {
        let (answer, answered) = oneshot::channel();
        self.requests.send(Request::Rotate(answer)).await.map_err(|_| Error::Closed)?;
        answered.await.map_err(|_| Error::Closed)
    }
}

struct Task {
    disk: Arc<StoreDisk>,
    current: Option<OpenJournal>,
}

struct OpenJournal {
    number: u64,
    file: DiskFile,
    position: u64,
}

impl Task {
    async fn run(mut self, mut inbox: mpsc::Receiver<Request>, stop: Shutdown) {
        while let Some(request) = stop.guard(inbox.recv()).await.flatten() {
            let mut notes = Vec::new();
            let mut answers = Vec::new();
            let mut rotation = None;
            let mut next = Some(request);
            while let Some(request) = next.take() {
                match request {
                    Request::Append(more, answer) => {
                        notes.extend(more);
                        answers.push(answer);
                        if notes.len() < NOTES_PER_SYNC_MAX {
                            next = inbox.try_recv().ok();
                        }
                    }
                    Request::Rotate(answer) => rotation = Some(answer),
                }
            }
            if !answers.is_empty() {
                let outcome = self.append(&notes).await;
                for answer in answers {
                    // The caller may have stopped waiting. If the append succeeded, the entries are still added to the
                    // index.
                    let _ = answer.send(outcome.as_ref().copied().map_err(Error::duplicate));
                }
            }
            if let Some(answer) = rotation {
                let _ = answer.send(self.rotate().await);
            }
        }
    }

    async fn append(&mut self, notes: &[JournalEntry]) -> Result<(), Error> {
        if let Some(reason) = self.disk.refusal_reason() {
            let reason = format!("{}: {reason}", self.disk.disk.describe());
            return Err(Error::Unwritable { reason });
        }
        let pages = notes.len().div_ceil(NOTES_PER_PAGE_MAX) as u64;
        if self.current.as_ref().is_some_and(|current| current.position + pages * PAGE > JOURNAL_BYTES) {
            self.rotate().await;
        }
        let current = match self.current.take() {
            Some(current) => current,
            None => self.create().await?,
        };
        let current = self.current.insert(current);
        let id = self.disk.owner.disk;
        let mut buffer = AlignedBuf::unpooled(pages as usize * PAGE_BYTES);
        let mut offset = current.position;
        for group in notes.chunks(NOTES_PER_PAGE_MAX) {
            // The buffer has room: its pages were counted above.
            let _ = buffer.extend(&encode_page(id, current.number, offset, group));
            offset += PAGE;
        }
        current.file.write(current.position, vec![buffer.freeze()]).await?;
        current.file.sync().await?;
        current.position = offset;
        self.disk.index.write(|content| {
            for note in notes {
                content.apply(self.disk.number, *note);
            }
        });
        Ok(())
    }

    async fn rotate(&mut self) -> u64 {
        if let Some(current) = self.current.as_ref().filter(|current| current.position == 0) {
            return current.number;
        }
        self.current = None;
        let number = self.disk.next_journal();
        match self.create().await {
            Ok(current) => self.current = Some(current),
            Err(error) => self.disk.log_failure(CREATE, &error),
        }
        number
    }

    async fn create(&mut self) -> Result<OpenJournal, Error> {
        let number = self.disk.next_journal();
        let disk = &self.disk.disk;
        let file = match disk.open(&file_name(number), OpenMode::Create).await {
            Ok(file) => file,
            // An earlier attempt failed after it had created the file.
            Err(common::disk::Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::AlreadyExists => {
                disk.open(&file_name(number), OpenMode::Update).await?
            }
            Err(error) => return Err(error.into()),
        };
        file.allocate(0, JOURNAL_BYTES).await?;
        disk.sync_directory().await?;
        self.disk.raise_next_journal(number + 1);
        self.disk.log_success(CREATE);
        self.disk.space.add(JOURNAL_BYTES);
        Ok(OpenJournal { number, file, position: 0 })
    }
}

pub(super) fn file_name(number: u64) -> String {
    format!("{NAME_PREFIX}{number:016x}")
}

pub(super) fn parse_name(name: &str) -> Option<u64> {
    name.strip_prefix(NAME_PREFIX).and_then(parse_file_number)
}

pub(super) fn seed(disk: DiskId, number: u64) -> u64 {
    let mut bytes = &disk.bytes()[..];
    bytes.get_u64() ^ bytes.get_u64().rotate_left(1) ^ number.rotate_left(32)
}

pub(super) fn encode_page(disk: DiskId, number: u64, offset: u64, notes: &[JournalEntry]) -> Vec<u8> {
    let mut out = Vec::with_capacity(PAGE_BYTES);
    out.put_slice(&JOURNAL_TAG);
    out.put_u16(FORMAT_VERSION);
    out.put_u16(notes.len() as u16);
    out.put_u32(0);
    out.put_slice(disk.bytes());
    out.put_u64(number);
    for note in notes {
        match note {
            JournalEntry::Tombstone(replica) => {
                out.put_u8(1);
                out.put_slice(&replica.to_bytes());
            }
            JournalEntry::Epoch(epoch) => {
                out.put_u8(2);
                out.put_u64(epoch.get());
                out.put_bytes(0, 16);
            }
            JournalEntry::Suspect(replica) => {
                out.put_u8(3);
                out.put_slice(&replica.to_bytes());
            }
        }
    }
    out.resize(PAGE_BYTES - 8, 0);
    let sum = positional_checksum(seed(disk, number), offset, &out);
    out.put_u64(sum);
    out
}

/// Decodes the entries of one page of the journal `number`.
pub(super) fn decode_page(
    disk: DiskId,
    number: u64,
    offset: u64,
    page: &[u8],
) -> Result<Vec<JournalEntry>, DecodeError> {
    let (body, sum) = page.split_at_checked(PAGE_BYTES - 8).ok_or(DecodeError::Damaged)?;
    let mut rest = body.strip_prefix(&JOURNAL_TAG).ok_or(DecodeError::Damaged)?;
    if sum != positional_checksum(seed(disk, number), offset, body).to_be_bytes() {
        return Err(DecodeError::Damaged);
    }
    check_version(rest.get_u16())?;
    let count = usize::from(rest.get_u16());
    let notes = rest.get(4 + 16 + 8..).unwrap_or_default().chunks_exact(NOTE_BYTES);
    notes.take(count).map(decode_entry).collect()
}

fn decode_entry(mut bytes: &[u8]) -> Result<JournalEntry, DecodeError> {
    let kind = bytes.get_u8();
    let replica = ReplicaId::try_from(bytes).map_err(|_| DecodeError::Damaged);
    match kind {
        1 => replica.map(JournalEntry::Tombstone),
        2 => Ok(JournalEntry::Epoch(Epoch::new(bytes.get_u64()))),
        3 => replica.map(JournalEntry::Suspect),
        _ => Err(DecodeError::Damaged),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{AttemptId, Generation};

    #[test]
    fn journal_page_round_trips_and_is_refused_if_misplaced_or_corrupt() {
        let disk = DiskId::new([7; 16]);
        let replica = |number| ReplicaId::new(AttemptId::new(Epoch::new(1), number), Generation::new(number + 1));
        let mut notes: Vec<JournalEntry> =
            (2..NOTES_PER_PAGE_MAX as u64).map(|at| JournalEntry::Tombstone(replica(at))).collect();
        notes.push(JournalEntry::Epoch(Epoch::new(9)));
        notes.push(JournalEntry::Suspect(replica(5)));
        let page = encode_page(disk, 3, 4096, &notes);
        assert_eq!(page.len(), PAGE_BYTES);
        assert_eq!(decode_page(disk, 3, 4096, &page), Ok(notes));
        assert!(decode_page(disk, 3, 8192, &page).is_err());
        assert!(decode_page(disk, 4, 4096, &page).is_err());
        assert!(decode_page(DiskId::new([8; 16]), 3, 4096, &page).is_err());
        for at in (0..PAGE_BYTES).step_by(7) {
            let mut damaged = page.clone();
            damaged[at] ^= 1;
            assert!(decode_page(disk, 3, 4096, &damaged).is_err(), "byte {at}");
        }
        assert_eq!(parse_name(&file_name(77)), Some(77));
    }
}
