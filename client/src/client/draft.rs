//! Opens uploads whose chunks are stored in any order.

use common::path::RemotePath;
use futures::future::BoxFuture;

use super::Client;
use crate::error::Error;
use crate::upload::{Draft, DraftOptions};

impl Client {
    /// Opens an upload that creates or replaces the file at `path`.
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
