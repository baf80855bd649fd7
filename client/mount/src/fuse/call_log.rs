//! The file to which a running mount logs its calls on request.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use common::line_log::{Destination, LineLog};
use common::time::{Clock, WallTime};
use parking_lot::Mutex;

/// A log that nobody turns off takes at most twice this size.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// A cloneable switch for the log of one session. It begins turned off.
#[derive(Clone, Default)]
pub struct CallLog(Arc<Mutex<Option<Arc<CallFile>>>>);

pub(super) struct CallFile {
    lines: LineLog,
    dropped: Arc<AtomicU64>,
}

impl CallLog {
    /// Appends all calls that begin from now on to the file at `path`. Does nothing if the log is on.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn turn_on(&self, path: PathBuf) -> io::Result<()> {
        if self.is_on() {
            return Ok(());
        }
        let dropped = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&dropped);
        let count = move |lines: u64| {
            counter.fetch_add(lines, Ordering::Relaxed);
        };
        let lines = LineLog::start(Destination::File { path, bytes_max: FILE_BYTES_MAX }, Box::new(count))?;
        *self.0.lock() = Some(Arc::new(CallFile { lines, dropped }));
        Ok(())
    }

    /// Waits briefly until the calls that have ended are in the file.
    pub async fn turn_off(&self, clock: &Clock) {
        let file = self.0.lock().take();
        if let Some(file) = file {
            file.lines.flush(clock).await;
        }
    }

    pub fn is_on(&self) -> bool {
        self.0.lock().is_some()
    }

    pub(super) fn file(&self) -> Option<Arc<CallFile>> {
        self.0.lock().clone()
    }
}

impl CallFile {
    pub(super) fn append(&self, time: WallTime, call: &str) {
        let time = time.to_rfc3339();
        self.lines.append(&match self.dropped.load(Ordering::Relaxed) {
            0 => format!("{time} {call}"),
            dropped => format!("{time} {call} dropped={dropped}"),
        });
    }
}
