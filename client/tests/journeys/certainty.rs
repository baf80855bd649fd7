//! Tests that the result of an upload is reliable. Success means that the version is stored as promised, and failure
//! means that the version never appears.

use std::time::Duration;

use client::upload::{OnInterrupt, ResumeState, Source, UploadOptions};
use client::{Client, Error};
use common::error::Kind;

use crate::fake::Fake;
use crate::fake::data::PutFault;
use crate::fake::world::Fault;
use crate::{CHUNK, content, digest, path, put, until};

/// Uploads `bytes`, interrupts the upload once `is_due`, and returns its resume state.
pub(crate) async fn interrupt_when(
    client: &Client,
    bytes: &[u8],
    is_due: impl Fn(&ResumeState) -> bool,
) -> ResumeState {
    let options = UploadOptions { on_interrupt: OnInterrupt::Keep, ..UploadOptions::default() };
    let stop = options.shutdown.clone();
    let checkpoint = options.checkpoint.clone();
    let (ended, ()) = tokio::join!(put(client, bytes, options), async {
        until(|| checkpoint.current().is_some_and(|state| is_due(&state))).await;
        stop.trigger();
    });
    assert!(matches!(ended, Err(Error::UploadInterrupted { .. })), "{ended:?}");
    checkpoint.current().unwrap()
}

/// Interrupts an upload after some chunks were acknowledged.
pub(crate) async fn interrupt_upload(fake: &Fake, client: &Client, bytes: &[u8]) -> ResumeState {
    fake.set_slowness(Duration::from_millis(30));
    let state = interrupt_when(client, bytes, |state| state.receipts.len() >= 3).await;
    fake.set_slowness(Duration::ZERO);
    state
}

/// Interrupts an upload that is sealed, but not yet published.
pub(crate) async fn interrupt_sealed_upload(fake: &Fake, client: &Client, bytes: &[u8]) -> ResumeState {
    fake.world.state().publish_after_asked = 1_000_000;
    let state = interrupt_when(client, bytes, |_| fake.world.count("get outcome") > 0).await;
    fake.world.state().publish_after_asked = 0;
    state
}

/// A receipt is valid only for the chunk that was sent, and only with every planned copy (P1).
#[tokio::test]
async fn receipt_that_does_not_match_the_plan_is_not_used() {
    for length in [1000, CHUNK] {
        for lie in [PutFault::OneCopy, PutFault::OtherIndex] {
            let (fake, client) = Fake::start_with_client(3).await;
            fake.nodes[0].put_faults.lock().push_back(lie);
            let bytes = content(length, 1);
            let receipt = put(&client, &bytes, UploadOptions::default()).await.unwrap();
            assert_eq!(receipt.digest, digest(&bytes));
            let file = fake.world.state().files["/me/f"].clone();
            assert_eq!((file.receipts[0].copies.len(), file.receipts[0].statement.index), (2, 0));
        }
    }
}

#[tokio::test]
async fn abort_that_leaves_the_upload_open_is_outcome_unknown() {
    let (fake, client) = Fake::start_with_client(3).await;
    fake.world.state().aborts_in_vain = true;
    fake.world.refuse("seal", Kind::Fatal, "E_BROKEN");
    let error = put(&client, b"x", UploadOptions::default()).await.unwrap_err();
    assert!(matches!(error, Error::OutcomeUnknown { .. }), "{error:?}");
}

/// An earlier call with the same idempotency key may have published the upload. Only an answer from the servers can
/// rule that out.
#[tokio::test]
async fn timeout_with_caller_key_is_outcome_unknown() {
    let fake = Fake::start(1, 3).await;
    let mut settings = fake.settings();
    settings.limits.give_up_after = Duration::from_millis(300);
    let client = fake.client_with(settings.clone()).await;
    let options = UploadOptions { key: Some(client.upload_key().await.unwrap()), ..UploadOptions::default() };
    put(&client, b"x", options.clone()).await.unwrap();
    // Simulates a new process that gives up soon, although its login counts as progress.
    settings.limits.patient_give_up_after = settings.limits.give_up_after;
    let client = fake.client_with(settings).await;
    fake.fail_calls("open upload", &Fault::LoseAnswer);
    let error = put(&client, b"x", options).await.unwrap_err();
    assert!(matches!(error, Error::OutcomeUnknown { .. }), "{error:?}");
}

/// The servers check the login before they look up the idempotency key, so a refused login leaves the outcome unknown.
/// A missing permission is a definite failure: the servers report that error only if no upload has that key.
#[tokio::test]
async fn ended_login_with_caller_key_is_outcome_unknown() {
    let (fake, client) = Fake::start_with_client(3).await;
    for (code, is_certain) in [("E_TOKEN_REVOKED", false), ("E_UNAUTHENTICATED", false), ("E_DENIED", true)] {
        let options = UploadOptions { key: Some(client.upload_key().await.unwrap()), ..UploadOptions::default() };
        fake.world.refuse("open upload", Kind::Denied, code);
        let error = put(&client, b"x", options).await.unwrap_err();
        assert_eq!(matches!(error, Error::UploadFailed { .. }), is_certain, "{error:?}");
        assert_eq!(matches!(error, Error::OutcomeUnknown { .. }), !is_certain, "{error:?}");
    }
}

/// If the login is refused, the client cannot know whether the interrupted upload will still be published.
#[tokio::test]
async fn forget_upload_fails_with_a_revoked_token() {
    let (fake, client) = Fake::start_with_client(3).await;
    let state = interrupt_upload(&fake, &client, &content(12 * CHUNK, 13)).await;
    fake.world.refuse("open upload", Kind::Denied, "E_TOKEN_REVOKED");
    let error = client.uploads().forget(&state).await.unwrap_err();
    assert_eq!(error.code(), "E_TOKEN_REVOKED", "{error:?}");
    client.uploads().forget(&state).await.unwrap();
}

/// An earlier call published the upload, and a later call can still learn that outcome.
#[tokio::test]
async fn interrupted_retry_of_a_published_upload_is_reported_as_interrupted() {
    let (_fake, client) = Fake::start_with_client(3).await;
    let key = Some(client.upload_key().await.unwrap());
    put(&client, b"x", UploadOptions { key, ..UploadOptions::default() }).await.unwrap();
    let options = UploadOptions { key, on_interrupt: OnInterrupt::Keep, ..UploadOptions::default() };
    let (stop, checkpoint) = (options.shutdown.clone(), options.checkpoint.clone());
    let (input, _open) = tokio::io::duplex(1);
    let to = path("/me/f");
    let again = client.upload(Source::stream(input), &to, options);
    let (ended, ()) = tokio::join!(again, async {
        checkpoint.started().await;
        stop.trigger();
    });
    assert!(matches!(ended, Err(Error::UploadInterrupted { .. })), "{ended:?}");
}

/// While aborting its upload, a failed run finds that an earlier run with the same key published different bytes.
#[tokio::test]
async fn key_published_with_other_content_is_not_resumable() {
    let (fake, client) = Fake::start_with_client(3).await;
    let state = interrupt_sealed_upload(&fake, &client, b"one").await;
    fake.world.inject("seal", Fault::LoseAnswer);
    fake.world.refuse("seal", Kind::Fatal, "E_BROKEN");
    let second = UploadOptions { key: Some(state.key), on_interrupt: OnInterrupt::Keep, ..UploadOptions::default() };
    let error = put(&client, b"two", second).await.unwrap_err();
    assert_eq!(error.code(), "E_NOT_RESUMABLE", "{error:?}");
    assert_eq!(fake.world.state().files["/me/f"].digest, digest(b"one"));
}

/// Receipts are valid only for the upload that they were issued for.
#[tokio::test]
async fn receipts_of_another_session_are_not_used() {
    let (fake, client) = Fake::start_with_client(3).await;
    let bytes = content(12 * CHUNK, 13);
    let mut state = interrupt_upload(&fake, &client, &bytes).await;
    // Simulates servers that were reinstalled and do not know the key.
    state.key = client.upload_key().await.unwrap();
    let source = Source::bytes(bytes.clone());
    let receipt = client.uploads().resume(&state, source, UploadOptions::default()).await.unwrap().receipt;
    assert_eq!((receipt.chunks_sent, receipt.digest), (12, digest(&bytes)));
}

/// Chunks uploaded by an earlier process count as stored only while their copies exist.
#[tokio::test]
async fn chunks_of_an_earlier_run_that_are_lost_are_sent_again() {
    let (fake, client) = Fake::start_with_client(3).await;
    let bytes = content(12 * CHUNK, 13);
    let state = interrupt_upload(&fake, &client, &bytes).await;
    fake.world.state().wipe_before_seal.push_back(vec![0]);
    let source = Source::bytes(bytes.clone());
    let receipt = client.uploads().resume(&state, source, UploadOptions::default()).await.unwrap().receipt;
    assert_eq!(receipt.digest, digest(&bytes));
    let file = fake.world.state().files["/me/f"].clone();
    for receipt in &file.receipts {
        for copy in &receipt.copies {
            let node = &fake.nodes[copy.node.get() as usize - 1];
            assert!(node.has(receipt.statement.attempt), "{receipt:?}");
        }
    }
}
