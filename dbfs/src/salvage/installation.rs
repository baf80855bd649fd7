//! A running installation as the target. Files are ordinary uploads by an administrator.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{self, Poll};

use bytes::Bytes;
use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use client::names::{self, Role};
use client::upload::{Condition, Source, UploadOptions};
use common::error::Kind;
use common::path::RemotePath;
use common::shutdown::Shutdown;
use proto::error::ErrorCode;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::file::{FileContent, FileReader};
use super::tree::Entry;

/// The largest file that is buffered in memory for its upload. Larger files are streamed.
const BUFFERED_BYTES_MAX: u64 = 4 << 20;
/// The maximum number of concurrent streams. Each stream holds whole chunks in memory (P10).
const STREAMS_MAX: usize = 2;

pub(super) struct Installation {
    pub(super) client: Client,
    /// The administrator who runs the salvage.
    pub(super) user: String,
    runtime: Handle,
    streams: Semaphore,
    shutdown: Shutdown,
}

impl Installation {
    pub(super) async fn connect(context: &Context, profile: Option<&str>) -> Result<Self, Failure> {
        let client = context.connection(profile).await?.client;
        let user = client.whoami().await?;
        if user.role != Role::Admin {
            return Err(Failure::of(ErrorCode::Denied, "only an administrator can salvage into an installation")
                .hint("log in as an administrator, or salvage to a local directory"));
        }
        let (streams, shutdown) = (Semaphore::new(STREAMS_MAX), context.shutdown.clone());
        Ok(Self { client, user: user.name, runtime: Handle::current(), streams, shutdown })
    }

    /// Blocks until a request of [`Installation::client`] completes.
    pub(super) fn wait<T>(&self, request: impl Future<Output = Result<T, client::Error>>) -> Result<T, Failure> {
        Ok(self.runtime.block_on(request)?)
    }

    pub(super) fn stat(&self, path: &RemotePath) -> Result<Option<names::Entry>, Failure> {
        match self.runtime.block_on(self.client.stat(path)) {
            Err(error) if error.kind() == Kind::NotFound => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// Whether the file at `path` has this content; `None` if nothing is there.
    pub(super) fn compare(&self, path: &RemotePath, content: &FileContent) -> Result<Option<bool>, Failure> {
        let Some(found) = self.stat(path)? else { return Ok(None) };
        Ok(Some(found.size().get() == content.size() && found.digest() == Some(content.digest(&self.shutdown)?)))
    }

    pub(super) fn make_directory(&self, path: &RemotePath, entry: &Entry) -> Result<(), Failure> {
        self.wait(self.client.make_directory(path, entry.metadata.clone())).map(drop)
    }

    pub(super) fn upload(
        &self,
        path: &RemotePath,
        entry: &Entry,
        size: u64,
        mut reader: FileReader,
    ) -> Result<(), Failure> {
        // Pre-release builds did not reserve any metadata keys. If this build refuses an entry, prefix its key.
        let rename = |(key, value): (&String, &String)| {
            let prefix = if proto::metadata::is_allowed(key, value) { "" } else { "salvaged." };
            (format!("{prefix}{key}"), value.clone())
        };
        let (metadata, shutdown) = (entry.metadata.iter().map(rename).collect(), self.shutdown.clone());
        let options = UploadOptions { condition: Condition::Absent, metadata, shutdown, ..UploadOptions::default() };
        let failure = Arc::new(OnceLock::new());
        let (source, _permit) = if size <= BUFFERED_BYTES_MAX {
            let blocks: Vec<_> = std::iter::from_fn(|| reader.read().transpose()).collect::<Result<_, _>>()?;
            (Source::bytes(blocks.concat()), None)
        } else {
            let stream = Stream { reader, unread: Bytes::new(), failure: Arc::clone(&failure) };
            (Source::stream(stream), Some(self.runtime.block_on(self.streams.acquire())))
        };
        let uploaded = self.wait(self.client.upload(source, path, options));
        uploaded.map(drop).map_err(|other| failure.get().cloned().unwrap_or(other))
    }
}

/// A file as the source of an upload. If the file cannot be verified, the stream fails and the upload is aborted.
struct Stream {
    reader: FileReader,
    unread: Bytes,
    failure: Arc<OnceLock<Failure>>,
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut task::Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            let read = tokio::task::block_in_place(|| self.reader.read());
            let read = read.map_err(|failure| io::Error::other(self.failure.get_or_init(|| failure).clone()))?;
            self.unread = read.unwrap_or_default().into();
        }
        let length = self.unread.len().min(out.remaining());
        out.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}
