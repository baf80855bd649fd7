//! Holds written data until it is published: in memory, and beyond a limit in one local file.
//!
//! Invariant (P10): every block is counted until its last reference is dropped. The staging file has no name, so a
//! killed mount leaves nothing behind.
//!
//! Blocks are dropped under the mount's lock, so their holes are punched later. Usually that is never necessary: the
//! slot is reused, or the whole file is closed with its last block.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use common::task;
use parking_lot::Mutex;
use rustix::fs::FallocateFlags;

/// The memory that a block takes in addition to its bytes.
const BLOCK_OVERHEAD_BYTES: u64 = 200;
const SLOT_BYTES_MIN: u64 = 4096;

pub(crate) struct Staging {
    memory_bytes: AtomicU64,
    memory_bytes_max: u64,
    disk_bytes_max: u64,
    /// The name under which the staging file is created.
    path: PathBuf,
    disk: Mutex<Disk>,
    /// Held while holes are punched, so that the file does not grow meanwhile.
    punching: Mutex<()>,
}

/// The staging file is divided into slots whose sizes are powers of two.
#[derive(Default)]
struct Disk {
    file: Option<Arc<File>>,
    end: u64,
    used_bytes: u64,
    /// The offsets of the free slots that still take space, by size.
    released: BTreeMap<u64, Vec<u64>>,
    /// The offsets of the other free slots, by size.
    punched: BTreeMap<u64, Vec<u64>>,
}

impl Disk {
    fn take_slot(&mut self, slot_bytes: u64) -> u64 {
        let pop = |slots: &mut BTreeMap<u64, Vec<u64>>| slots.get_mut(&slot_bytes)?.pop();
        let offset = pop(&mut self.released).or_else(|| pop(&mut self.punched)).unwrap_or(self.end);
        self.end = self.end.max(offset + slot_bytes);
        self.used_bytes += slot_bytes;
        offset
    }
}

impl Staging {
    pub(crate) fn new(path: PathBuf, memory_bytes_max: u64, disk_bytes_max: u64) -> Arc<Self> {
        Arc::new(Self {
            memory_bytes: 0.into(),
            memory_bytes_max,
            disk_bytes_max,
            path,
            disk: Mutex::default(),
            punching: Mutex::default(),
        })
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk.lock().used_bytes
    }

    pub(crate) fn is_memory_full(&self) -> bool {
        self.memory_bytes() > self.memory_bytes_max
    }

    /// An empty block. The caller checks the limit beforehand.
    pub(crate) fn allocate(self: &Arc<Self>, capacity: usize) -> MemoryBlock {
        let block =
            MemoryBlock { bytes: Vec::with_capacity(capacity), disk_copy: OnceLock::new(), staging: Arc::clone(self) };
        self.memory_bytes.fetch_add(block.bytes.capacity() as u64 + BLOCK_OVERHEAD_BYTES, Ordering::Relaxed);
        block
    }

    /// Writes `bytes` to the staging file. Blocks on the disk.
    pub(crate) fn spill(self: &Arc<Self>, bytes: &[u8]) -> io::Result<DiskBlock> {
        let slot_bytes = (bytes.len() as u64).next_power_of_two().max(SLOT_BYTES_MIN);
        if self.disk.lock().released.get(&slot_bytes).is_none_or(Vec::is_empty) {
            self.punch_released_slots();
        }
        let mut disk = self.disk.lock();
        if disk.used_bytes + slot_bytes > self.disk_bytes_max {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the staging file has reached its limit"));
        }
        let file = match disk.file.clone() {
            Some(file) => file,
            None => Arc::clone(disk.file.insert(Arc::new(self.create_file()?))),
        };
        let offset = disk.take_slot(slot_bytes);
        drop(disk);
        let block = DiskBlock { file, offset, slot_bytes, staging: Arc::clone(self) };
        block.file.write_all_at(bytes, offset).map(|()| block)
    }

    /// Returns the unused space of the staging file to the local disk.
    pub(crate) async fn shrink(self: &Arc<Self>) {
        if !self.disk.lock().released.is_empty() {
            let staging = Arc::clone(self);
            task::spawn_blocking(move || staging.punch_released_slots()).await.ok();
        }
    }

    /// Returns the space of dropped blocks to the file system. Blocks on the disk.
    pub(crate) fn punch_released_slots(&self) {
        let _punching = self.punching.lock();
        let mut disk = self.disk.lock();
        let Some(file) = disk.file.clone() else { return };
        let released = std::mem::take(&mut disk.released);
        drop(disk);
        for (slot_bytes, offsets) in released {
            for offset in &offsets {
                // On a file system without holes, the slot stays allocated until it is reused.
                let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                let _ = rustix::fs::fallocate(&*file, flags, *offset, slot_bytes);
            }
            let mut disk = self.disk.lock();
            if disk.file.as_ref().is_some_and(|current| Arc::ptr_eq(current, &file)) {
                disk.punched.entry(slot_bytes).or_default().extend(offsets);
            }
        }
    }

    fn create_file(&self) -> io::Result<File> {
        self.path.parent().map_or(Ok(()), |parent| DirBuilder::new().recursive(true).mode(0o700).create(parent))?;
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&self.path)?;
        std::fs::remove_file(&self.path).map(|()| file)
    }
}

pub(crate) struct MemoryBlock {
    bytes: Vec<u8>,
    /// The same bytes in the staging file. The memory is free once every content uses this copy instead.
    disk_copy: OnceLock<Arc<DiskBlock>>,
    staging: Arc<Staging>,
}

impl MemoryBlock {
    pub(crate) fn as_slice(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn disk_copy(&self) -> Option<Arc<DiskBlock>> {
        self.disk_copy.get().cloned()
    }

    /// Writes the block to the staging file, unless that has been done. Blocks on the disk.
    pub(crate) fn copy_to_disk(&self) -> io::Result<()> {
        if self.disk_copy.get().is_none() {
            let copy = self.staging.spill(&self.bytes)?;
            self.disk_copy.get_or_init(|| Arc::new(copy));
        }
        Ok(())
    }

    pub(crate) fn extend(&mut self, more: &[u8]) {
        self.disk_copy.take();
        let before = self.bytes.capacity();
        self.bytes.extend_from_slice(more);
        self.staging.memory_bytes.fetch_add((self.bytes.capacity() - before) as u64, Ordering::Relaxed);
    }

    /// Shares the block without copying it.
    pub(crate) fn to_bytes(self: &Arc<Self>) -> Bytes {
        struct Shared(Arc<MemoryBlock>);
        impl AsRef<[u8]> for Shared {
            fn as_ref(&self) -> &[u8] {
                self.0.as_slice()
            }
        }
        Bytes::from_owner(Shared(Arc::clone(self)))
    }
}

impl Drop for MemoryBlock {
    fn drop(&mut self) {
        self.staging.memory_bytes.fetch_sub(self.bytes.capacity() as u64 + BLOCK_OVERHEAD_BYTES, Ordering::Relaxed);
    }
}

pub(crate) struct DiskBlock {
    file: Arc<File>,
    offset: u64,
    slot_bytes: u64,
    staging: Arc<Staging>,
}

impl DiskBlock {
    /// Blocks on the disk.
    pub(crate) fn read(&self, skip: u64, length: u64) -> io::Result<Bytes> {
        let mut bytes = vec![0; length as usize];
        self.file.read_exact_at(&mut bytes, self.offset + skip).map(|()| bytes.into())
    }
}

impl Drop for DiskBlock {
    fn drop(&mut self) {
        let mut disk = self.staging.disk.lock();
        disk.used_bytes -= self.slot_bytes;
        disk.released.entry(self.slot_bytes).or_default().push(self.offset);
        if disk.used_bytes == 0 {
            *disk = Disk::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn released_slots_are_reused_or_punched_before_the_file_grows() {
        let directory = tempfile::tempdir().unwrap();
        let staging = Staging::new(directory.path().join("staging"), 0, u64::MAX);
        let kept = staging.spill(b"kept").unwrap();
        let offset = staging.spill(&[1; 1 << 16]).unwrap().offset;
        let reused = staging.spill(&[2; 1 << 16]).unwrap();
        staging.punch_released_slots();
        assert!(reused.offset == offset && reused.read(0, 1 << 16).unwrap() == [2; 1 << 16][..]);

        drop(reused);
        drop(staging.spill(b"other").unwrap());
        assert!(kept.file.metadata().unwrap().blocks() * 512 < 1 << 16);
        assert_eq!(kept.read(0, 4).unwrap(), "kept");

        let file = Arc::downgrade(&kept.file);
        drop(kept);
        assert!(file.upgrade().is_none() && staging.disk.lock().released.is_empty());
    }
}
