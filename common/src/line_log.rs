//! A log with one line per request or call, which a thread of its own writes.
//!
//! Invariant (P10): adding a line never waits for the output. A line that does not fit into the queue, or cannot be
//! written, is dropped and counted.
//!
//! The caller formats and escapes its lines. The log of a process's events is [`crate::telemetry`].

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::disk::rename_durably;
use crate::time::Clock;

const QUEUE_BYTES_MAX: usize = 4 << 20;
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);
const FLUSH_POLL: Duration = Duration::from_millis(5);

/// The output of a [`LineLog`].
pub enum Destination {
    /// An open stream, such as stdout.
    Stream(File),
    /// A regular file. It is opened again for each batch of lines, so another program may move or truncate it.
    File {
        /// A new file is private.
        path: PathBuf,
        /// The file replaces the one at its [`rotated_path`] before it exceeds this size. Zero: never.
        bytes_max: u64,
    },
}

/// The name under which the earlier lines of the log at `path` are kept.
pub fn rotated_path(path: &Path) -> PathBuf {
    path.with_added_extension("old")
}

/// A running log. After it is dropped, its thread writes the remaining lines and ends.
pub struct LineLog(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
    count_dropped: Box<dyn Fn(u64) + Send + Sync>,
}

#[derive(Default)]
struct Queue {
    text: String,
    is_writing: bool,
    is_closed: bool,
}

impl LineLog {
    /// Starts the thread. `count_dropped` is called with the number of lines whenever some are lost.
    ///
    /// # Errors
    /// The file cannot be opened, or the thread cannot be started.
    pub fn start(destination: Destination, count_dropped: Box<dyn Fn(u64) + Send + Sync>) -> io::Result<Self> {
        if let Destination::File { path, .. } = &destination {
            open(path)?;
        }
        let shared = Arc::new(Shared { queue: Mutex::default(), changed: Condvar::new(), count_dropped });
        let writer = Arc::clone(&shared);
        std::thread::Builder::new().name("log".to_owned()).spawn(move || writer.write_until_closed(destination))?;
        Ok(Self(shared))
    }

    /// Queues `line`, which must have no line feed.
    pub fn append(&self, line: &str) {
        let mut queue = self.0.queue.lock();
        if queue.text.len() + line.len() >= QUEUE_BYTES_MAX {
            return (self.0.count_dropped)(1);
        }
        queue.text.push_str(line);
        queue.text.push('\n');
        drop(queue);
        self.0.changed.notify_one();
    }

    /// Waits until all lines are written, but for at most 2 s.
    pub async fn flush(&self, clock: &Clock) {
        let begun = clock.now();
        while !self.is_idle() && clock.now().since(begun) < FLUSH_TIME_MAX {
            clock.sleep(FLUSH_POLL).await;
        }
    }

    fn is_idle(&self) -> bool {
        let queue = self.0.queue.lock();
        queue.text.is_empty() && !queue.is_writing
    }
}

impl Drop for LineLog {
    fn drop(&mut self) {
        self.0.queue.lock().is_closed = true;
        self.0.changed.notify_one();
    }
}

impl Shared {
    fn write_until_closed(&self, mut destination: Destination) {
        let mut is_failing = false;
        while let Some(text) = self.take_batch() {
            let mut written = 0;
            let outcome = destination.write(&text, &mut written);
            if let Err(error) = &outcome {
                (self.count_dropped)(text.lines().count() as u64 - written);
                if !is_failing {
                    tracing::error!(%error, "cannot write the access log or call log: its lines are dropped");
                }
            }
            is_failing = outcome.is_err();
        }
    }

    /// Waits for lines. Returns `None` if the log is closed and has none.
    fn take_batch(&self) -> Option<String> {
        let mut queue = self.queue.lock();
        queue.is_writing = false;
        while queue.text.is_empty() && !queue.is_closed {
            self.changed.wait(&mut queue);
        }
        let text = Some(std::mem::take(&mut queue.text)).filter(|text| !text.is_empty());
        queue.is_writing = text.is_some();
        text
    }
}

impl Destination {
    /// Writes each line with one call, so that it is not mixed with stderr in a shared pipe.
    fn write(&mut self, text: &str, written: &mut u64) -> io::Result<()> {
        match self {
            Self::Stream(stream) => {
                for line in text.split_inclusive('\n') {
                    stream.write_all(line.as_bytes())?;
                    *written += 1;
                }
                Ok(())
            }
            Self::File { path, bytes_max } => write_to_file(path, *bytes_max, text, written),
        }
    }
}

fn write_to_file(path: &Path, bytes_max: u64, text: &str, written: &mut u64) -> io::Result<()> {
    let mut file = open(path)?;
    let mut size = file.metadata()?.len();
    for line in text.split_inclusive('\n') {
        if bytes_max > 0 && size + line.len() as u64 > bytes_max {
            rename_durably(path, &rotated_path(path))?;
            file = open(path)?;
            size = 0;
        }
        if let Err(error) = file.write_all(line.as_bytes()) {
            // A full disk may have taken a part of the line, which the next one would continue.
            file.set_len(size).ok();
            return Err(error);
        }
        size += line.len() as u64;
        *written += 1;
    }
    Ok(())
}

/// Refuses links, pipes and devices, which a rotation must not replace.
fn open(path: &Path) -> io::Result<File> {
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let file = File::options().create(true).append(true).mode(0o600).custom_flags(flags).open(path);
    match file {
        Ok(file) if file.metadata()?.is_file() => Ok(file),
        Err(error) if !matches!(error.raw_os_error(), Some(libc::ELOOP | libc::ENXIO)) => Err(error),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file")),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::OwnedFd;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    fn start(destination: Destination) -> (LineLog, Arc<AtomicU64>) {
        let dropped = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&dropped);
        let count = move |lines: u64| {
            counter.fetch_add(lines, Ordering::Relaxed);
        };
        (LineLog::start(destination, Box::new(count)).unwrap(), dropped)
    }

    fn write(log: &LineLog, lines: &[&str]) {
        lines.iter().for_each(|line| log.append(line));
        while !log.is_idle() {
            std::thread::yield_now();
        }
    }

    #[test]
    fn full_file_replaces_its_predecessor() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.log");
        let (log, dropped) = start(Destination::File { path: path.clone(), bytes_max: 4 });
        write(&log, &["1", "2", "3", "4", "5"]);
        assert_eq!(std::fs::read_to_string(directory.path().join("a.log.old")).unwrap(), "3\n4\n");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "5\n");
        assert_eq!(dropped.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn log_continues_after_its_file_was_moved_or_unusable() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.log");
        let moved = directory.path().join("a.log.1");
        let (log, dropped) = start(Destination::File { path: path.clone(), bytes_max: 0 });
        write(&log, &["before"]);
        rename_durably(&path, &moved).unwrap();
        std::fs::create_dir(&path).unwrap();
        write(&log, &["lost", "lost"]);
        std::fs::remove_dir(&path).unwrap();
        write(&log, &["after"]);
        assert_eq!(std::fs::read_to_string(&moved).unwrap(), "before\n");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "after\n");
        assert_eq!(dropped.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn link_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.log");
        std::os::unix::fs::symlink("other", &path).unwrap();
        assert_eq!(open(&path).unwrap_err().to_string(), "it is not a regular file");
        assert!(!directory.path().join("other").exists());
    }

    #[test]
    fn stalled_reader_blocks_nobody_and_every_line_is_written_or_counted() {
        let (mut reader, writer) = io::pipe().unwrap();
        let (log, dropped) = start(Destination::Stream(OwnedFd::from(writer).into()));
        let line = "x".repeat(1023);
        let count = 3 * QUEUE_BYTES_MAX / 1024;
        (0..count).for_each(|_| log.append(&line));
        drop(log);
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        let dropped = dropped.load(Ordering::Relaxed) as usize;
        assert!(dropped > 0 && text.lines().all(|read| read == line));
        assert_eq!(text.lines().count() + dropped, count);
    }
}
