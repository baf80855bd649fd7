//! The state directory of a mount, and the record in it.
//!
//! Invariant: a mount process keeps its record open and locked until it exits. So one process at a time uses a state
//! directory, and `dbfs unmount` finds the record among the open files in `/proc`, whatever `--state-dir` and the
//! environment were. The record is rewritten in place, because a rename would lose the lock. A torn record is ignored.

use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::context::Context;
use cli::options::Environment;
use cli::output::failure::Failure;
use cli::process::Identity;
use common::disk::create_directories;
use mount::Report;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

use super::checks::cannot;
use super::system;
use super::table::Entry;

pub const RECORD: &str = "dbfs-mount.json";
pub const CALL_LOG: &str = "calls.log";
const RECORD_BYTES_MAX: u64 = 64 << 10;
/// The parent of root's state directories if there is no home directory, as at boot.
const SYSTEM_DIRECTORY: &str = "/var/lib/dbfs-mounts";
const NAME_CHARS_MAX: usize = 40;
pub(super) const POLL: Duration = Duration::from_millis(20);
/// How long a process may take to notice that its directory was unmounted.
pub(super) const NOTICE_WAIT: Duration = Duration::from_secs(3);

/// What a mount process tells `dbfs unmount`, `dbfs call-log` and the next mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) mount_id: u64,
    pub(super) process: Option<Identity>,
    /// As in the mount table. Empty until the directory is mounted.
    pub(super) device: String,
    /// The directory is unmounted, and the process sends its last changes.
    pub(super) is_closing: bool,
    /// Set just before the process exits.
    pub(super) report: Option<Report>,
    /// `None` if the process does not handle the signals of `dbfs call-log`.
    pub(super) call_log: Option<CallLogState>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CallLogState {
    pub(super) file: String,
    pub(super) is_on: bool,
    /// The number of requests that the process has answered.
    pub(super) requests: u64,
    /// Why the latest request failed.
    pub(super) error: Option<String>,
}

/// An open record.
#[derive(Debug)]
pub(super) struct RecordFile(File);

impl RecordFile {
    /// Opens and locks the record in `directory`. Waits for a previous mount that is still sending its changes.
    pub(super) async fn lock(context: &Context, directory: &Path) -> Result<Self, Failure> {
        let (path, clock) = (directory.join(RECORD), &context.seams.clock);
        let fail = |error: io::Error| Failure::local("cannot lock", &path, &error);
        let record = Self(private_file().read(true).write(true).open(&path).map_err(fail)?);
        let (started, mut is_announced) = (clock.now(), false);
        loop {
            match record.0.try_lock() {
                Ok(()) => return Ok(record),
                Err(TryLockError::Error(error)) => return Err(fail(error)),
                Err(TryLockError::WouldBlock) => {}
            }
            if clock.now().since(started) > NOTICE_WAIT {
                if record.read().is_some_and(|record| !record.is_closing) {
                    return Err(cannot("use the state directory", directory, "another mount process uses it")
                        .hint("end that mount, or give each mount its own --state-dir"));
                }
                if !std::mem::replace(&mut is_announced, true) {
                    context.console.note("waiting for the previous mount to end");
                }
            }
            clock.sleep(POLL).await;
        }
    }

    /// Finds the record of the process that serves `mount`.
    pub(super) fn find(mount: &Entry) -> Option<(Self, Record)> {
        let list = |path: &Path| std::fs::read_dir(path).into_iter().flatten().flatten();
        list(Path::new("/proc")).find_map(|process| {
            let pid: u32 = process.file_name().to_str()?.parse().ok()?;
            process.metadata().ok().filter(|metadata| Some(metadata.uid()) == mount.owner)?;
            list(&process.path().join("fd")).map(|descriptor| descriptor.path()).find_map(|link| {
                link.read_link().ok().filter(|target| target.ends_with(RECORD))?;
                let file = Self(File::options().read(true).custom_flags(libc::O_NONBLOCK).open(link).ok()?);
                let record = file.read().filter(|record| record.device == mount.device && !record.is_closing)?;
                (record.process.as_ref()?.pid == pid).then_some((file, record))
            })
        })
    }

    pub(super) fn read(&self) -> Option<Record> {
        let mut text = Vec::new();
        (&self.0).rewind().and_then(|()| (&self.0).take(RECORD_BYTES_MAX).read_to_end(&mut text)).ok()?;
        serde_json::from_slice(&text).ok()
    }

    /// A failure is only logged: the mount's data does not depend on the record.
    pub(super) fn write(&self, record: &Record) {
        let written = serde_json::to_vec(record).map_err(io::Error::from).and_then(|text| {
            self.0.write_all_at(&text, 0)?;
            self.0.set_len(text.len() as u64)
        });
        if let Err(error) = written {
            tracing::warn!(%error, "cannot write {RECORD} in the state directory");
        }
    }
}

/// Options to open or create a file in a state directory.
pub(super) fn private_file() -> std::fs::OpenOptions {
    let mut options = File::options();
    options.create(true).mode(0o600).custom_flags(libc::O_NOFOLLOW);
    options
}

/// Creates the state directory of `mount_point`, and returns its real path.
pub(super) fn create_directory(
    environment: &Environment,
    named: Option<&Path>,
    mount_point: &Path,
) -> Result<PathBuf, Failure> {
    let wanted = named.map_or_else(|| default_directory(environment, mount_point), |named| Ok(named.to_owned()))?;
    let fail = |error: io::Error| Failure::local("cannot create the state directory", &wanted, &error);
    let absolute = std::path::absolute(&wanted).map_err(fail)?;
    let existing = absolute.ancestors().find_map(|path| path.canonicalize().ok());
    if existing.is_some_and(|path| path.starts_with(mount_point)) {
        return Err(cannot("use the state directory", &wanted, "it is inside the mount point")
            .hint("name another one with --state-dir"));
    }
    create_directories(&absolute, 0o700).and_then(|()| absolute.canonicalize()).map_err(fail)
}

fn default_directory(environment: &Environment, mount_point: &Path) -> Result<PathBuf, Failure> {
    let parent = match environment.xdg("XDG_STATE_HOME", ".local/state") {
        Some(state) => state.join("dbfs/mounts"),
        None if system::is_root() => PathBuf::from(SYSTEM_DIRECTORY),
        None => {
            return Err(Failure::of(ErrorCode::NoHome, "neither HOME nor XDG_STATE_HOME is set")
                .hint("set HOME, or use --state-dir"));
        }
    };
    // Several machines may share the home directory.
    let system = rustix::system::uname();
    let hash = blake3::hash(&[system.nodename().to_bytes(), mount_point.as_os_str().as_bytes()].concat());
    let name = mount_point.file_name().unwrap_or_default().to_string_lossy();
    let name: String = name.chars().take(NAME_CHARS_MAX).collect();
    Ok(parent.join(format!("{name}-{:.12}", hash.to_hex().as_str())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_directory_is_private_per_mount_point_and_outside_it() {
        let temporary = tempfile::tempdir().unwrap();
        let home = temporary.path().canonicalize().unwrap();
        let environment = Environment::of([("HOME", home.to_str().unwrap())]);
        assert_eq!(create_directory(&environment, None, &home).unwrap_err().code, ErrorCode::Mount);
        assert!(!home.join(".local").exists());
        let [first, second] =
            ["/a/x", "/b/x"].map(|point| create_directory(&environment, None, point.as_ref()).unwrap());
        assert_ne!(first, second);
        assert_eq!(first.metadata().unwrap().mode() & 0o777, 0o700);
    }

    #[tokio::test]
    async fn record_is_found_by_the_device_of_its_mount() {
        let directory = tempfile::tempdir().unwrap();
        let context = Context::of_process(Default::default(), Environment::default(), Default::default());
        let file = RecordFile::lock(&context, directory.path()).await.unwrap();
        let device = directory.path().display().to_string();
        let record = Record { mount_id: 7, process: Identity::own(), device: device.clone(), ..Record::default() };
        file.write(&Record { report: Some(Report::default()), ..record.clone() });
        file.write(&record);
        let owner = Some(rustix::process::geteuid().as_raw());
        let entry = Entry { device, directory: PathBuf::new(), kind: String::new(), source: String::new(), owner };
        assert_eq!(RecordFile::find(&entry).unwrap().1, record);
        assert!(RecordFile::find(&Entry { device: "0:0".to_owned(), ..entry }).is_none());
    }
}
