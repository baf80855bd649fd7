//! Classifies failed operations and tracks whether the disk may still be written to.
//!
//! | failure | the operation | the disk |
//! |---|---|---|
//! | no descriptors, memory or space; interrupted | fails | *strained*: usable, reported until a probe succeeds |
//! | a change that the medium refuses (I/O error, read-only) | fails | *stopped*: read-only until a probe succeeds |
//! | an fsync, of a file or of the directory | fails | *poisoned*: read-only until the process exits |
//! | a read | fails | unchanged |
//!
//! A probe writes, syncs and reads back a test file. Invariant (P11): no probe makes a poisoned disk writable again.
//! After a failed fsync the kernel may have dropped the dirty pages, so a second fsync can succeed without writing
//! them. Only a new process starts with a clean state, because its recovery reads the medium.

use std::io;

use parking_lot::Mutex;

use super::Error;

/// Whether a disk is usable.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum DiskState {
    /// Readable and writable.
    #[default]
    Working,
    /// Readable and writable, but an operation failed for lack of descriptors, memory or space. A successful probe
    /// clears this state.
    Strained(String),
    /// Read-only because the medium refused a change. A successful probe clears this state.
    Stopped(String),
    /// Read-only until the process restarts: an fsync failed.
    Poisoned(String),
}

impl DiskState {
    const fn rank(&self) -> u8 {
        match self {
            DiskState::Working => 0,
            DiskState::Strained(_) => 1,
            DiskState::Stopped(_) => 2,
            DiskState::Poisoned(_) => 3,
        }
    }
}

/// The cause of an operating system error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    /// No space on the file system.
    Full,
    /// A transient failure: the process is out of descriptors or memory, or the call was interrupted.
    Exhausted,
    /// Our own queue is full.
    Busy,
    Missing,
    /// The medium or its file system failed.
    Medium,
    Other,
}

fn classify(error: &io::Error) -> Fault {
    match error.raw_os_error() {
        Some(libc::ENOSPC | libc::EDQUOT) => return Fault::Full,
        Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM | libc::ENOBUFS | libc::EINTR | libc::EAGAIN) => {
            return Fault::Exhausted;
        }
        Some(
            libc::EIO
            | libc::EROFS
            | libc::ENODEV
            | libc::ENXIO
            | libc::EUCLEAN
            | libc::EBADMSG
            | libc::EILSEQ
            | libc::ENODATA
            | libc::EREMOTEIO
            | libc::ENOTCONN
            | libc::ESHUTDOWN,
        ) => return Fault::Medium,
        _ => {}
    }
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Fault::Full,
        io::ErrorKind::OutOfMemory | io::ErrorKind::Interrupted => Fault::Exhausted,
        io::ErrorKind::WouldBlock => Fault::Busy,
        io::ErrorKind::NotFound => Fault::Missing,
        _ => Fault::Other,
    }
}

/// The state of one disk.
pub(super) struct Health {
    pub(super) disk: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    current: DiskState,
    /// The number of failures so far. This count keeps a probe from clearing a failure that happened after the probe
    /// began.
    failures: u64,
    /// The error kind of the last out-of-space failure. A successful probe resets it.
    shortage: Option<io::ErrorKind>,
}

/// A running probe. Holds the failure count at the start of the probe.
#[derive(Clone, Copy)]
pub(super) struct ProbeToken(u64);

impl Health {
    pub(super) fn new(disk: String) -> Self {
        Self { disk, state: Mutex::default() }
    }

    pub(super) fn state(&self) -> DiskState {
        self.state.lock().current.clone()
    }

    pub(super) fn shortage(&self) -> Option<io::ErrorKind> {
        self.state.lock().shortage
    }

    /// Fails if the disk is stopped or poisoned.
    pub(super) fn check(&self) -> Result<(), Error> {
        let disk = || self.disk.clone();
        match &self.state.lock().current {
            DiskState::Working | DiskState::Strained(_) => Ok(()),
            DiskState::Stopped(reason) => Err(Error::Stopped { disk: disk(), reason: reason.clone() }),
            DiskState::Poisoned(reason) => Err(Error::Poisoned { disk: disk(), reason: reason.clone() }),
        }
    }

    /// Moves the disk to state `to` if that is worse than the current one. Keeps and logs only the first reason for
    /// each state.
    pub(super) fn degrade(&self, to: DiskState) {
        let mut state = self.state.lock();
        state.failures += 1;
        if to.rank() <= state.current.rank() {
            return;
        }
        match &to {
            DiskState::Working => {}
            DiskState::Strained(reason) => {
                tracing::warn!(disk = %self.disk, reason, "the disk is short of resources: some operations fail")
            }
            DiskState::Stopped(reason) => {
                tracing::error!(disk = %self.disk, reason, "the disk is read-only until a probe succeeds");
            }
            DiskState::Poisoned(reason) => {
                tracing::error!(disk = %self.disk, reason, "the disk is read-only until this node is restarted");
            }
        }
        state.current = to;
    }

    pub(super) fn begin_probe(&self) -> ProbeToken {
        ProbeToken(self.state.lock().failures)
    }

    /// Makes a strained or stopped disk usable after a successful probe, unless another failure happened since the
    /// probe began.
    pub(super) fn record_probe_success(&self, probing: ProbeToken) {
        let mut state = self.state.lock();
        let lifts = matches!(state.current, DiskState::Strained(_) | DiskState::Stopped(_));
        if lifts && state.failures == probing.0 {
            tracing::info!(disk = %self.disk, "the probe succeeded: the disk is fully usable again");
            state.current = DiskState::Working;
            state.shortage = None;
        }
    }

    /// Returns the error of a failed fsync and poisons the disk.
    pub(super) fn record_sync_failure(&self, name: &str, source: io::Error) -> Error {
        // If our own queue is full, the fsync never began.
        if classify(&source) != Fault::Busy {
            self.degrade(DiskState::Poisoned(format!("it could not fsync {name}: {source}")));
        }
        self.wrap("fsync", name, source)
    }

    /// Returns the error of a failed write. Stops the disk unless the cause was a lack of space or resources.
    pub(super) fn record_write_failure(&self, name: &str, source: io::Error) -> Error {
        if matches!(classify(&source), Fault::Medium | Fault::Other | Fault::Missing) {
            self.degrade(DiskState::Stopped(format!("it could not write {name}: {source}")));
        }
        self.wrap("write", name, source)
    }

    /// Returns the error of a failed change other than a write or fsync. Stops the disk only if the medium failed.
    pub(super) fn record_change_failure(&self, operation: &'static str, name: &str, source: io::Error) -> Error {
        if classify(&source) == Fault::Medium {
            self.degrade(DiskState::Stopped(format!("it could not {operation} {name}: {source}")));
        }
        self.wrap(operation, name, source)
    }

    pub(super) fn wrap(&self, operation: &'static str, name: &str, source: io::Error) -> Error {
        let disk = self.disk.clone();
        let fault = classify(&source);
        if matches!(fault, Fault::Full | Fault::Exhausted) {
            self.degrade(DiskState::Strained(format!("it could not {operation} {name}: {source}")));
        }
        if fault == Fault::Full {
            self.state.lock().shortage = Some(source.kind());
        }
        let name = name.to_owned();
        match fault {
            Fault::Full => Error::Full { disk },
            Fault::Exhausted => Error::Exhausted { disk, operation, name, source },
            Fault::Busy => Error::Busy { disk },
            Fault::Missing => Error::NotFound { disk, name },
            Fault::Medium | Fault::Other => Error::Io { disk, operation, name, source },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn os(code: i32) -> io::Error {
        io::Error::from_raw_os_error(code)
    }

    #[test]
    fn probe_clears_transient_errors_but_not_a_failed_fsync() {
        for code in [libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::ENOSPC, libc::EDQUOT] {
            let health = Health::new("d".to_owned());
            health.record_write_failure("a", os(code));
            assert!(matches!(health.state(), DiskState::Strained(_)), "{code}");
            assert!(health.check().is_ok());
            health.record_probe_success(health.begin_probe());
            assert_eq!(health.state(), DiskState::Working);
        }
        let health = Health::new("d".to_owned());
        health.record_write_failure("a", os(libc::EIO));
        assert!(matches!(health.check(), Err(Error::Stopped { .. })));
        let probing = health.begin_probe();
        health.record_change_failure("truncate", "a", os(libc::EROFS));
        health.record_probe_success(probing);
        assert!(health.check().is_err(), "a failure during the probe keeps the disk stopped");
        health.record_probe_success(health.begin_probe());
        assert!(health.check().is_ok());
        for code in [libc::EIO, libc::ENOSPC, libc::ENOMEM, libc::EMFILE] {
            let health = Health::new("d".to_owned());
            health.record_sync_failure("a", os(code));
            health.record_probe_success(health.begin_probe());
            assert!(matches!(health.check(), Err(Error::Poisoned { .. })), "{code}");
        }
    }
}
