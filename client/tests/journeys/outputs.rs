//! Tests commands whose output fails: a reader that exits early, a full disk, closed standard streams.

use std::io::{Error, ErrorKind, Write};
use std::sync::{Arc, Mutex};

use cli::output::console::Closed;

use crate::content;
use crate::user::User;

/// A writer that accepts this many writes and then fails.
struct FailingWriter(usize, ErrorKind);

impl Write for FailingWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0 = self.0.checked_sub(1).ok_or_else(|| Error::from(self.1))?;
        Ok(bytes.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// A file on a full disk: accepts writes, but fails to flush.
#[derive(Clone, Default)]
struct FullDiskWriter(Arc<Mutex<Vec<u8>>>);

impl Write for FullDiskWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Err(ErrorKind::StorageFull.into())
    }
}

const FILES: usize = 40;

async fn with_tree() -> (User, String) {
    let user = User::new().await;
    for at in 0..FILES {
        user.write(&format!("tree/{at}"), &content(100, at as u64));
    }
    let tree = user.local("tree");
    (user, tree)
}

async fn count_listed(user: &User, path: &str) -> usize {
    user.dbfs(&["list", path]).await.succeeds().lines().count()
}

/// Simulates `dbfs upload -r --json tree /me/ | head -1`, and then output to a full disk. In both cases the report is
/// lost, but the upload completes.
#[tokio::test]
async fn changes_complete_when_stdout_fails() {
    let (user, tree) = with_tree().await;
    let open = Closed::default();
    let gone = || Box::new(FailingWriter(1, ErrorKind::BrokenPipe));
    let upload = |to: &'static str| [&["upload", "-r", "--json"], [tree.as_str(), to].as_slice()].concat();
    let ended = user.dbfs_with_closed(open, gone(), &upload("/me/gone")).await;
    assert!(ended.result.unwrap_err().is_silent());
    assert_eq!(count_listed(&user, "/me/gone").await, FILES);
    let full = Box::new(FailingWriter(1, ErrorKind::StorageFull));
    let ended = user.dbfs_with_closed(open, full, &upload("/me/full")).await;
    ended.fails(1, "E_OUTPUT");
    assert_eq!(count_listed(&user, "/me/full").await, FILES);

    let back = user.local("back");
    let arguments = ["download", "-r", "--json", "/me/gone", &back];
    user.dbfs_with_closed(open, gone(), &arguments).await;
    assert_eq!(std::fs::read_dir(&back).unwrap().count(), FILES);

    let arguments = ["delete", "--yes", "/me/gone/*"];
    user.dbfs_with_closed(open, gone(), &arguments).await;
    let is_left = |path: &String| path.starts_with("/me/gone/");
    assert!(!user.fake.world.state().files.keys().any(is_left));
    // A read-only command ends when the reader of its output exits.
    let ended = user.dbfs_with_closed(open, gone(), &["list", "/me/full"]).await;
    assert!(ended.result.unwrap_err().is_silent());
}

/// Failures are reported and determine the exit code, even if the reader has exited.
#[tokio::test]
async fn broken_pipe_does_not_hide_a_partial_failure() {
    let (user, tree) = with_tree().await;
    user.write("tree/no\nname", b"x");
    let gone = Box::new(FailingWriter(0, ErrorKind::BrokenPipe));
    let arguments = ["upload", "-r", &tree, "/me/tree"];
    let ended = user.dbfs_with_closed(Closed::default(), gone, &arguments).await;
    ended.fails(9, "E_PARTIAL");
    // The lists of completed and failed files use the same path format.
    let sides = ended.result.unwrap_err().sides.unwrap();
    assert_eq!(sides.not_done, [format!("{tree}/no\nname")]);
    assert!(sides.done.contains(&format!("{tree}/0")), "{sides:?}");
}

/// Regression: `dbfs upload - /me/x <&-` stored an empty file, and `dbfs download /me/x - >&-` exited with 0.
#[tokio::test]
async fn transfer_with_closed_stdin_or_stdout_fails() {
    let user = User::new().await;
    user.upload("/me/a", b"content").await;
    let closed = Closed { stdin: true, stdout: true };
    for arguments in [&["upload", "-", "/me/a"], &["update", "-", "/me/a"]] {
        let ended = user.dbfs_with_closed(closed, Box::new(std::io::sink()), arguments).await;
        ended.fails(2, "E_USAGE");
    }
    for arguments in
        [&["download", "/me/a", "-"][..], &["cat", "/me/a"], &["list", "/me"], &["stat", "--json", "/me/a"]]
    {
        let ended = user.dbfs_with_closed(closed, Box::new(std::io::sink()), arguments).await;
        ended.fails(1, "E_OUTPUT");
    }
    // A command that changes something works without standard streams, as in a scheduled job.
    let arguments = ["mv", "/me/a", "/me/b"];
    let ended = user.dbfs_with_closed(closed, Box::new(std::io::sink()), &arguments).await;
    ended.succeeds();
    assert_eq!(user.dbfs(&["list", "/me"]).await.succeeds(), "b\n");
}

#[tokio::test]
async fn status_watch_writes_no_escape_codes_to_a_file() {
    let (user, file) = (User::new().await, FullDiskWriter::default());
    let ended = user.dbfs_with_closed(Closed::default(), Box::new(file.clone()), &["status", "--watch"]).await;
    ended.fails(1, "E_OUTPUT");
    let written = String::from_utf8(file.0.lock().unwrap().clone()).unwrap();
    assert!(!written.is_empty() && !written.contains('\u{1b}'), "{written:?}");
}
