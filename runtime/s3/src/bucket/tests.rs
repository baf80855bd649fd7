//! The client against the behavior of various providers.

use common::time::ManualTime;
use futures::TryStreamExt;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;

use super::*;
use crate::deletion::Retained;
use crate::fake::{FakeS3, TIMEOUT};

async fn put(bucket: &Bucket, name: &str) {
    bucket.put(name, vec![Bytes::from_static(b"content")]).await.unwrap();
}

#[tokio::test]
async fn deletion_frees_every_version_of_its_object_only() {
    let server = FakeS3::start().await;
    server.state().is_versioned = true;
    let bucket = server.bucket();
    for name in ["d/1", "d/1", "d/10"] {
        put(&bucket, name).await;
    }
    assert_eq!(bucket.delete("d/1").await, Ok(None));
    assert_eq!(server.stored_versions(), 1);
    assert!(bucket.get("d/10", None).await.is_ok());
}

#[tokio::test]
async fn versions_that_the_credentials_cannot_delete_are_a_warning_and_stay_hidden() {
    let server = FakeS3::start().await;
    server.state().denies_versions = true;
    assert_eq!(server.bucket().check_writable(1).await, Ok(None));
    assert_eq!(server.bucket().list_hidden("d", "").await.unwrap().retained, None);

    server.state().is_versioned = true;
    put(&server.bucket(), "d/1").await;
    assert_eq!(server.bucket().list_hidden("d", "").await.unwrap().retained, Some(Retained::Versioned));
    assert_eq!(server.bucket().delete("d/1").await, Ok(Some(Retained::Versioned)));

    server.state().denies_versions = false;
    assert_eq!(server.bucket().list_hidden("d", "").await.unwrap().names, ["1"]);
    assert_eq!(server.bucket().delete_versions("d/1").await, Ok(None));
    assert_eq!(server.stored_versions(), 0);
}

#[tokio::test]
async fn locked_bucket_accepts_writes_and_its_refused_deletions_are_a_warning() {
    for is_versioned in [true, false] {
        let server = FakeS3::start().await;
        server.state().is_versioned = is_versioned;
        server.state().is_locked = true;
        assert_eq!(server.bucket().check_writable(1).await, Ok(Some(Retained::Locked)));
    }
}

#[tokio::test]
async fn slow_upload_succeeds_and_stalled_upload_fails() {
    let (server, time) = (FakeS3::start().await, ManualTime::default());
    let (clock, content) = (time.clock(), Bytes::from(vec![7; 16 << 20]));
    let bucket = server.open("http://127.0.0.1", "", &clock);
    server.state().uplink = Some((time.clone(), 100 << 10));
    let start = clock.now();
    bucket.put("slow", vec![content.clone()]).await.unwrap();
    assert!(clock.now().since(start) > 8 * TIMEOUT);

    server.state().uplink = Some((time, 0));
    let error = bucket.put("stalled", vec![content]).await.unwrap_err();
    assert!(error.to_string().contains("no progress"), "{error}");
}

#[tokio::test]
async fn brief_throttling_is_retried() {
    let server = FakeS3::start().await;
    server.state().throttled = 1;
    put(&server.bucket(), "1").await;
    assert_eq!(server.stored_versions(), 1);
}

#[tokio::test]
async fn error_page_that_quotes_the_request_reveals_no_signature() {
    let server = FakeS3::start().await;
    server.state().quotes_requests = true;
    let error = server.bucket().put("1", Vec::new()).await.unwrap_err();
    assert!(error.to_string().ends_with("Signature=(hidden)"), "{error}");
}

#[tokio::test]
async fn redirect_is_reported_with_its_target_and_not_followed() {
    let (server, other) = (FakeS3::start().await, FakeS3::start().await);
    let bucket = server.bucket();
    let target = format!("http://127.0.0.1:{}", other.port);
    server.state().redirect = Some(format!("{target}/bucket?signature=secret"));
    for outcome in [
        bucket.probe().await,
        bucket.put("1", Vec::new()).await,
        bucket.get("1", None).await.map(drop),
        bucket.delete("1").await.map(drop),
    ] {
        let error = outcome.unwrap_err();
        assert!(error.to_string().ends_with(&target) && error.hint().contains("--endpoint"), "{error}");
    }
    assert!(other.state().requests.is_empty());
}

#[tokio::test]
async fn virtual_host_addressing_puts_the_bucket_into_the_host() {
    let server = FakeS3::start().await;
    let bucket = server.open("http://<bucket>.localhost", "", &Clock::real());
    put(&bucket, "d/1").await;
    assert!(bucket.has_objects("d").await.unwrap());
    let host = format!("bucket.localhost:{}", server.port);
    assert_eq!(server.state().requests, [format!("{host}/a/b/d/1"), format!("{host}/")]);
}

#[tokio::test]
async fn archived_objects_are_recognized_and_are_not_a_loss() {
    let server = FakeS3::start().await;
    let bucket = server.bucket();
    put(&bucket, "d/1").await;
    for (class, expected) in [("GLACIER_IR", false), ("ARCHIVE", false), ("ColdArchive", true), ("GLACIER", true)] {
        server.state().class = class;
        let listed = bucket.list_with_classes("d", "").try_next().await.unwrap().unwrap();
        assert_eq!(bucket.is_archived("d/1", listed.class).await, Ok(expected), "{class}");
    }
    assert_eq!(bucket.get("d/1", None).await.err(), Some(Error::Archived("d/1".to_owned())));
    server.state().is_restored = true;
    assert!(bucket.get("d/1", None).await.unwrap().is_archived);
}

/// Starts a server with a self-signed certificate for `localhost`, and returns the certificate in PEM.
async fn start_self_signed(is_ca: IsCa, last_year: i32) -> (FakeS3, String) {
    let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::new(["localhost".to_owned()]).unwrap());
    (params.is_ca, params.not_after) = (is_ca, rcgen::date_time_ymd(last_year, 1, 1));
    let certificate = params.self_signed(&key).unwrap();
    let builder = ServerConfig::builder_with_provider(common::tls::provider()).with_safe_default_protocol_versions();
    let (chain, key) = (vec![certificate.der().clone()], PrivatePkcs8KeyDer::from(key.serialize_der()).into());
    let config = builder.unwrap().with_no_client_auth().with_single_cert(chain, key).unwrap();
    (FakeS3::start_with(Some(Arc::new(config).into())).await, certificate.pem())
}

#[tokio::test]
async fn self_signed_certificate_works_as_the_ca_file_and_tls_failures_name_their_remedy() {
    let probe = async |server: &FakeS3, origin: &str, ca_pem: &str| {
        server.open(origin, ca_pem, &Clock::real()).probe().await.err().map_or("works", |error| error.hint())
    };
    for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
        let (server, own) = start_self_signed(is_ca, 3000).await;
        let (expired, other) = start_self_signed(is_ca, 2000).await;
        for (server, origin, ca_pem, expected) in [
            (&server, "https://localhost", own.as_str(), "works"),
            (&server, "https://localhost", "", "--s3-ca-file"),
            (&server, "https://localhost", other.as_str(), "--s3-ca-file"),
            (&server, "https://127.0.0.1", own.as_str(), "subjectAltName"),
            (&expired, "https://localhost", other.as_str(), "renew"),
        ] {
            let hint = probe(server, origin, ca_pem).await;
            assert!(hint.contains(expected), "{origin}: expected {expected}, got {hint}");
        }
    }
    assert!(!probe(&FakeS3::start().await, "https://localhost", "").await.contains("credentials"));
}
