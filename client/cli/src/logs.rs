//! The log of this process: text on stderr, or with `--json` one object per line.
//!
//! Processes started by `dbfs up` rotate their own logs, because their stderr is a file that nothing else rotates. The
//! log and its predecessor together take at most about twice [`BYTES_MAX`]. Because stderr keeps the log file open,
//! rotation copies the file to `NAME.log.old` and then truncates the original. A line that is written between the two
//! steps is lost.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::telemetry::{self, Exporter};
use common::time::Clock;

use crate::context::Context;

/// Starts logging to stderr, as text or JSON. Spans also go to `exporter`.
pub fn start(context: &Context, filter: &str, exporter: Option<Exporter>) -> Result<(), String> {
    let started = if context.console.is_json() {
        telemetry::start_to(filter, || JsonLines(io::stderr()), false, exporter)
    } else {
        telemetry::start_to(filter, io::stderr, io::stderr().is_terminal(), exporter)
    };
    started.map_err(|error| error.to_string())
}

/// Writes each event as one JSON object.
struct JsonLines<W>(W);

impl<W: Write> Write for JsonLines<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = serde_json::json!({ "log": text.trim_end() });
        // Stderr has no buffer, and another thread may end the process between two writes.
        self.0.write_all(format!("{line}\n").as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// A log longer than this is rotated.
const BYTES_MAX: u64 = 16 << 20;
const PERIOD: Duration = Duration::from_secs(10);

/// Rotates the log at `path` whenever it is too long. Never returns.
pub async fn rotate_periodically(path: PathBuf, clock: Clock) {
    loop {
        clock.sleep(PERIOD).await;
        let file = path.clone();
        let bounded = tokio::task::spawn_blocking(move || rotate_if_oversized(&file, BYTES_MAX)).await;
        if let Ok(Err(error)) = bounded {
            tracing::warn!(path = %path.display(), %error, "cannot rotate the log");
        }
    }
}

fn rotate_if_oversized(path: &Path, bytes_max: u64) -> io::Result<()> {
    if std::fs::metadata(path)?.len() <= bytes_max {
        return Ok(());
    }
    let copied = std::fs::copy(path, path.with_extension("log.old"));
    // Truncates even if the copy failed for lack of space: a log must not fill the disk that holds the data.
    File::options().write(true).open(path)?.set_len(0)?;
    copied.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multiline_log_event_is_one_json_line() {
        let mut written = Vec::new();
        JsonLines(&mut written).write_all(b"WARN a \"name\"\n  cause\n").unwrap();
        let line: serde_json::Value = serde_json::from_slice(&written).unwrap();
        assert_eq!(line["log"], "WARN a \"name\"\n  cause");
        assert_eq!(written.iter().filter(|byte| **byte == b'\n').count(), 1);
    }

    #[test]
    fn json_line_takes_one_write() {
        struct WriteCount(usize);

        impl Write for WriteCount {
            fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
                self.0 += 1;
                Ok(bytes.len())
            }

            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }

        let mut count = WriteCount(0);
        JsonLines(&mut count).write_all(b"INFO stopped\n").unwrap();
        assert_eq!(count.0, 1);
    }

    #[test]
    fn oversized_log_is_rotated_and_writing_continues() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("alpha-1.log");
        let mut stderr = File::options().create(true).append(true).open(&path).unwrap();
        stderr.write_all(&[b'a'; 100]).unwrap();
        rotate_if_oversized(&path, 100).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 100);
        stderr.write_all(b"b").unwrap();
        rotate_if_oversized(&path, 100).unwrap();
        stderr.write_all(b"after").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"after");
        let old = directory.path().join("alpha-1.log.old");
        assert_eq!(std::fs::metadata(&old).unwrap().len(), 101);
        // Each rotation overwrites the `.old` file. If that fails, the log is still truncated.
        std::fs::remove_file(&old).unwrap();
        std::fs::create_dir(&old).unwrap();
        stderr.write_all(&[b'c'; 101]).unwrap();
        assert!(rotate_if_oversized(&path, 100).is_err());
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 0);
    }
}
