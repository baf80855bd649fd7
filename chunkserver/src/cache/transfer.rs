//! Fills and reads cache entries.
//!
//! Invariant (P3): an entry becomes complete only if its bytes match the chunk's digest. An entry whose fill ends in
//! any other way, or whose file fails a read, is discarded.

use std::io;
use std::sync::Arc;

use chunkstore::reader::Part;
use common::cache::block_at;
use common::digest::ChunkHasher;
use common::disk::buffer::BufferSize;
use common::ids::AttemptId;

use super::entry::Entry;
use super::file::CacheFile;
use super::{ReadCache, blocking};

/// Writes a new entry from its beginning. Dropping an unfinished writer discards the entry.
pub(crate) struct CacheWriter {
    cache: Arc<ReadCache>,
    entry: Arc<Entry>,
    file: Option<CacheFile>,
    hasher: ChunkHasher,
    written: u64,
}

impl CacheWriter {
    /// `entry` comes from [`super::AdmitOutcome::New`], and is chunk number `index` of its file.
    pub(crate) fn new(cache: Arc<ReadCache>, entry: Arc<Entry>, index: u32) -> Self {
        let hasher = ChunkHasher::new(u64::from(index) * entry.chunk.chunk_bytes);
        Self { cache, entry, file: None, hasher, written: 0 }
    }

    /// Appends whole blocks, or the rest of the chunk, and wakes the readers. Does blocking I/O.
    pub(crate) fn append(&mut self, data: &[u8]) -> io::Result<()> {
        let Self { cache, entry, file, hasher, written } = self;
        let file = match file {
            Some(file) => file,
            None => {
                let created = CacheFile::create(&entry.path, entry.chunk, &cache.cipher)?;
                cache.save_aliases(entry);
                file.insert(created)
            }
        };
        file.write(*written, data)?;
        hasher.update(data);
        *written += data.len() as u64;
        if *written < entry.chunk.length {
            entry.filled.send_replace(Some(*written));
            return Ok(());
        }
        if *written > entry.chunk.length || hasher.finish() != entry.chunk.digest {
            return Err(io::Error::other("the chunk does not match its digest"));
        }
        file.write_header()?;
        let mut index = cache.index.lock();
        entry.filled.send_replace(Some(*written));
        index.insert(Arc::clone(entry), cache.clock.wall());
        Ok(())
    }
}

impl Drop for CacheWriter {
    fn drop(&mut self) {
        if !self.entry.is_complete() {
            self.cache.discard(&self.entry);
            self.entry.filled.send_replace(None);
        }
    }
}

/// Reads an entry, which may still be filling.
pub(crate) struct CacheReader {
    cache: Arc<ReadCache>,
    entry: Arc<Entry>,
    /// The entry's key or one of its aliases. The returned checksums are bound to it.
    key: AttemptId,
    file: Option<CacheFile>,
}

impl CacheReader {
    pub(crate) const fn new(cache: Arc<ReadCache>, entry: Arc<Entry>, key: AttemptId) -> Self {
        Self { cache, entry, key, file: None }
    }

    /// Returns `length` bytes, at most 1 MiB, from `offset`. Both are multiples of a block, except at the chunk's end.
    /// Waits until the fill has reached the end of that range.
    pub(crate) async fn read(&mut self, offset: u64, length: usize) -> io::Result<Part> {
        if !self.entry.wait_for(offset + length as u64).await {
            return Err(io::Error::other("the chunk could not be fetched into the cache"));
        }
        let mut buffer = self.cache.buffers.take(BufferSize::fitting(length).unwrap_or(BufferSize::Bulk)).await;
        buffer.advance(length);
        let (cache, entry, file) = (Arc::clone(&self.cache), Arc::clone(&self.entry), self.file.take());
        let key = self.key;
        let (file, part) = blocking(move || {
            let open = || CacheFile::open(&entry.path, entry.chunk, &cache.cipher, cache.clock.wall());
            let read =
                file.map_or_else(open, Ok).and_then(|file| Ok((file.read(key, offset, buffer.as_mut_slice())?, file)));
            let (checksums, file) = read.inspect_err(|error| {
                // While an entry is being filled, only its writer may discard it. A damaged entry is therefore
                // discarded by the first read that fails after the fill.
                if entry.is_complete() {
                    tracing::warn!(path = %entry.path.display(), %error, "discarding an unreadable cached chunk");
                    cache.discard(&entry);
                }
            })?;
            Ok((file, Part { first_block: block_at(offset), bytes: buffer.freeze(), checksums }))
        })
        .await?;
        self.file = Some(file);
        Ok(part)
    }
}
