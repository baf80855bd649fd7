//! Tests that one rerun of a killed upload command stores the current content of the local file.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use client::Error;
use client::upload::{Source, UploadOptions};
use common::shutdown::Shutdown;
use dbfs_tests::eventually;
use proto::names::v1::UploadState;

use crate::certainty::interrupt_sealed_upload;
use crate::fake::Fake;
use crate::user::User;
use crate::{content, digest, path};

/// Resume state is saved only for files larger than this.
const KEPT_FROM: usize = 64 << 20;

/// A user whose upload of a large file was interrupted once and then completed.
struct ResumedUpload {
    user: User,
    source: String,
    bytes: Vec<u8>,
    state: PathBuf,
    /// The state that the interrupted run left.
    kept: Vec<u8>,
}

impl ResumedUpload {
    async fn begin() -> Self {
        let mut user = User::new().await;
        user.fake.world.state().chunk_bytes = 8 << 20;
        let bytes = content(KEPT_FROM + 1, 9);
        let source = user.write("large", &bytes);
        let stop = async {
            eventually("the upload to begin", async || user.fake.world.count("plan chunks") > 0).await;
            user.shutdown.trigger();
        };
        let arguments = ["upload", &source, "/me/large"];
        let (ended, ()) = tokio::join!(user.dbfs(&arguments), stop);
        ended.fails(130, "E_INTERRUPTED");
        assert!(user.remote_files().is_empty());
        user.shutdown = Shutdown::new();
        let places = std::fs::read_dir(user.home.path().join(".local/state/dbfs/uploads")).unwrap();
        let states: Vec<PathBuf> = places.map(|entry| entry.unwrap().path()).collect();
        let [state] = states.as_slice() else { panic!("{states:?}") };
        Self { kept: std::fs::read(state).unwrap(), state: state.clone(), user, source, bytes }
    }

    /// Runs the command again, as if a crash had left the state file behind.
    async fn rerun(&self) -> (serde_json::Value, String) {
        std::fs::write(&self.state, &self.kept).unwrap();
        let ended = self.user.dbfs(&["upload", "--json", &self.source, "/me/large"]).await;
        let err = ended.err.clone();
        let receipt = ended.json_objects().remove(0);
        assert!(!self.state.exists(), "the resume state was not deleted");
        (receipt, err)
    }

    /// The id and digest of the path's current version.
    fn current_version(&self) -> (u64, common::ids::Digest) {
        let version = self.user.fake.world.state().files["/me/large"].clone();
        (version.version, version.digest)
    }

    /// Changes one byte of the local file without changing its metadata.
    fn modify_keeping_metadata(&mut self) {
        self.bytes[5] ^= 1;
        let modified = std::fs::metadata(&self.source).unwrap().modified().unwrap();
        let file = std::fs::File::options().write(true).open(&self.source).unwrap();
        file.write_all_at(&self.bytes[5..6], 5).unwrap();
        file.set_modified(modified).unwrap();
    }
}

#[tokio::test]
async fn interrupted_large_upload_resumes() {
    let story = ResumedUpload::begin().await;
    let (receipt, _) = story.rerun().await;
    assert_eq!(receipt["chunks"], 9);
    assert_eq!(receipt["digest"].as_str(), Some(blake3::hash(&story.bytes).to_string().as_str()));
    assert_eq!(story.user.fake.world.state().uploads.len(), 1, "the same upload was continued");
    assert_eq!(std::fs::read_dir(story.state.parent().unwrap()).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn earlier_upload_is_reused_only_if_remote_and_local_content_match() {
    let mut story = ResumedUpload::begin().await;
    let (receipt, err) = story.rerun().await;
    let (version, shown) = story.current_version();
    assert_eq!((receipt["version"].as_u64(), err.as_str()), (Some(version), ""));
    assert_eq!(shown, digest(&story.bytes));
    // A repeated run finds that the file is already stored.
    let (receipt, err) = story.rerun().await;
    assert_eq!((receipt["version"].as_u64(), err.as_str()), (Some(version), ""));
    // Another file has replaced the remote file, so the local file is uploaded again.
    story.user.upload("/me/large", b"other").await;
    let (_, err) = story.rerun().await;
    assert!(err.contains("has changed since"), "{err}");
    assert_eq!(story.current_version().1, digest(&story.bytes));
    // The local file has other bytes, but the same length and times.
    story.modify_keeping_metadata();
    let (receipt, err) = story.rerun().await;
    assert!(err.contains("uploaded from the beginning"), "{err}");
    let now = digest(&story.bytes);
    assert_eq!(story.current_version().1, now);
    assert_eq!(receipt["digest"].as_str(), Some(now.to_string().as_str()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upload_starts_over_if_its_saved_session_is_unusable() {
    let mut story = ResumedUpload::begin().await;
    let first = |story: &ResumedUpload, state| {
        let mut world = story.user.fake.world.state();
        let upload = world.uploads.get_mut(&101).unwrap();
        upload.state = state;
        upload.refused = ("E_QUOTA".to_owned(), "the quota is used up".to_owned());
    };
    for (state, why) in [(UploadState::Aborted, "was aborted"), (UploadState::Refused, "E_QUOTA")] {
        first(&story, state);
        let (_, err) = story.rerun().await;
        assert!(err.contains("uploaded from the beginning") && err.contains(why), "{err}");
        assert_eq!(story.current_version().1, digest(&story.bytes));
        story.user.fake.world.state().files.clear();
    }
    // The local file has changed. The open session is aborted, so that the old content never replaces the new content.
    first(&story, UploadState::Open);
    story.bytes[7] ^= 1;
    story.bytes.push(1);
    std::fs::write(&story.source, &story.bytes).unwrap();
    let (_, err) = story.rerun().await;
    assert!(err.contains("replaced or modified after the upload began"), "{err}");
    assert_eq!(story.current_version().1, digest(&story.bytes));
    let is_aborted = |story: &ResumedUpload| story.user.fake.world.state().uploads[&101].state == UploadState::Aborted;
    assert!(is_aborted(&story));
    // The session is also aborted if the file is now small, or if its name has become a link to another file.
    let other = story.user.write("other", b"other");
    let changes: [&dyn Fn(&str); 2] = [&|source| std::fs::write(source, b"small").unwrap(), &|source| {
        std::fs::remove_file(source).unwrap();
        std::os::unix::fs::symlink(&other, source).unwrap();
    }];
    for change in changes {
        first(&story, UploadState::Open);
        change(&story.source);
        story.rerun().await;
        assert_eq!(story.current_version().1, digest(&std::fs::read(&story.source).unwrap()));
        assert!(is_aborted(&story));
    }
}

#[tokio::test]
async fn published_key_succeeds_again_only_with_the_same_content() {
    let (_fake, client) = Fake::start_with_client(3).await;
    let options = UploadOptions { key: Some(client.upload_key().await.unwrap()), ..UploadOptions::default() };
    let to = path("/me/f");
    let put = |source| client.upload(source, &to, options.clone());
    let first = put(Source::bytes("one")).await.unwrap();
    let streamed = put(Source::stream(&b"one"[..])).await.unwrap();
    assert!(streamed.already_published && streamed.version == first.version);
    for source in [Source::bytes("two"), Source::stream(&b"ones"[..])] {
        let error = put(source).await.unwrap_err();
        assert!(matches!(&error, Error::UploadFailed { .. }), "{error:?}");
        assert_eq!(error.code(), "E_NOT_RESUMABLE");
    }
}

#[tokio::test]
async fn sealed_upload_resumes_only_with_the_same_content() {
    let (fake, client) = Fake::start_with_client(3).await;
    let mut bytes = content(5 << 20, 3);
    let state = interrupt_sealed_upload(&fake, &client, &bytes).await;
    bytes[9] ^= 1;
    let other =
        client.uploads().resume(&state, Source::bytes(bytes.clone()), UploadOptions::default()).await.unwrap_err();
    assert_eq!(other.code(), "E_NOT_RESUMABLE", "{other:?}");
    bytes[9] ^= 1;
    let receipt =
        client.uploads().resume(&state, Source::bytes(bytes.clone()), UploadOptions::default()).await.unwrap().receipt;
    assert_eq!(receipt.digest, digest(&bytes));
    assert!(receipt.already_published);
}
