//! Remembers which local files had which content, so that a sync can trust equal sizes and times without reading.
//!
//! A fingerprint covers a file's inode number, size, modification time and change time, and the digest of the remote
//! file that had the same content. Any change on either side gives another fingerprint. Times are only tested for
//! equality, so the servers' clocks do not matter. A file gets a fingerprint only if its change time is settled (see
//! [`change_time`]).
//!
//! Each local tree has one file in the user's state directory, with its records in the order of a comparison.
//!
//! Invariant: a missing, stale or damaged record only causes a file to be read, so errors are only logged.

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::iter::Peekable;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use client::names::Entry;
use common::disk::ownership::{create_inheriting, inherit};
use common::disk::{create_directories, parent};
use common::ids::Digest;
use common::time::{Clock, Instant};
use parking_lot::Mutex;
use prost::Message;
use proto::metadata::EXECUTABLE;

use super::scan::sort_key;
use crate::context::Context;
use crate::transfer::change_time;
use crate::transfer::enclosing::is_below;
use crate::transfer::name_collisions::locate;
use crate::transfer::resume;
use crate::transfer::sorter::{Sorted, Sorter};
use crate::transfer::spool::SpoolStorage;
use crate::transfer::walk::{Kind, LocalEntry};

/// Beyond this number of trees, the older half is forgotten.
const TREES_MAX: usize = 10_000;
const FINGERPRINT_BYTES: usize = 16;

/// A local file that had the content of a remote one.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(string, tag = "1")]
    relative: String,
    #[prost(bytes = "vec", tag = "2")]
    fingerprint: Vec<u8>,
    /// Whether the remote file was executable.
    #[prost(bool, tag = "3")]
    pub(super) is_executable: bool,
}

impl Record {
    /// `digest` is the stable digest of the remote file.
    pub(super) fn new(local: &LocalEntry, digest: &[u8], is_executable: bool) -> Self {
        Self { relative: local.relative.clone(), fingerprint: fingerprint(local, digest), is_executable }
    }

    /// Without a settled change time, the record never matches, and only remembers the executable bit.
    pub(super) fn trusted_if(self, is_settled: bool) -> Self {
        if is_settled { self } else { Self { fingerprint: Vec::new(), ..self } }
    }

    /// Whether neither file has changed since the record was made.
    pub(super) fn matches(&self, local: &LocalEntry, digest: &[u8]) -> bool {
        self.fingerprint == fingerprint(local, digest)
    }
}

fn fingerprint(local: &LocalEntry, digest: &[u8]) -> Vec<u8> {
    let numbers = [local.inode, local.size()].map(u64::to_le_bytes);
    let times = [local.modified_nanos(), local.changed_nanos()].map(i64::to_le_bytes);
    let hash = blake3::hash(&[numbers.as_flattened(), times.as_flattened(), digest].concat());
    hash.as_bytes().iter().copied().take(FINGERPRINT_BYTES).collect()
}

/// The records of one local tree that this command collects. They replace the earlier ones.
pub(crate) struct Fingerprints {
    root: PathBuf,
    /// `None` if the environment provides no state directory.
    file: Option<PathBuf>,
    new: Mutex<Option<Sorter<Record>>>,
    clock: Clock,
    created: Instant,
    /// The moment from which the change times of all downloaded files are settled.
    downloads_settled: Mutex<Instant>,
}

impl Fingerprints {
    pub(crate) fn new(context: &Context, root: &Path) -> Self {
        let name = blake3::hash(locate(root).as_os_str().as_encoded_bytes()).to_hex();
        let file = resume::directory_of_trees(context).map(|directory| directory.join(name.as_str()));
        let new = file.as_ref().map(|_| Sorter::new(&SpoolStorage::from_context(context)));
        let clock = context.seams.clock.clone();
        let created = clock.now();
        Self {
            root: root.to_owned(),
            file,
            new: Mutex::new(new),
            clock,
            created,
            downloads_settled: Mutex::new(created),
        }
    }

    /// See [`change_time::settle`]. `found` must have been listed before `self` was created.
    pub(super) async fn settle(&self, path: &Path, found: &LocalEntry) -> bool {
        change_time::settle(&self.clock, path, found, self.created).await
    }

    /// A later record of a path overrides an earlier one.
    pub(super) fn add(&self, record: &Record) {
        let key: Vec<u8> = sort_key(&record.relative).collect();
        if let Some(Err(failure)) = self.new.lock().as_mut().map(|new| new.push(key, record)) {
            tracing::debug!(%failure, "cannot keep the fingerprint of a file");
        }
    }

    /// Records that the file `local` had the content with the stable `digest` while it had the attributes `found`,
    /// which were settled before the file was read.
    pub(crate) fn add_file(&self, local: &Path, found: &Metadata, digest: Digest, is_executable: bool) {
        if let Some(found) = self.entry_of(local, found) {
            self.add(&Record::new(&found, digest.bytes(), is_executable));
        }
    }

    /// Records that the file `local` has just received the content of `entry`.
    pub(crate) fn add_download(&self, local: &Path, entry: &Entry) {
        let found = local.metadata().ok().and_then(|found| self.entry_of(local, &found));
        if let Some((found, digest)) = found.zip(entry.stable_digest()) {
            self.add_written(
                local,
                &found,
                Record::new(&found, digest.bytes(), entry.metadata.contains_key(EXECUTABLE)),
            );
        }
    }

    /// Adds the record of a file that this command has written. [`Fingerprints::save`] waits for all of them.
    fn add_written(&self, local: &Path, found: &LocalEntry, record: Record) {
        let moment = change_time::settled_at(&self.clock, local, found, self.clock.now());
        self.add(&record.trusted_if(moment.is_some()));
        let mut latest = self.downloads_settled.lock();
        *latest = moment.unwrap_or_default().max(*latest);
    }

    fn entry_of(&self, local: &Path, found: &Metadata) -> Option<LocalEntry> {
        let relative = local.strip_prefix(&self.root).ok()?.to_str()?;
        Some(LocalEntry::new(Kind::File, relative.to_owned(), found))
    }

    /// Reads the records that an earlier command has saved.
    pub(super) fn earlier(&self) -> EarlierRecords<'_> {
        let file = self.file.as_ref().and_then(|path| File::open(path).ok());
        EarlierRecords { records: RecordReader(file.map(BufReader::new)).peekable(), next: self }
    }

    /// Returns only when any further change of a downloaded file gets another change time.
    pub(crate) async fn save(&self) {
        let settled = *self.downloads_settled.lock();
        change_time::wait_until(&self.clock, settled).await;
        let Some((path, new)) = self.file.as_ref().zip(self.new.lock().take()) else { return };
        let temporary = path.with_extension(std::process::id().to_string());
        let records = new.sorted().map_err(|failure| io::Error::other(failure.message));
        let written = records.and_then(|records| write(&temporary, records));
        let saved = written.and_then(|()| client::durable::rename_with(&temporary, path, false));
        if let Err(error) = saved.and_then(|()| forget_old_trees(parent(path))) {
            let _ = std::fs::remove_file(&temporary);
            tracing::debug!(path = %path.display(), %error, "cannot save the fingerprints of a tree");
        }
    }
}

fn write(path: &Path, records: Sorted<Record>) -> io::Result<()> {
    let directory = parent(path);
    create_inheriting(directory, || create_directories(directory, 0o700))?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    inherit(&file, directory)?;
    let mut file = BufWriter::new(file);
    for record in records {
        let bytes = record.map_err(|failure| io::Error::other(failure.message))?.encode_to_vec();
        file.write_all(&u16::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
        file.write_all(&bytes)?;
    }
    file.flush()
}

fn forget_old_trees(directory: &Path) -> io::Result<()> {
    let mut trees: Vec<_> = std::fs::read_dir(directory)?.flatten().collect();
    if trees.len() <= TREES_MAX {
        return Ok(());
    }
    trees.sort_by_cached_key(|tree| tree.metadata().and_then(|found| found.modified()).ok());
    trees.iter().take(TREES_MAX / 2).try_for_each(|tree| std::fs::remove_file(tree.path()))
}

/// Ends at the first record that cannot be read.
struct RecordReader(Option<BufReader<File>>);

impl Iterator for RecordReader {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        let file = self.0.as_mut()?;
        let mut length = [0; 2];
        file.read_exact(&mut length).ok()?;
        let mut bytes = vec![0; u16::from_le_bytes(length).into()];
        file.read_exact(&mut bytes).ok()?;
        Record::decode(bytes.as_slice()).ok()
    }
}

/// The saved records. Paths must be asked for in the order of [`sort_key`].
pub(super) struct EarlierRecords<'a> {
    records: Peekable<RecordReader>,
    next: &'a Fingerprints,
}

impl EarlierRecords<'_> {
    pub(super) fn take(&mut self, relative: &str) -> Option<Record> {
        let is_reached = |record: &Record| sort_key(&record.relative).le(sort_key(relative));
        std::iter::from_fn(|| self.records.next_if(is_reached)).last().filter(|record| record.relative == relative)
    }

    /// Saves the records below a directory again, which this command does not compare.
    pub(super) fn keep_below(&mut self, directory: &str) {
        while let Some(record) = self.records.next_if(|record| is_below(&record.relative, directory)) {
            self.next.add(&record);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common::shutdown::Shutdown;
    use common::time::ManualTime;
    use futures::FutureExt;

    use super::*;
    use crate::options::{Environment, Options};

    #[tokio::test]
    async fn download_is_trusted_only_if_saving_can_wait_for_the_end_of_its_tick() {
        let home = tempfile::tempdir().unwrap();
        let environment = Environment::of([("HOME", home.path().to_str().unwrap())]);
        let mut context = Context::of_process(Options::default(), environment, Shutdown::new());
        let time = ManualTime::default();
        time.advance(Duration::from_millis(5_001));
        context.seams.clock = time.clock();
        let fingerprints = Fingerprints::new(&context, home.path());
        let files = [("coarse", 5_000_000_000), ("fine", 5_001_000_000)].map(|(name, nanos)| LocalEntry {
            changed_nanos: Some(nanos),
            ..LocalEntry::file(name.to_owned(), Some(1))
        });
        for found in &files {
            fingerprints.add_written(home.path(), found, Record::new(found, b"digest", false));
        }
        let mut saving = Box::pin(fingerprints.save());
        assert!(saving.as_mut().now_or_never().is_none());
        time.advance(Duration::from_millis(30));
        saving.await;
        let mut saved = fingerprints.earlier();
        assert_eq!(files.map(|found| saved.take(&found.relative).unwrap().matches(&found, b"digest")), [false, true]);
    }
}
