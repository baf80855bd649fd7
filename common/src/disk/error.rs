//! Why a disk operation failed, and what a caller can do.

use std::io;

use crate::error::Kind;

/// A disk operation failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The medium refused a write or another change. All changes fail until a probe succeeds.
    #[error("{disk} is temporarily read-only because {reason}; it is probed periodically")]
    Stopped {
        /// The disk's name.
        disk: String,
        /// The first failure.
        reason: String,
    },
    /// An earlier fsync failed; every change fails until the process restarts.
    #[error("{disk} is read-only because {reason}; check the disk, then restart this node")]
    Poisoned {
        /// The disk's name.
        disk: String,
        /// The first failure.
        reason: String,
    },
    /// No space.
    #[error("{disk} is full")]
    Full {
        /// The disk's name.
        disk: String,
    },
    /// No such file.
    #[error("{disk} has no file {name}")]
    NotFound {
        /// The disk's name.
        disk: String,
        /// The file's name.
        name: String,
    },
    /// Too many operations wait for this disk.
    #[error("{disk} has too many operations waiting")]
    Busy {
        /// The disk's name.
        disk: String,
    },
    /// A transient failure: the process is out of descriptors or memory, or the call was interrupted.
    #[error("cannot {operation} {name} on {disk} right now")]
    Exhausted {
        /// The disk's name.
        disk: String,
        /// The operation, as a verb.
        operation: &'static str,
        /// The file's name.
        name: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// Any other operating system error.
    #[error("cannot {operation} {name} on {disk}")]
    Io {
        /// The disk's name.
        disk: String,
        /// The operation, as a verb.
        operation: &'static str,
        /// The file's name.
        name: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

impl Error {
    /// The error's kind, which tells the caller whether to retry.
    pub const fn kind(&self) -> Kind {
        match self {
            Error::Stopped { .. } | Error::Poisoned { .. } | Error::Exhausted { .. } | Error::Io { .. } => Kind::Retry,
            Error::Full { .. } => Kind::Full,
            Error::NotFound { .. } => Kind::NotFound,
            Error::Busy { .. } => Kind::Busy,
        }
    }

    /// Whether the file system does not support the operation.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Error::Io { source, .. } if is_unsupported(source))
    }

    /// Whether a read failed because the medium cannot return the bytes. False for a lack of memory, descriptors or
    /// permission.
    pub fn is_of_medium(&self) -> bool {
        match self {
            Error::Io { source, .. } => is_media_error(source),
            _ => false,
        }
    }
}

pub(super) fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOSYS))
}

/// Whether a read failed because of a bad sector. False if the cause is a lack of memory, a lack of permission or the
/// loss of the whole device.
fn is_media_error(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::EIO | libc::EUCLEAN | libc::EBADMSG | libc::EILSEQ | libc::ENODATA | libc::EREMOTEIO)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn media_errors_are_distinguished_from_other_io_errors() {
        assert!(is_media_error(&io::Error::from_raw_os_error(libc::EIO)));
        for code in [
            libc::EMFILE,
            libc::ENOMEM,
            libc::EACCES,
            libc::ESTALE,
            libc::EINTR,
            libc::EROFS,
            libc::ENODEV,
            libc::ENXIO,
        ] {
            assert!(!is_media_error(&io::Error::from_raw_os_error(code)), "{code}");
        }
    }
}
