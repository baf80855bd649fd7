//! The targets of a download: a file, a writer, or none.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use common::units::ByteCount;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::error::Error;
use crate::pinned::PinnedPath;
use crate::task::run_blocking;

/// A target that takes the bytes in order.
pub(super) enum Output {
    Writer(Pin<Box<dyn AsyncWrite + Send>>),
    Channel(mpsc::Sender<Bytes>),
    /// A descriptor whose writes block. Tokio's files would copy every byte first.
    File(Arc<File>),
}

impl Output {
    pub(super) fn stdout() -> Result<Self, Error> {
        let mut stdout = io::stdout();
        // Earlier output of the process must come first.
        let descriptor = stdout.flush().and_then(|()| stdout.as_fd().try_clone_to_owned());
        Ok(Self::File(Arc::new(descriptor.map_err(write_error)?.into())))
    }

    pub(super) async fn write(&mut self, frames: Vec<Bytes>) -> Result<(), Error> {
        match self {
            Self::Writer(writer) => {
                for frame in frames {
                    writer.write_all(&frame).await.map_err(write_error)?;
                }
            }
            Self::Channel(sender) => {
                for frame in frames {
                    sender.send(frame).await.map_err(|_| write_error(ErrorKind::BrokenPipe.into()))?;
                }
            }
            Self::File(file) => {
                let file = Arc::clone(file);
                let write = move |frame: Bytes| file.as_ref().write_all(&frame).map_err(write_error);
                run_blocking(move || frames.into_iter().try_for_each(write)).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        match self {
            Self::Writer(writer) => writer.flush().await.map_err(write_error),
            Self::Channel(_) | Self::File(_) => Ok(()),
        }
    }
}

fn write_error(error: io::Error) -> Error {
    Error::local("write", "the output", error)
}

/// The target of a download.
pub struct Sink(pub(super) Target);

pub(super) enum Target {
    File(PinnedPath, FileOptions),
    /// A writer, with an optional read-ahead limit that overrides the client's default.
    Writer(Output, Option<ByteCount>),
    Stdout,
    Discard,
}

/// The options of [`Sink::pinned_file`]. The default is the behavior of [`Sink::file`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FileOptions {
    /// Whether the file is flushed to disk before the download returns. If false, all writes are buffered, and a power
    /// cut can leave an incomplete file under the target's name.
    pub fsync: bool,
    /// If false, a symbolic link at the path is replaced instead of followed, and a pipe or device is refused. Links in
    /// the parent directories are followed, unless the path is pinned.
    pub follow: bool,
    /// The permissions of a new file, before the umask. A stored mode narrows them, and adds its execute bits. Without
    /// one, the owner can always read and write the file.
    pub mode: u32,
    /// Whether a replaced file keeps its mode and ACL. It always keeps its owner. If false, only the owner can use the
    /// file until the caller sets its mode.
    pub keeps_mode: bool,
}

impl Default for FileOptions {
    fn default() -> Self {
        Self { fsync: true, follow: true, mode: 0o666, keeps_mode: true }
    }
}

impl Sink {
    /// A file. The bytes go to a part file beside it, which is flushed and renamed to the target once it is complete
    /// and verified. If the path is a symbolic link, the file that it points to is replaced. A pipe, terminal or
    /// device is written directly, in order, and never replaced; a socket is refused.
    ///
    /// A replaced file keeps its owner, mode and ACL. A new one gets no more than its stored mode and the umask allow.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        Self::pinned_file(PinnedPath::named(path), FileOptions::default())
    }

    /// Like [`Sink::file`], with `options`. If `path` is pinned, a pipe or device is refused. So is a link, unless
    /// [`FileOptions::follow`] is false.
    pub const fn pinned_file(path: PinnedPath, options: FileOptions) -> Self {
        Self(Target::File(path, options))
    }

    /// A writer, which receives the bytes in order. Each block is verified before it is written. At the end the writer
    /// is flushed but not shut down.
    pub fn writer(output: impl AsyncWrite + Send + 'static) -> Self {
        Self(Target::Writer(Output::Writer(Box::pin(output)), None))
    }

    /// Like [`Sink::writer`], but `window` replaces [`crate::Limits::download_window_bytes_max`].
    pub fn writer_with_window(output: impl AsyncWrite + Send + 'static, window: ByteCount) -> Self {
        Self(Target::Writer(Output::Writer(Box::pin(output)), Some(window)))
    }

    /// Like [`Sink::writer_with_window`], but passes the received buffers, of at most 1 MiB each, without a copy.
    pub const fn channel(output: mpsc::Sender<Bytes>, window: ByteCount) -> Self {
        Self(Target::Writer(Output::Channel(output), Some(window)))
    }

    /// The standard output of the process. Like [`Sink::writer`], but the bytes are not copied.
    pub const fn stdout() -> Self {
        Self(Target::Stdout)
    }

    /// No target: the bytes are verified and dropped, for checks and benchmarks.
    pub const fn discard() -> Self {
        Self(Target::Discard)
    }
}

impl std::fmt::Debug for Sink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.0 {
            Target::File(path, _) => write!(f, "Sink({})", path.path().display()),
            Target::Writer(..) => f.write_str("Sink(writer)"),
            Target::Stdout => f.write_str("Sink(stdout)"),
            Target::Discard => f.write_str("Sink(discard)"),
        }
    }
}
