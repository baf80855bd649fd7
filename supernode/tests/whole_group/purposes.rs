//! The purpose of an upload, as a field of the request and as the metadata entry of the previous release (P4, P12).

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dbfs_tests::eventually;
use prost::Message;
use proto::names::v1::OpenUploadRequest;
use proto::objects::v1::{Attributes, ByPath, ObjectWrite, Write};
use proto::objects::{Purpose, WRITE_KEY};

use crate::support::small;

fn with_entry(opening: &OpenUploadRequest, prefix: &str, write: &Write) -> OpenUploadRequest {
    let value = format!("{prefix}{}", BASE64_STANDARD.encode(write.encode_to_vec()));
    OpenUploadRequest { metadata: [(WRITE_KEY.to_owned(), value)].into(), ..opening.clone() }
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_in_the_other_form_finds_the_same_upload() {
    struct Row {
        purpose: Purpose,
        write: Write,
    }
    let (_installation, supernode, root, _cluster) = small().await;
    let ada = root.with_user("ada").await;
    let rows = [
        Row {
            purpose: Purpose::Object(ObjectWrite { key: "x".into(), ..ObjectWrite::default() }),
            write: Write { key: "x".into(), ..Write::default() },
        },
        Row {
            purpose: Purpose::File(Attributes::default()),
            write: Write {
                attributes: Some(Attributes::default()),
                by_path: Some(ByPath::default()),
                ..Write::default()
            },
        },
        Row {
            purpose: Purpose::Mount(Default::default()),
            write: Write { mount: Some(Default::default()), ..Write::default() },
        },
    ];
    for Row { purpose, write } in rows {
        let plain = ada.opening("/ada/x").await;
        let opening = OpenUploadRequest { purpose: Some(purpose.into()), ..plain.clone() };
        let opened = eventually("the upload opens", async || ada.open_upload(opening.clone()).await).await;
        for prefix in ["", "import:"] {
            assert_eq!(ada.open_upload(with_entry(&plain, prefix, &write)).await.unwrap().upload_id, opened.upload_id);
        }
        assert_eq!(ada.open_upload(plain).await.unwrap_err().code, "E_KEY_REUSED");
    }
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_or_ambiguous_purpose_is_refused() {
    let (_installation, supernode, root, _cluster) = small().await;
    let ada = root.with_user("ada").await;
    let plain = ada.opening("/ada/x").await;
    let unknown = OpenUploadRequest { purpose: Some(Box::default()), ..plain.clone() };
    assert_eq!(ada.open_upload(unknown).await.unwrap_err().code, "E_INVALID");
    let malformed = with_entry(&plain, "?", &Write::default());
    assert_eq!(ada.open_upload(malformed).await.unwrap_err().code, "E_METADATA");
    let purpose = Some(Purpose::File(Attributes::default()).into());
    let both = OpenUploadRequest { purpose, ..with_entry(&plain, "", &Write::default()) };
    assert_eq!(ada.open_upload(both).await.unwrap_err().code, "E_METADATA");
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn update_with_the_most_metadata_entries_is_accepted() {
    let (_installation, supernode, root, _cluster) = small().await;
    let ada = root.with_user("ada").await;
    let keys = ('0'..='z').flat_map(|first| ('0'..='z').map(move |second| format!("{first}{second}")));
    let entries = Vec::from_iter(keys.take(1070).map(|key| (key, String::new())));
    let purpose = Some(Purpose::update_from(entries.clone()).into());
    let opening = OpenUploadRequest { metadata: entries.into_iter().collect(), purpose, ..ada.opening("/ada/x").await };
    eventually("the upload opens", async || ada.open_upload(opening.clone()).await).await;
    supernode.stop().await;
}
