//! Opens uploads whose chunks are stored in any order.

use common::path::RemotePath;
use futures::future::BoxFuture;

use super::Client;
use crate::error::Error;
use crate::upload::{Draft, DraftOptions};

impl Client {
    /// Opens an upload that creates or replaces the file at `path`.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::upload::{Draft, DraftOptions};
    /// let draft: Draft = client.open_draft(&path, DraftOptions::default()).await?;
    /// let chunk = draft.store(0, vec!["hello".into()]).await?;
    /// let outcome = draft.finish(5, &[(0, chunk)].into(), None).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The supernodes refuse the upload, or do not answer.
    pub fn open_draft<'a>(
        &'a self,
        path: &'a RemotePath,
        options: DraftOptions,
    ) -> BoxFuture<'a, Result<Draft, Error>> {
        Draft::open(&self.0, path, options)
    }
}
