//! Lists, finds and sums files and directories. File content has its own routes.

use std::collections::BTreeMap;

use client::names::{self, BrowseOptions, Entry, ListOptions, ListOrder, SearchOptions, TreeUsagePage};
use common::time::WallTime;
use common::units::ByteCount;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::input::{parse_path, parse_path_or_root};
use super::page::{Page, parse_limit};
use crate::auth::Caller;
use crate::extract::{Json, Query};
use crate::problem::Problem;

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Sort {
    Name,
    Size,
    Modified,
    Mtime,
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
    /// Lists the directories and then the files in this order. `name` ignores case and compares digits as numbers.
    /// `modified` is the time of storing, and `mtime` the modification time.
    /// Cannot be combined with `recursive`. A directory that is too large to sort gets `E_TOO_MANY_ENTRIES`.
    #[param(inline)]
    sort: Option<Sort>,
    /// With `sort`: reverses the directories, and the files.
    descending: Option<bool>,
    /// Adds `details` to each entry.
    details: Option<bool>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
    /// Items per page. A page never has more than 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

/// Lists a directory, by default in byte order of the names.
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
    let mut further = BrowseOptions::default();
    further.order = query.sort.map(|sort| match sort {
        Sort::Name => ListOrder::Name,
        Sort::Size => ListOrder::Size,
        Sort::Modified => ListOrder::Modified,
        Sort::Mtime => ListOrder::Mtime,
    });
    further.descending = query.descending.unwrap_or_default();
    further.details = query.details.unwrap_or_default();
    let pages = caller.files().browse(&parse_path_or_root(query.path.as_deref())?, options, further);
    Page::fetch(pages, query.page_token).await.map(Json)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct SearchQuery {
    /// A part of the name, or a glob if it contains `*`, `?` or `[`. With a slash, it matches the relative path.
    /// Default: `*`.
    #[param(example = "*.pdf")]
    pattern: Option<String>,
    /// The directory to search. Default: `/`.
    #[param(example = "/team")]
    path: Option<String>,
    #[param(format = "uint64")]
    size_min: Option<u64>,
    #[param(format = "uint64")]
    size_max: Option<u64>,
    /// The earliest time of storing, in milliseconds since the Unix epoch.
    #[param(format = "uint64")]
    newer_millis: Option<u64>,
    /// Finds entries that were stored before this time.
    #[param(format = "uint64")]
    older_millis: Option<u64>,
    /// Finds entries whose `mtime_millis` is this time or later.
    mtime_after_millis: Option<i64>,
    /// Finds entries whose `mtime_millis` is earlier than this time.
    mtime_before_millis: Option<i64>,
    /// Finds the files of this user, or with `(removed)` those of removed users without an heir.
    owner: Option<String>,
    /// Finds the files of this Unix user of a mount.
    #[param(format = "uint32")]
    unix_uid: Option<u32>,
    /// Ignores letter case and Unicode form.
    ignore_case: Option<bool>,
    /// Splits `pattern` at white space. Every word must match, in any order.
    words: Option<bool>,
    /// Also finds directories and buckets, unless a size, `owner` or `unix_uid` is given.
    directories: Option<bool>,
    /// Adds `details` to each entry.
    details: Option<bool>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
    /// Items per page. A page never has more than 1000.
    #[param(minimum = 1, format = "uint32")]
    limit: Option<u32>,
}

/// Finds files and directories by name, size, age and owner.
#[utoipa::path(get, path = "/api/v1/search", tag = "files", params(SearchQuery),
    responses((status = OK, description = "One page of entries", body = Page<Entry>)))]
pub(super) async fn search_files(
    caller: Caller,
    Query(query): Query<SearchQuery>,
) -> Result<Json<Page<Entry>>, Problem> {
    let criteria = names::SearchQuery {
        pattern: query.pattern.unwrap_or_else(|| "*".to_owned()),
        size_min: query.size_min.map(ByteCount::new),
        size_max: query.size_max.map(ByteCount::new),
        newer: query.newer_millis.map(WallTime::from_millis),
        page_entries_max: Some(parse_limit(query.limit)?),
    };
    let mut further = SearchOptions::default();
    further.ignore_case = query.ignore_case.unwrap_or_default();
    further.words = query.words.unwrap_or_default();
    further.directories = query.directories.unwrap_or_default();
    further.details = query.details.unwrap_or_default();
    further.mtime_after_millis = query.mtime_after_millis;
    further.mtime_before_millis = query.mtime_before_millis;
    further.older = query.older_millis.map(WallTime::from_millis);
    further.owner = query.owner;
    further.unix_uid = query.unix_uid;
    let pages = caller.files().search_with(&parse_path_or_root(query.path.as_deref())?, criteria, further);
    Page::fetch(pages, query.page_token).await.map(Json)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct SumQuery {
    /// A directory or a file. Default: `/`.
    #[param(example = "/team")]
    path: Option<String>,
    /// The `next_page_token` of the previous page.
    page_token: Option<String>,
}

/// Sums the files at or below a path, by owner and by age. Each page covers one part of the tree.
#[utoipa::path(get, path = "/api/v1/usage", tag = "files", params(SumQuery),
    responses((status = OK, description = "The sums of one part of the tree", body = TreeUsagePage)))]
pub(super) async fn sum_files(caller: Caller, Query(query): Query<SumQuery>) -> Result<Json<TreeUsagePage>, Problem> {
    let path = parse_path_or_root(query.path.as_deref())?;
    Ok(Json(caller.files().sum_tree_page(&path, query.page_token.unwrap_or_default()).await?))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct StatQuery {
    #[param(example = "/team/docs")]
    path: String,
    /// Adds `details` to the entry.
    details: Option<bool>,
}

/// Describes a file, directory or bucket.
#[utoipa::path(get, path = "/api/v1/stat", tag = "files", params(StatQuery),
    responses((status = OK, description = "The entry", body = Entry)))]
pub(super) async fn stat_entry(caller: Caller, Query(query): Query<StatQuery>) -> Result<Json<Entry>, Problem> {
    let path = parse_path(&query.path)?;
    Ok(Json(match query.details {
        Some(true) => caller.files().stat_with_details(&path).await?,
        _ => caller.stat(&path).await?,
    }))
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
    Ok(Json(caller.make_directory(&parse_path(&new.path)?, BTreeMap::new()).await?))
}
