//! Tests downloads to targets that are not regular files or that have names of maximum length. Also checks which files
//! a failed download leaves behind.

use std::os::unix::fs::{FileTypeExt, symlink};
use std::path::Path;
use std::time::Duration;

use client::download::{DownloadOptions, Sink};
use common::time::Clock;
use dbfs_tests::eventually;

use crate::fake::Fake;
use crate::fake::data::GetFault;
use crate::user::User;
use crate::{content, path, store};

fn create_fifo(at: &str) {
    let made = std::process::Command::new("mkfifo").arg(at).status().unwrap();
    assert!(made.success());
}

/// Creates a user with a file of several chunks at `/me/f`.
async fn user(bytes: &[u8]) -> User {
    let user = User::new().await;
    user.upload("/me/f", bytes).await;
    user
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn special_file_is_written_to_and_never_replaced() {
    let bytes = content(5_000_000, 1);
    let user = user(&bytes).await;
    let (fifo, link) = (user.local("fifo"), user.local("link"));
    create_fifo(&fifo);
    symlink(&fifo, &link).unwrap();
    for target in [&fifo, &link] {
        let reader = std::thread::spawn({
            let fifo = fifo.clone();
            move || std::fs::read(fifo).unwrap()
        });
        let said = user.dbfs(&["download", "/me/f", target]).await.succeeds();
        assert!(said.contains("digest verified"), "{said}");
        assert!(reader.join().unwrap() == bytes);
    }
    assert!(Path::new(&fifo).metadata().unwrap().file_type().is_fifo());
    // Uses links, so that a bug would replace the links and not the machine's devices.
    for (device, exit) in [("/dev/null", None), ("/dev/full", Some((7, "E_LOCAL_FILE")))] {
        let link = user.local(&device[5..]);
        symlink(device, &link).unwrap();
        let ended = user.dbfs(&["download", "/me/f", &link]).await;
        match exit {
            None => drop(ended.succeeds()),
            Some((exit, code)) => ended.fails(exit, code),
        }
        assert!(Path::new(&link).symlink_metadata().unwrap().is_symlink(), "{device}");
    }
    let socket = user.local("socket");
    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    user.dbfs(&["download", "/me/f", &socket]).await.fails(2, "E_INVALID");
}

#[tokio::test]
async fn symlink_is_kept_and_its_target_is_replaced() {
    let bytes = content(100, 1);
    let user = user(&bytes).await;
    let (file, link) = (user.write("deep/file", b"old"), user.local("link"));
    symlink("deep/file", &link).unwrap();
    symlink("deep/new", user.local("dangling")).unwrap();
    for target in [&link, &user.local("dangling")] {
        user.dbfs(&["download", "/me/f", target]).await.succeeds();
        assert!(Path::new(target).symlink_metadata().unwrap().is_symlink());
        assert_eq!(std::fs::read(target).unwrap(), bytes);
    }
    assert!(Path::new(&file).symlink_metadata().unwrap().is_file());
    let names = std::fs::read_dir(user.local("deep")).unwrap();
    assert_eq!(names.count(), 2, "no partial file is left behind");
}

#[tokio::test]
async fn a_file_that_is_replaced_keeps_its_permissions() {
    use std::os::unix::fs::PermissionsExt;
    let bytes = content(100, 1);
    let user = user(&bytes).await;
    let target = user.write("secret", b"old");
    for (mode, kept) in [(0o600, 0o600), (0o755, 0o755), (0o4755, 0o755), (0o400, 0o400)] {
        std::fs::set_permissions(&target, PermissionsExt::from_mode(mode)).unwrap();
        user.dbfs(&["download", "/me/f", &target]).await.succeeds();
        let now = std::fs::metadata(&target).unwrap().permissions().mode() & 0o7777;
        assert_eq!((now, std::fs::read(&target).unwrap()), (kept, bytes.clone()), "{mode:o}");
    }
}

#[tokio::test]
async fn download_to_an_unread_pipe_is_interruptible() {
    let user = user(b"x").await;
    let fifo = user.local("fifo");
    create_fifo(&fifo);
    let stop = async {
        eventually("the download to begin", async || user.fake.world.count("resolve") > 0).await;
        Clock::real().sleep(Duration::from_millis(50)).await;
        user.shutdown.trigger();
    };
    let arguments = ["download", "/me/f", &fifo];
    let (ended, ()) = tokio::join!(user.dbfs(&arguments), stop);
    ended.fails(130, "E_INTERRUPTED");
}

#[tokio::test]
async fn names_of_maximum_length_round_trip() {
    let user = User::new().await;
    for name in ["n".repeat(255), "\u{20ac}".repeat(85), "\u{e4}".repeat(118)] {
        let bytes = content(1000, name.len() as u64);
        let source = user.write(&name, &bytes);
        let remote = format!("/me/{name}");
        user.dbfs(&["upload", &source, &remote]).await.succeeds();
        let back = user.local("back/");
        std::fs::create_dir_all(&back).unwrap();
        let into = format!("{back}/");
        user.dbfs(&["download", &remote, &into]).await.succeeds();
        assert_eq!(std::fs::read(Path::new(&back).join(&name)).unwrap(), bytes);
    }
    let names = std::fs::read_dir(user.local("back")).unwrap();
    assert_eq!(names.count(), 3, "no partial file is left behind");
}

#[tokio::test]
async fn failed_download_removes_a_useless_part_file() {
    let (fake, client) = Fake::start_with_client(2).await;
    store(&client, "/me/f", &content(4 << 20, 1)).await;
    let target = fake.directory.path().join("f");
    // Every copy is corrupt, so the part file contains nothing useful.
    fake.set_get_fault(Some(GetFault::FlipByte));
    let options = DownloadOptions { resume: true, ..DownloadOptions::default() };
    let error = client.download(&path("/me/f"), Sink::file(&target), options).await.unwrap_err();
    assert_eq!(error.kind(), common::error::Kind::Corrupt, "{error:?}");
    let mut left = std::fs::read_dir(fake.directory.path()).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(!left.any(|name| name.to_string_lossy().ends_with(".part")) && !target.exists());
}
