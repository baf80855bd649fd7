//! Sorted listings, looser searches, and the details of entries.

use std::sync::{Arc, OnceLock};

use common::ids::VersionId;
use common::path::RemotePath;
use proto::names::v1 as wire;

use super::{Entry, ListOptions, Pages, SearchQuery};
use crate::download::{self, Location, Placement};
use crate::error::Error;
use crate::handles::Files;

/// The order of a listing. Directories come before files, and equal entries are ordered by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ListOrder {
    /// Regardless of letter case and accents, and with digits compared as numbers.
    Name,
    /// Smallest first. A directory has the size of all files below it.
    Size,
    /// By the time of storing, oldest first.
    Modified,
    /// By [modification time](Entry::mtime_millis), oldest first. Needs feature level 22.
    Mtime,
}

/// The further options of [`Files::browse`].
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct BrowseOptions {
    /// `None` orders by the bytes of the names. A recursive listing has no other order.
    pub order: Option<ListOrder>,
    /// With `order`: reverses the directories, and the files.
    pub descending: bool,
    /// Requests the details of each entry.
    pub details: bool,
}

/// The further options of [`Files::search_with`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct SearchOptions {
    /// Ignores letter case and Unicode form.
    pub ignore_case: bool,
    /// Splits the pattern at white space. Every word must match, in any order.
    pub words: bool,
    /// Also finds directories and buckets, unless the query has a size.
    pub directories: bool,
    /// Requests the details of each entry.
    pub details: bool,
    /// Finds only entries whose [modification time](Entry::mtime_millis) is this one or later.
    pub mtime_after_millis: Option<i64>,
    /// Finds only entries whose modification time is earlier than this one.
    pub mtime_before_millis: Option<i64>,
}

impl SearchOptions {
    /// The client applies the times itself, because an older supernode would ignore them and return every file.
    /// A malformed entry passes, so that its error is reported.
    fn matches_time(self, entry: &wire::Entry) -> bool {
        let Self { mtime_after_millis: after, mtime_before_millis: before, .. } = self;
        let is_within =
            |millis: i64| after.is_none_or(|after| millis >= after) && before.is_none_or(|before| millis < before);
        after.or(before).is_none() || Entry::try_from(entry.clone()).ok().is_none_or(|it| is_within(it.mtime_millis()))
    }
}

impl Files<'_> {
    /// Like [`crate::Client::stat`], with the details of the entry.
    pub async fn stat_with_details(self, path: &RemotePath) -> Result<Entry, Error> {
        self.0.0.stat(wire::StatRequest { path: path.to_string(), details: true }).await?.try_into()
    }

    /// Returns the clusters from which a file would be read, and their distance from the home cluster.
    ///
    /// # Errors
    /// `NotFound`, `NotAFile`, `Unreachable` if the home cluster does not answer.
    pub async fn locate(self, path: &RemotePath, version: Option<VersionId>) -> Result<Location, Error> {
        download::locate(&self.0.0, path, version).await
    }

    /// Returns each chunk of a file with the locations of its copies and fragments.
    ///
    /// # Errors
    /// `NotFound`, `NotAFile`, `Unreachable` if no member of the file's cluster answers.
    pub async fn placement(self, path: &RemotePath, version: Option<VersionId>) -> Result<Placement, Error> {
        download::placement(&self.0.0, path, version).await
    }

    /// Like [`crate::Client::list`], with further options. A sorted listing has a [total](Pages::total), and fails with
    /// `E_TOO_MANY_ENTRIES` if the directory is too large to sort.
    pub fn browse(self, path: &RemotePath, options: ListOptions, further: BrowseOptions) -> Pages {
        let mut request = options.into_request(path);
        (request.descending, request.details) = (further.descending, further.details);
        request.set_order(match further.order {
            None => wire::ListOrder::Unspecified,
            Some(ListOrder::Name) => wire::ListOrder::Name,
            Some(ListOrder::Size) => wire::ListOrder::Size,
            Some(ListOrder::Modified) => wire::ListOrder::Modified,
            Some(ListOrder::Mtime) => wire::ListOrder::Mtime,
        });
        self.list_pages(request)
    }

    /// Like [`crate::Client::search`], with further options.
    pub fn search_with(self, path: &RemotePath, query: SearchQuery, further: SearchOptions) -> Pages {
        let SearchOptions { ignore_case, words, directories, details, .. } = further;
        let request = wire::SearchRequest { ignore_case, words, directories, details, ..query.into_request(path) };
        let client = self.0.clone();
        Pages::new(move |page_token| {
            let client = client.clone();
            let request = wire::SearchRequest { page_token, ..request.clone() };
            async move {
                let mut reply: wire::SearchReply = client.read("search", request).await?;
                reply.entries.retain(|entry| further.matches_time(entry));
                Ok((parse_entries(reply.entries)?, reply.next_page_token))
            }
        })
    }

    pub(super) fn list_pages(self, request: wire::ListRequest) -> Pages {
        let client = self.0.clone();
        let total = Arc::new(OnceLock::new());
        let reported = Arc::clone(&total);
        let pages = Pages::new(move |page_token| {
            let (client, total) = (client.clone(), Arc::clone(&reported));
            let request = wire::ListRequest { page_token, ..request.clone() };
            async move {
                if request.order() == wire::ListOrder::Mtime {
                    client.0.require_new_level("listings in order of modification time").await?;
                }
                let reply: wire::ListReply = client.read("list", request).await?;
                total.get_or_init(|| reply.total_entries);
                Ok((parse_entries(reply.entries)?, reply.next_page_token))
            }
        });
        pages.with_total(total)
    }
}

fn parse_entries(wire: Vec<wire::Entry>) -> Result<Vec<Entry>, Error> {
    wire.into_iter().map(Entry::try_from).collect()
}
