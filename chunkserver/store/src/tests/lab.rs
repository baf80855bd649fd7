//! Creates stores on simulated or real disks, and generates test records for these stores.

use std::path::PathBuf;

use bytes::Bytes;
use common::checksum::block_checksum;
use common::disk::buffer::AlignedBuf;
use common::ids::{AttemptId, ClusterId, ClusterUploadSeq, Digest, Epoch, Generation, NodeId, ReplicaId, VersionId};
use common::random::Random;
use common::time::Clock;
use common::units::{BLOCK_BYTES, ByteCount};
use dbfs_tests::simulated_disk::SimulatedDisk;

use super::super::config::{DirectoryConfig, StoreConfig};
use super::super::disk_identity::Identity;
use super::super::error::Error;
use super::super::record::{RecordMeta, Stored};
use super::super::recovery::Recovered;
use super::super::store_state::StoreState;
use super::super::writer::{Begun, Writer};
use super::super::{OfflineDisk, Store};

impl StoreState {
    /// Retries every disk once, as maintenance does periodically.
    pub(super) async fn retry_all_disks(&self) {
        for slot in self.slots.iter() {
            self.retry_disk(slot).await;
        }
    }
}

pub(super) const IDENTITY: Identity = Identity { cluster: ClusterId::new([7; 16]), node: NodeId::new(3) };

/// Disks that outlive the store.
pub(super) enum Lab {
    Real { _directory: tempfile::TempDir, config: StoreConfig },
    Simulated { disks: Vec<SimulatedDisk>, config: StoreConfig, random: Random },
}

/// Returns a configuration that streams every record longer than one block, so that short records can test both
/// streaming and group commit.
fn small_config() -> StoreConfig {
    StoreConfig {
        reserve_bytes: ByteCount::mib(2),
        segment_bytes: ByteCount::new(512 << 10),
        small_record_bytes_max: ByteCount::new(64 << 10),
        ..StoreConfig::default()
    }
}

impl Lab {
    /// One directory of the real file system, within `parent`.
    pub(super) fn real(parent: PathBuf, direct_io: bool) -> Self {
        let directory = tempfile::tempdir_in(parent).unwrap();
        let path = directory.path().join("disk");
        let entry = DirectoryConfig { path, capacity_bytes: Some(ByteCount::mib(64)) };
        Lab::Real {
            _directory: directory,
            config: StoreConfig { directories: vec![entry], direct_io, ..small_config() },
        }
    }

    pub(super) fn simulated(seed: u64, count: usize) -> Self {
        let random = Random::seeded(seed);
        let disk = |at| SimulatedDisk::new(&format!("disk {at}"), ByteCount::mib(64), Clock::real(), random.clone());
        Lab::Simulated { disks: (0..count).map(disk).collect(), config: small_config(), random }
    }

    /// Restores the default length limit for group commit, so that both packed and bulk records use it.
    pub(super) fn with_group_commit(mut self) -> Self {
        self.config_mut().small_record_bytes_max = StoreConfig::default().small_record_bytes_max;
        self
    }

    /// Copies the simulated disks; the copies then behave independently, driven by `seed`.
    pub(super) fn fork(&self, seed: u64) -> Self {
        let Lab::Simulated { disks, config, .. } = self else { panic!("a real directory cannot be forked") };
        let random = Random::seeded(seed);
        Lab::Simulated {
            disks: disks.iter().map(|disk| disk.fork(random.clone())).collect(),
            config: config.clone(),
            random,
        }
    }

    pub(super) fn config_mut(&mut self) -> &mut StoreConfig {
        match self {
            Lab::Real { config, .. } | Lab::Simulated { config, .. } => config,
        }
    }

    pub(super) fn disks(&self) -> &[SimulatedDisk] {
        match self {
            Lab::Real { .. } => &[],
            Lab::Simulated { disks, .. } => disks,
        }
    }

    pub(super) fn disk(&self) -> &SimulatedDisk {
        &self.disks()[0]
    }

    /// The names of the files on the first disk that start with `prefix`.
    pub(super) fn files(&self, prefix: &str) -> Vec<String> {
        self.disk().names().into_iter().filter(|name| name.starts_with(prefix)).collect()
    }

    pub(super) fn lose_checkpoints(&self) {
        for name in self.files("checkpoint-") {
            self.disk().lose(&name);
        }
    }

    /// Opens a store that uses all disks.
    pub(super) async fn open(&self) -> (Store, Vec<Recovered>) {
        let (store, reports) = self.open_as(IDENTITY).await;
        assert_eq!(store.offline(), []);
        (store, reports)
    }

    pub(super) async fn open_as(&self, identity: Identity) -> (Store, Vec<Recovered>) {
        match self {
            Lab::Real { config, .. } => {
                for _ in 0..1000 {
                    let opening = Store::open(config, identity, Clock::real(), Random::system());
                    let opened = opening.await.unwrap();
                    // A late operation of the store that was just dropped may still hold the lock.
                    let is_locked = |disk: &OfflineDisk| disk.reason.contains("another process");
                    if !opened.0.offline().iter().any(is_locked) {
                        return opened;
                    }
                    tokio::task::yield_now().await;
                    std::thread::yield_now();
                }
                panic!("the directory is still in use")
            }
            Lab::Simulated { disks, config, random } => {
                let disks = disks.iter().map(|disk| (disk.disk(), None)).collect();
                Store::open_on(config, identity, Clock::real(), random.clone(), disks).await
            }
        }
    }

    /// Kills the process that uses the simulated disks, and opens the store again.
    pub(super) async fn after_kill(&self) -> (Store, Vec<Recovered>) {
        self.disks().iter().for_each(SimulatedDisk::end_process);
        self.open().await
    }

    pub(super) async fn after_power_cut(&self) -> (Store, Vec<Recovered>) {
        self.disks().iter().for_each(SimulatedDisk::restart);
        self.open().await
    }
}

/// Opens a store on `disks` new simulated disks.
pub(super) async fn open_simulated(seed: u64, disks: usize) -> (Lab, Store) {
    let lab = Lab::simulated(seed, disks);
    let (store, _) = lab.open().await;
    (lab, store)
}

pub(super) fn attempt(sequence: u64) -> AttemptId {
    AttemptId::new(Epoch::new(1), sequence)
}

/// The copy of [`attempt`] that an upload writes.
pub(super) fn replica(sequence: u64) -> ReplicaId {
    ReplicaId::first(attempt(sequence))
}

/// A later copy of [`attempt`].
pub(super) fn copy(sequence: u64, generation: u64) -> ReplicaId {
    ReplicaId::new(attempt(sequence), Generation::new(generation))
}

pub(super) fn meta(sequence: u64) -> RecordMeta {
    RecordMeta {
        replica: replica(sequence),
        upload: ClusterUploadSeq::new(sequence + 1000),
        version: VersionId::new(sequence + 2000),
        index: sequence as u32 % 7,
        path_hint: format!("/lab/{sequence}"),
    }
}

/// From this sequence number on, only every third block of a payload has data.
pub(super) const SPARSE: u64 = 3_000_000;
/// From this sequence number on, payloads are all zeros.
pub(super) const ZEROS: u64 = 4_000_000;

/// Returns `length` pseudorandom bytes, seeded by `sequence`, as a record's payload. Below [`SPARSE`], no two of its
/// pages are equal.
pub(super) fn payload(sequence: u64, length: usize) -> Bytes {
    if sequence >= ZEROS {
        return AlignedBuf::copied_from(&vec![0; length]).freeze();
    }
    let mut words = vec![[0; 8]; length.div_ceil(8)];
    let mut number = sequence.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    for word in &mut words {
        number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        *word = number.to_be_bytes();
    }
    let mut buffer = AlignedBuf::copied_from(&words.as_flattened()[..length]);
    for (block, number) in buffer.as_mut_slice().chunks_mut(BLOCK_BYTES).zip(sequence..) {
        if sequence >= SPARSE && !number.is_multiple_of(3) {
            block.fill(0);
        }
    }
    buffer.freeze()
}

pub(super) fn digest(sequence: u64) -> Digest {
    let mut bytes = [5; 32];
    bytes[..8].copy_from_slice(&sequence.to_be_bytes());
    Digest::new(bytes)
}

pub(super) fn checksums(sequence: u64, first: u32, bytes: &[u8]) -> Vec<u64> {
    let blocks = bytes.chunks(BLOCK_BYTES).zip(first..);
    blocks.map(|(block, index)| block_checksum(attempt(sequence), index, block)).collect()
}

pub(super) async fn begin(store: &Store, sequence: u64, length_max: usize) -> Result<Writer, Error> {
    match store.begin(meta(sequence), length_max as u64, None).await? {
        Begun::Writing(writer) => Ok(writer),
        Begun::Stored(stored) => panic!("{stored:?} is stored already"),
    }
}

/// Appends the whole payload, `piece` blocks at a time.
pub(super) async fn append_all(writer: &mut Writer, sequence: u64, length: usize, piece: usize) -> Result<(), Error> {
    if sequence.is_multiple_of(2) {
        writer.expect_reads();
    }
    let content = payload(sequence, length);
    let mut at = 0;
    while at < length {
        let end = (at + piece * BLOCK_BYTES).min(length);
        let bytes = content.slice(at..end);
        let sums = checksums(sequence, (at / BLOCK_BYTES) as u32, &bytes);
        writer.append(bytes, &sums).await?;
        at = end;
    }
    Ok(())
}

pub(super) async fn write(store: &Store, sequence: u64, length: usize) -> Result<Stored, Error> {
    write_copy(store, replica(sequence), length).await
}

/// Writes records of one length, one after the other.
pub(super) async fn write_each(store: &Store, sequences: impl IntoIterator<Item = u64>, length: usize) {
    for sequence in sequences {
        write(store, sequence, length).await.unwrap();
    }
}

/// Writes a later copy of a record.
pub(super) async fn write_copy(store: &Store, copy: ReplicaId, length: usize) -> Result<Stored, Error> {
    let sequence = copy.attempt().sequence();
    let meta = RecordMeta { replica: copy, ..meta(sequence) };
    let Begun::Writing(mut writer) = store.begin(meta, length as u64, None).await? else {
        panic!("{copy} is stored already")
    };
    append_all(&mut writer, sequence, length, 4).await?;
    writer.finish(digest(sequence)).await
}

pub(super) async fn read(store: &Store, sequence: u64) -> Result<Vec<u8>, Error> {
    let length = store.stored(attempt(sequence)).await?.length;
    read_range(store, sequence, 0..length).await
}

pub(super) async fn read_range(store: &Store, sequence: u64, range: std::ops::Range<u64>) -> Result<Vec<u8>, Error> {
    let mut reader = store.open_read(attempt(sequence), range).await?;
    let mut out = Vec::new();
    while let Some(part) = reader.next().await? {
        assert_eq!(part.checksums, checksums(sequence, part.first_block, &part.bytes));
        out.extend_from_slice(&part.bytes);
    }
    Ok(out)
}

pub(super) async fn assert_stored(store: &Store, sequence: u64, length: usize) {
    let stored = store.stored(attempt(sequence)).await.unwrap();
    let expected = meta(sequence);
    assert_eq!(stored.digest, digest(sequence));
    assert_eq!((stored.upload, stored.version, stored.index), (expected.upload, expected.version, expected.index));
    let content = read(store, sequence).await.unwrap();
    assert!(content == payload(sequence, length), "record {sequence} has the wrong content");
    store.verify(replica(sequence)).await.unwrap();
}

pub(super) async fn assert_each_stored(store: &Store, sequences: impl IntoIterator<Item = u64>, length: usize) {
    for sequence in sequences {
        assert_stored(store, sequence, length).await;
    }
}
