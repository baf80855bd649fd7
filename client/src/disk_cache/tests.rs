//! The cache on a real directory.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};

use common::time::ManualTime;
use common::units::BLOCK_BYTES;
use tempfile::TempDir;

use super::*;

const BLOCK: Blocks = Blocks { offset: 0, length: BLOCK_BYTES as u32, wanted_bytes: BLOCK_BYTES as u32 };

struct Fixture {
    root: TempDir,
    time: ManualTime,
}

impl Fixture {
    fn new() -> Self {
        let time = ManualTime::default();
        time.advance(Duration::from_secs(1));
        Self { root: tempfile::tempdir().unwrap(), time }
    }

    fn path(&self) -> PathBuf {
        self.root.path().join("cache")
    }

    fn file(&self, piece: u8) -> PathBuf {
        self.path().join(file::name_of(key(piece)))
    }

    async fn open(&self, mib: u64) -> DiskCache {
        DiskCache::open(self.path(), ByteCount::mib(mib), self.time.clock()).await
    }

    fn disk_bytes(&self) -> u64 {
        walkdir::WalkDir::new(self.path()).into_iter().map(|it| it.unwrap().metadata().unwrap().blocks() * 512).sum()
    }
}

fn key(piece: u8) -> AttemptId {
    AttemptId::from_bytes([piece; 16])
}

/// Reads the first block of each piece, and writes it after a miss. Returns the number of hits.
async fn pass(cache: &DiskCache, pieces: Range<u8>) -> usize {
    let mut hits = 0;
    for piece in pieces {
        let content = vec![piece; BLOCK_BYTES];
        match cache.read(key(piece), BLOCK, BufferPool::default()).await {
            Some(frames) => {
                assert!(frames.concat() == content, "piece {piece}");
                hits += 1;
            }
            None => cache.write(key(piece), BLOCK, vec![content.into()]).await,
        }
    }
    hits
}

#[tokio::test]
async fn piece_has_only_the_blocks_that_were_written() {
    let fixture = Fixture::new();
    let cache = fixture.open(1).await;
    let last = Blocks { offset: 63 * BLOCK_BYTES as u64, length: 5, wanted_bytes: 1 };
    cache.write(key(0), last, vec!["ab".into(), "cde".into()]).await;
    assert_eq!([pass(&cache, 0..1).await, pass(&cache, 0..1).await], [0, 1]);
    assert_eq!(cache.read(key(0), last, BufferPool::default()).await.unwrap(), ["abcde"]);
    assert_eq!(cache.read(key(0), Blocks { length: 2 * BLOCK.length, ..BLOCK }, BufferPool::default()).await, None);
    assert!(cache.statistics().bytes < 200_000 && cache.statistics().errors == 0);
}

#[tokio::test]
async fn damaged_files_are_misses_and_are_replaced() {
    let fixture = Fixture::new();
    let cache = fixture.open(1).await;
    pass(&cache, 0..9).await;
    let edit = |piece| fs::File::options().write(true).open(fixture.file(piece)).unwrap();
    edit(0).write_all_at(b"x", 9000).unwrap();
    edit(1).write_all_at(b"checksum", 0).unwrap();
    edit(2).set_len(9000).unwrap();
    edit(3).set_len(0).unwrap();
    fs::copy(fixture.file(8), fixture.file(4)).unwrap();
    (5..8).for_each(|piece| fs::remove_file(fixture.file(piece)).unwrap());
    std::os::unix::fs::symlink(fixture.file(8), fixture.file(6)).unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, fixture.file(7), rustix::fs::Mode::RWXU).unwrap();
    assert_eq!([pass(&cache, 0..9).await, pass(&cache, 0..9).await], [1, 9]);
    assert_eq!(cache.statistics().errors, 7);

    fs::remove_dir_all(fixture.path()).unwrap();
    assert_eq!(pass(&cache, 0..9).await, 0);
    cache.maintain().unwrap();
    assert_eq!([pass(&cache, 0..9).await, pass(&cache, 0..9).await], [0, 9]);
}

#[tokio::test]
async fn smaller_limit_keeps_protected_pieces_and_no_limit_deletes_only_pieces() {
    let fixture = Fixture::new();
    let cache = fixture.open(4).await;
    for piece in 0..100 {
        pass(&cache, piece..piece + 1).await;
        assert!(fixture.disk_bytes() <= 4 << 20);
    }
    cache.close().await;

    let cache = fixture.open(3).await;
    assert!(fixture.disk_bytes() <= 3 << 20);
    assert_eq!(pass(&cache, 0..25).await, 25);
    cache.close().await;

    fs::write(fixture.path().join("notes.piece"), "").unwrap();
    fixture.open(0).await;
    assert_eq!(fs::read_dir(fixture.path()).unwrap().count(), 1);
}

#[tokio::test]
async fn names_of_a_much_larger_cache_do_not_exceed_the_limit() {
    let fixture = Fixture::new();
    fs::create_dir(fixture.path()).unwrap();
    (0..=255).for_each(|piece| fs::write(fixture.file(piece), "x").unwrap());
    DiskCache::open(fixture.path(), ByteCount::new(8192), fixture.time.clock()).await;
    assert!(fixture.disk_bytes() <= 8192);
}

#[tokio::test]
async fn directory_is_private_and_has_one_user_at_a_time() {
    let fixture = Fixture::new();
    std::os::unix::fs::symlink(fixture.root.path(), fixture.path()).unwrap();
    assert!(fixture.open(1).await.store().is_none());
    fs::remove_file(fixture.path()).unwrap();
    fs::create_dir(fixture.path()).unwrap();
    fs::set_permissions(fixture.path(), PermissionsExt::from_mode(0o777)).unwrap();
    let first = fixture.open(1).await;
    pass(&first, 0..2).await;
    assert_eq!([fixture.path(), fixture.file(0)].map(|path| path.metadata().unwrap().mode() & 0o777), [0o700, 0o600]);

    fixture.open(0).await;
    let second = fixture.open(1).await;
    assert_eq!(pass(&second, 0..4).await, 0);
    first.close().await;
    second.maintain().unwrap();
    assert_eq!(pass(&second, 0..4).await, 2);
}

#[tokio::test]
async fn write_that_finds_the_disk_full_gets_the_space_of_the_cache() {
    let fixture = Fixture::new();
    let cache = fixture.open(1).await;
    pass(&cache, 0..5).await;
    cache.with_room(|| Err::<(), _>(io::Error::new(io::ErrorKind::StorageFull, "the caller's limit"))).unwrap_err();
    assert_eq!(pass(&cache, 0..5).await, 5);
    let full = || Err(io::Error::from(rustix::io::Errno::DQUOT));
    cache.with_room(|| if fixture.file(0).exists() { full() } else { Ok(()) }).unwrap();
    cache.with_room(full).unwrap_err();
    assert_eq!([pass(&cache, 0..5).await, pass(&cache, 0..5).await], [0, 0]);
    fixture.time.advance(PAUSE);
    assert_eq!([pass(&cache, 0..5).await, pass(&cache, 0..5).await], [0, 5]);
}

#[tokio::test]
async fn disk_that_hangs_is_bypassed_for_a_while() {
    let fixture = Fixture::new();
    let cache = fixture.open(1).await;
    pass(&cache, 0..1).await;
    let hung_reads = cache.0.reads.slots.acquire_many(READS_IN_FLIGHT_MAX as u32).await;
    let mut waiting = Box::pin(pass(&cache, 0..1));
    assert!(futures::FutureExt::now_or_never(&mut waiting).is_none());
    fixture.time.advance(DISK_WAIT);
    assert_eq!([waiting.await, pass(&cache, 0..1).await], [0, 0]);
    drop(hung_reads);
    fixture.time.advance(PAUSE);
    assert_eq!(pass(&cache, 0..1).await, 1);
}
