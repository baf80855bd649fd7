//! The targets of a download: a file, a writer, or none.

use std::path::PathBuf;
use std::pin::Pin;

use common::units::ByteCount;
use tokio::io::AsyncWrite;

pub(super) type Output = Pin<Box<dyn AsyncWrite + Send>>;

/// The target of a download.
pub struct Sink(pub(super) Target);

pub(super) enum Target {
    File(PathBuf, FileOptions),
    /// A writer, with an optional read-ahead limit that overrides the client's default.
    Writer(Output, Option<ByteCount>),
    Discard,
}

/// The options of [`Sink::file_with`]. The default is the behavior of [`Sink::file`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FileOptions {
    /// Whether the file is flushed to disk before the download returns. If false, all writes are buffered, and a power
    /// cut can leave an incomplete file under the target's name.
    pub fsync: bool,
    /// If false, a symbolic link at the path is replaced instead of followed, and a pipe or device is refused. Links in
    /// the parent directories are always followed.
    pub follow: bool,
    /// The permissions of a new file, before the umask. Its owner can always read and write it.
    pub mode: u32,
}

impl Default for FileOptions {
    fn default() -> Self {
        Self { fsync: true, follow: true, mode: 0o666 }
    }
}

impl Sink {
    /// A file. The bytes go to a part file beside it, which is flushed and renamed to the target once it is complete
    /// and verified. If the path is a symbolic link, the file that it points to is replaced. A pipe, terminal or
    /// device is written directly, in order, and never replaced; a socket is refused.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        Self::file_with(path, FileOptions::default())
    }

    /// Like [`Sink::file`], with `options`.
    pub fn file_with(path: impl Into<PathBuf>, options: FileOptions) -> Self {
        Self(Target::File(path.into(), options))
    }

    /// A writer, which receives the bytes in order. Each block is verified before it is written. At the end the writer
    /// is flushed but not shut down.
    pub fn writer(output: impl AsyncWrite + Send + 'static) -> Self {
        Self(Target::Writer(Box::pin(output), None))
    }

    /// Like [`Sink::writer`], but `window` replaces [`crate::Limits::download_window_bytes_max`].
    pub fn writer_with_window(output: impl AsyncWrite + Send + 'static, window: ByteCount) -> Self {
        Self(Target::Writer(Box::pin(output), Some(window)))
    }

    /// No target: the bytes are verified and dropped, for checks and benchmarks.
    pub const fn discard() -> Self {
        Self(Target::Discard)
    }
}

impl std::fmt::Debug for Sink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.0 {
            Target::File(path, _) => write!(f, "Sink({})", path.display()),
            Target::Writer(..) => f.write_str("Sink(writer)"),
            Target::Discard => f.write_str("Sink(discard)"),
        }
    }
}
