//! Tests uploads from unreliable sources: files with a wrong reported length, files that change during the upload, and
//! readers that panic. Also covers commands that receive a termination signal.

use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use client::Error;
use client::upload::{Source, UploadReceipt};
use common::error::Kind;
use dbfs_tests::eventually;
use tokio::io::AsyncReadExt;
use tokio_util::io::StreamReader;

use crate::fake::Fake;
use crate::user::User;
use crate::{CHUNK, content, digest, path, until};

/// Uploads a file of several chunks. Calls `harm` on the file once the first node has stored a chunk and other chunks
/// are in flight.
async fn modify_during_upload(fake: &Fake, harm: impl FnOnce(&Path)) -> Result<UploadReceipt, Error> {
    let client = fake.client().await;
    let file = fake.directory.path().join("source");
    std::fs::write(&file, content(4 * CHUNK + 5, 11)).unwrap();
    // Waits for the file system clock to tick, so that a later change gets a new timestamp.
    let changed = |path: &Path| (path.metadata().unwrap().ctime(), path.metadata().unwrap().ctime_nsec());
    let other = fake.directory.path().join("other");
    while {
        std::fs::write(&other, "x").unwrap();
        changed(&other) == changed(&file)
    } {}
    // The first node stores the first and the fourth chunk.
    for (node, slowness) in fake.nodes.iter().zip([10, 50, 50]) {
        *node.slowness.lock() = Duration::from_millis(slowness);
    }
    let to = path("/me/f");
    let upload = client.upload(Source::file(&file), &to, Default::default());
    let vandal = async {
        until(|| fake.nodes[0].puts.load(Ordering::SeqCst) > 0).await;
        harm(&file);
    };
    tokio::join!(upload, vandal).0
}

#[tokio::test]
async fn metadata_change_does_not_fail_the_upload() {
    let harmless: [fn(&Path); 4] = [
        |file| std::fs::set_permissions(file, PermissionsExt::from_mode(0o600)).unwrap(),
        |file| std::fs::hard_link(file, file.with_extension("link")).unwrap(),
        |file| std::fs::remove_file(file).unwrap(),
        |file| {
            let times = std::fs::FileTimes::new().set_accessed(std::time::SystemTime::UNIX_EPOCH);
            std::fs::File::open(file).unwrap().set_times(times).unwrap();
        },
    ];
    for harm in harmless {
        let result = modify_during_upload(&Fake::start(1, 3).await, harm).await;
        assert_eq!(result.unwrap().digest, digest(&content(4 * CHUNK + 5, 11)));
    }
}

#[tokio::test]
async fn content_change_is_detected_even_if_mtime_is_restored() {
    let change = |file: &Path, set_back: bool| {
        let modified = std::fs::metadata(file).unwrap().modified().unwrap();
        let open = std::fs::File::options().write(true).open(file).unwrap();
        for at in 0..4 {
            open.write_all_at(b"changed", at * CHUNK as u64).unwrap();
        }
        if set_back {
            open.set_modified(modified).unwrap();
        }
    };
    for set_back in [false, true] {
        let result = modify_during_upload(&Fake::start(1, 3).await, |file| change(file, set_back)).await;
        let error = result.unwrap_err();
        assert_eq!(error.code(), "E_SOURCE_CHANGED", "{set_back}: {error:?}");
    }
}

#[tokio::test]
async fn a_file_that_grows_is_read_to_its_end() {
    let grow = |file: &Path| {
        let mut log = std::fs::File::options().append(true).open(file).unwrap();
        log.write_all(&content(CHUNK, 12)).unwrap();
    };
    // In the second round, the chunk that grew is lost just before the seal, so the client must send it again.
    for lost in [vec![], vec![1]] {
        let fake = Fake::start(1, 3).await;
        fake.world.state().wipe_before_seal.push_back(lost);
        let receipt = modify_during_upload(&fake, grow).await.unwrap();
        let now = std::fs::read(fake.directory.path().join("source")).unwrap();
        assert_eq!(receipt.size.get(), now.len() as u64);
        assert_eq!((receipt.digest, receipt.chunks), (digest(&now), 6));
    }
}

#[tokio::test]
async fn files_without_a_true_length_are_read_to_their_end() {
    let user = User::new().await;
    let mut sources = vec!["/proc/cpuinfo", "/proc/self/mountinfo"];
    sources.extend(
        ["/sys/kernel/uevent_seqnum", "/sys/kernel/fscaps"].into_iter().filter(|path| Path::new(path).exists()),
    );
    for source in sources {
        let text = std::fs::read(source).unwrap();
        for command in ["upload", "update"] {
            let receipt = user.dbfs(&[command, "--json", source, "/me/f"]).await.json_objects();
            assert_eq!(receipt[0]["size"].as_u64(), Some(text.len() as u64), "{source}");
        }
    }
}

#[tokio::test]
async fn a_pipe_is_refused_by_every_command_that_takes_a_file() {
    let user = User::new().await;
    let (pipe, file) = (user.local("pipe"), user.write("file", b"x"));
    let made = std::process::Command::new("mkfifo").arg(&pipe).status().unwrap();
    assert!(made.success());
    user.dbfs(&["upload", &file, "/me/f"]).await.succeeds();
    for arguments in [["upload", &pipe, "/me/f"], ["update", &pipe, "/me/f"], ["update", &user.local(""), "/me/f"]] {
        let ended = user.dbfs(&arguments).await;
        assert_eq!(ended.result.unwrap_err().exit.number(), 2, "{arguments:?}");
    }
    let client = user.fake.client().await;
    let error = client.upload(Source::file(&pipe), &path("/me/f"), Default::default()).await;
    assert_eq!(error.unwrap_err().kind(), Kind::Invalid);
}

#[tokio::test]
async fn panic_in_the_source_aborts_the_upload_with_a_fatal_error() {
    for length in [0, 10, CHUNK, 3 * CHUNK + 9] {
        let (fake, client) = Fake::start_with_client(3).await;
        let panic =
            futures::stream::poll_fn(|_| -> Poll<Option<std::io::Result<Bytes>>> { panic!("the reader fell over") });
        let source = Source::stream(tokio::io::repeat(1).take(length as u64).chain(StreamReader::new(panic)));
        let error = client.upload(source, &path("/me/f"), Default::default()).await.unwrap_err();
        assert_eq!((error.code(), error.kind()), ("E_PANIC", Kind::Fatal), "{length}: {error:?}");
        let ended = cli::output::failure::Failure::from(error);
        assert_eq!(ended.exit.number(), 1);
        assert!(fake.world.state().files.is_empty(), "{length}");
        assert_eq!(fake.world.count("abort upload"), 1);
    }
}

#[tokio::test]
async fn interrupted_recursive_upload_reports_one_failure() {
    for json in [true, false] {
        let user = User::new().await;
        for at in 0..60 {
            user.write(&format!("in/f{at}"), &content(100, at));
        }
        let stop = async {
            eventually("three files", async || user.fake.world.state().files.len() >= 3).await;
            user.shutdown.trigger();
        };
        let mut arguments = vec!["upload", "-r", "-j", "1"];
        arguments.extend(json.then_some("--json"));
        let source = user.local("in");
        arguments.extend([source.as_str(), "/me/in"]);
        let (ended, ()) = tokio::join!(user.dbfs(&arguments), stop);
        ended.fails(130, "E_INTERRUPTED");
        assert_eq!(ended.err, "", "only the caller prints a single failure");
        let message = &ended.result.as_ref().unwrap_err().message;
        assert!(message.contains("of 60 files were done"), "{message}");
    }
}
