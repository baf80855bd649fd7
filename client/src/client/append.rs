//! Appends to files that other clients may be appending to.

use common::path::RemotePath;
use futures::future::BoxFuture;

use super::Client;
use super::handles::Uploads;
use crate::error::Error;
use crate::model::Entry;
use crate::upload::{self, AppendError, AppendOptions, Appended, Source};

impl Client {
    /// Adds `source` to the end of the file at `path`. Creates a missing file and its directories.
    ///
    /// Up to 128 KiB from a file or from memory are appended atomically, however many clients append at once. Longer
    /// input and streams are cut at line ends, so other clients' bytes may come between two lines, but never within a
    /// line of up to 128 KiB. A stream's lines are stored about a second after they arrive.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::upload::{AppendError, AppendOptions, Source};
    /// if let Err(error) = client.append(Source::bytes("started\n"), &path, AppendOptions::default()).await {
    ///     let AppendError { appended, in_doubt, .. } = error;
    ///     let may_repeat = appended.get() == 0 && in_doubt.get() == 0;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Those of [`Uploads::check_append`] and [`Client::upload`], with the number of bytes that were appended.
    pub fn append<'a>(
        &'a self,
        source: Source,
        path: &'a RemotePath,
        options: AppendOptions,
    ) -> BoxFuture<'a, Result<Appended, AppendError>> {
        upload::append(&self.0, source, path, options)
    }
}

impl<'a> Uploads<'a> {
    /// Returns the file that [`Client::append`] would extend; `None` if it would create one. Does not check the right
    /// to write.
    ///
    /// # Errors
    /// The path is in a snapshot, or is not a regular file with its content.
    pub fn check_append(self, path: &'a RemotePath) -> BoxFuture<'a, Result<Option<Entry>, Error>> {
        upload::check_append(&self.0.0, path)
    }
}
