//! The failure of a call: an error number for the program, and its reason for the log.

use std::borrow::Cow;

use common::error::Kind;
use proto::error::ErrorCode;
pub use rustix::io::Errno;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// The error number of a failure that may pass. The mount retries such a call, so programs never see this number.
pub(crate) const PASSING: Errno = Errno::TIMEDOUT;

/// An error number with its reason. There is deliberately no conversion from a bare [`Errno`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {reason}", self.errno_name())]
pub struct Error {
    pub errno: Errno,
    reason: Cow<'static, str>,
    /// The request that failed may have taken effect.
    pub(crate) is_in_doubt: bool,
}

impl Error {
    /// A task or a channel of the mount is gone.
    pub(crate) const STOPPED: Self = Self::new(Errno::IO, "the mount stopped before the work was finished");
    pub(crate) const ABSENT: Self = Self::new(Errno::NOENT, "the directory has no such name");
    pub(crate) const EXISTS: Self = Self::new(Errno::EXIST, "the name is in use");
    pub(crate) const NOT_EMPTY: Self = Self::new(Errno::NOTEMPTY, "the directory has entries");
    pub(crate) const IS_DIRECTORY: Self = Self::new(Errno::ISDIR, "the call needs a file, but this is a directory");
    pub(crate) const DISPLACED: Self =
        Self::new(Errno::STALE, "the file was changed, moved or deleted since its lookup");
    pub(crate) const LOST_LOCK: Self =
        Self::new(Errno::IO, "a lock was lost; close the locked file, and open it again");
    pub(crate) const INCOMPLETE: Self =
        Self::new(Errno::IO, "the file cannot replace another one, because a write of its content was refused");
    /// An upload has stopped before its seal. Its publication continues, so programs never see this error.
    pub(crate) const UNREACHABLE_BASE: Self = Self::new(Errno::IO, "no cluster with the unchanged bytes answers");

    pub(crate) const fn new(errno: Errno, reason: &'static str) -> Self {
        Self { errno, reason: Cow::Borrowed(reason), is_in_doubt: false }
    }

    pub(crate) const fn formatted(errno: Errno, reason: String) -> Self {
        Self { errno, reason: Cow::Owned(reason), is_in_doubt: false }
    }

    /// The same reason under another number.
    pub(crate) fn with_errno(self, errno: Errno) -> Self {
        Self { errno, ..self }
    }

    pub(crate) fn in_doubt(self) -> Self {
        Self { is_in_doubt: true, ..self }
    }

    /// Whether another client has changed or removed the version on which the request relied.
    pub(crate) const fn is_outdated(&self) -> bool {
        matches!(self.errno, Errno::STALE | Errno::NOENT) && !self.is_in_doubt
    }

    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// For example `ESTALE`.
    pub(crate) fn errno_name(&self) -> String {
        format!("{:?}", nix::errno::Errno::from_raw(self.errno.raw_os_error()))
    }
}

impl From<&client::Error> for Error {
    fn from(error: &client::Error) -> Self {
        match error.error_code() {
            ErrorCode::LockLost => Self::LOST_LOCK,
            ErrorCode::Incomplete => Self::INCOMPLETE,
            _ => Self::formatted(errno_of(error), common::error::chain(error)),
        }
    }
}

fn errno_of(error: &client::Error) -> Errno {
    match error.error_code() {
        ErrorCode::Absent => Errno::NOENT,
        // The kernel answers `ESTALE` by looking the path up again.
        ErrorCode::NotFound | ErrorCode::BucketNotFound | ErrorCode::Version => Errno::STALE,
        ErrorCode::Exists => Errno::EXIST,
        ErrorCode::NotEmpty => Errno::NOTEMPTY,
        ErrorCode::NotADirectory => Errno::NOTDIR,
        ErrorCode::IsADirectory => Errno::ISDIR,
        // `mv` answers `EXDEV` by moving the entries one by one.
        ErrorCode::OtherBucket | ErrorCode::Versioned => Errno::XDEV,
        ErrorCode::TooManyLinks => Errno::MLINK,
        ErrorCode::IntoItself => Errno::INVAL,
        ErrorCode::Path => Errno::NAMETOOLONG,
        ErrorCode::Quota | ErrorCode::OverReservation | ErrorCode::TooManyEntries => Errno::DQUOT,
        ErrorCode::TooLarge | ErrorCode::FileTooLarge | ErrorCode::TooManyChunks => Errno::FBIG,
        ErrorCode::Bucket | ErrorCode::KvBucket | ErrorCode::Locked | ErrorCode::ExtensionNotAllowed => Errno::PERM,
        ErrorCode::Metadata => Errno::NOSPC,
        ErrorCode::ReadOnly => Errno::ROFS,
        ErrorCode::Leased => Errno::BUSY,
        ErrorCode::AccessLimit => Errno::NOLCK,
        // A synchronous bucket lacks a cluster, which may stay away for days.
        ErrorCode::NotEnoughClusters => Errno::HOSTDOWN,
        _ if error.kind().is_passing() || error.is_upload_over() => PASSING,
        _ => match error.kind() {
            Kind::NotFound => Errno::STALE,
            Kind::Denied => Errno::ACCESS,
            Kind::Full => Errno::NOSPC,
            _ => Errno::IO,
        },
    }
}
