//! Translates the errors of the client library into error numbers.

use common::error::Kind;
use proto::error::ErrorCode;
pub use rustix::io::Errno;

pub(crate) type Result<T, E = Errno> = std::result::Result<T, E>;

/// The error number of a failure that may pass. The mount retries such a call, so programs never see this number.
pub(crate) const PASSING: Errno = Errno::TIMEDOUT;

pub(crate) fn of_error(error: &client::Error) -> Errno {
    match error.error_code() {
        ErrorCode::Absent => Errno::NOENT,
        // The kernel answers `ESTALE` by looking the path up again.
        ErrorCode::NotFound | ErrorCode::BucketNotFound => Errno::STALE,
        ErrorCode::Exists => Errno::EXIST,
        ErrorCode::NotEmpty => Errno::NOTEMPTY,
        ErrorCode::NotADirectory => Errno::NOTDIR,
        ErrorCode::IsADirectory => Errno::ISDIR,
        // `mv` answers `EXDEV` by moving the entries one by one.
        ErrorCode::OtherBucket | ErrorCode::Versioned => Errno::XDEV,
        ErrorCode::IntoItself => Errno::INVAL,
        ErrorCode::Path => Errno::NAMETOOLONG,
        ErrorCode::Quota | ErrorCode::OverReservation | ErrorCode::TooManyEntries => Errno::DQUOT,
        ErrorCode::TooLarge | ErrorCode::FileTooLarge | ErrorCode::TooManyChunks => Errno::FBIG,
        ErrorCode::Bucket | ErrorCode::KvBucket | ErrorCode::Locked | ErrorCode::ExtensionNotAllowed => Errno::PERM,
        ErrorCode::Metadata => Errno::NOSPC,
        ErrorCode::ReadOnly => Errno::ROFS,
        ErrorCode::Leased => Errno::BUSY,
        ErrorCode::AccessLimit => Errno::NOLCK,
        _ if error.kind().is_passing() || error.is_upload_over() => PASSING,
        _ => match error.kind() {
            Kind::NotFound => Errno::STALE,
            Kind::Denied => Errno::ACCESS,
            Kind::Full => Errno::NOSPC,
            _ => Errno::IO,
        },
    }
}
