//! `dbfs call-log`, and the [`Switch`] that answers it in the mount process.
//!
//! The command sends SIGUSR1 for "on" and SIGUSR2 for "off", so the kernel admits only the mount's owner and root. The
//! process answers in its record. A request through the mounted file system would wait for the servers, just when the
//! log is needed, and every pod that runs as root could send one.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::process::Identity;
use common::line_log::rotated_path;
use common::time::Clock;
use mount::CallLog;
use proto::error::ErrorCode;
use rustix::process::Signal;
use serde::Serialize;
use tokio::signal::unix::{self, SignalKind};

use super::checks::cannot;
use super::state::{CALL_LOG, CallLogState, POLL, RecordFile};
use super::table;

const VERB: &str = "use the call log of";
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// More than a file of the log can have.
const READ_BYTES_MAX: u64 = 32 << 20;

/// Turns the call log of a running mount on or off
///
/// The log has a line for each call, with its path, Unix user, process, result and duration. It is the file calls.log
/// in the mount's state directory, and keeps the latest 16 to 32 MiB. Needs no login, but only root and the user who
/// mounted the directory may use it.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dbfs call-log ~/dbfs on
  dbfs call-log ~/dbfs off
  dbfs call-log ~/dbfs show | grep -v result=ok")]
pub struct Args {
    /// The mount point
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// What to do with the log
    #[arg(value_enum, default_value = "status")]
    action: Action,
    /// Only check that the log can be turned on or off
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Action {
    /// Log all further calls
    On,
    /// Stop logging, and keep the file
    Off,
    /// Say whether the log is on, and name its file
    Status,
    /// Print the logged calls
    Show,
}

#[derive(Serialize)]
struct Answer {
    directory: String,
    enabled: bool,
    file: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    lines: Option<Vec<String>>,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let mount = RunningMount::find(&args.directory)?;
    let mut answer = Answer {
        directory: mount.directory.to_string_lossy().into_owned(),
        enabled: mount.state.is_on,
        file: mount.state.file.clone(),
        lines: None,
    };
    match args.action {
        Action::On | Action::Off if args.dry_run => answer.enabled = args.action == Action::On,
        Action::On => answer.enabled = mount.request(Signal::USR1, &context.seams.clock).await?,
        Action::Off => answer.enabled = mount.request(Signal::USR2, &context.seams.clock).await?,
        Action::Show => answer.lines = Some(mount.read_lines()?),
        Action::Status => {}
    }
    match &answer.lines {
        Some(lines) if !context.console.is_json() => lines.iter().try_for_each(|line| context.console.line(line)),
        _ => context.console.answer(&answer, || {
            let verb = if args.dry_run && matches!(args.action, Action::On | Action::Off) { "would be" } else { "is" };
            let state = if answer.enabled { "on" } else { "off" };
            format!("the call log of {} {verb} {state}: {}", answer.directory, answer.file)
        }),
    }
}

struct RunningMount {
    directory: PathBuf,
    owner: Option<u32>,
    process: Identity,
    record_file: RecordFile,
    state: CallLogState,
}

impl RunningMount {
    fn find(given: &Path) -> Result<Self, Failure> {
        let refuse = |reason: &str| cannot(VERB, given, reason);
        let directory = table::resolve(given).map_err(|error| refuse(&error.to_string()))?;
        let entry = table::find(&directory)?.filter(table::Entry::is_dbfs);
        let entry =
            entry.ok_or_else(|| refuse("it is not a DBFS mount").hint("`findmnt -t fuse.dbfs` lists the mounts"))?;
        let user = rustix::process::geteuid();
        if !user.is_root() && Some(user.as_raw()) != entry.owner {
            let shown = directory.to_string_lossy();
            let failure = Failure::of(ErrorCode::Denied, format!("cannot {VERB} {shown}: another user has mounted it"));
            return Err(failure.at(&shown).hint("run the command as that user, or as root"));
        }
        let missing = || refuse("its process was not found").hint("run the command where the mount's process runs");
        let (record_file, record) = RecordFile::find(&entry).ok_or_else(missing)?;
        // The signal would kill a process of release 0.4.0.
        let state = record.call_log.ok_or_else(|| {
            refuse("its process runs an earlier release").hint("unmount the directory, and mount it again")
        })?;
        Ok(Self { directory, owner: entry.owner, process: record.process.ok_or_else(missing)?, record_file, state })
    }

    /// Returns whether the log is on afterwards.
    async fn request(&self, signal: Signal, clock: &Clock) -> Result<bool, Failure> {
        let refuse = |reason: &str| cannot(VERB, &self.directory, reason);
        if !self.process.signal(signal) {
            return Err(refuse("its process has ended, or accepts no signal from you"));
        }
        let begun = clock.now();
        while clock.now().since(begun) < ANSWER_WAIT {
            let state = self.record_file.read().and_then(|record| record.call_log);
            match state.filter(|state| state.requests != self.state.requests) {
                Some(CallLogState { error: Some(error), .. }) => return Err(refuse(&error)),
                Some(state) => return Ok(state.is_on),
                None => clock.sleep(POLL).await,
            }
        }
        Err(refuse("its process does not answer").hint("check that it is not stopped, and that its disk works"))
    }

    fn read_lines(&self) -> Result<Vec<String>, Failure> {
        // The process may run in another mount namespace.
        let current = PathBuf::from(format!("/proc/{}/root{}", self.process.pid, self.state.file));
        let mut lines = Vec::new();
        for path in [rotated_path(&current), current] {
            let text = match read_file_of(self.owner, &path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                text => text.map_err(|error| Failure::local("cannot read", &path, &error))?,
            };
            lines.extend(text.lines().map(str::to_owned));
        }
        Ok(lines)
    }
}

/// The record names the file, so root must not follow it to a file that `owner` cannot read.
fn read_file_of(owner: Option<u32>, path: &Path) -> io::Result<String> {
    let file = File::options().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() || Some(metadata.uid()) != owner {
        return Err(io::Error::other("it is not a file of the mount's owner"));
    }
    let mut bytes = Vec::new();
    file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The mount process's end of the command.
pub(super) struct Switch {
    on: unix::Signal,
    off: unix::Signal,
    path: PathBuf,
    state: CallLogState,
}

impl Switch {
    pub(super) fn listen(state_directory: &Path) -> io::Result<Self> {
        let path = state_directory.join(CALL_LOG);
        Ok(Self {
            on: unix::signal(SignalKind::user_defined1())?,
            off: unix::signal(SignalKind::user_defined2())?,
            state: CallLogState { file: path.to_string_lossy().into_owned(), ..CallLogState::default() },
            path,
        })
    }

    /// The answer to the latest request.
    pub(super) fn state(&self) -> CallLogState {
        self.state.clone()
    }

    /// Waits for a request, and applies it to `log`.
    pub(super) async fn serve_request(&mut self, log: &CallLog, clock: &Clock) {
        let outcome = tokio::select! {
            _ = self.on.recv() => log.turn_on(self.path.clone()),
            _ = self.off.recv() => {
                log.turn_off(clock).await;
                Ok(())
            }
        };
        self.state.requests += 1;
        self.state.is_on = log.is_on();
        self.state.error = outcome.err().map(|error| format!("cannot write {}: {error}", self.path.display()));
    }
}
