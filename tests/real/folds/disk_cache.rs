//! Reads each kind of stored content through a disk cache.

use client::disk_cache::DiskCache;
use common::time::Clock;
use common::units::ByteCount;

use super::*;

impl FoldFixture {
    /// Opens the fixture's cache, reads `path` through it twice, and returns how many bytes the first pass missed. The
    /// second pass reads other ranges in reverse order, and must not fetch anything.
    pub(super) async fn read_through_cache(&self, path: &str) -> usize {
        let directory = self.installation.scratch().join("disk-cache");
        let cache = DiskCache::open(directory, ByteCount::mib(100), Clock::real()).await;
        let open = async || self.client.open_reader(&remote(path), None).await.unwrap().with_cache(&cache);
        let content = &self.files[path];
        assert!(open().await.read_parts(0, u64::MAX).await.unwrap().concat() == *content, "{path}");
        let missed = cache.statistics().miss_bytes;
        let reader = open().await;
        for (index, expected) in content.chunks(300_007).enumerate().rev() {
            assert!(reader.read_at(index as u64 * 300_007, 300_007).await.unwrap() == expected, "{path}");
        }
        let after = cache.statistics();
        assert!(after.miss_bytes == missed && after.hit_bytes > 0 && after.errors == 0, "{path}: {after:?}");
        cache.close().await;
        missed as usize
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_new_chunks_miss_the_disk_cache() {
    let mut fixture = FoldFixture::start(shape(1, 1), &[]).await;
    fixture.upload(FILE, LENGTH).await;
    fixture.upload("/admin/small", 50_000).await;
    fixture.upload_parts("parts", &[5 * MIB + 333, MIB + 1]).await;
    for (path, content) in &fixture.files {
        assert_eq!(fixture.read_through_cache(path).await, content.len());
    }
    fixture.rename("/admin/small", "/admin/moved").await;
    assert_eq!(fixture.read_through_cache("/admin/moved").await, 0);
    fixture.upload("/admin/moved", 50_000).await;
    assert_eq!(fixture.read_through_cache("/admin/moved").await, 50_000);

    fixture.write(FILE, MIB + 5, 10).await;
    assert_eq!(fixture.read_through_cache(FILE).await, 0);
    fixture.fold(FILE).await;
    assert_eq!(fixture.read_through_cache(FILE).await, MIB);

    // P9: a hit must not reveal that an unrelated file has the same content.
    for length in [50_000, LENGTH] {
        for path in ["/admin/one", "/admin/other"] {
            fixture.random = Random::seeded(2);
            fixture.upload(path, length).await;
            assert_eq!(fixture.read_through_cache(path).await, length);
        }
    }
}
