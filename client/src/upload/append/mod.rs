//! Appends a source to a file that other clients may be appending to. [`batches`] cuts the input at line ends, and
//! [`appender`] commits it as patches. A larger batch goes to the nodes, [`by_blob`] or [`by_upload`].
//!
//! Invariant (P4): the input is appended in order, and no byte twice. Bytes are sent under a new idempotency key only
//! after the supernodes have confirmed that the earlier attempt had no effect.

mod appender;
mod batches;
mod by_blob;
mod by_upload;
mod destination;
mod report;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::path::RemotePath;
use common::shutdown::Shutdown;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::mounts::v1::AppendedBlob;
use tokio::io::AsyncRead;

pub use report::{AppendError, Appended};

use super::source::input::{OpenedSource, Source};
use crate::error::Error;
use crate::model::Entry;
use crate::progress::Progress;
use crate::routing::Router;
use appender::Appender;
use batches::{Batch, Batches};
use destination::Destination;

/// How long an interrupted append may take to finish its commit, and to store the input that it has read.
const INTERRUPT_WAIT_MAX: Duration = Duration::from_secs(10);

/// The options of [`crate::Client::append`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AppendOptions {
    /// The counters that the append updates.
    pub progress: Progress,
    /// Stops the append when it fires. Bytes that were already read from a stream are stored first.
    pub shutdown: Shutdown,
}

/// Implements [`crate::Client::append`].
pub(crate) fn append<'a>(
    router: &'a Arc<Router>,
    source: Source,
    path: &'a RemotePath,
    options: AppendOptions,
) -> BoxFuture<'a, Result<Appended, AppendError>> {
    Box::pin(async move {
        let mut appender = Appender::new(router, path, options.progress.clone());
        let give_up = async {
            options.shutdown.triggered().await;
            router.settings.seams.clock.sleep(INTERRUPT_WAIT_MAX).await;
        };
        let result = tokio::select! {
            result = append_source(router, &mut appender, source, &options).boxed() => result,
            () = give_up => Err(Error::Interrupted),
        };
        appender.into_report(result)
    })
}

/// Implements [`crate::handles::Uploads::check_append`].
pub(crate) fn check_append<'a>(
    router: &'a Router,
    path: &'a RemotePath,
) -> BoxFuture<'a, Result<Option<Entry>, Error>> {
    Box::pin(async move { Ok(Destination::find(router, path).await?.map(|found| found.entry)) })
}

/// Implements [`crate::handles::Mounts::upload_blob`].
pub(crate) fn upload_blob<'a>(
    router: &'a Arc<Router>,
    path: &'a RemotePath,
    bytes: Bytes,
) -> BoxFuture<'a, Result<AppendedBlob, Error>> {
    Box::pin(async move {
        let batch = Batch::of_bytes(bytes, true);
        by_blob::upload_blob(router, path, &batch, &Progress::new()).await
    })
}

async fn append_source(
    router: &Router,
    appender: &mut Appender<'_>,
    source: Source,
    options: &AppendOptions,
) -> Result<(), Error> {
    let input = source.open().await?;
    options.shutdown.guard(appender.look_up()).await.unwrap_or(Err(Error::Interrupted))?;
    match input {
        OpenedSource::Repeatable(source) => {
            options.progress.set_bytes(0, source.size());
            appender.store(Batch::whole(Arc::new(source), true), &options.shutdown).await
        }
        OpenedSource::Stream(input) => append_stream(router, appender, input, &options.shutdown).await,
    }
}

async fn append_stream(
    router: &Router,
    appender: &mut Appender<'_>,
    input: Pin<Box<dyn AsyncRead + Send>>,
    shutdown: &Shutdown,
) -> Result<(), Error> {
    let mut batches = Batches::new(input, router.settings.seams.clock.clone());
    while let Some(batch) = batches.next(shutdown).await? {
        // These bytes exist nowhere else, so an interruption does not stop this step.
        appender.store(batch, &Shutdown::new()).await?;
    }
    if let Err(error) = appender.end_interim().await {
        tracing::info!(%error, "cannot mark the appended version as final; the next append may supersede it");
    }
    Ok(())
}
