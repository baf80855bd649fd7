//! The `store` section of the configuration.

use std::collections::BTreeSet;
use std::path::PathBuf;

use common::encryption::MasterKeys;
use common::units::{ByteCount, Span};

use super::error::Error;

/// Shorter segments would consist mostly of file overhead.
const SEGMENT_BYTES_MIN: ByteCount = ByteCount::new(64 << 10);
/// Positions in a segment are 32-bit page numbers.
const SEGMENT_BYTES_MAX: ByteCount = ByteCount::new(1 << 40);

/// More threads than this would only waste memory, or fail to start.
const IO_THREADS_MAX: u32 = 1024;

common::settings! {
    /// Where and how chunks are stored.
    #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct StoreConfig {
        /// One data directory per disk, for example `[{path: /disks/1, capacity_bytes: 2 TiB}]` (JSON on the command
        /// line).
        pub directories: Vec<DirectoryConfig> = Vec::new(),
        /// Bytes to keep free on every disk, so that deletions can be persisted when it is full.
        pub reserve_bytes: ByteCount = ByteCount::mib(256),
        /// The directory of another component of this node, and the bytes that this component keeps free on its file
        /// system. Data directories on the same file system add that amount to their own reserve.
        #[serde(skip)]
        pub beside: Option<(PathBuf, ByteCount)> = None,
        /// Directory that records the file system of each data directory. Derived from the node's own data directory.
        #[serde(skip)]
        pub mounts_dir: Option<PathBuf> = None,
        /// The master keys of this process. With them, all directories are encrypted.
        #[serde(skip)]
        pub keys: Option<MasterKeys> = None,
        /// Records of up to this length use group commit. Tests lower it to stream short records.
        #[serde(skip)]
        pub small_record_bytes_max: ByteCount = ByteCount::mib(1),
        /// A segment file is sealed once it reaches this length.
        pub segment_bytes: ByteCount = ByteCount::mib(256),
        /// Chunks above 1 MiB that one disk receives at once; further ones are refused as busy.
        pub writers_per_disk_max: u32 = 32,
        /// Use direct I/O (bypass the page cache) where the file system supports it.
        pub direct_io: bool = true,
        /// Chunks of up to this size are written through the page cache on the node that readers prefer, so that the
        /// first read comes from spare memory. 0 disables this.
        pub cached_chunk_bytes_max: ByteCount = ByteCount::mib(8),
        /// I/O operations that run at once per disk.
        pub io_threads_per_disk: u32 = 8,
        /// A disk is treated as failed while an operation on it takes longer than this: it accepts no writes, and its
        /// chunks are copied to other disks.
        pub disk_hang_after: Span = Span::seconds(10),
        /// The time between two checkpoints of a disk's index. If fewer than 1/16 of the records have changed, the
        /// checkpoint waits for 10 periods. A longer period means a longer replay after a crash.
        pub checkpoint_period: Span = Span::seconds(60),
        /// Memory for blocks that are being read.
        pub read_buffer_bytes_max: ByteCount = ByteCount::mib(128),
    }
}

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DirectoryConfig {
    /// The directory; created if it is missing.
    pub path: PathBuf,
    /// Use at most this many bytes; absent means the whole file system.
    #[serde(default)]
    pub capacity_bytes: Option<ByteCount>,
}

impl StoreConfig {
    /// Checks the rules that the types do not express.
    /// Errors: [`Error::Invalid`] names the first invalid key and the reason.
    pub fn validate(&self) -> Result<(), Error> {
        let refuse = |reason: String| Err(Error::Invalid { reason });
        let mut seen = BTreeSet::new();
        for entry in &self.directories {
            if !seen.insert(&entry.path) {
                return refuse(format!("store.directories: {} is named twice", entry.path.display()));
            }
            if entry.capacity_bytes == Some(ByteCount::new(0)) {
                return refuse(format!("store.directories: capacity_bytes of {} is 0", entry.path.display()));
            }
        }
        if self.segment_bytes < SEGMENT_BYTES_MIN || self.segment_bytes > SEGMENT_BYTES_MAX {
            return refuse(format!("store.segment_bytes: must be between {SEGMENT_BYTES_MIN} and {SEGMENT_BYTES_MAX}"));
        }
        if self.writers_per_disk_max == 0 {
            return refuse("store.writers_per_disk_max: must be at least 1".to_owned());
        }
        if !(1..=IO_THREADS_MAX).contains(&self.io_threads_per_disk) {
            return refuse(format!("store.io_threads_per_disk: must be 1 to {IO_THREADS_MAX}"));
        }
        if self.disk_hang_after.get().is_zero() {
            return refuse("store.disk_hang_after: must not be zero".to_owned());
        }
        if self.checkpoint_period.get().is_zero() {
            return refuse("store.checkpoint_period: must not be zero".to_owned());
        }
        Ok(())
    }
}
