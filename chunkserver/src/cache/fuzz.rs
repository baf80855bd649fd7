//! Fuzz targets for the files of the read cache.

use std::fs;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Buf;
use common::checksum::{block_checksum, crc64};
use common::encryption::{Cipher, DataKey, Domain};
use common::ids::{AttemptId, Digest, Epoch};
use common::time::WallTime;
use dbfs_tests::fuzz::{Target, run};
use tempfile::TempDir;

use super::entry::{ChunkInfo, HEADER_BYTES};
use super::file::{self, CacheFile};

const KEY: AttemptId = AttemptId::new(Epoch::new(1), 2);
/// Where the data begins in the file of a chunk that has only one block.
const DATA_OFFSET: usize = 4096;

/// A cache directory with one file.
struct Directory {
    root: TempDir,
    cipher: Cipher,
}

impl Directory {
    fn path(&self) -> PathBuf {
        self.root.path().join(file::name(KEY, 3))
    }

    fn write(&self, (chunk, data): &(ChunkInfo, Vec<u8>)) -> Vec<u8> {
        let _ = fs::remove_file(self.path());
        let file = CacheFile::create(&self.path(), *chunk, &self.cipher).unwrap();
        file.write(0, data).and_then(|()| file.write_header()).unwrap();
        fs::read(self.path()).unwrap()
    }

    /// Finds the file as a starting node does, and reads all of it.
    fn read(&self, bytes: &[u8]) -> Option<(ChunkInfo, Vec<u8>)> {
        let _ = fs::remove_file(self.path());
        fs::write(self.path(), bytes).unwrap();
        let found = file::scan(self.root.path(), &self.cipher).unwrap().pop();
        assert_eq!(self.path().exists(), found.is_some(), "only an invalid file is deleted");
        let (chunk, path, _) = found?;
        assert!(chunk.disk_bytes() >= bytes.len() as u64, "the file takes more space than the budget counts");
        assert!(file::read_aliases(&path, chunk, &self.cipher).unwrap().len() <= chunk.aliases_max());
        let mut data = vec![0; chunk.length as usize];
        CacheFile::open(&path, chunk, &self.cipher, WallTime::default()).unwrap().read(chunk.key, 0, &mut data).ok()?;
        Some((chunk, data))
    }

    /// Recomputes the checksums of the header and of the first block. Gives the file the length that its header states,
    /// if that length is small.
    fn reseal(&self, bytes: &[u8]) -> Vec<u8> {
        let (mut file, domain) = (bytes.to_vec(), Domain::of_name(&file::name(KEY, 3)));
        file.resize(bytes.len().max(DATA_OFFSET), 0);
        let header = &mut file[..HEADER_BYTES];
        self.cipher.decrypt(domain, 0, header);
        let (fields, checksum) = header.split_last_chunk_mut().unwrap();
        *checksum = crc64(fields).to_be_bytes();
        let (key, length) = (AttemptId::from_bytes(fields[8..24].try_into().unwrap()), (&fields[32..]).get_u64());
        self.cipher.encrypt(domain, 0, header);
        if let Ok(length) = u16::try_from(length) {
            let unit = if self.cipher.is_active() { 16 } else { 1 };
            file.resize(DATA_OFFSET + usize::from(length).next_multiple_of(unit), 0);
            let checksum = block_checksum(key, 0, &file[DATA_OFFSET..]);
            file[HEADER_BYTES..][..8].copy_from_slice(&checksum.to_be_bytes());
        }
        file
    }
}

fn target(name: &'static str, cipher: Cipher) -> Target {
    let directory = Rc::new(Directory { root: tempfile::tempdir().unwrap(), cipher });
    let (reader, writer) = (Rc::clone(&directory), Rc::clone(&directory));
    let chunk = ChunkInfo { key: KEY, chunk_bytes: 1 << 20, length: 21, digest: Digest::new([5; 32]) };
    Target::protected(
        name,
        [(chunk, vec![9; 21])],
        move |cached| writer.write(cached),
        move |bytes| reader.read(bytes),
        move |bytes| directory.reseal(bytes),
    )
    .in_place()
    .slow()
}

#[test]
fn mutated_cache_files_decode_unchanged_or_are_refused() {
    let cipher = Cipher::new(&DataKey::from_bytes([7; 32]));
    run(&[target("cache file", Cipher::NONE), target("encrypted cache file", cipher)]);
}
