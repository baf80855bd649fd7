//! Tests that copying or moving files between buckets loses nothing, whatever fails.

use std::time::Duration;

use common::error::Kind;
use proto::error::RpcError;

use crate::fake::data::GetFault;
use crate::fake::world::Fault;
use crate::user::User;
use crate::{content, digest};

/// Spans several chunks on the fake servers, so that the copy is streamed.
const LARGE: usize = 5 << 20;

/// A user with the file `/me/d/large`, some small files, and the empty bucket `you`.
async fn user_with_files(small: &[&str]) -> User {
    let user = User::new().await;
    user.fake.world.state().directories.push("/you".to_owned());
    user.upload("/me/d/large", &content(LARGE, 1)).await;
    for path in small {
        user.upload(path, path.as_bytes()).await;
    }
    user
}

#[tokio::test]
async fn source_that_fails_after_its_first_chunks_is_not_published_or_deleted() {
    let user = user_with_files(&[]).await;
    // Every chunk is intact, and only the digest of the whole file differs.
    let set_digest = |digest| user.fake.world.state().files.get_mut("/me/d/large").unwrap().digest = digest;
    set_digest(digest(b"other"));
    let ended = user.dbfs(&["mv", "/me/d/large", "/you/"]).await;
    assert!(ended.result.is_err(), "{ended:?}");
    set_digest(digest(&content(LARGE, 1)));
    user.fake.set_get_fault(Some(GetFault::FlipByte));
    user.dbfs(&["mv", "/me/d/large", "/you/"]).await.fails(8, "E_CHUNK_NOT_READABLE");
    assert_eq!(user.remote_files(), ["/me/d/large"]);
    assert_eq!(user.fake.world.count("delete"), 0);
}

#[tokio::test]
async fn repeated_move_completes_without_copying_again() {
    let user = user_with_files(&["/me/d/e/f", "/me/g"]).await;
    let command = ["mv", "/me/d", "/me/g", "/you/"];
    user.fake.world.inject("delete", Fault::Refuse(RpcError::new(Kind::Denied, "E_DENIED", "not now")));
    let ended = user.dbfs(&command).await;
    ended.fails(9, "E_PARTIAL");
    assert!(ended.err.contains("but not deleted: not now"), "{ended:?}");
    assert_eq!(user.remote_files().len(), 4, "one file is in both buckets");
    let uploads = user.fake.world.state().uploads.len();
    // One of the two sources is gone.
    user.dbfs(&command).await.succeeds();
    assert_eq!(user.remote_files(), ["/you/d/e/f", "/you/d/large", "/you/g"]);
    assert_eq!(user.fake.world.state().uploads.len(), uploads);
    user.dbfs(&["download", "/you/d/large", &user.local("back")]).await.succeeds();
    assert!(std::fs::read(user.local("back")).unwrap() == content(LARGE, 1));
}

#[tokio::test]
async fn source_that_changes_during_its_move_is_kept() {
    let user = user_with_files(&[]).await;
    // The deletion is delayed and then retried. The source changes in between.
    user.fake.world.inject("delete", Fault::Silence(Duration::from_millis(500)));
    let change = dbfs_tests::eventually("the deletion", async || {
        let mut state = user.fake.world.state();
        state.calls.contains(&"delete").then(|| state.files.get_mut("/me/d/large").unwrap().version += 1000)
    });
    let (ended, ()) = tokio::join!(user.dbfs(&["mv", "/me/d/large", "/you/"]), change);
    assert_eq!(ended.result.unwrap_err().exit.number(), 6);
    assert_eq!(user.remote_files(), ["/me/d/large", "/you/large"]);
}

#[tokio::test]
async fn move_onto_a_different_file_changes_nothing_without_replace() {
    let user = user_with_files(&["/me/d/f", "/you/d/f"]).await;
    user.dbfs(&["mv", "/me/d", "/you/"]).await.fails(6, "E_EXISTS");
    assert_eq!(user.remote_files(), ["/me/d/f", "/me/d/large", "/you/d/f"]);
    user.dbfs(&["mv", "--replace", "/me/d", "/you/"]).await.succeeds();
    assert_eq!(user.remote_files(), ["/you/d/f", "/you/d/large"]);
}

#[tokio::test]
async fn conditional_write_reports_a_lost_target() {
    let user = user_with_files(&["/me/f", "/you/f"]).await;
    // The fake checks the condition of inline files as the supernodes do.
    user.fake.world.state().inline_file_bytes_max = 4096;
    let local = user.write("f", b"last copy");
    let commands =
        [["upload", "--if-none-match", local.as_str(), "/you/f"], ["cp", "--if-none-match", "/me/f", "/you/f"]];
    for command in &commands {
        user.dbfs(command).await.fails(6, "E_EXISTS");
    }
    let mark = (proto::metadata::LOST.to_owned(), "1".to_owned());
    user.fake.world.state().metadata.insert("/you/f".to_owned(), [mark].into());
    for command in &commands {
        user.dbfs(command).await.fails(8, "E_CONTENT_LOST");
    }
}
