//! Files and directories by path.

use std::collections::BTreeMap;

use common::error::Kind;
use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::access_rule::stored;
use proto::metadata::MODIFIED_NANOS;
use proto::names::v1::{self as wire, ExistingDirectory};

use super::{Entry, ListOptions, Pages, SearchOptions, SearchQuery};
use crate::client::Client;
use crate::error::Error;
use crate::handles::Files;

impl Client {
    /// Returns the entry at `path`.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use {common::ids::Digest, dbfs_client::names::Entry};
    /// let entry: Entry = client.stat(&path).await?;
    /// let digest: Option<Digest> = entry.digest();
    /// let cache_key: Option<Digest> = entry.stable_digest();
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `NotFound` if nothing is there, or if the caller is not allowed to see it.
    pub async fn stat(&self, path: &RemotePath) -> Result<Entry, Error> {
        let request = wire::StatRequest { path: path.to_string(), details: false };
        self.0.stat(request).await?.try_into()
    }

    /// Lists the directory `path` page by page; `/` lists the buckets that the caller may see.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::names::ListOptions;
    /// let mut pages = client.list(&path, ListOptions { recursive: true, ..ListOptions::default() });
    /// while let Some(entries) = pages.next_page().await? {
    ///     println!("{} more files", entries.len());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn list(&self, path: &RemotePath, options: ListOptions) -> Pages {
        self.files().list_entries(path, options, false)
    }

    /// Finds the files below `path` that match `query`, page by page.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client, path: common::path::RemotePath) -> Result<(), dbfs_client::Error> {
    /// # use dbfs_client::names::{Pages, SearchQuery};
    /// let mut found: Pages = client.search(&path, SearchQuery { pattern: "*.txt".into(), ..SearchQuery::default() });
    /// let first_page = found.next_page().await?;
    /// # Ok(()) }
    /// ```
    pub fn search(&self, path: &RemotePath, query: SearchQuery) -> Pages {
        self.files().search_with(path, query, SearchOptions::default())
    }

    /// Creates a directory and its missing parents. An existing directory is not an error. If `metadata` is not empty,
    /// it replaces the directory's metadata.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// # use {dbfs_client::names::Entry, std::collections::BTreeMap};
    /// let directory: Entry = client.make_directory(&"/ada/notes/2026".parse()?, BTreeMap::new()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `Denied`, `Conflict` if a file has the path of the directory or of a parent, `Invalid` if the metadata is too
    /// large or uses a reserved key in a way that [`proto::metadata`] does not allow.
    pub async fn make_directory(&self, path: &RemotePath, metadata: BTreeMap<String, String>) -> Result<Entry, Error> {
        self.files().send_directory(path, metadata, ExistingDirectory::Replace).await
    }

    /// Moves a file or directory within one bucket. With `replace`, an existing file at `to` is replaced. A file that
    /// has a [history](crate::versions) gets a new version number. A file that keeps an alias as its name keeps its S3
    /// key, so its new path may differ from `to`.
    ///
    /// ```no_run
    /// # async fn run(client: dbfs_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// # use dbfs_client::names::Entry;
    /// let moved: Entry = client.rename(&"/ada/draft.txt".parse()?, &"/ada/final.txt".parse()?, false).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `NotFound`, `Denied`, `Conflict` if `to` exists, `Invalid` if `from` and `to` are in different buckets.
    pub async fn rename(&self, from: &RemotePath, to: &RemotePath, replace: bool) -> Result<Entry, Error> {
        let request = wire::RenameRequest { from: from.to_string(), to: to.to_string(), replace };
        self.change("rename", request).await?.try_into()
    }
}

impl<'a> Files<'a> {
    /// Like [`Client::list`], but also lists directory markers: the empty S3 objects whose keys end in a slash. A
    /// marker is a file in its directory, and can be copied and deleted like one.
    pub fn list_with_markers(self, path: &RemotePath, options: ListOptions) -> Pages {
        self.list_entries(path, options, true)
    }

    pub(super) fn list_entries(self, path: &RemotePath, options: ListOptions, markers: bool) -> Pages {
        self.list_pages(wire::ListRequest { markers, ..options.into_request(path) })
    }

    /// Like [`Client::make_directory`], but an existing directory keeps all its metadata. Use it for copies.
    ///
    /// # Errors
    /// The same as for [`Client::make_directory`].
    pub async fn ensure_directory(self, path: &RemotePath, metadata: BTreeMap<String, String>) -> Result<Entry, Error> {
        self.write_directory(path, metadata, ExistingDirectory::Keep).await
    }

    /// Like [`Client::make_directory`], but an existing directory keeps the entries that `metadata` does not set. A
    /// mode also replaces the ACLs.
    ///
    /// # Errors
    /// The same as for [`Client::make_directory`].
    pub async fn update_directory(self, path: &RemotePath, metadata: BTreeMap<String, String>) -> Result<Entry, Error> {
        self.write_directory(path, metadata, ExistingDirectory::Update).await
    }

    fn write_directory(
        self,
        path: &'a RemotePath,
        metadata: BTreeMap<String, String>,
        existing: ExistingDirectory,
    ) -> BoxFuture<'a, Result<Entry, Error>> {
        Box::pin(async move {
            if metadata.is_empty() {
                return self.0.make_directory(path, metadata).await;
            }
            if self.0.0.has_new_level().await? {
                return self.send_directory(path, metadata, existing).await;
            }
            let metadata = match self.0.stat(path).await {
                Ok(found) if !found.is_file() => stored::of_existing_directory(existing, found.metadata, metadata),
                Err(error) if !matches!(error.kind(), Kind::NotFound | Kind::Denied | Kind::Conflict) => {
                    return Err(error);
                }
                _ => metadata,
            };
            self.0.make_directory(path, metadata).await
        })
    }

    async fn send_directory(
        self,
        path: &RemotePath,
        metadata: BTreeMap<String, String>,
        existing: ExistingDirectory,
    ) -> Result<Entry, Error> {
        let metadata = metadata.into_iter().collect();
        let request = wire::MakeDirectoryRequest { path: path.to_string(), metadata, existing: existing.into() };
        self.0.change("make directory", request).await?.try_into()
    }

    /// Sets the modification time of a directory, in nanoseconds since 1970, and keeps its other metadata. Adding or
    /// removing an entry changes that time again.
    ///
    /// # Errors
    /// `NotFound` if nothing is there, and those of [`Client::make_directory`].
    pub async fn set_directory_time(self, path: &RemotePath, modified_nanos: i64) -> Result<(), Error> {
        self.0.stat(path).await?;
        self.update_directory(path, [(MODIFIED_NANOS.to_owned(), modified_nanos.to_string())].into()).await.map(drop)
    }
}
