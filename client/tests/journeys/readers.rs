//! Random access to a version: every range is correct, and only sequential reads fetch more than they ask for.

use client::Client;
use client::download::Reader;
use common::units::ByteCount;
use dbfs_tests::eventually;

use crate::fake::Fake;
use crate::{content, path, store};

const MIB: usize = 1 << 20;
const READ: usize = 128 << 10;
const WINDOW: usize = 2 * MIB;

async fn with_reader(length: usize) -> (Fake, Client, Reader, Vec<u8>) {
    let (fake, bytes) = (Fake::start(1, 2).await, content(length, 5));
    let client =
        fake.client_with_limits(|limits| limits.download_window_bytes_max = ByteCount::new(WINDOW as u64)).await;
    store(&client, "/me/f", &bytes).await;
    let reader = client.open_reader(&path("/me/f"), None).await.unwrap();
    (fake, client, reader, bytes)
}

fn asked_bytes(fake: &Fake) -> usize {
    fake.total(|node| &node.asked_bytes)
}

async fn check_read(reader: &Reader, bytes: &[u8], offset: usize, length: usize) {
    let read = reader.read_at(offset as u64, length).await.unwrap();
    assert!(read == bytes[offset.min(bytes.len())..bytes.len().min(offset + length)], "{length} bytes at {offset}");
}

#[tokio::test]
async fn random_reads_fetch_only_their_ranges_of_the_opened_version() {
    let (fake, client, reader, bytes) = with_reader(9 * MIB + 5).await;
    assert_eq!(fake.world.count("get manifest"), 0);
    store(&client, "/me/f", &content(MIB, 6)).await;
    for offset in [8 * MIB + 1, 7, 2 * MIB - 50, 5 * MIB, 9 * MIB, 9 * MIB + 5, 20 * MIB] {
        check_read(&reader, &bytes, offset, 100).await;
    }
    // A slow read is hedged at the second node.
    assert!((405..=810).contains(&asked_bytes(&fake)), "{}", asked_bytes(&fake));
    assert_eq!(fake.world.count("get manifest"), 2);

    let next_grant = fake.world.state().grant_number + 1;
    fake.world.state().grants_valid_from = next_grant;
    assert!(reader.read_parts(3, u64::MAX).await.unwrap().concat() == bytes[3..]);
}

#[tokio::test]
async fn interleaved_and_reordered_runs_read_ahead_within_the_window() {
    let (fake, _client, reader, bytes) = with_reader(24 * MIB).await;
    for step in 0..40 {
        for start in [0, 12 * MIB] {
            check_read(&reader, &bytes, start + (step ^ 1) * READ, READ).await;
        }
    }
    let read = 2 * 40 * READ;
    eventually("both windows to fill", async || asked_bytes(&fake) >= read + 2 * WINDOW).await;
    // Hedged reads can double the bytes.
    assert!(asked_bytes(&fake) <= 2 * (read + 2 * WINDOW), "{}", asked_bytes(&fake));
    for offset in (17 * MIB..24 * MIB).step_by(READ + 1) {
        check_read(&reader, &bytes, offset, READ + 1).await;
    }
}

#[tokio::test]
async fn unaligned_reads_in_either_direction_return_their_ranges() {
    let (_fake, _client, reader, bytes) = with_reader(3 * MIB + 5).await;
    let offsets = (20_000..bytes.len()).step_by(36 << 10);
    for offset in offsets.clone().rev().chain(offsets) {
        check_read(&reader, &bytes, offset, 36 << 10).await;
    }
}

#[tokio::test]
async fn small_file_is_fetched_at_once() {
    let (fake, _client, reader, bytes) = with_reader(5 * READ).await;
    check_read(&reader, &bytes, 0, READ).await;
    fake.nodes.iter().for_each(|node| node.wipe());
    for step in 1..5 {
        check_read(&reader, &bytes, step * READ, READ).await;
    }
}

#[tokio::test]
async fn damage_in_a_piece_fails_only_the_reads_that_need_it() {
    let (fake, _client, reader, bytes) = with_reader(4 * READ).await;
    fake.nodes.iter().for_each(|node| node.damaged_blocks.lock().extend([7]));
    check_read(&reader, &bytes, 0, READ).await;
    assert_eq!(reader.read_at(3 * READ as u64, READ).await.unwrap_err().code(), "E_CHUNK_NOT_READABLE");
    fake.nodes.iter().for_each(|node| node.damaged_blocks.lock().clear());
    check_read(&reader, &bytes, 3 * READ, READ).await;
}
