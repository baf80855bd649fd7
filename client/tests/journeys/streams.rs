//! Tests uploads of streams while nodes fail. A stream cannot be read again, so the client reads the surviving copies
//! instead.

use std::sync::atomic::Ordering;
use std::time::Duration;

use client::upload::{Source, UploadOptions, UploadReceipt};
use client::{Client, Error};
use common::error::Kind;
use common::shutdown::Shutdown;
use common::task;
use dbfs_tests::eventually_within;
use tokio::io::AsyncWriteExt;
use tokio::task::JoinHandle;

use crate::fake::Fake;
use crate::fake::data::{GetFault, PutFault};
use crate::upload::stored_content;
use crate::{CHUNK, content, digest, path, until};

async fn send(client: &Client, bytes: &[u8]) -> Result<UploadReceipt, Error> {
    let source = Source::stream(std::io::Cursor::new(bytes.to_vec()));
    client.upload(source, &path("/me/f"), Default::default()).await
}

/// Waits until `upload` is sealed a second time or has ended.
async fn wait_for_second_seal<T>(fake: &Fake, upload: &JoinHandle<T>) {
    until(|| fake.world.count("seal") >= 2 || upload.is_finished()).await;
}

#[tokio::test]
async fn stream_upload_survives_a_node_failure() {
    let (fake, client) = Fake::start_with_client(3).await;
    let bytes = content(9 * CHUNK + 77, 1);
    let (mut pipe, input) = tokio::io::duplex(CHUNK);
    let options = UploadOptions::default();
    let progress = options.progress.clone();
    let upload = task::spawn(async move {
        let source = Source::stream(input);
        client.upload(source, &path("/me/f"), options).await
    });
    let (early, late) = bytes.split_at(5 * CHUNK + 9);
    pipe.write_all(early).await.unwrap();
    until(|| fake.total(|node| &node.puts) >= 4).await;
    fake.nodes[0].down.store(true, Ordering::SeqCst);
    fake.nodes[0].wipe();
    pipe.write_all(late).await.unwrap();
    drop(pipe);
    let receipt = upload.await.unwrap().unwrap();
    assert_eq!(receipt.digest, digest(&bytes));
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
    // The chunks of the lost node were sent again, but the receipt and the progress count them once.
    assert!(fake.world.count("locate chunk") > 0);
    assert_eq!((receipt.chunks_sent, receipt.sent), (10, receipt.size));
    let now = progress.now();
    assert_eq!((now.bytes_done, now.chunks_done), (bytes.len() as u64, 10));
    let held = |node: u64| {
        let state = fake.world.state();
        let mut copies = state.files["/me/f"].receipts.iter().flat_map(|receipt| &receipt.copies);
        copies.any(|copy| copy.node.get() == node)
    };
    assert!(!held(1) && held(2) && held(3));
}

#[tokio::test]
async fn stream_upload_of_any_length_survives_successive_node_losses() {
    for length in [1, 300_000, CHUNK, 2 * CHUNK + 100, 5 * CHUNK + (1 << 20)] {
        let (fake, client) = Fake::start_with_client(3).await;
        fake.allow_unused_faults();
        fake.world.state().wipe_before_seal = [0, 1, 2, 0].map(|node| vec![node]).into();
        let bytes = content(length, length as u64);
        let receipt = send(&client, &bytes).await.unwrap();
        assert_eq!(receipt.digest, digest(&bytes), "{length}");
        assert!(stored_content(&fake, "/me/f").unwrap() == bytes, "{length}");
        assert!(fake.world.count("locate chunk") > 0, "{length}");
    }
}

/// The client reads lost chunks back and sends them again. The nodes delay their answers, so these chunks stay in the
/// client's memory.
#[tokio::test]
async fn chunks_are_read_back_no_faster_than_they_are_stored() {
    const CHUNKS: usize = 9;
    let fake = Fake::start(1, 3).await;
    let client = fake.client_with_limits(|limits| limits.data_stall_timeout = Duration::from_secs(600)).await;
    let held_max = client::Limits::default().stream_chunks_held_max;
    let bytes = content(CHUNKS * CHUNK, 5);
    let (mut pipe, input) = tokio::io::duplex(CHUNK);
    let uploader = client.clone();
    let upload =
        task::spawn(async move { uploader.upload(Source::stream(input), &path("/me/f"), Default::default()).await });
    pipe.write_all(&bytes).await.unwrap();
    until(|| fake.total(|node| &node.puts) >= CHUNKS).await;
    let answer = Shutdown::new();
    fake.fail_puts(&PutFault::AnswerAfter(answer.clone()), CHUNKS);
    let waiting = || fake.nodes.iter().map(|node| CHUNKS - node.put_faults.lock().len()).sum::<usize>();
    // Six of the chunks have a copy on this node.
    fake.nodes[0].wipe();
    drop(pipe);
    while waiting() < held_max {
        assert!(!upload.is_finished());
        tokio::task::yield_now().await;
    }
    // These unrelated calls give the upload time to continue. Without the memory limit, it would locate further chunks
    // in that time.
    for _ in 0..200 {
        client.stat(&path("/me")).await.unwrap();
    }
    assert_eq!((fake.world.count("locate chunk"), waiting()), (held_max, held_max));
    answer.trigger();
    assert_eq!(upload.await.unwrap().unwrap().digest, digest(&bytes));
    assert_eq!(fake.world.count("locate chunk"), 6);
}

/// Covers corrupt blocks, and blocks that have valid checksums but wrong content.
#[tokio::test]
async fn corrupt_copy_is_never_resent() {
    for fault in [GetFault::FlipByte, GetFault::OtherContent] {
        let (fake, client) = Fake::start_with_client(3).await;
        fake.world.state().wipe_before_seal.push_back(vec![0]);
        fake.set_get_fault(Some(fault));
        let bytes = content(CHUNK + 5, 3);
        let sent = bytes.clone();
        let upload = task::spawn(async move { send(&client, &sent).await });
        wait_for_second_seal(&fake, &upload).await;
        assert!(fake.world.state().files.is_empty());
        fake.set_get_fault(None);
        assert_eq!(upload.await.unwrap().unwrap().digest, digest(&bytes));
        assert!(stored_content(&fake, "/me/f").unwrap() == bytes);
    }
}

#[tokio::test]
async fn stream_waits_for_lost_copies_to_return() {
    let (fake, client) = Fake::start_with_client(3).await;
    let bytes = content(3 * CHUNK, 9);
    fake.world.state().wipe_before_seal.push_back(vec![0, 1, 2]);
    let sent = bytes.clone();
    let upload = task::spawn(async move { send(&client, &sent).await });
    wait_for_second_seal(&fake, &upload).await;
    fake.restore_lost_chunks();
    assert_eq!(upload.await.unwrap().unwrap().digest, digest(&bytes));
}

#[tokio::test]
async fn stream_without_any_copy_left_fails_with_copies_lost() {
    let fake = Fake::start(1, 3).await;
    let client = fake.client_with_limits(|limits| limits.outcome_wait_max = Duration::from_millis(500)).await;
    fake.world.state().wipe_before_seal.push_back(vec![0, 1, 2]);
    let error = send(&client, &content(2 * CHUNK, 9)).await.unwrap_err();
    assert!(matches!(&error, Error::UploadFailed { .. }), "{error:?}");
    assert_eq!((error.kind(), error.code()), (Kind::Retry, "E_COPIES_LOST"));
}

/// A cluster may abandon an upload that has been silent for the lifetime of a grant.
#[tokio::test]
async fn an_idle_stream_sends_keep_alives_within_the_lifetime_of_a_grant() {
    let fake = Fake::start(1, 3).await;
    fake.world.state().grant_life = Duration::from_secs(2);
    let client = fake.client().await;
    let (pipe, input) = tokio::io::duplex(CHUNK);
    let upload =
        task::spawn(async move { client.upload(Source::stream(input), &path("/me/f"), Default::default()).await });
    let keep_alives = || fake.world.state().plan_requests.iter().filter(|request| request.chunks.is_empty()).count();
    // If the client used the keep-alive interval for long-lived grants, four keep-alives would take 40 s.
    eventually_within(Duration::from_secs(25), "four keep-alives", async || keep_alives() >= 4).await;
    drop(pipe);
    upload.await.unwrap().unwrap();
}
