//! Tests of the read cache on a real directory.

use std::path::Path;
use std::time::Duration;

use common::digest::ChunkHasher;
use common::encryption::DataKey;
use common::ids::Epoch;
use common::time::ManualTime;
use common::units::{BLOCK_BYTES, Span};

use super::transfer::{CacheReader, CacheWriter};
use super::*;

const LENGTH: usize = 2 * BLOCK_BYTES + 5;

fn content(number: u8) -> Vec<u8> {
    (0..LENGTH).map(|at| (at / 9) as u8 ^ number).collect()
}

fn chunk(number: u8) -> ChunkInfo {
    let mut hasher = ChunkHasher::new(0);
    hasher.update(&content(number));
    let key = AttemptId::new(Epoch::new(1), number.into());
    ChunkInfo { key, chunk_bytes: 1 << 20, length: LENGTH as u64, digest: hasher.finish() }
}

fn open_with(directory: &Path, config: CacheConfig, clock: Clock) -> Arc<ReadCache> {
    open_encrypted(directory, config, clock, Cipher::NONE)
}

fn open_encrypted(directory: &Path, config: CacheConfig, clock: Clock, cipher: Cipher) -> Arc<ReadCache> {
    let cache = ReadCache::new(config, directory.to_owned(), cipher, 0, ByteCount::mib(4), clock, Random::system());
    cache.maintain().unwrap();
    cache
}

fn budget(chunks: u64) -> CacheConfig {
    let bytes_max = ByteCount::new(chunks * chunk(0).disk_bytes());
    CacheConfig { bytes_max, free_percent_min: 0, unused_max: Span::seconds(60), ..CacheConfig::default() }
}

fn open(directory: &Path, chunks: u64) -> Arc<ReadCache> {
    open_with(directory, budget(chunks), Clock::real())
}

fn begin(cache: &Arc<ReadCache>, number: u8) -> CacheWriter {
    let AdmitOutcome::New(entry) = cache.admit(chunk(number), 0).unwrap() else { panic!("chunk {number} is not new") };
    CacheWriter::new(Arc::clone(cache), entry, 0)
}

fn fill(cache: &Arc<ReadCache>, number: u8) {
    begin(cache, number).append(&content(number)).unwrap();
}

fn reader(cache: &Arc<ReadCache>, number: u8) -> CacheReader {
    CacheReader::new(Arc::clone(cache), cache.get(chunk(number).key).unwrap(), chunk(number).key)
}

/// The numbers of the cached chunks. Also checks that each has one file, and that no other file exists.
fn cached(cache: &ReadCache) -> Vec<u8> {
    let numbers: Vec<u8> = (0..9).filter(|number| cache.peek(chunk(*number).key).is_some()).collect();
    assert_eq!(fs::read_dir(&cache.directory).unwrap().count(), numbers.len());
    assert_eq!(cache.bytes(), numbers.len() as u64 * chunk(0).disk_bytes());
    numbers
}

#[test]
fn least_recently_used_chunk_is_evicted() {
    let directory = tempfile::tempdir().unwrap();
    let cache = open(directory.path(), 3);
    (1..=3).for_each(|number| fill(&cache, number));
    cache.get(chunk(1).key).unwrap();
    fill(&cache, 4);
    assert_eq!(cached(&cache), [1, 3, 4]);
}

#[test]
fn chunks_being_filled_are_not_evicted_or_fetched_twice() {
    let directory = tempfile::tempdir().unwrap();
    let cache = open(directory.path(), 1);
    let writer = begin(&cache, 1);
    assert!(matches!(cache.admit(chunk(1), 0).unwrap(), AdmitOutcome::Existing(_)));
    assert!(matches!(cache.admit(chunk(2), 0).unwrap(), AdmitOutcome::Refused));
    drop(writer);
    fill(&cache, 2);
    assert_eq!(cached(&cache), [2]);
}

#[tokio::test]
async fn reader_follows_the_fill_and_fails_on_a_wrong_digest() {
    let directory = tempfile::tempdir().unwrap();
    let cache = open(directory.path(), 2);
    let (mut writer, mut reader) = (begin(&cache, 1), reader(&cache, 1));
    writer.append(&content(1)[..BLOCK_BYTES]).unwrap();
    assert_eq!(reader.read(0, BLOCK_BYTES).await.unwrap().bytes, content(1)[..BLOCK_BYTES]);
    assert_eq!(cache.peek(chunk(1).key), None);
    let (rest, ()) = tokio::join!(reader.read(BLOCK_BYTES as u64, LENGTH - BLOCK_BYTES), async move {
        writer.append(&content(2)[BLOCK_BYTES..]).unwrap_err();
    });
    rest.unwrap_err();
    assert_eq!(cached(&cache), [0; 0]);
}

#[tokio::test]
async fn restart_keeps_complete_chunks_in_order_of_use() {
    let directory = tempfile::tempdir().unwrap();
    let cache = open(directory.path(), 4);
    for (number, age) in [(1, 10), (2, 30), (3, 20)] {
        fill(&cache, number);
        let used = common::time::WallTime::from_millis(cache.clock.wall().as_millis() - age * 1000);
        file::CacheFile::open(&cache.get(chunk(number).key).unwrap().path, chunk(number), &cache.cipher, used).unwrap();
    }
    let mut interrupted = begin(&cache, 4);
    interrupted.append(&content(4)[..BLOCK_BYTES]).unwrap();
    let foreign = directory.path().join("notes.cached");
    fs::write(&foreign, "not ours").unwrap();

    let cache = open(directory.path(), 2);
    fs::remove_file(foreign).unwrap();
    assert_eq!(cached(&cache), [1, 3]);
    assert_eq!(reader(&cache, 3).read(0, LENGTH).await.unwrap().bytes, content(3));
}

#[tokio::test]
async fn damaged_file_is_discarded_instead_of_served() {
    let directory = tempfile::tempdir().unwrap();
    let data = chunk(1).data_offset() as usize;
    for at in [0, 20, 50, entry::HEADER_BYTES + 9, data, data + LENGTH - 1] {
        let cache = open(directory.path(), 1);
        fill(&cache, 1);
        let path = cache.get(chunk(1).key).unwrap().path.clone();
        let mut bytes = fs::read(&path).unwrap();
        bytes[at] ^= 1;
        fs::write(path, bytes).unwrap();
        let cache = open(directory.path(), 1);
        if at >= entry::HEADER_BYTES {
            reader(&cache, 1).read(0, LENGTH).await.unwrap_err();
        }
        assert_eq!(cached(&cache), [0; 0], "byte {at}");
    }
}

#[tokio::test]
async fn newest_aliases_share_one_file_survive_restarts_and_are_evicted_with_it() {
    let alias = |number| AttemptId::new(Epoch::new(2), number);
    let known = |cache: &ReadCache| (0..20).filter(|number| cache.peek(alias(*number)).is_some()).collect::<Vec<_>>();
    for cipher in [Cipher::NONE, Cipher::new(&DataKey::generate())] {
        let directory = tempfile::tempdir().unwrap();
        let reopen = || open_encrypted(directory.path(), budget(1), Clock::real(), cipher.clone());
        let cache = reopen();
        let mut writer = begin(&cache, 1);
        cache.add_alias(&cache.get(chunk(1).key).unwrap(), alias(0));
        writer.append(&content(1)).unwrap();

        let cache = reopen();
        assert_eq!(known(&cache), [0], "an alias that was added before the file existed");
        (1..20).for_each(|number| cache.add_alias(&cache.get(chunk(1).key).unwrap(), alias(number)));
        assert_eq!(known(&cache), Vec::from_iter(4..20));

        let cache = reopen();
        assert_eq!((known(&cache), cached(&cache)), (Vec::from_iter(4..20), vec![1]));
        assert_eq!(cache.peek(alias(9)), Some(ChunkInfo { key: alias(9), ..chunk(1) }));
        let mut reader = CacheReader::new(Arc::clone(&cache), cache.get(alias(9)).unwrap(), alias(9));
        let part = reader.read(0, LENGTH).await.unwrap();
        assert_eq!(part.bytes, content(1));
        proto::bulk::blocks::verify(alias(9), 0, &part.bytes, &part.checksums).unwrap();

        fill(&cache, 2);
        fill(&cache, 1);
        assert_eq!(known(&cache), [0; 0]);
    }
}

#[test]
fn reset_awaits_fills_refuses_earlier_tickets_and_is_not_repeated_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let cache = open(directory.path(), 3);
    fill(&cache, 1);
    let mut writer = begin(&cache, 2);
    cache.reset(5).unwrap();
    assert!(matches!(cache.admit(chunk(3), 5).unwrap(), AdmitOutcome::Refused));
    writer.append(&content(2)).unwrap();
    cache.reset(5).unwrap();
    assert_eq!(cache.bytes(), 0);
    let names = fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().file_name());
    assert_eq!(Vec::from_iter(names), [RESET_FILE]);
    let AdmitOutcome::New(entry) = cache.admit(chunk(3), 5).unwrap() else { panic!("the reset has not ended") };
    CacheWriter::new(Arc::clone(&cache), entry, 0).append(&content(3)).unwrap();

    let cache = open(directory.path(), 3);
    cache.reset(5).unwrap();
    assert!(cache.peek(chunk(3).key).is_some());
    assert!(matches!(cache.admit(chunk(1), 4).unwrap(), AdmitOutcome::Refused));
}

#[test]
fn unused_chunks_expire() {
    let (directory, time) = (tempfile::tempdir().unwrap(), ManualTime::default());
    let cache = open_with(directory.path(), budget(2), time.clock());
    (1..=2).for_each(|number| fill(&cache, number));
    time.advance(Duration::from_secs(40));
    cache.get(chunk(1).key).unwrap();
    time.advance(Duration::from_secs(40));
    cache.maintain().unwrap();
    assert_eq!(cached(&cache), [1]);
}

#[test]
fn cache_empties_when_its_file_system_lacks_free_space() {
    let directory = tempfile::tempdir().unwrap();
    fill(&open(directory.path(), 2), 1);
    let cache = open_with(directory.path(), CacheConfig { free_percent_min: 100, ..budget(2) }, Clock::real());
    assert!(matches!(cache.admit(chunk(2), 0).unwrap(), AdmitOutcome::Refused));
    assert_eq!(cached(&cache), [0; 0]);
}

#[tokio::test]
async fn encrypted_cache_stores_no_plaintext_and_deletes_unencrypted_files() {
    let directory = tempfile::tempdir().unwrap();
    fill(&open(directory.path(), 3), 1);
    let cipher = Cipher::new(&DataKey::generate());
    let reopen = || open_encrypted(directory.path(), budget(3), Clock::real(), cipher.clone());
    fill(&reopen(), 2);
    let cache = reopen();
    assert_eq!(cached(&cache), [2]);
    let (stored, plain) = (fs::read(&cache.get(chunk(2).key).unwrap().path).unwrap(), content(2));
    for secret in [&plain[..16], &plain[LENGTH - 5..], &chunk(2).digest.bytes()[..]] {
        assert!(!stored.windows(secret.len()).any(|window| window == secret));
    }
    for (offset, length) in [(0, LENGTH), (BLOCK_BYTES, BLOCK_BYTES), (2 * BLOCK_BYTES, 5)] {
        let part = reader(&cache, 2).read(offset as u64, length).await.unwrap();
        assert_eq!(part.bytes[..], plain[offset..offset + length]);
        proto::bulk::blocks::verify(chunk(2).key, part.first_block, &part.bytes, &part.checksums).unwrap();
    }
}
