//! A download reads only the version that it resolved first, whatever the servers answer later (P3).

use std::time::Duration;

use client::download::{ByteRange, DownloadOptions, Sink};
use client::{Client, Error};
use proto::files::v1::GetManifestReply;

use crate::fake::Fake;
use crate::fake::data::GetFault;
use crate::user::User;
use crate::{CHUNK, content, path, store, until};

fn range(first: usize, last: usize) -> DownloadOptions {
    DownloadOptions { range: Some(ByteRange::Between(first as u64, last as u64)), ..DownloadOptions::default() }
}

/// A byte range has no digest to verify. To avoid delivering wrong content, the client checks that the manifest still
/// names the same chunk.
#[tokio::test]
async fn range_download_fails_if_the_manifest_changes_its_chunk() {
    let (fake, client) = Fake::start_with_client(2).await;
    store(&client, "/me/f", &content(CHUNK, 1)).await;
    store(&client, "/me/g", &content(CHUNK, 2)).await;
    fake.set_get_fault(Some(GetFault::KeyUnknown));
    let (file, target) = (path("/me/f"), fake.directory.path().join("got"));
    let download = client.download(&file, Sink::file(&target), range(10, 99));
    let meanwhile = async {
        until(|| fake.total(|node| &node.gets) > 0).await;
        {
            let mut state = fake.world.state();
            let other = state.files["/me/g"].receipts.clone();
            state.files.get_mut("/me/f").unwrap().receipts = other;
        }
        let before = fake.world.count("get manifest");
        fake.world.wait_for("get manifest", before + 1).await;
        fake.set_get_fault(None);
    };
    let (outcome, ()) = tokio::join!(download, meanwhile);
    assert_eq!(outcome.unwrap_err().code(), "E_PROTOCOL");
    assert!(!target.exists());
}

#[tokio::test]
async fn inconsistent_manifest_is_a_protocol_error() {
    let (fake, client) = Fake::start_with_client(2).await;
    store(&client, "/me/f", &content(3 * CHUNK, 1)).await;
    let lies: [fn(&mut GetManifestReply); 7] = [
        |reply| reply.version += 1,
        |reply| reply.size -= 1,
        |reply| reply.digest = vec![1; 32].into(),
        |reply| reply.chunk_count += 1,
        |reply| reply.chunk_bytes *= 2,
        // Valid chunks in another order.
        |reply| reply.chunks.reverse(),
        |reply| {
            reply.chunks.remove(0);
        },
    ];
    for (at, lie) in lies.into_iter().enumerate() {
        fake.world.state().manifest_lie = Some(lie);
        let options = range(10, CHUNK + 10);
        let outcome = client.download(&path("/me/f"), Sink::discard(), options).await;
        assert_eq!(outcome.unwrap_err().code(), "E_PROTOCOL", "lie {at}");
    }
}

#[tokio::test]
async fn download_of_a_version_never_returns_another_version() {
    let user = User::new().await;
    user.upload("/me/f", b"old").await;
    let version = user.fake.world.state().files["/me/f"].version.to_string();
    user.upload("/me/f", b"newer").await;
    let to = user.local("got");
    let download = ["download", "--version", &version, "/me/f", &to];
    user.dbfs(&download).await.succeeds();
    assert_eq!(std::fs::read(&to).unwrap(), b"old");
    user.fake.world.state().forgets_versions = true;
    user.dbfs(&download).await.fails(2, "E_PROTOCOL");
    assert_eq!(std::fs::read(&to).unwrap(), b"old");
}

/// Downloads `/me/f`, and runs `change` while the manifest is being read page by page.
async fn download_during<T>(fake: &Fake, client: &Client, change: impl Future<Output = T>) -> T {
    // Every page needs a new ticket.
    fake.world.state().ticket_life = Duration::ZERO;
    let bytes = content(12 * CHUNK, 1);
    store(client, "/me/f", &bytes).await;
    let file = path("/me/f");
    let target = fake.directory.path().join("got");
    let download = client.download(&file, Sink::file(&target), DownloadOptions::default());
    let (report, changed) = tokio::join!(download, async {
        fake.world.wait_for("get manifest", 1).await;
        change.await
    });
    assert!(report.unwrap().digest_verified);
    assert!(std::fs::read(&target).unwrap() == bytes);
    changed
}

#[tokio::test]
async fn a_download_stays_with_the_version_that_it_began_with() {
    let (fake, client) = Fake::start_with_client(2).await;
    let replace = async {
        let other = fake.world.state().files["/me/f"].version;
        store(&client, "/me/f", b"another").await;
        assert_ne!(fake.world.state().files["/me/f"].version, other);
    };
    Box::pin(download_during(&fake, &client, replace)).await;
}

#[tokio::test]
async fn a_download_renews_its_ticket_after_the_file_was_renamed() {
    let (fake, client) = Fake::start_with_client(2).await;
    let rename = async {
        let mut state = fake.world.state();
        let moved = state.files.remove("/me/f").unwrap();
        state.files.insert("/me/g".to_owned(), moved);
        drop(state);
        fake.world.count("resolve")
    };
    let resolved_before = Box::pin(download_during(&fake, &client, rename)).await;
    assert!(fake.world.count("resolve") > resolved_before, "no ticket was renewed after the rename");
}

/// In a whole-file download, the part file stores each byte at its original offset. In a range download, the part file
/// stores the range at offset 0. Neither kind of download reuses the other's part file.
#[tokio::test]
async fn range_download_ignores_the_part_file_of_an_interrupted_download() {
    let (fake, client) = Fake::start_with_client(2).await;
    let bytes = content(6 * CHUNK, 1);
    store(&client, "/me/f", &bytes).await;
    let target = fake.directory.path().join("got");
    let resume = |options| DownloadOptions { resume: true, ..options };
    fake.lose_chunk("/me/f", 5);
    let whole = resume(DownloadOptions::default());
    let file = path("/me/f");
    let error = client.download(&file, Sink::file(&target), whole).await.unwrap_err();
    assert!(matches!(error, Error::ChunkNotReadable { index: 5, .. }), "{error:?}");
    fake.restore_lost_chunks();
    let options = resume(range(CHUNK, 6 * CHUNK - 1));
    let report = client.download(&file, Sink::file(&target), options).await.unwrap();
    assert_eq!(report.resumed.get(), 0);
    assert!(std::fs::read(&target).unwrap() == bytes[CHUNK..]);
}
