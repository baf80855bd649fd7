//! Deletes files and directories.

use common::error::Kind;
use common::ids::VersionId;
use common::path::RemotePath;
use common::units::ByteCount;
use futures::StreamExt;
use futures::future::BoxFuture;
use proto::ITEMS_PER_REQUEST_MAX;
use proto::error::ErrorCode;
use proto::names::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use super::{ListOptions, Pages};
use crate::client::Client;
use crate::error::Error;
use crate::json;

/// The maximum number of passes when a directory is deleted file by file. Later passes find files that were added
/// meanwhile.
const PASSES_MAX: u32 = 3;

/// The options of [`Client::delete`].
#[derive(Clone, Copy, Debug, Default)]
pub struct DeleteOptions {
    /// Deletes a directory with all its content.
    pub recursive: bool,
    /// Bypasses the trash and the history. Earlier versions stay in the history.
    pub permanent: bool,
    /// Deletes the file only if this is its current version.
    pub if_version: Option<VersionId>,
}

/// The result of a deletion.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Deleted {
    /// The number of deleted files.
    pub files: u64,
    /// The total size of the deleted files.
    #[serde(rename = "bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// After a permanent deletion, a snapshot that still has the file, the directory or a file in it. Absent if the
    /// caller may not list snapshots.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    pub snapshot: Option<String>,
}

impl Client {
    /// Moves a file to the trash, or to the [history](crate::versions) if its bucket has one. With `recursive`, deletes
    /// a directory and its content. In a bucket with history this is not atomic: the files are deleted one by one,
    /// which also needs the right `list`.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use {common::error::Kind, dbfs_client::names::{DeleteOptions, Deleted}};
    /// let deleted: Option<Deleted> = match client.delete(&path, DeleteOptions::default()).await {
    ///     Err(error) if error.kind() == Kind::NotFound => None,
    ///     result => Some(result?),
    /// };
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `NotFound`, `Denied`. `Conflict` if `if_version` is not current, if a directory is not empty, or if a file is
    /// locked.
    pub async fn delete(&self, path: &RemotePath, options: DeleteOptions) -> Result<Deleted, Error> {
        match self.delete_entry(path, options, "").await {
            Err(error) if error.error_code() == ErrorCode::Versioned => self.delete_file_by_file(path, options).await,
            result => result,
        }
    }

    async fn delete_entry(&self, path: &RemotePath, options: DeleteOptions, part_of: &str) -> Result<Deleted, Error> {
        let request = wire::DeleteRequest {
            path: path.to_string(),
            recursive: options.recursive,
            permanent: options.permanent,
            if_version: options.if_version.map(VersionId::get),
            part_of: part_of.to_owned(),
        };
        let reply = self.0.delete(request).await?;
        let snapshot = Some(reply.snapshot).filter(|name| !name.is_empty());
        Ok(Deleted { files: reply.files, size: ByteCount::new(reply.bytes), snapshot })
    }

    fn delete_file_by_file<'a>(
        &'a self,
        directory: &'a RemotePath,
        options: DeleteOptions,
    ) -> BoxFuture<'a, Result<Deleted, Error>> {
        Box::pin(async move {
            let mut total = Deleted { files: 0, size: ByteCount::new(0), snapshot: None };
            let mut is_listed = false;
            let part_of = if self.0.has_new_level().await? { directory.as_str() } else { "" };
            for pass in 0..PASSES_MAX {
                // The supernodes delete the directory markers themselves, unless there are very many.
                let recursive = ListOptions { recursive: true, ..ListOptions::default() };
                let files = self.files().list_entries(directory, recursive, pass > 0);
                match self.delete_listed(files, part_of, options.permanent, &mut total).await {
                    Ok(()) => is_listed = true,
                    // The directory is gone, or the caller may not list it.
                    Err(error) if error.kind() == Kind::NotFound => {}
                    Err(error) => return Err(error),
                }
                match self.delete_entry(directory, options, "").await {
                    Err(error) if error.error_code() == ErrorCode::Versioned => {}
                    Err(error) if error.kind() != Kind::NotFound => return Err(error),
                    _ => return Ok(total),
                }
            }
            let (code, message) = if is_listed {
                (ErrorCode::NotEmpty, format!("files were added to {directory} while it was deleted"))
            } else {
                (
                    ErrorCode::Denied,
                    format!("deleting {directory} needs the right list, because its bucket keeps versions"),
                )
            };
            Err(Error::Refused { code: code.to_string(), message })
        })
    }

    /// Deletes the files of `pages`, and counts them in `total`. Skips locked files, and returns the error for
    /// the first of them at the end.
    async fn delete_listed(
        &self,
        mut pages: Pages,
        part_of: &str,
        permanent: bool,
        total: &mut Deleted,
    ) -> Result<(), Error> {
        let options = DeleteOptions { permanent, ..DeleteOptions::default() };
        let mut locked = None;
        while let Some(page) = pages.next_page().await? {
            let deletions =
                page.into_iter().map(|file| async move { self.delete_entry(&file.path, options, part_of).await });
            // Concurrent deletions share a request.
            let mut results = futures::stream::iter(deletions).buffer_unordered(ITEMS_PER_REQUEST_MAX);
            while let Some(result) = results.next().await {
                match result {
                    Ok(deleted) => {
                        total.files += deleted.files;
                        total.size = ByteCount::new(total.size.get() + deleted.size.get());
                        total.snapshot = deleted.snapshot.or(total.snapshot.take());
                    }
                    Err(error) if error.kind() == Kind::NotFound => {}
                    Err(error) if error.error_code() == ErrorCode::Locked => locked = locked.or(Some(error)),
                    Err(error) => return Err(error),
                }
            }
        }
        locked.map_or(Ok(()), Err)
    }
}
