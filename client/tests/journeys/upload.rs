//! Tests uploads under faults. An acknowledged upload exists exactly once, a failed upload never appears, and the
//! client reports which of the two happened.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::Error;
use client::upload::{Condition, ResumeState, Source, UploadOptions};
use common::error::Kind;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::units::ByteCount;
use dbfs_tests::eventually;
use tokio::io::AsyncReadExt;
use tokio_util::io::{InspectReader, StreamReader};

use crate::certainty::{interrupt_upload, interrupt_when};
use crate::fake::Fake;
use crate::fake::data::PutFault;
use crate::fake::world::Fault;
use crate::{CHUNK, content, digest, path, put, store};

/// Reads the file's content directly from its copies on the fake nodes.
pub(crate) fn stored_content(fake: &Fake, name: &str) -> Option<Vec<u8>> {
    let version = fake.world.state().files.get(name).cloned()?;
    let mut bytes = Vec::new();
    for receipt in &version.receipts {
        let node = &fake.nodes[receipt.copies[0].node.get() as usize - 1];
        bytes.extend(node.content(receipt.statement.attempt).unwrap());
    }
    Some(bytes)
}

/// For each chunk plan that the client requested, the nodes that it asked to avoid.
fn avoided_per_plan(fake: &Fake) -> Vec<Vec<u64>> {
    let requests = fake.world.state().plan_requests.clone();
    requests.into_iter().flat_map(|request| request.chunks).map(|chunk| chunk.avoid_nodes).collect()
}

#[tokio::test]
async fn upload_works_for_every_source_and_length() {
    let (fake, client) = Fake::start_with_client(3).await;
    for length in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK, 5 * CHUNK + 77] {
        let bytes = content(length, length as u64);
        let file = fake.directory.path().join("source");
        std::fs::write(&file, &bytes).unwrap();
        let sources =
            [Source::file(&file), Source::bytes(bytes.clone()), Source::stream(std::io::Cursor::new(bytes.clone()))];
        for source in sources {
            let name = format!("{source:?}");
            let options = UploadOptions::default();
            let progress = options.progress.clone();
            let receipt = client.upload(source, &path("/me/f"), options).await.unwrap();
            assert_eq!(receipt.digest, digest(&bytes), "{name} of {length}");
            assert_eq!(receipt.size.get(), length as u64);
            assert_eq!(receipt.chunks as usize, length.div_ceil(CHUNK));
            assert_eq!(receipt.chunks_sent, receipt.chunks);
            assert_eq!(receipt.durability.unwrap().copies, 2);
            assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes, "{name} of {length}");
            let now = progress.now();
            assert_eq!((now.bytes_done, now.bytes_total), (length as u64, Some(length as u64)), "{name}");
            assert_eq!(Some(now.chunks_done), now.chunks_total);
        }
    }
    let source = Source::generated(ByteCount::new(700_000), 5);
    let receipt = client.upload(source, &path("/me/g"), Default::default()).await.unwrap();
    assert_eq!(receipt.digest, digest(&stored_content(&fake, "/me/g").unwrap()));
}

#[tokio::test]
async fn plans_are_asked_for_in_batches() {
    let (fake, client) = Fake::start_with_client(3).await;
    put(&client, &content(20 * CHUNK, 1), UploadOptions::default()).await.unwrap();
    assert!(fake.world.count("plan chunks") <= 5, "{}", fake.world.count("plan chunks"));
}

#[tokio::test]
async fn a_primary_that_dies_within_a_chunk_is_avoided() {
    let (fake, client) = Fake::start_with_client(3).await;
    let bytes = content(6 * CHUNK, 2);
    fake.nodes[0].put_faults.lock().push_back(PutFault::BreakAfter(1));
    let options = UploadOptions::default();
    let progress = options.progress.clone();
    let receipt = put(&client, &bytes, options).await.unwrap();
    assert_eq!(receipt.digest, digest(&bytes));
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
    assert!(avoided_per_plan(&fake).contains(&vec![1]));
    assert_eq!(progress.now().bytes_done, bytes.len() as u64);
    assert!(progress.now().retries >= 1 && progress.now().bytes_moved > bytes.len() as u64);
}

/// A busy answer does not count as a failure. The client keeps waiting even after more than `chunk_tries_max` busy
/// answers.
#[tokio::test]
async fn nodes_that_are_busy_are_waited_for() {
    let (fake, client) = Fake::start_with_client(3).await;
    let busy_times = 12;
    assert!(busy_times > client::Limits::default().chunk_tries_max as usize);
    fake.fail_puts(&PutFault::Refuse(Kind::Busy), busy_times);
    let bytes = content(2 * CHUNK, 2);
    put(&client, &bytes, UploadOptions::default()).await.unwrap();
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
}

/// The wait for busy nodes has a limit of its own, and the error names the reason.
#[tokio::test]
async fn upload_fails_if_nodes_stay_busy_beyond_the_limit() {
    let fake = Fake::start(1, 3).await;
    let client = fake.client_with_limits(|limits| limits.busy_wait_max = Duration::from_millis(200)).await;
    fake.fail_puts(&PutFault::Refuse(Kind::Busy), 1000);
    let error = put(&client, &content(CHUNK, 2), UploadOptions::default()).await.unwrap_err();
    let chain = common::error::chain(&error);
    assert!(chain.contains("as the test asked"), "{chain}");
}

/// Transfers in progress wait longer for a cluster than a single call does. The cluster may be refusing only
/// temporarily. For example, a user with a quota may get `E_BUSY` until the cluster has freed the user's deleted files,
/// or while the user is sealing other large files. A cluster also cannot validate tickets while no supernode answers.
#[tokio::test]
async fn a_cluster_that_cannot_answer_now_is_waited_for() {
    let fake = Fake::start(1, 1).await;
    fake.world.state().copies = 1;
    let client = fake.client_with_limits(|limits| limits.patient_give_up_after = Duration::from_millis(50)).await;
    put(&client, &content(CHUNK, 1), UploadOptions::default()).await.unwrap();
    for _ in 0..4 {
        for (kind, code) in [(Kind::Busy, "E_BUSY"), (Kind::Retry, "E_TICKET_KEY")] {
            fake.world.refuse("plan chunks", kind, code);
            fake.world.refuse("seal", kind, code);
        }
    }
    let bytes = content(CHUNK, 2);
    put(&client, &bytes, UploadOptions::default()).await.unwrap();
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
}

#[tokio::test]
async fn small_files_share_a_connection_and_survive_its_loss() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.nodes[0].put_faults.lock().push_back(PutFault::BreakAfter(1));
    let uploads = (0..40_u64).map(|number| {
        let (client, bytes) = (client.clone(), content(1000 + number as usize, number));
        task::spawn(async move {
            assert_eq!(store(&client, &format!("/me/{number}"), &bytes).await.digest, digest(&bytes));
        })
    });
    for upload in uploads.collect::<Vec<_>>() {
        upload.await.unwrap();
    }
    assert_eq!(fake.world.state().files.len(), 40);
    // Expects one connection per node, plus a replacement for the broken connection.
    let connections = fake.total(|node| &node.connections);
    assert!(connections <= 5, "{connections}");
}

#[tokio::test]
async fn failed_nodes_are_retried_if_no_others_exist() {
    let (fake, client) = Fake::start_with_client(2).await;
    for node in &fake.nodes {
        node.put_faults.lock().push_back(PutFault::BreakAfter(1));
    }
    let bytes = content(6 * CHUNK, 2);
    put(&client, &bytes, UploadOptions::default()).await.unwrap();
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
}

#[tokio::test]
async fn a_delegate_that_fails_is_avoided_by_name() {
    let (fake, client) = Fake::start_with_client(4).await;
    fake.nodes[0].put_faults.lock().push_back(PutFault::DelegateFails(2));
    put(&client, &content(CHUNK, 3), UploadOptions::default()).await.unwrap();
    assert!(avoided_per_plan(&fake).contains(&vec![2]));
}

#[tokio::test]
async fn a_node_out_of_reach_does_not_stop_an_upload() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.nodes[1].down.store(true, Ordering::SeqCst);
    let bytes = content(9 * CHUNK, 4);
    let receipt = client
        .upload(Source::stream(std::io::Cursor::new(bytes.clone())), &path("/me/f"), Default::default())
        .await
        .unwrap();
    assert_eq!(receipt.digest, digest(&bytes));
    assert_eq!(fake.nodes[1].puts.load(Ordering::SeqCst), 0);
    assert!(avoided_per_plan(&fake).iter().any(|nodes| nodes.contains(&2)));
}

#[tokio::test]
async fn upload_continues_after_a_node_stalls() {
    let fake = Fake::start(1, 3).await;
    let client = fake.client_with_limits(|limits| limits.data_stall_timeout = Duration::from_millis(200)).await;
    fake.nodes[0].put_faults.lock().push_back(PutFault::Silence);
    let bytes = content(2 * CHUNK, 4);
    put(&client, &bytes, UploadOptions::default()).await.unwrap();
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
}

/// Both refusals lead to a new plan, but only a full node is avoided.
#[tokio::test]
async fn expired_grants_are_replaced() {
    for (kind, avoided) in [(Kind::Stale, vec![]), (Kind::Full, vec![1_u64])] {
        let (fake, client) = Fake::start_with_client(3).await;
        // The first node is the primary of the only chunk.
        fake.nodes[0].put_faults.lock().push_back(PutFault::Refuse(kind));
        let bytes = content(CHUNK, 5);
        put(&client, &bytes, UploadOptions::default()).await.unwrap();
        assert!(fake.nodes[0].put_faults.lock().is_empty(), "{kind:?}");
        assert_eq!(avoided_per_plan(&fake), [vec![], avoided], "{kind:?}");
        assert!(stored_content(&fake, "/me/f").unwrap() == bytes, "{kind:?}");
    }
}

#[tokio::test]
async fn when_no_node_takes_a_chunk_the_upload_fails_and_is_aborted() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.fail_puts(&PutFault::Refuse(Kind::Full), 20);
    let error = put(&client, &content(CHUNK, 5), UploadOptions::default()).await.unwrap_err();
    assert!(matches!(&error, Error::UploadFailed { upload: Some(_), .. }), "{error:?}");
    assert_eq!(error.kind(), Kind::Full);
    assert_eq!(fake.world.count("abort upload"), 1);
    assert_eq!(fake.world.count("seal"), 0);
}

#[tokio::test]
async fn every_lost_answer_leads_to_one_version() {
    for call in ["hello", "open upload", "plan chunks", "seal"] {
        let fake = Fake::start(3, 3).await;
        // The client says hello when it connects.
        fake.world.inject(call, Fault::LoseAnswer);
        let client = fake.client().await;
        let bytes = content(2 * CHUNK + 5, 6);
        let receipt = put(&client, &bytes, UploadOptions::default()).await.unwrap();
        let state = fake.world.state();
        assert_eq!(state.uploads.len(), 1, "{call}");
        assert_eq!(state.files["/me/f"].version, receipt.version.get(), "{call}");
    }
}

#[tokio::test]
async fn retry_with_the_same_key_returns_the_published_version() {
    let (fake, client) = Fake::start_with_client(3).await;
    let options = UploadOptions { key: Some(client.upload_key().await.unwrap()), ..UploadOptions::default() };
    let bytes = content(CHUNK + 1, 7);
    let first = put(&client, &bytes, options.clone()).await.unwrap();
    let second = put(&client, &bytes, options).await.unwrap();
    assert!(second.already_published && !first.already_published);
    assert_eq!((second.version, second.digest, second.size), (first.version, first.digest, first.size));
    assert_eq!(second.places, first.places);
    assert_eq!(fake.world.state().uploads.len(), 1);
}

#[tokio::test]
async fn a_new_cluster_leader_gets_the_seal() {
    let fake = Fake::start(1, 3).await;
    fake.world.state().cluster_leader = 1;
    let client = fake.client().await;
    let world = Arc::clone(&fake.world);
    let moved = task::spawn(async move {
        world.wait_for("plan chunks", 1).await;
        world.state().cluster_leader = 2;
    });
    fake.stop_member(0);
    put(&client, &content(4 * CHUNK, 8), UploadOptions::default()).await.unwrap();
    moved.await.unwrap();
}

#[tokio::test]
async fn chunks_lost_before_the_seal_are_sent_again() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.world.state().wipe_before_seal.push_back(vec![0]);
    let bytes = content(5 * CHUNK, 9);
    let options = UploadOptions::default();
    let progress = options.progress.clone();
    let receipt = put(&client, &bytes, options).await.unwrap();
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
    assert_eq!(receipt.chunks, 5);
    // The receipt and the progress count a resent chunk only once.
    assert_eq!((receipt.chunks_sent, receipt.sent), (5, receipt.size));
    assert_eq!(progress.now().chunks_done, 5);
    assert_eq!(progress.now().bytes_done, bytes.len() as u64);
    assert!(progress.now().bytes_moved > bytes.len() as u64);
}

#[tokio::test]
async fn a_slow_publication_is_waited_for() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.world.state().publish_after_asked = 3;
    let receipt = put(&client, &content(10, 10), UploadOptions::default()).await.unwrap();
    assert_eq!(fake.world.count("get outcome"), 3);
    assert_eq!(fake.world.state().files["/me/f"].version, receipt.version.get());
}

#[tokio::test]
async fn unmet_condition_fails_the_upload_with_a_conflict() {
    let (fake, client) = Fake::start_with_client(3).await;
    let absent = UploadOptions { condition: Condition::Absent, ..UploadOptions::default() };
    let first = put(&client, b"one", absent.clone()).await.unwrap();
    let error = put(&client, b"two", absent).await.unwrap_err();
    assert!(matches!(&error, Error::UploadFailed { .. }));
    assert_eq!((error.kind(), error.code()), (Kind::Conflict, "E_CONFLICT"));
    let path_of_f = path("/me/f");
    let update =
        |text: &'static str, version| client.update(Source::bytes(text), &path_of_f, version, UploadOptions::default());
    let second = update("three", Some(first.version)).await.unwrap();
    assert!(second.version > first.version);
    let stale = update("four", Some(first.version)).await.unwrap_err();
    assert_eq!(stale.code(), "E_CONFLICT");
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), b"three");
    let missing = client.update(Source::bytes("x"), &path("/me/none"), None, UploadOptions::default()).await;
    assert_eq!(missing.unwrap_err().code(), "E_CONFLICT");
}

#[tokio::test]
async fn a_small_upload_whose_session_is_lost_begins_again_under_its_key() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.world.state().sessions_lost = 2;
    let options = UploadOptions::default();
    let progress = options.progress.clone();
    let text = content(100_000, 10);
    let receipt = put(&client, &text, options).await.unwrap();
    assert!(!receipt.already_published);
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), text);
    assert_eq!(fake.world.state().uploads.len(), 3);
    assert_eq!(progress.now().bytes_done, 100_000);
    // If the session is lost every time, the upload eventually fails and its version never appears.
    fake.world.state().sessions_lost = u32::MAX;
    let error = put(&client, b"x", UploadOptions::default()).await.unwrap_err();
    assert!(matches!(&error, Error::UploadFailed { .. }), "{error:?}");
    assert_eq!((error.kind(), error.code()), (Kind::Retry, "E_SESSION_LOST"));
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), text);
}

#[tokio::test]
async fn large_or_streamed_upload_commits_its_session_immediately() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.world.state().sessions_lost = u32::MAX;
    put(&client, &content(3 << 20, 10), UploadOptions::default()).await.unwrap();
    let stream = Source::stream(&b"once"[..]);
    let receipt = client.upload(stream, &path("/me/g"), UploadOptions::default()).await;
    receipt.unwrap();
    assert!(fake.world.state().uploads.values().all(|upload| !upload.repeatable));
}

#[tokio::test]
async fn outcome_of_an_unknown_session_is_resolved_by_its_key() {
    let (fake, client) = Fake::start_with_client(3).await;
    // The key belongs to an open session, which is aborted.
    fake.world.refuse("seal", Kind::Fatal, "E_BROKEN");
    fake.world.refuse("abort upload", Kind::NotFound, "E_UPLOAD_NOT_FOUND");
    let error = put(&client, b"x", UploadOptions::default()).await.unwrap_err();
    assert!(matches!(&error, Error::UploadFailed { .. }), "{error:?}");
    assert_eq!(error.code(), "E_BROKEN");
    assert_eq!(fake.world.count("abort upload"), 2);
    // The key belongs to a published session, so the upload succeeds.
    fake.world.inject("seal", Fault::LoseAnswer);
    fake.world.refuse("seal", Kind::Fatal, "E_BROKEN");
    fake.world.refuse("abort upload", Kind::NotFound, "E_UPLOAD_NOT_FOUND");
    let receipt = put(&client, b"y", UploadOptions::default()).await.unwrap();
    assert_eq!(fake.world.state().files["/me/f"].version, receipt.version.get());
}

#[tokio::test]
async fn failure_is_claimed_only_after_an_abort() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.world.refuse("seal", Kind::Fatal, "E_BROKEN");
    let error = put(&client, b"x", UploadOptions::default()).await.unwrap_err();
    assert!(matches!(&error, Error::UploadFailed { .. }), "{error:?}");
    assert_eq!(error.code(), "E_BROKEN");
    let state = fake.world.state();
    let upload = state.uploads.values().next().unwrap();
    assert_eq!(upload.state, proto::names::v1::UploadState::Aborted);
}

#[tokio::test]
async fn upload_published_despite_a_lost_answer_succeeds() {
    let (fake, client) = Fake::start_with_client(3).await;
    // The seal is applied, but its answer is lost. Every retry is refused.
    fake.world.inject("seal", Fault::LoseAnswer);
    fake.world.refuse("seal", Kind::Fatal, "E_BROKEN");
    let receipt = put(&client, b"x", UploadOptions::default()).await.unwrap();
    assert_eq!(receipt.digest, digest(b"x"));
    assert_eq!(fake.world.state().files["/me/f"].version, receipt.version.get());
}

#[tokio::test]
async fn when_nothing_can_be_learned_the_outcome_is_unknown() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.world.inject("seal", Fault::LoseAnswer);
    fake.world.refuse("seal", Kind::Fatal, "E_BROKEN");
    fake.world.refuse("abort upload", Kind::Fatal, "E_BROKEN");
    let options = UploadOptions { key: Some(client.upload_key().await.unwrap()), ..UploadOptions::default() };
    let error = put(&client, b"x", options.clone()).await.unwrap_err();
    let Error::OutcomeUnknown { upload: Some(upload), key, .. } = &error else {
        panic!("{error:?}");
    };
    assert_eq!((error.code(), *key), ("E_OUTCOME_UNKNOWN", options.key.unwrap().key));
    // The upload was published, and a retry with the same key reports this.
    let again = put(&client, b"x", options).await.unwrap();
    assert!(again.already_published);
    assert_eq!(again.upload, *upload);
}

#[tokio::test]
async fn file_modified_during_upload_is_refused() {
    let (fake, client) = Fake::start_with_client(3).await;
    let file = fake.directory.path().join("source");
    std::fs::write(&file, content(8 * CHUNK, 11)).unwrap();
    fake.set_slowness(Duration::from_millis(30));
    let world = Arc::clone(&fake.world);
    let changed = file.clone();
    let vandal = task::spawn(async move {
        world.wait_for("plan chunks", 1).await;
        std::fs::write(&changed, content(8 * CHUNK, 12)).unwrap();
    });
    let error = client.upload(Source::file(&file), &path("/me/f"), Default::default()).await.unwrap_err();
    vandal.await.unwrap();
    assert_eq!(error.code(), "E_SOURCE_CHANGED", "{error:?}");
    assert!(matches!(error, Error::UploadFailed { .. }));
    assert!(stored_content(&fake, "/me/f").is_none());
}

#[tokio::test]
async fn unreadable_source_is_reported_before_the_upload_opens() {
    let (fake, client) = Fake::start_with_client(3).await;
    let source = Source::file("/does/not/exist");
    let error = client.upload(source, &path("/me/f"), Default::default()).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (Kind::NotFound, "E_LOCAL_FILE"));
    assert!(common::error::chain(&error).contains("/does/not/exist"));
    let directory = client.upload(Source::file("/"), &path("/me/f"), Default::default()).await;
    assert_eq!(directory.unwrap_err().code(), "E_LOCAL_FILE");
    assert_eq!(fake.world.count("open upload"), 0);
}

#[tokio::test]
async fn a_stream_that_fails_aborts_with_its_error() {
    for length in [0, 10, CHUNK, 3 * CHUNK + 9] {
        let (fake, client) = Fake::start_with_client(3).await;
        let failure = futures::stream::iter([Err::<Bytes, _>(std::io::Error::other("the pipe burst"))]);
        let source = Source::stream(tokio::io::repeat(1).take(length as u64).chain(StreamReader::new(failure)));
        let error = client.upload(source, &path("/me/f"), Default::default()).await.unwrap_err();
        assert!(common::error::chain(&error).contains("the pipe burst"), "{length}: {error:?}");
        assert_eq!(fake.world.count("abort upload"), 1);
    }
}

#[tokio::test]
async fn a_stream_is_read_no_further_than_its_window() {
    let (fake, client) = Fake::start_with_client(3).await;
    // The nodes never acknowledge a chunk.
    fake.fail_puts(&PutFault::Silence, 9);
    let read = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&read);
    let source = Source::stream(InspectReader::new(tokio::io::repeat(1), move |bytes: &[u8]| {
        counter.fetch_add(bytes.len(), Ordering::SeqCst);
    }));
    let stop = Shutdown::new();
    let options = UploadOptions { shutdown: stop.clone(), ..UploadOptions::default() };
    let upload = task::spawn(async move { client.upload(source, &path("/me/f"), options).await });
    eventually("two chunks to be read", async || read.load(Ordering::SeqCst) >= 2 * CHUNK).await;
    common::time::Clock::real().sleep(Duration::from_millis(300)).await;
    assert_eq!(read.load(Ordering::SeqCst), 2 * CHUNK);
    stop.trigger();
    let error = upload.await.unwrap().unwrap_err();
    assert!(matches!(&error, Error::UploadFailed { .. }) && error.code() == "E_INTERRUPTED", "{error:?}");
    assert_eq!(fake.world.count("abort upload"), 1);
}

#[tokio::test]
async fn interrupted_upload_resumes_with_the_missing_chunks() {
    let (fake, client) = Fake::start_with_client(3).await;
    let bytes = content(12 * CHUNK, 13);
    let state = interrupt_upload(&fake, &client, &bytes).await;
    assert_eq!(fake.world.count("abort upload"), 0);
    let text = serde_json::to_string(&state).unwrap();
    let state: ResumeState = serde_json::from_str(&text).unwrap();
    let known = state.receipts.len() as u32;
    let receipt =
        client.uploads().resume(&state, Source::bytes(bytes.clone()), UploadOptions::default()).await.unwrap().receipt;
    assert_eq!(receipt.chunks_sent, 12 - known);
    assert_eq!(receipt.digest, digest(&bytes));
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
    let again = client.uploads().resume(&state, Source::bytes(bytes), UploadOptions::default()).await.unwrap().receipt;
    assert!(again.already_published);
}

#[tokio::test]
async fn resumed_upload_sends_only_changed_chunks() {
    let (fake, client) = Fake::start_with_client(3).await;
    let mut bytes = content(4 * CHUNK, 14);
    // All chunks arrive, but the seal gets no answer.
    fake.world.inject("seal", Fault::Silence(Duration::from_secs(60)));
    let state = interrupt_when(&client, &bytes, |_| fake.world.count("seal") > 0).await;
    bytes[CHUNK + 1] ^= 1;
    let source = Source::stream(std::io::Cursor::new(bytes.clone()));
    let receipt = client.uploads().resume(&state, source, UploadOptions::default()).await.unwrap().receipt;
    assert_eq!(receipt.chunks_sent, 1);
    assert_eq!(stored_content(&fake, "/me/f").unwrap(), bytes);
}

#[tokio::test]
async fn an_aborted_upload_cannot_be_resumed() {
    let (fake, client) = Fake::start_with_client(3).await;
    let options = UploadOptions::default();
    let checkpoint = options.checkpoint.clone();
    fake.world.refuse("seal", Kind::Fatal, "E_BROKEN");
    put(&client, b"x", options).await.unwrap_err();
    let state = checkpoint.current().unwrap();
    let error = client.uploads().resume(&state, Source::bytes("x"), UploadOptions::default()).await.unwrap_err();
    assert_eq!(error.code(), "E_NOT_RESUMABLE");
}

#[tokio::test]
async fn aborting_a_published_upload_is_refused() {
    let (_fake, client) = Fake::start_with_client(3).await;
    let receipt = put(&client, b"x", UploadOptions::default()).await.unwrap();
    let error = client.uploads().abort(receipt.upload).await.unwrap_err();
    assert_eq!(error.code(), "E_PUBLISHED");
}

/// The client finds out which node hangs, and sends the chunks elsewhere long before a timeout.
#[tokio::test]
async fn hung_node_does_not_block_writes() {
    let fake = Fake::start(1, 3).await;
    let client = fake.client_with_limits(|limits| limits.data_stall_timeout = Duration::from_secs(3600)).await;
    let bytes = content(24 << 20, 24);
    let write = async |to: &str| {
        Clock::real().timeout(Duration::from_secs(60), store(&client, to, &bytes)).await.expect("the write to end");
    };
    write("/me/f").await;
    fake.nodes[1].hangs.store(true, Ordering::SeqCst);
    write("/me/g").await;
    // Later uploads by this client avoid the hung node.
    let puts = || fake.world.state().plan_requests.iter().filter(|asked| allows_hung_node(asked)).count();
    for _ in 0..5 {
        let before = puts();
        write("/me/h").await;
        // On a busy machine, the other nodes may appear to hang too.
        if puts() == before {
            return;
        }
    }
    panic!("every upload tries the node that hangs");
}

/// Whether the request plans a chunk for which node 2 may be chosen.
fn allows_hung_node(request: &proto::files::v1::PlanChunksRequest) -> bool {
    request.chunks.iter().any(|chunk| !chunk.avoid_nodes.contains(&2))
}
