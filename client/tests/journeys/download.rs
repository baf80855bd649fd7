//! Downloads under faults: every delivered byte is correct, and bad copies are reported.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::download::{ByteRange, DownloadOptions, DownloadReport, Sink};
use client::{Client, Error};
use common::error::Kind;
use common::task;
use common::time::Clock;
use common::units::ByteCount;
use dbfs_tests::eventually;
use tokio_util::io::InspectWriter;

use crate::fake::Fake;
use crate::fake::data::GetFault;
use crate::{CHUNK, content, digest, path, store, until};

/// A writer that stores the bytes in memory.
#[derive(Default)]
struct MemoryWriter(Arc<Mutex<Vec<u8>>>);

impl MemoryWriter {
    fn sink(&self) -> Sink {
        let stored = Arc::clone(&self.0);
        Sink::writer(InspectWriter::new(tokio::io::sink(), move |bytes: &[u8]| {
            stored.lock().unwrap().extend_from_slice(bytes)
        }))
    }

    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

async fn with_file(nodes: usize, length: usize) -> (Fake, Client, Vec<u8>) {
    let (fake, client) = Fake::start_with_client(nodes).await;
    let bytes = content(length, 21);
    store(&client, "/me/f", &bytes).await;
    (fake, client, bytes)
}

/// Streams `/me/f`, and checks that it has `bytes`.
async fn read_back(client: &Client, bytes: &[u8]) -> DownloadReport {
    let memory = MemoryWriter::default();
    let report = client.download(&path("/me/f"), memory.sink(), DownloadOptions::default()).await.unwrap();
    assert!(memory.take() == bytes);
    report
}

fn names_in(fake: &Fake) -> Vec<String> {
    let entries = std::fs::read_dir(fake.directory.path()).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.contains("got")).collect()
}

#[tokio::test]
async fn download_works_for_every_sink_and_length() {
    for length in [0, 1, CHUNK, CHUNK + 1, 7 * CHUNK + 5] {
        let (fake, client, bytes) = with_file(3, length).await;
        let target = fake.directory.path().join("got");
        let memory = MemoryWriter::default();
        for sink in [Sink::file(&target), memory.sink(), Sink::discard()] {
            let options = DownloadOptions::default();
            let progress = options.progress.clone();
            let report = client.download(&path("/me/f"), sink, options).await.unwrap();
            assert!(report.digest_verified && report.bad.is_empty());
            assert_eq!(report.delivered.get(), length as u64);
            let now = progress.now();
            assert_eq!((now.bytes_done, now.chunks_done), (length as u64, length.div_ceil(CHUNK) as u64));
        }
        assert_eq!(std::fs::read(&target).unwrap(), bytes);
        assert_eq!(memory.take(), bytes);
        assert_eq!(names_in(&fake), ["got"]);
    }
}

#[tokio::test]
async fn ranges_cross_chunks_and_end_with_the_file() {
    let (fake, client, bytes) = with_file(3, 5 * CHUNK + 100).await;
    let size = bytes.len() as u64;
    let cases = [
        (ByteRange::Between(0, 0), 0..1),
        (ByteRange::Between(CHUNK as u64 - 1, CHUNK as u64), CHUNK - 1..CHUNK + 1),
        (ByteRange::Between(70_000, 3 * CHUNK as u64 + 9), 70_000..3 * CHUNK + 10),
        (ByteRange::From(size - 1), bytes.len() - 1..bytes.len()),
        (ByteRange::Last(200), bytes.len() - 200..bytes.len()),
        (ByteRange::Between(5, u64::MAX), 5..bytes.len()),
    ];
    let target = fake.directory.path().join("got");
    for (range, expected) in cases {
        let memory = MemoryWriter::default();
        for sink in [memory.sink(), Sink::file(&target)] {
            let options = DownloadOptions { range: Some(range), ..DownloadOptions::default() };
            let report = client.download(&path("/me/f"), sink, options).await.unwrap();
            assert_eq!(report.delivered.get(), expected.len() as u64);
            assert!(!report.digest_verified);
        }
        assert!(memory.take() == bytes[expected.clone()] && std::fs::read(&target).unwrap() == bytes[expected]);
    }
    let beyond = DownloadOptions { range: Some(ByteRange::From(size)), ..DownloadOptions::default() };
    let error = client.download(&path("/me/f"), Sink::discard(), beyond).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Invalid);
}

#[tokio::test]
async fn a_corrupt_copy_is_reported_and_another_serves() {
    for fault in [GetFault::FlipByte, GetFault::OtherContent] {
        let (fake, client, bytes) = with_file(3, 6 * CHUNK).await;
        *fake.nodes[0].get_fault.lock() = Some(fault);
        let target = fake.directory.path().join("got");
        let report = client.download(&path("/me/f"), Sink::file(&target), DownloadOptions::default()).await.unwrap();
        assert_eq!(std::fs::read(&target).unwrap(), bytes);
        assert!(report.digest_verified);
        assert!(report.bad.iter().all(|bad| bad.node.get() == 1 && bad.kind == Kind::Corrupt));
        assert!(!report.bad.is_empty(), "{report:?}");
    }
}

/// Missing and damaged copies are reported to the cluster. Unreachable nodes are not, because the cluster detects those
/// itself.
#[tokio::test]
async fn copies_that_cannot_be_read_are_reported_to_their_cluster() {
    for fault in ["missing", "damaged", "down"] {
        let (fake, client, bytes) = with_file(2, 6 * CHUNK).await;
        match fault {
            "missing" => fake.nodes[0].wipe(),
            "damaged" => *fake.nodes[0].get_fault.lock() = Some(GetFault::FlipByte),
            _ => fake.nodes[0].down.store(true, Ordering::SeqCst),
        }
        let bad = dbfs_tests::eventually("a read from the faulty node", async || {
            Some(read_back(&client, &bytes).await.bad.len()).filter(|bad| *bad > 0)
        })
        .await;
        client.finish_reports().await;
        let reported = fake.world.state().reported.len();
        assert_eq!(reported, if fault == "down" { 0 } else { bad }, "{fault}");
    }
}

/// If only part of a chunk is read, the client cannot check the chunk digest, but it can check the block checksums.
#[tokio::test]
async fn a_part_of_a_chunk_is_verified_by_its_blocks() {
    let (fake, client, bytes) = with_file(2, 3 * CHUNK).await;
    let target = fake.directory.path().join("got");
    let wanted = 10..CHUNK + 100_000;
    for damaged in 0..2 {
        *fake.nodes[damaged].get_fault.lock() = Some(GetFault::FlipByte);
        *fake.nodes[1 - damaged].get_fault.lock() = None;
        let memory = MemoryWriter::default();
        for sink in [memory.sink(), Sink::file(&target)] {
            let options = DownloadOptions {
                range: Some(ByteRange::Between(wanted.start as u64, wanted.end as u64 - 1)),
                ..DownloadOptions::default()
            };
            client.download(&path("/me/f"), sink, options).await.unwrap();
        }
        assert!(memory.take() == bytes[wanted.clone()], "to a writer");
        assert!(std::fs::read(&target).unwrap() == bytes[wanted.clone()], "to a file");
    }
}

/// Every chunk matches its digest in the manifest, but the digest of the whole file does not match.
#[tokio::test]
async fn a_file_of_good_chunks_in_another_order_is_refused() {
    let (fake, client, _) = with_file(3, 3 * CHUNK).await;
    fake.world.state().files.get_mut("/me/f").unwrap().digest = digest(b"another file");
    let target = fake.directory.path().join("got");
    for sink in [Sink::file(&target), MemoryWriter::default().sink(), Sink::discard()] {
        let outcome = client.download(&path("/me/f"), sink, DownloadOptions::default()).await;
        assert!(matches!(outcome.unwrap_err(), Error::WrongDigest { .. }));
    }
    assert!(!target.exists());
}

#[tokio::test]
async fn a_copy_that_breaks_in_the_middle_is_continued_elsewhere() {
    let (fake, client, bytes) = with_file(3, 6 * CHUNK).await;
    *fake.nodes[0].get_fault.lock() = Some(GetFault::BreakAfterFirst);
    let report = read_back(&client, &bytes).await;
    assert!(report.bad.iter().all(|bad| bad.node.get() == 1 && bad.kind == Kind::Retry));
    assert!(fake.nodes[0].gets.load(Ordering::SeqCst) > 0);
}

#[tokio::test]
async fn a_node_that_is_gone_is_asked_last() {
    let (fake, _, bytes) = with_file(3, 12 * CHUNK).await;
    fake.nodes[2].down.store(true, Ordering::SeqCst);
    // The node would still answer once on each open connection of the old client.
    let client = fake.client().await;
    let report = read_back(&client, &bytes).await;
    assert!(!report.bad.is_empty() && report.bad.iter().all(|bad| bad.node.get() == 3));
}

/// A hung node neither closes nor refuses connections. The client reads the other copies long before the timeout.
#[tokio::test]
async fn hung_node_does_not_block_reads() {
    let fake = Fake::start(1, 3).await;
    let client = fake.client_with_limits(|limits| limits.data_stall_timeout = Duration::from_secs(3600)).await;
    let bytes = content(12 * CHUNK, 23);
    store(&client, "/me/f", &bytes).await;
    let read = async || {
        Clock::real().timeout(Duration::from_secs(60), read_back(&client, &bytes)).await.expect("the read to end")
    };
    // This first read opens connections to every node.
    read().await;
    assert!(fake.nodes[0].gets.load(Ordering::SeqCst) > 0);
    fake.nodes[0].hangs.store(true, Ordering::SeqCst);
    assert!(read().await.bad.is_empty(), "a copy on a hung node was reported as bad");
    // All transfers of the client share its knowledge of slow nodes.
    let asked = || fake.nodes[0].connections.load(Ordering::SeqCst);
    for _ in 0..5 {
        let before = asked();
        read().await;
        // On a busy machine, the other nodes may appear to hang too.
        if asked() == before {
            return;
        }
    }
    panic!("every read tries the node that hangs");
}

#[tokio::test]
async fn cluster_is_found_after_its_addresses_change() {
    let (fake, _, bytes) = with_file(3, CHUNK).await;
    let mut settings = fake.settings();
    settings.limits.give_up_after = Duration::from_millis(300);
    for upload in [false, true] {
        let client = fake.client_with(settings.clone()).await;
        fake.world.state().old_addresses = 1;
        if upload {
            store(&client, "/me/g", &bytes).await;
        } else {
            read_back(&client, &bytes).await;
        }
    }
}

#[tokio::test]
async fn expired_grants_are_renewed() {
    let (fake, client, bytes) = with_file(3, 4 * CHUNK).await;
    let world = Arc::clone(&fake.world);
    let expire = task::spawn(async move {
        world.wait_for("get manifest", 2).await;
        let mut state = world.state();
        state.grants_valid_from = state.grant_number + 1;
    });
    let report = read_back(&client, &bytes).await;
    expire.await.unwrap();
    assert!(fake.world.count("get manifest") > 2);
    assert!(report.bad.is_empty(), "{:?}", report.bad);
}

#[tokio::test]
async fn nodes_that_do_not_know_the_leaders_key_yet_are_waited_for() {
    let (fake, client, bytes) = with_file(2, CHUNK).await;
    fake.set_get_fault(Some(GetFault::KeyUnknown));
    let heard = async {
        // Waits until the client has retried beyond the point at which it gives up on corrupt copies.
        until(|| fake.total(|node| &node.gets) >= 12).await;
        fake.set_get_fault(None);
    };
    let (report, ()) = tokio::join!(read_back(&client, &bytes), heard);
    assert!(report.bad.is_empty());
}

#[tokio::test]
async fn download_with_only_corrupt_copies_leaves_the_target_unchanged() {
    let (fake, client, _) = with_file(3, 3 * CHUNK).await;
    fake.set_get_fault(Some(GetFault::FlipByte));
    let target = fake.directory.path().join("got");
    std::fs::write(&target, b"before").unwrap();
    let error = client.download(&path("/me/f"), Sink::file(&target), DownloadOptions::default()).await.unwrap_err();
    assert!(matches!(&error, Error::ChunkNotReadable { bad, .. } if bad.len() == 2), "{error:?}");
    assert_eq!(error.kind(), Kind::Corrupt);
    assert_eq!(std::fs::read(&target).unwrap(), b"before");
    // The writing task may still be running.
    until(|| names_in(&fake) == ["got"]).await;
}

#[tokio::test]
async fn intact_parts_of_a_damaged_file_are_stored_beside_the_target() {
    let (fake, client, bytes) = with_file(3, 5 * CHUNK + 9).await;
    let target = fake.directory.path().join("got");
    std::fs::write(&target, b"before").unwrap();
    let skip = || DownloadOptions { skip_damaged: true, resume: true, ..DownloadOptions::default() };
    let report = client.download(&path("/me/f"), Sink::file(&target), skip()).await.unwrap();
    assert!(report.damaged.is_none() && std::fs::read(&target).unwrap() == bytes, "nothing is missing");
    std::fs::write(&target, b"before").unwrap();
    for index in [1, 5] {
        fake.lose_chunk("/me/f", index);
    }
    let report = client.download(&path("/me/f"), Sink::file(&target), skip()).await.unwrap();
    let damaged = report.damaged.unwrap();
    let (chunk, size) = (CHUNK as u64, bytes.len() as u64);
    let missing: Vec<_> = damaged.missing.iter().map(|range| (range.first, range.last)).collect();
    assert_eq!(missing, [(chunk, 2 * chunk - 1), (5 * chunk, size - 1)]);
    assert!(!report.digest_verified);
    let mut expected = bytes.clone();
    expected[CHUNK..2 * CHUNK].fill(0);
    expected[5 * CHUNK..].fill(0);
    assert!(std::fs::read(&damaged.stored).unwrap() == expected);
    assert_eq!(std::fs::read(&target).unwrap(), b"before", "the target is untouched");
    let mut names = names_in(&fake);
    names.sort();
    assert_eq!(names, ["got", "got.damaged"]);
    // Bytes with valid block checksums but a wrong chunk digest are not stored.
    fake.set_get_fault(Some(GetFault::OtherContent));
    let options = DownloadOptions { range: Some(ByteRange::Between(0, chunk - 1)), ..skip() };
    let report = client.download(&path("/me/f"), Sink::file(&target), options).await.unwrap();
    assert_eq!(report.damaged.unwrap().missing.len(), 1);
    assert!(std::fs::read(&damaged.stored).unwrap() == vec![0; CHUNK]);
    let to_writer = client.download(&path("/me/f"), MemoryWriter::default().sink(), skip()).await;
    assert_eq!(to_writer.unwrap_err().kind(), Kind::Invalid);
}

const BLOCK: usize = common::units::BLOCK_BYTES;

#[tokio::test]
async fn the_intact_blocks_of_damaged_copies_are_combined() {
    let (fake, client, bytes) = with_file(2, 2 * CHUNK).await;
    for (node, first) in fake.nodes.iter().zip(0_u64..) {
        *node.damaged_blocks.lock() = (first..32).step_by(2).collect();
    }
    let target = fake.directory.path().join("got");
    for (range, expected) in [(None, &bytes[..]), (Some(ByteRange::From(70_000)), &bytes[70_000..])] {
        let memory = MemoryWriter::default();
        for sink in [memory.sink(), Sink::file(&target)] {
            let options = DownloadOptions { range, ..DownloadOptions::default() };
            let report = client.download(&path("/me/f"), sink, options).await.unwrap();
            assert_eq!(report.bad.len(), 4, "each copy of each chunk is reported once");
        }
        assert!(memory.take() == expected && std::fs::read(&target).unwrap() == expected);
    }
}

#[tokio::test]
async fn only_blocks_that_no_copy_has_are_skipped() {
    let (fake, client, bytes) = with_file(2, CHUNK - 9).await;
    *fake.nodes[0].damaged_blocks.lock() = [0, 5, 6, 9, 31].into();
    *fake.nodes[1].damaged_blocks.lock() = [0, 2, 5, 6, 7, 31].into();
    let target = fake.directory.path().join("got");
    for (is_lost, gaps) in [(false, vec![(0, 1), (5, 7), (31, 32)]), (true, vec![(0, 1), (5, 7), (9, 10), (31, 32)])] {
        if is_lost {
            fake.nodes[1].wipe();
        }
        let options = DownloadOptions { skip_damaged: true, ..DownloadOptions::default() };
        let report = client.download(&path("/me/f"), Sink::file(&target), options).await.unwrap();
        let damaged = report.damaged.unwrap();
        let gaps: Vec<_> = gaps.into_iter().map(|(from, to)| from * BLOCK..bytes.len().min(to * BLOCK)).collect();
        let missing: Vec<_> = damaged.missing.iter().map(|gap| gap.first as usize..gap.last as usize + 1).collect();
        assert_eq!(missing, gaps);
        let mut expected = bytes.clone();
        gaps.into_iter().for_each(|gap| expected[gap].fill(0));
        assert!(std::fs::read(&damaged.stored).unwrap() == expected);
    }
}

#[tokio::test]
async fn wrong_content_on_every_copy_fails_the_download() {
    let (fake, client, _) = with_file(3, 2 * CHUNK).await;
    fake.set_get_fault(Some(GetFault::OtherContent));
    let target = fake.directory.path().join("got");
    let to_file = client.download(&path("/me/f"), Sink::file(&target), DownloadOptions::default()).await;
    assert_eq!(to_file.unwrap_err().kind(), Kind::Corrupt);
    let to_writer = client.download(&path("/me/f"), MemoryWriter::default().sink(), DownloadOptions::default()).await;
    assert!(matches!(to_writer.unwrap_err(), Error::WrongDigest { .. }));
}

#[tokio::test]
async fn prefetch_for_a_slow_reader_stays_within_the_window() {
    let fake = Fake::start(1, 3).await;
    let client =
        fake.client_with_limits(|limits| limits.download_window_bytes_max = ByteCount::new(2 * CHUNK as u64)).await;
    store(&client, "/me/f", &content(40 * CHUNK, 22)).await;
    let options = DownloadOptions::default();
    let (progress, stop) = (options.progress.clone(), options.shutdown.clone());
    let (stuck, _unread) = tokio::io::duplex(1);
    let task = task::spawn(async move { client.download(&path("/me/f"), Sink::writer(stuck), options).await });
    eventually("the download to begin", async || progress.now().bytes_moved > 0).await;
    Clock::real().sleep(Duration::from_millis(300)).await;
    let fetched = progress.now().bytes_moved;
    // The limit allows for the download window plus the piece that is waiting to be written.
    assert!(fetched <= 4 * CHUNK as u64, "{fetched}");
    stop.trigger();
    assert!(matches!(task.await.unwrap(), Err(Error::Interrupted)));
}

#[tokio::test]
async fn interrupted_download_resumes_from_its_part_file() {
    let (fake, client, bytes) = with_file(3, 10 * CHUNK).await;
    let target = fake.directory.path().join("got");
    let resume = || DownloadOptions { resume: true, ..DownloadOptions::default() };
    // At first, no copy of chunk 8 can be read.
    fake.lose_chunk("/me/f", 8);
    let error = client.download(&path("/me/f"), Sink::file(&target), resume()).await.unwrap_err();
    assert!(matches!(error, Error::ChunkNotReadable { index: 8, .. }), "{error:?}");
    assert_eq!(names_in(&fake).len(), 1);
    assert!(!target.exists());
    fake.restore_lost_chunks();
    let options = resume();
    let progress = options.progress.clone();
    let report = client.download(&path("/me/f"), Sink::file(&target), options).await.unwrap();
    assert!(report.resumed.get() >= CHUNK as u64, "{report:?}");
    assert_eq!(progress.now().bytes_moved + report.resumed.get(), bytes.len() as u64);
    assert_eq!(std::fs::read(&target).unwrap(), bytes);
    assert_eq!(names_in(&fake), ["got"]);
}

/// All downloads to one target use the same part file, which holds the incomplete download. After an interruption, the
/// part file may therefore contain data of an older version or of another file.
#[tokio::test]
async fn stale_data_in_a_part_file_is_not_reused() {
    let (fake, client, mut bytes) = with_file(3, 4 * CHUNK).await;
    let target = fake.directory.path().join("got");
    let resume = || DownloadOptions { resume: true, ..DownloadOptions::default() };
    fake.lose_chunk("/me/f", 3);
    client.download(&path("/me/f"), Sink::file(&target), resume()).await.unwrap_err();
    assert_eq!(names_in(&fake).len(), 1);
    // Changes every chunk except the first.
    for at in 1..4 {
        bytes[at * CHUNK + 7] ^= 1;
    }
    store(&client, "/me/g", &bytes).await;
    let report = client.download(&path("/me/g"), Sink::file(&target), resume()).await.unwrap();
    assert!(report.resumed.get() <= CHUNK as u64, "{report:?}");
    assert!(report.digest_verified && std::fs::read(&target).unwrap() == bytes);
    assert_eq!(names_in(&fake), ["got"]);
}

/// An unwritten part file reads as zeros. The client must not read these zeros or mistake them for downloaded content.
#[tokio::test]
async fn new_part_file_is_not_mistaken_for_downloaded_zeros() {
    let (fake, client) = Fake::start_with_client(2).await;
    let bytes = vec![0; 3 * CHUNK];
    store(&client, "/me/f", &bytes).await;
    let target = fake.directory.path().join("got");
    let options = DownloadOptions { resume: true, ..DownloadOptions::default() };
    let report = client.download(&path("/me/f"), Sink::file(&target), options).await.unwrap();
    assert_eq!(report.resumed.get(), 0, "everything was fetched");
    assert_eq!(std::fs::read(&target).unwrap(), bytes);
}

#[tokio::test]
async fn placement_shows_every_copy() {
    let (_fake, client, _) = with_file(3, 5 * CHUNK).await;
    let placement = client.files().placement(&path("/me/f"), None).await.unwrap();
    assert_eq!(placement.chunks.len(), 5);
    assert_eq!(placement.chunk_size.get(), CHUNK as u64);
    for chunk in &placement.chunks {
        assert_eq!(chunk.copies.len(), 2);
        assert!(chunk.copies[0].node != chunk.copies[1].node);
    }
    let error = client.files().placement(&path("/me"), None).await.unwrap_err();
    assert_eq!(error.code(), "E_NOT_A_FILE");
}

#[tokio::test]
async fn missing_file_is_not_found() {
    let (_fake, client, _) = with_file(3, 1).await;
    let error = client.download(&path("/me/none"), Sink::discard(), DownloadOptions::default()).await.unwrap_err();
    assert_eq!(error.kind(), Kind::NotFound);
}

#[tokio::test]
async fn every_read_of_a_chunk_prefers_the_same_copy() {
    let (fake, client, _) = with_file(2, 24 * CHUNK).await;
    let chunks = client.files().placement(&path("/me/f"), None).await.unwrap().chunks;
    let position = |attempt, node| proto::bulk::ranking::position(attempt, common::ids::NodeId::new(node));
    let of_first = chunks.iter().filter(|chunk| position(chunk.attempt, 1) < position(chunk.attempt, 2));
    let expected: Vec<u32> = of_first.map(|chunk| chunk.index).collect();
    assert!(!expected.is_empty() && expected.len() < chunks.len());
    // The report lists the chunks requested from the wiped node as bad. A hedged read can change that list.
    fake.nodes[0].wipe();
    for _ in 0..3 {
        dbfs_tests::eventually("a read of the preferred copies", async || {
            let report = client.download(&path("/me/f"), Sink::discard(), Default::default()).await.unwrap();
            report.bad.len() == expected.len() && report.bad.iter().all(|bad| expected.contains(&bad.chunk))
        })
        .await;
    }
}
