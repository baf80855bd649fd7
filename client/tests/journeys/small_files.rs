//! Small files, which the supernodes store inline. Storing or reading a small file takes one request.

use std::time::Duration;

use client::download::{ByteRange, DownloadOptions, Sink};
use client::upload::{Condition, Source, UploadOptions};
use client::{Client, Error};
use common::error::Kind;
use common::shutdown::Shutdown;
use futures::future::join_all;
use proto::error::RpcError;

use crate::fake::Fake;
use crate::fake::world::Fault;
use crate::{content, digest, path, put, store};

const MAX: u64 = 4096;

async fn start() -> (Fake, Client) {
    let fake = Fake::start(1, 3).await;
    fake.world.state().inline_file_bytes_max = MAX;
    let client = fake.client().await;
    (fake, client)
}

#[tokio::test]
async fn small_file_is_stored_and_read_without_a_session() {
    let (fake, client) = start().await;
    let directory = fake.directory.path();
    for length in [0, 1, MAX as usize] {
        let bytes = content(length, length as u64);
        let (source, target) = (directory.join("source"), directory.join("target"));
        std::fs::write(&source, &bytes).unwrap();
        let receipt = client.upload(Source::file(&source), &path("/me/f"), UploadOptions::default()).await.unwrap();
        assert_eq!((receipt.digest, receipt.cluster), (digest(&bytes), None), "{length}");
        assert_eq!((receipt.durability.unwrap().copies, receipt.places.len()), (2, 3));
        let read = client.download(&path("/me/f"), Sink::file(&target), DownloadOptions::default()).await.unwrap();
        assert!(read.digest_verified);
        assert_eq!(std::fs::read(&target).unwrap(), bytes);
    }
    let bytes = content(MAX as usize, MAX);
    let range: ByteRange = "10-19".parse().unwrap();
    let options = DownloadOptions { range: Some(range), ..DownloadOptions::default() };
    let target = directory.join("part");
    client.download(&path("/me/f"), Sink::file(&target), options).await.unwrap();
    assert_eq!(std::fs::read(&target).unwrap(), bytes[10..20]);
    let calls = fake.world.state().calls.clone();
    assert!(!calls.iter().any(|call| matches!(*call, "open upload" | "get manifest" | "seal")), "{calls:?}");
    let larger = store(&client, "/me/g", &content(MAX as usize + 1, 1)).await;
    assert!(larger.cluster.is_some());
}

#[tokio::test]
async fn concurrent_small_files_share_requests() {
    let (fake, client) = start().await;
    let names: Vec<String> = (0..300).map(|at| format!("/me/f{at}")).collect();
    let stored = join_all(names.iter().map(|name| store(&client, name, name.as_bytes()))).await;
    for (name, receipt) in names.iter().zip(stored) {
        assert_eq!(receipt.digest, digest(name.as_bytes()));
    }
    assert!(fake.world.count("put files") <= 10, "{}", fake.world.count("put files"));
}

#[tokio::test]
async fn a_lost_answer_stores_nothing_twice() {
    let (fake, client) = start().await;
    fake.world.inject("put files", Fault::LoseAnswer);
    let receipt = put(&client, b"once", UploadOptions::default()).await.unwrap();
    assert!(!receipt.already_published);
    assert_eq!(fake.world.state().uploads.len(), 1);
}

/// No reply arrives before the client gives up. The client then uses the idempotency key to learn the outcome.
#[tokio::test]
async fn outcome_after_a_timeout_is_resolved_by_the_key() {
    for (fault, is_stored) in
        [(Fault::LoseAnswer, true), (Fault::Refuse(RpcError::new(Kind::Retry, "E_RETRY", "not now")), false)]
    {
        let fake = Fake::start(1, 3).await;
        fake.world.state().inline_file_bytes_max = MAX;
        let mut settings = fake.settings();
        settings.limits.give_up_after = Duration::from_millis(300);
        settings.limits.patient_give_up_after = Duration::from_millis(300);
        let client = fake.client_with(settings).await;
        fake.fail_calls("put files", &fault);
        let outcome = put(&client, b"x", UploadOptions::default()).await;
        match outcome {
            Ok(receipt) => assert!(is_stored && receipt.digest == digest(b"x")),
            Err(error) => assert!(!is_stored && matches!(error, Error::UploadFailed { .. }), "{error:?}"),
        }
        assert_eq!(fake.world.state().files.contains_key("/me/f"), is_stored);
    }
}

/// The election takes longer than the short deadline.
#[tokio::test]
async fn client_waits_for_an_election_only_after_it_has_made_progress() {
    let fake = Fake::start(1, 3).await;
    fake.world.state().inline_file_bytes_max = MAX;
    let mut settings = fake.settings();
    settings.limits.give_up_after = Duration::from_millis(300);
    let election = || {
        let refusal = RpcError::new(Kind::Retry, "E_RETRY", "no leader").retry_after(Duration::from_millis(400));
        Fault::Refuse(refusal)
    };

    let client = Client::connect(settings).await.unwrap();
    fake.world.inject("login", election());
    assert!(client.login("me", "secret").await.err().unwrap().kind().is_passing());

    client.login("me", "secret").await.unwrap();
    fake.world.inject("whoami", election());
    client.users().whoami().await.unwrap();
    for name in ["/me/f", "/me/g"] {
        fake.world.inject("put files", election());
        store(&client, name, b"x").await;
    }
}

#[tokio::test]
async fn revoked_login_is_a_definite_failure_only_if_no_answer_was_lost() {
    let (fake, client) = start().await;
    fake.world.refuse("put files", Kind::Denied, "E_TOKEN_REVOKED");
    let error = put(&client, b"x", UploadOptions::default()).await.unwrap_err();
    assert!(matches!(error, Error::UploadFailed { .. }) && error.code() == "E_TOKEN_REVOKED", "{error:?}");

    fake.world.inject("put files", Fault::LoseAnswer);
    fake.world.refuse("put files", Kind::Denied, "E_TOKEN_REVOKED");
    fake.world.refuse("open upload", Kind::Denied, "E_TOKEN_REVOKED");
    let error = put(&client, b"x", UploadOptions::default()).await.unwrap_err();
    assert!(fake.world.state().files.contains_key("/me/f"));
    assert!(matches!(error, Error::OutcomeUnknown { .. }), "{error:?}");
}

#[tokio::test]
async fn interrupted_small_upload_is_aborted() {
    let (fake, client) = start().await;
    fake.world.inject("put files", Fault::Silence(Duration::from_secs(60)));
    let shutdown = Shutdown::new();
    let options = UploadOptions { shutdown: shutdown.clone(), ..UploadOptions::default() };
    let (outcome, ()) = tokio::join!(put(&client, b"x", options), async {
        fake.world.wait_for("put files", 1).await;
        shutdown.trigger();
    });
    assert!(matches!(outcome, Err(Error::UploadFailed { .. })), "{outcome:?}");
    assert_eq!(fake.world.count("abort upload"), 1);
}

#[tokio::test]
async fn file_refused_for_inline_storage_is_uploaded_to_a_cluster() {
    let (fake, client) = start().await;
    fake.world.state().inline_file_bytes_max = 0;
    for _ in 0..2 {
        let receipt = put(&client, b"x", UploadOptions::default()).await.unwrap();
        assert!(receipt.cluster.is_some());
    }
    assert_eq!(fake.world.count("put files"), 1, "asked once");
}

#[tokio::test]
async fn file_with_a_transient_refusal_is_retried_on_its_own() {
    let (fake, client) = start().await;
    let refuse_file = |code: &str| {
        fake.world.state().file_refusals.push_back(RpcError::new(Kind::Retry, code, "as the test asked"));
    };
    refuse_file("E_OUTCOME_UNKNOWN");
    assert!(store(&client, "/me/f", b"x").await.cluster.is_none());
    assert_eq!(fake.world.count("put files"), 2);

    refuse_file("E_NOT_ENOUGH_CLUSTERS");
    fake.world.refuse("open upload", Kind::Retry, "E_NOT_ENOUGH_CLUSTERS");
    assert!(store(&client, "/me/g", b"x").await.cluster.is_some());
    assert!(store(&client, "/me/h", b"x").await.cluster.is_none(), "other files stay inline");
}

#[tokio::test]
async fn a_refusal_is_final() {
    let (_fake, client) = start().await;
    put(&client, b"old", UploadOptions::default()).await.unwrap();
    let options = UploadOptions { condition: Condition::Absent, ..UploadOptions::default() };
    let error = put(&client, b"new", options).await.unwrap_err();
    assert!(matches!(error, Error::UploadFailed { .. }) && error.code() == "E_EXISTS", "{error:?}");
}
