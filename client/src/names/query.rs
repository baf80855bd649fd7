//! The criteria of listings and searches.

use std::num::NonZeroU32;

use common::path::RemotePath;
use common::time::WallTime;
use common::units::ByteCount;
use proto::names::v1 as wire;

/// The options of [`crate::Client::list`].
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// Lists the files at any depth, ordered by full path. Directories are included only if `directories` is set.
    pub recursive: bool,
    /// With `recursive`: includes directories, each before its content.
    pub directories: bool,
    /// Lists only names that begin with this prefix. With `recursive`, the prefix applies to the path relative to the
    /// directory.
    pub prefix: String,
    /// The maximum number of entries per page; `None` for the server's limit (1000).
    pub page_entries_max: Option<NonZeroU32>,
}

impl ListOptions {
    pub(super) fn into_request(self, path: &RemotePath) -> wire::ListRequest {
        let Self { recursive, directories, prefix, page_entries_max } = self;
        let (path, limit) = (path.to_string(), page_entries_max.map(NonZeroU32::get));
        wire::ListRequest { path, recursive, limit, prefix, directories, ..wire::ListRequest::default() }
    }
}

/// The criteria of [`crate::Client::search`].
#[derive(Clone, Debug, Default)]
pub struct SearchQuery {
    /// A substring of the name, or a glob if it contains `*`, `?` or `[`. A pattern that contains a slash is matched as
    /// a glob against the relative path.
    pub pattern: String,
    /// The smallest size that matches.
    pub size_min: Option<ByteCount>,
    /// The largest size that matches.
    pub size_max: Option<ByteCount>,
    /// Matches files that were modified at or after this time.
    pub newer: Option<WallTime>,
    /// The maximum number of entries per page; `None` for the server's limit.
    pub page_entries_max: Option<NonZeroU32>,
}

impl SearchQuery {
    pub(super) fn into_request(self, path: &RemotePath) -> wire::SearchRequest {
        wire::SearchRequest {
            path: path.to_string(),
            pattern: self.pattern,
            limit: self.page_entries_max.map(NonZeroU32::get),
            size_min: self.size_min.map(ByteCount::get),
            size_max: self.size_max.map(ByteCount::get),
            newer_wall_millis: self.newer.map(WallTime::as_millis),
            ..wire::SearchRequest::default()
        }
    }
}
