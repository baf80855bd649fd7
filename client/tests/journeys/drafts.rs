//! Drafts: chunks in any order, chunks that are kept from a base, and the outcomes of finishing.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::upload::{Draft, DraftChunk, DraftOptions, DraftOutcome, UploadReceipt};
use client::{Client, Error};
use common::error::Kind;
use dbfs_tests::eventually;
use proto::names::v1::UploadState;

use crate::fake::Fake;
use crate::{CHUNK, content, digest, path};

async fn open(client: &Client) -> Draft {
    client.open_draft(&path("/me/f"), DraftOptions::default()).await.unwrap()
}

/// Stores chunk `index` of `file`, in parts that do not align with frames.
async fn store(draft: &Draft, file: &[u8], index: u32) -> (u32, DraftChunk) {
    let parts = file.chunks(CHUNK).nth(index as usize).unwrap().chunks(300_001).map(Bytes::copy_from_slice);
    (index, draft.store(index, parts.collect()).await.unwrap())
}

async fn assert_published(client: &Client, outcome: Result<DraftOutcome, Error>, file: &[u8]) -> UploadReceipt {
    let Ok(DraftOutcome::Published(receipt)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(receipt.digest, digest(file));
    let reader = client.open_reader(&path("/me/f"), None).await.unwrap();
    assert!(reader.read_parts(0, u64::MAX).await.unwrap().concat() == file);
    receipt
}

#[tokio::test]
async fn draft_keeps_the_untouched_chunks_of_its_base() {
    let fake = Fake::start(1, 2).await;
    fake.world.state().shares_chunks = true;
    let (client, mut file) = (fake.client().await, content(3 * CHUNK + 9, 1));
    crate::store(&client, "/me/f", &file).await;
    let base = client.open_reader(&path("/me/f"), None).await.unwrap();
    fake.world.state().plan_requests.clear();
    let mut options = DraftOptions::default();
    options.base = Some(base.clone());
    let draft = client.open_draft(&path("/me/f"), options).await.unwrap();

    file[CHUNK + 1] ^= 1;
    let (size, chunks) = (file.len() as u64, BTreeMap::from([store(&draft, &file, 1).await]));
    assert_eq!(draft.finish(size, &chunks, None).await.unwrap(), DraftOutcome::Need(vec![0, 2, 3]));
    assert_eq!(draft.finish(size + 1, &chunks, Some(&base)).await.unwrap(), DraftOutcome::Need(vec![3]));
    assert_eq!(draft.finish(CHUNK as u64, &chunks, Some(&base)).await.unwrap(), DraftOutcome::Need(vec![0]));
    let receipt = assert_published(&client, draft.finish(size, &chunks, Some(&base)).await, &file).await;
    assert_eq!((receipt.chunks, receipt.chunks_sent), (4, 1));
    assert_eq!(fake.world.state().plan_requests.iter().map(|request| request.chunks.len()).sum::<usize>(), 1);
    assert!(draft.is_over());
}

#[tokio::test]
async fn chunks_are_stored_repeatedly_and_survive_a_failed_finish() {
    let fake = Fake::start(1, 2).await;
    let (client, file, other) = (fake.client().await, content(CHUNK + 70_000, 2), content(CHUNK + 5, 3));
    let draft = open(&client).await;
    let (earlier, last, first) =
        tokio::join!(store(&draft, &other, 1), store(&draft, &file, 1), store(&draft, &file, 0));
    assert!(earlier.1.read(0, u64::MAX).await.unwrap().concat() == other[CHUNK..]);
    assert!(first.1.read(70_000, 9).await.unwrap().concat() == file[70_000..70_009]);

    let (size, mut chunks) = (file.len() as u64, BTreeMap::from([first, last]));
    fake.world.state().wipe_before_seal.push_back(vec![0]);
    assert_eq!(draft.finish(size, &chunks, None).await.unwrap(), DraftOutcome::Need(vec![0, 1]));
    chunks.extend([store(&draft, &file, 0).await, store(&draft, &file, 1).await]);
    fake.world.refuse("seal", Kind::Fatal, "E_DISK_FAILED");
    let error = draft.finish(size, &chunks, None).await.unwrap_err();
    assert!(!matches!(error, Error::UploadFailed { .. }) && !draft.is_over(), "{error:?}");
    for _ in 0..2 {
        assert_published(&client, draft.finish(size, &chunks, None).await, &file).await;
    }
}

#[tokio::test]
async fn draft_ends_when_it_is_empty_aborted_or_dropped() {
    let fake = Fake::start(1, 2).await;
    let (client, none) = (fake.client().await, BTreeMap::new());
    assert_published(&client, open(&client).await.finish(0, &none, None).await, &[]).await;

    let aborted = open(&client).await;
    client.uploads().abort(aborted.id()).await.unwrap();
    assert!(aborted.store(0, vec![Bytes::from("a")]).await.unwrap_err().is_upload_over() && aborted.is_over());
    assert!(matches!(aborted.finish(1, &none, None).await, Err(Error::UploadFailed { .. })));

    let (_, chunk) = store(&open(&client).await, b"a", 0).await;
    let id = chunk.draft().id().get();
    assert_eq!(chunk.read(0, 1).await.unwrap().concat(), b"a");
    assert_eq!(fake.world.state().uploads[&id].state, UploadState::Open);
    drop(chunk);
    eventually("the abort", async || fake.world.state().uploads[&id].state == UploadState::Aborted).await;
}
