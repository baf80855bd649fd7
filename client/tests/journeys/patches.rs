//! Versions with patches: every way to read them gives their bytes, also while folds and appends replace their chunks.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::Client;
use client::download::{ByteRange, DownloadOptions, DownloadReport, MissingRange, Reader, Sink};
use client::upload::{DraftOptions, DraftOutcome};
use common::error::Kind;
use common::task;
use common::units::{BLOCK_BYTES, ByteCount};
use proto::names::v1::PatchRange;

use crate::fake::Fake;
use crate::fake::patches::{PATH, PatchedFile};
use crate::{content, digest, path, store};

const CHUNK: usize = 256 << 10;

struct Setup {
    fake: Fake,
    client: Client,
    /// The current content.
    bytes: Vec<u8>,
}

impl Setup {
    /// A file of 8 chunks without patches.
    async fn new() -> Self {
        let fake = Fake::start(1, 2).await;
        fake.world.state().chunk_bytes = CHUNK as u64;
        fake.world.state().shares_chunks = true;
        let setup = Self { client: fake.client().await, fake, bytes: content(8 * CHUNK, 1) };
        let base = setup.upload().await;
        let file = PatchedFile { version: base, lineage: 1, size: setup.bytes.len() as u64, base, ranges: Vec::new() };
        setup.fake.world.state().patched = Some(file);
        setup
    }

    /// Changes chunks 1, 3, 4 and 5, and appends after a hole.
    async fn patched() -> Self {
        let mut setup = Self::new().await;
        setup.write(CHUNK + 10, &content(20_000, 2));
        setup.write(4 * CHUNK - 1, b"ab");
        setup.write(5 * CHUNK + 7, &vec![0; 3 * BLOCK_BYTES]);
        setup.write(9 * CHUNK, &content(300_000, 3));
        setup
    }

    async fn upload(&self) -> u64 {
        store(&self.client, "/me/blob", &self.bytes).await.version.get()
    }

    fn change<T>(&self, change: impl FnOnce(&mut PatchedFile) -> T) -> T {
        change(self.fake.world.state().patched.as_mut().unwrap())
    }

    /// Supersedes the version. The offsets must ascend.
    fn write(&mut self, offset: usize, new: &[u8]) {
        let is_append = offset >= self.bytes.len();
        self.bytes.resize(self.bytes.len().max(offset + new.len()), 0);
        self.bytes[offset..][..new.len()].copy_from_slice(new);
        let content = if new.iter().all(|byte| *byte == 0) { Bytes::new() } else { Bytes::copy_from_slice(new) };
        self.change(|file| {
            file.ranges.push(PatchRange { offset: offset as u64, length: new.len() as u64, content });
            file.version += 1000;
            file.lineage += u64::from(!is_append);
            file.size = self.bytes.len() as u64;
        });
    }

    /// Also releases the old base, and lets its grants expire.
    async fn fold(&self) {
        let base = self.upload().await;
        let old = self.change(|file| std::mem::replace(file, PatchedFile { base, ranges: Vec::new(), ..*file }));
        let mut state = self.fake.world.state();
        state.uploads.get_mut(&old.base).unwrap().version = None;
        state.grants_valid_from = state.grant_number + 1;
    }

    async fn reader(&self) -> Reader {
        self.client.open_reader(&path(PATH), None).await.unwrap()
    }

    async fn download(&self, options: DownloadOptions) -> (DownloadReport, Vec<u8>) {
        let target = self.fake.directory.path().join("got");
        let report = self.client.download(&path(PATH), Sink::file(&target), options).await.unwrap();
        let bytes = std::fs::read(report.damaged.as_ref().map_or(&target, |damaged| &damaged.stored)).unwrap();
        (report, bytes)
    }
}

#[tokio::test]
async fn random_reads_share_windows_and_the_manifest() {
    let mut setup = Setup::patched().await;
    setup.write(setup.bytes.len(), &content(3 << 20, 4));
    let reader = setup.reader().await;
    for step in 1..200 {
        let offset = step * 1_000_003 % (setup.bytes.len() - 30_000);
        let read = reader.read_parts(offset as u64, 30_000).await.unwrap();
        assert!(read.concat() == setup.bytes[offset..][..30_000], "at {offset}");
    }
    let calls = ["resolve", "get manifest"].map(|call| setup.fake.world.count(call));
    assert!(calls[0] <= 20 && calls[1] <= 8, "{calls:?}");
}

#[tokio::test]
async fn file_and_range_have_the_patches_and_resuming_reuses_unpatched_chunks() {
    let setup = Setup::patched().await;
    let range = Some(ByteRange::From(CHUNK as u64 + 15));
    assert!(setup.download(DownloadOptions { range, ..Default::default() }).await.1 == setup.bytes[CHUNK + 15..]);

    let mut earlier = setup.bytes.clone();
    earlier[3 * CHUNK..].fill(9);
    std::fs::write(setup.fake.directory.path().join(".got.dbfs-download.part"), earlier).unwrap();
    let options = DownloadOptions { resume: true, ..Default::default() };
    let (report, bytes) = setup.download(options.clone()).await;
    assert!(bytes == setup.bytes && !report.digest_verified);
    assert_eq!(report.resumed.get(), 2 * CHUNK as u64);
    assert_eq!(options.progress.now().bytes_done, bytes.len() as u64);
    assert_eq!(setup.client.files().placement(&path(PATH), None).await.unwrap().chunks.len(), 8);
}

#[tokio::test]
async fn patches_over_a_damaged_block_are_not_missing() {
    let mut setup = Setup::new().await;
    setup.bytes.truncate(CHUNK);
    setup.write(10, b"kept");
    setup.fake.nodes.iter().for_each(|node| node.damaged_blocks.lock().extend([0]));
    let (report, bytes) = setup.download(DownloadOptions { skip_damaged: true, ..Default::default() }).await;
    let missing = [MissingRange { first: 0, last: 9 }, MissingRange { first: 14, last: BLOCK_BYTES as u64 - 1 }];
    assert_eq!(report.damaged.unwrap().missing, missing);
    assert!(bytes[9..15] == *b"\0kept\0" && bytes[BLOCK_BYTES..] == setup.bytes[BLOCK_BYTES..]);
}

#[tokio::test]
async fn stream_finishes_while_appends_and_folds_release_its_version() {
    for mut setup in [Setup::new().await, Setup::patched().await] {
        let expected = setup.bytes.clone();
        let client = setup.client.clone();
        let (sender, mut frames) = tokio::sync::mpsc::channel(1);
        let sink = Sink::channel(sender, ByteCount::new(CHUNK as u64));
        let download = task::spawn(async move { client.download(&path(PATH), sink, Default::default()).await });
        let mut received = Vec::new();
        while let Some(frame) = frames.recv().await {
            received.extend_from_slice(&frame);
            if received.len() % (2 * CHUNK) == 0 {
                setup.write(setup.bytes.len(), b"line\n");
                setup.fold().await;
            }
        }
        assert_eq!(download.await.unwrap().unwrap().delivered.get(), expected.len() as u64);
        assert!(received == expected);
    }
}

#[tokio::test]
async fn download_of_a_released_version_to_a_file_continues_with_its_successor() {
    let mut setup = Setup::new().await;
    let expected = setup.bytes.clone();
    let (_, resolved) = setup.client.objects().resolve(&path(PATH), None).await.unwrap();
    setup.write(expected.len(), b"line\n");
    setup.fold().await;
    let target = setup.fake.directory.path().join("got");
    setup.client.objects().read(resolved, None, Sink::file(&target)).await.unwrap();
    assert!(std::fs::read(target).unwrap() == expected);
}

#[tokio::test]
async fn reader_survives_a_fold_but_never_reads_another_lineage() {
    let mut setup = Setup::patched().await;
    // Every manifest request renews the ticket.
    setup.fake.world.state().ticket_life = Duration::ZERO;
    let reader = setup.reader().await;
    assert!(reader.read_parts(0, 9).await.unwrap().concat() == setup.bytes[..9]);
    setup.fold().await;
    assert!(reader.read_parts(0, u64::MAX).await.unwrap().concat() == setup.bytes);
    setup.write(0, b"other");
    setup.fold().await;
    assert_eq!(reader.read_parts(0, 9).await.unwrap_err().kind(), Kind::NotFound);
}

#[tokio::test]
async fn draft_needs_the_patched_chunks_and_keeps_the_others_through_a_fold() {
    let setup = Setup::patched().await;
    let base = setup.reader().await;
    let mut options = DraftOptions::default();
    options.base = Some(base.clone());
    let draft = setup.client.open_draft(&path("/me/new"), options).await.unwrap();
    let size = setup.bytes.len() as u64;
    let mut chunks = BTreeMap::new();
    let changed = vec![1, 3, 4, 5, 8, 9, 10];
    assert_eq!(draft.finish(size, &chunks, Some(&base)).await.unwrap(), DraftOutcome::Need(changed.clone()));
    for index in changed {
        let parts = base.read_parts(u64::from(index) * CHUNK as u64, CHUNK as u64).await.unwrap();
        chunks.insert(index, draft.store(index, parts).await.unwrap());
    }
    setup.fold().await;
    let outcome = draft.finish(size, &chunks, Some(&base)).await.unwrap();
    assert!(matches!(&outcome, DraftOutcome::Published(it) if it.digest == digest(&setup.bytes)), "{outcome:?}");
}

#[tokio::test]
async fn draft_never_keeps_bytes_that_a_truncation_has_removed() {
    let mut setup = Setup::new().await;
    setup.bytes.truncate(6 * CHUNK + 1);
    setup.write(0, b"x");
    let draft = setup.client.open_draft(&path("/me/new"), DraftOptions::default()).await.unwrap();
    let outcome = draft.finish(8 * CHUNK as u64, &BTreeMap::new(), Some(&setup.reader().await)).await;
    assert_eq!(outcome.unwrap(), DraftOutcome::Need(vec![0, 6, 7]));
}
