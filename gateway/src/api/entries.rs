//! Lists, finds and moves files and directories. File content has its own routes.

use std::collections::BTreeMap;

use client::names::{self, ListOptions};
use common::ids::VersionId;
use common::time::WallTime;
use common::units::ByteCount;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::input::{PathQuery, parse_path, parse_path_or_root};
use super::page::{Page, parse_limit};
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

/// A file, directory or bucket. Only a file has `version`, `size`, `digest` and `clusters`.
#[derive(Serialize, ToSchema)]
pub(super) struct Entry {
    kind: EntryKind,
    path: String,
    owner: String,
    modified_millis: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    size: Option<u64>,
    /// The BLAKE3 digest of the content, in hexadecimal. If `metadata` has the key `dbfs.parts`, it is instead a digest
    /// of the parts' digests.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    digest: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
    /// The names of the clusters that store the file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    clusters: Vec<String>,
    /// Present if the content is lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lost: bool,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum EntryKind {
    File,
    Directory,
    Bucket,
}

impl From<names::Entry> for Entry {
    fn from(entry: names::Entry) -> Self {
        let (version, digest, lost) = (entry.version(), entry.digest(), entry.is_lost());
        let (kind, size, clusters) = match entry.kind {
            names::EntryKind::File { size, clusters, .. } => (EntryKind::File, Some(size.get()), clusters),
            names::EntryKind::Directory => (EntryKind::Directory, None, Vec::new()),
            names::EntryKind::Bucket => (EntryKind::Bucket, None, Vec::new()),
        };
        Self {
            kind,
            path: entry.path.to_string(),
            owner: entry.owner,
            modified_millis: entry.modified.as_millis(),
            version: version.map(VersionId::get),
            size,
            digest: digest.map(|digest| digest.to_string()),
            metadata: entry.metadata,
            clusters,
            lost,
        }
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    /// The directory. The default, `/`, lists the buckets.
    #[param(example = "/team")]
    path: Option<String>,
    /// Lists all files below the directory, and no directories.
    recursive: Option<bool>,
    /// Selects the entries whose path relative to the directory begins with this text.
    prefix: Option<String>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
    /// Items per page. A page never has more than 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

/// Lists a directory in order of name.
#[utoipa::path(get, path = "/api/v1/list", tag = "files", params(ListQuery),
    responses((status = OK, description = "One page of entries", body = Page<Entry>)))]
pub(super) async fn list_directory(
    caller: Caller,
    Query(query): Query<ListQuery>,
) -> Result<Json<Page<Entry>>, Problem> {
    let options = ListOptions {
        recursive: query.recursive.unwrap_or_default(),
        directories: false,
        prefix: query.prefix.unwrap_or_default(),
        page_entries_max: Some(parse_limit(query.limit)?),
    };
    let pages = caller.list(&parse_path_or_root(query.path.as_deref())?, options);
    Page::fetch(pages, query.page_token).await.map(Json)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct SearchQuery {
    /// A part of the name, or a glob if it contains `*`, `?` or `[`. With a slash, it matches the relative path.
    #[param(example = "*.pdf")]
    pattern: String,
    /// The directory to search. Default: `/`.
    #[param(example = "/team")]
    path: Option<String>,
    #[param(format = "uint64")]
    size_min: Option<u64>,
    #[param(format = "uint64")]
    size_max: Option<u64>,
    /// The earliest modification time, in milliseconds since the Unix epoch.
    #[param(format = "uint64")]
    newer_millis: Option<u64>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
    /// Items per page. A page never has more than 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

/// Finds files by name, size and age.
#[utoipa::path(get, path = "/api/v1/search", tag = "files", params(SearchQuery),
    responses((status = OK, description = "One page of files", body = Page<Entry>)))]
pub(super) async fn search_files(
    caller: Caller,
    Query(query): Query<SearchQuery>,
) -> Result<Json<Page<Entry>>, Problem> {
    let criteria = names::SearchQuery {
        pattern: query.pattern,
        size_min: query.size_min.map(ByteCount::new),
        size_max: query.size_max.map(ByteCount::new),
        newer: query.newer_millis.map(WallTime::from_millis),
        page_entries_max: Some(parse_limit(query.limit)?),
    };
    let pages = caller.search(&parse_path_or_root(query.path.as_deref())?, criteria);
    Page::fetch(pages, query.page_token).await.map(Json)
}

/// Describes a file, directory or bucket.
#[utoipa::path(get, path = "/api/v1/stat", tag = "files", params(PathQuery),
    responses((status = OK, description = "The entry", body = Entry)))]
pub(super) async fn stat_entry(caller: Caller, Query(query): Query<PathQuery>) -> Result<Json<Entry>, Problem> {
    Ok(Json(caller.stat(&parse_path(&query.path)?).await?.into()))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Move {
    #[schema(example = "/team/draft.txt")]
    from: String,
    /// The new path. A trailing slash means "into this directory".
    #[schema(example = "/team/docs/")]
    to: String,
    /// Replaces an existing file at the new path.
    #[serde(default)]
    replace: bool,
}

/// Moves or renames a file or directory within its bucket, in one atomic step.
#[utoipa::path(post, path = "/api/v1/move", tag = "files", request_body = Move,
    responses((status = OK, description = "The entry at its new path", body = Entry)))]
pub(super) async fn move_entry(caller: Caller, Json(request): Json<Move>) -> Result<Json<Entry>, Problem> {
    let (from, mut to) = (parse_path(&request.from)?, parse_path(&request.to)?);
    if let Some(name) = from.name().filter(|_| request.to.ends_with('/')) {
        to = to.join(name)?;
    }
    Ok(Json(caller.rename(&from, &to, request.replace).await?.into()))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewDirectory {
    #[schema(example = "/team/docs")]
    path: String,
}

/// Creates a directory and its missing parents.
#[utoipa::path(post, path = "/api/v1/directories", tag = "files", request_body = NewDirectory,
    responses((status = OK, description = "The directory, which may have existed before", body = Entry)))]
pub(super) async fn create_directory(caller: Caller, Json(new): Json<NewDirectory>) -> Result<Json<Entry>, Problem> {
    Ok(Json(caller.make_directory(&parse_path(&new.path)?, BTreeMap::new()).await?.into()))
}
