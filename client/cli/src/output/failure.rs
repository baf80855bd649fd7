//! The failure of a command: its message and its exit code.

use std::fmt;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use common::error::{Kind, chain};
use proto::error::ErrorCode;
use serde::Serialize;

/// The exit codes of the commands, a contract with scripts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    Ok = 0,
    /// Any failure without a specific code.
    Other = 1,
    /// The command line is invalid.
    Usage = 2,
    /// A named object does not exist.
    NotFound = 3,
    /// The caller lacks a permission or is not logged in.
    Denied = 4,
    /// No server could answer. The same command may succeed later.
    Unavailable = 5,
    /// A precondition failed.
    Conflict = 6,
    /// The quota is exhausted, or there is no space.
    Full = 7,
    /// Bytes failed their checksum.
    Integrity = 8,
    /// Some of several items succeeded, others failed.
    Partial = 9,
    /// A signal ended the command.
    Interrupted = 130,
}

impl Exit {
    /// The numeric exit code.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The exit code for an error of `kind`.
    pub const fn of(kind: Kind) -> Self {
        match kind {
            Kind::Retry | Kind::NotLeader | Kind::Stale | Kind::Busy => Exit::Unavailable,
            Kind::NotFound => Exit::NotFound,
            Kind::Denied => Exit::Denied,
            Kind::Corrupt => Exit::Integrity,
            Kind::Full => Exit::Full,
            Kind::Conflict => Exit::Conflict,
            Kind::Invalid => Exit::Usage,
            Kind::Fatal => Exit::Other,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit.number())
    }
}

/// Why a command failed. Printed as `error[CODE]: message`, `hint: ...` and the request id, or with `--json` as one
/// object with the fields of this struct.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Failure {
    /// A stable code, explained by `dbfs explain CODE`.
    #[serde(serialize_with = "as_text")]
    pub code: ErrorCode,
    /// One sentence that names the affected object.
    pub message: String,
    /// Advice for the user; may be empty.
    pub hint: String,
    /// Whether the same command may succeed later without any change.
    pub retryable: bool,
    /// The request id in the server's log; may be empty.
    pub request_id: String,
    /// The affected remote or local path; may be empty.
    pub path: String,
    /// The completed and the failed items of an `E_PARTIAL` failure. In JSON they are the fields `done` and `not_done`.
    #[serde(flatten)]
    pub sides: Option<Box<PartialOutcome>>,
    #[serde(serialize_with = "as_number", rename = "exit")]
    pub exit: Exit,
    /// Whether a local disk is full or read-only, so that every further write to it would fail too.
    #[serde(skip)]
    pub is_disk_unwritable: bool,
}

/// The names of completed and failed items, up to a limit.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct PartialOutcome {
    pub done: Vec<String>,
    /// The failed items. If the command could not prompt, these are the items that needed confirmation.
    pub not_done: Vec<String>,
}

fn as_text<S: serde::Serializer>(code: &ErrorCode, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(code.as_str())
}

fn as_number<S: serde::Serializer>(exit: &Exit, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u8(exit.number())
}

/// The hint for a partly completed command whose failures were temporary.
pub(crate) const RUN_AGAIN: &str =
    "run the same command again: it completes the rest, and completed items are not affected";

impl Failure {
    /// Creates a failure with an exit code and a stable `code`.
    pub fn new(exit: Exit, code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            hint: String::new(),
            retryable: exit == Exit::Unavailable,
            request_id: String::new(),
            path: String::new(),
            sides: None,
            exit,
            is_disk_unwritable: false,
        }
    }

    /// Whether the other items of a transfer would fail too: a local disk is unwritable, or a synchronous bucket lacks
    /// a cluster. Each item would wait some seconds for that refusal.
    pub(crate) fn stops_transfer(&self) -> bool {
        self.is_disk_unwritable || (self.code == ErrorCode::NotEnoughClusters && self.exit == Exit::Unavailable)
    }

    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    /// Sets the hint if there is none yet.
    #[must_use]
    pub fn or_hint(mut self, hint: &str) -> Self {
        if self.hint.is_empty() {
            hint.clone_into(&mut self.hint);
        }
        self
    }

    /// Sets the affected path if there is none yet.
    #[must_use]
    pub fn at(mut self, path: &str) -> Self {
        if self.path.is_empty() {
            path.clone_into(&mut self.path);
        }
        self
    }

    /// Sets the completed and the failed items.
    #[must_use]
    pub fn sides(mut self, done: Vec<String>, not_done: Vec<String>) -> Self {
        self.sides = Some(Box::new(PartialOutcome { done, not_done }));
        self
    }

    /// A failure because the command line is invalid.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::of(ErrorCode::Usage, message)
    }

    /// A failure of a local file operation. `action` begins the message, for example "cannot read".
    pub fn local(action: &str, path: &Path, error: &io::Error) -> Self {
        let exit = Exit::of(client::kind_of_io(error));
        Self::new(exit, ErrorCode::LocalFile, format!("{action} {}: {error}", path.display()))
            .at(&path.display().to_string())
            .caused_by_local(error)
    }

    /// Adds the hint for a local file `error`, and records whether the whole disk is unwritable.
    fn caused_by_local(self, error: &io::Error) -> Self {
        use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
        let is_disk_unwritable = matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem);
        Self { is_disk_unwritable, ..self }.hint(local_hint(error))
    }

    /// A failure to write to stdout.
    pub fn output(error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Self::of(ErrorCode::OutputClosed, "the reader of the output exited")
        } else {
            Self::of(ErrorCode::Output, format!("cannot write the result: {error}"))
        }
    }

    /// A failure because the user pressed Ctrl-C, or the process received a signal to end.
    pub fn interrupted() -> Self {
        Self::of(ErrorCode::Interrupted, "interrupted")
    }

    /// Like [`Failure::interrupted`], but also reports that `done` of `total` files were completed.
    pub fn interrupted_while(verb: &str, done: usize, total: &str) -> Self {
        Self::of(ErrorCode::Interrupted, format!("interrupted while {verb}: {done} of {total} files were done"))
            .hint(RUN_AGAIN)
    }

    /// Whether the failure only means that the reader of stdout exited.
    pub fn is_silent(&self) -> bool {
        self.code == ErrorCode::OutputClosed
    }
}

fn local_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => "check the path",
        io::ErrorKind::PermissionDenied => "check the permissions of the file and of its directory",
        io::ErrorKind::ReadOnlyFilesystem => "the file system is read-only: remount it, or use another one",
        io::ErrorKind::StorageFull => "free space on the local disk",
        io::ErrorKind::QuotaExceeded => "free space on the local disk, or raise your quota on it",
        io::ErrorKind::FileTooLarge => "use a file system that allows larger files, or raise `ulimit -f`",
        _ if error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error()) => {
            "raise the limit of open files (`ulimit -n`), or transfer fewer files at once (-j)"
        }
        _ => "",
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error[{}]: {}", self.code, self.message)
    }
}

impl std::error::Error for Failure {}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        let kind = error.kind();
        let exit = match error.error_code() {
            ErrorCode::Interrupted => Exit::Interrupted,
            _ => Exit::of(kind),
        };
        let message = match &error {
            // The server's message names the object. The name of the call does not help the user.
            client::Error::Call { source, .. } => source.message.clone(),
            _ => chain(&error),
        };
        let failure = Self {
            retryable: kind.is_passing(),
            request_id: error.request_id().unwrap_or_default().to_owned(),
            ..Self::new(exit, error.error_code(), message).hint(error.hint())
        };
        match error.root_cause() {
            client::Error::Local { source, .. } if failure.code == ErrorCode::LocalFile => {
                failure.caused_by_local(source)
            }
            _ => failure.or_default_hint(),
        }
    }
}

impl From<client::profile::Error> for Failure {
    fn from(error: client::profile::Error) -> Self {
        use client::profile::Error;
        let message = error.to_string();
        match error {
            Error::NotFound { known, .. } => {
                let hint = if known.is_empty() {
                    "run `dbfs up` for a local installation, or `dbfs login HOST:PORT`".to_owned()
                } else {
                    format!("known profiles: {}", known.join(", "))
                };
                Self::new(Exit::NotFound, ErrorCode::NoProfile, message).hint(hint)
            }
            Error::Exposed(exposed) => exposed.into(),
            Error::Io { action, path, source } => Self::local(action, &path, &source),
            _ => Self::new(Exit::Other, ErrorCode::Profiles, message).hint("move the file away and log in again"),
        }
    }
}

impl From<common::path::Error> for Failure {
    fn from(error: common::path::Error) -> Self {
        Self::of(ErrorCode::Path, error.to_string())
    }
}

impl From<common::address::Error> for Failure {
    fn from(error: common::address::Error) -> Self {
        let instead = match error.instead.as_str() {
            "" => "host:port",
            instead => instead,
        };
        Self::usage(error.to_string()).hint(format!("write {instead}"))
    }
}

impl From<common::tls::Error> for Failure {
    fn from(error: common::tls::Error) -> Self {
        match error {
            common::tls::Error::Exposed(exposed) => exposed.into(),
            common::tls::Error::Name(_) => Self::usage(error.to_string()),
            common::tls::Error::Reserved(_) => {
                Self::usage(error.to_string()).hint("give --host the machine's own DNS name or IP address")
            }
            error => Self::of(ErrorCode::Tls, chain(&error)),
        }
    }
}

impl From<common::encryption::Error> for Failure {
    fn from(error: common::encryption::Error) -> Self {
        Self::of(if error.needs_master_key() { ErrorCode::MasterKey } else { ErrorCode::DataKey }, error.to_string())
    }
}

impl From<common::private::Exposed> for Failure {
    fn from(error: common::private::Exposed) -> Self {
        Self::of(ErrorCode::Exposed, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_kinds_map_to_the_documented_exit_statuses() {
        let pairs = [
            (Kind::Retry, 5),
            (Kind::NotLeader, 5),
            (Kind::Stale, 5),
            (Kind::NotFound, 3),
            (Kind::Denied, 4),
            (Kind::Busy, 5),
            (Kind::Corrupt, 8),
            (Kind::Full, 7),
            (Kind::Conflict, 6),
            (Kind::Invalid, 2),
            (Kind::Fatal, 1),
        ];
        for (kind, number) in pairs {
            assert_eq!(Exit::of(kind).number(), number, "{kind}");
        }
        assert_eq!(Exit::Interrupted.number(), 130);
    }

    #[test]
    fn server_message_and_hint_reach_the_user() {
        let refusal = |hint: &str| {
            let source = proto::error::RpcError::new(Kind::Full, "E_QUOTA", "over quota").hint(hint);
            Failure::from(client::Error::Call { call: "open upload", source: Box::new(source) })
        };
        let failure = refusal("ask ann");
        assert_eq!((failure.to_string().as_str(), failure.hint.as_str()), ("error[E_QUOTA]: over quota", "ask ann"));
        assert_eq!((failure.exit, failure.retryable), (Exit::Full, false));
        assert!(refusal("").hint.contains("dbfs trash empty"));
        let json = serde_json::to_value(&failure).unwrap();
        for field in ["code", "message", "hint", "retryable", "request_id"] {
            assert!(json.get(field).is_some(), "{field}");
        }
    }
}
