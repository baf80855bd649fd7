//! The purpose of an upload reaches the supernodes of either release, and is never dropped (P12).

use client::upload::{ChunkedOptions, Source, UploadOptions};
use proto::error::ErrorCode;
use proto::objects::v1::ObjectWrite;
use proto::objects::{Purpose, WRITE_KEY};

use crate::fake::Fake;
use crate::{content, path};

fn object() -> Purpose {
    Purpose::Object(ObjectWrite { key: "f".to_owned(), ..ObjectWrite::default() })
}

#[tokio::test]
async fn purpose_is_a_field_only_above_the_previous_level() {
    for level in [21, 22] {
        let fake = Fake::start(1, 3).await;
        fake.world.state().feature_level = level;
        fake.world.state().inline_file_bytes_max = 100;
        let client = fake.client().await;
        for length in [100, 101] {
            let options = UploadOptions { purpose: Some(Box::new(object())), ..UploadOptions::default() };
            let checkpoint = options.checkpoint.clone();
            let receipt = client.upload(Source::bytes(content(length, 1)), &path("/me/f"), options).await.unwrap();
            let sent = fake.world.state().uploads[&receipt.upload.get()].clone();
            assert_eq!(sent.purpose, (level == 22).then(|| object().into()));
            assert_eq!(sent.metadata.get(WRITE_KEY).map(String::as_str), (level == 21).then_some("CgFm"));
            assert_eq!(checkpoint.current(), None);
        }
    }
}

#[tokio::test]
async fn reserved_key_and_resumable_purpose_are_refused() {
    let (fake, client) = Fake::start_with_client(3).await;
    let target = path("/me/f");
    let metadata = [(WRITE_KEY.to_owned(), "CgFm".to_owned())].into();
    let options = UploadOptions { metadata, ..UploadOptions::default() };
    let refused = client.upload(Source::bytes("text"), &target, options).await.unwrap_err();
    assert_eq!(refused.error_code(), ErrorCode::Metadata);
    let mut options = ChunkedOptions::new(Some(4), 1 << 20);
    options.resumable = true;
    options.purpose = Some(Box::new(object()));
    assert!(client.uploads().open_chunked(&target, options).await.is_err());
    assert!(fake.world.state().uploads.is_empty());
}
