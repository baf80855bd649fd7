//! Sorted listings, looser searches, and the details of entries.

use std::sync::{Arc, OnceLock};

use common::path::RemotePath;
use common::units::ByteCount;
use proto::names::v1 as wire;
use proto::rights::Rights;

use super::{Entry, ListOptions, Pages, SearchQuery};
use crate::client::Client;
use crate::error::Error;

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

/// The further options of [`Client::browse`].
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

/// The further options of [`Client::search_with`].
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

/// An entry, with its details if they were requested.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DetailedEntry {
    /// The entry.
    pub entry: Entry,
    /// `None` unless requested.
    pub details: Option<EntryDetails>,
}

/// The totals, rights and sharing state of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct EntryDetails {
    /// The number of files at any depth below a directory or bucket, if the caller may list all of it.
    pub files: Option<u64>,
    /// The total size of those files.
    pub size: Option<ByteCount>,
    /// The caller's rights at the path.
    pub rights: Rights,
    /// Whether a user or a group has a grant at exactly this path. False without the manage right.
    pub granted: bool,
    /// Whether an unexpired share link that the caller may revoke leads to exactly this path.
    pub linked: bool,
    /// Whether unexpired share links that the caller did not create lead to this path or below it. False without the
    /// delete right, and with the manage right, which allows listing them.
    pub hidden_links: bool,
    /// The same for grants to anyone but the caller.
    pub hidden_grants: bool,
}

impl TryFrom<wire::Entry> for DetailedEntry {
    type Error = Error;
    fn try_from(wire: wire::Entry) -> Result<Self, Error> {
        let details = wire.details.map(|details| EntryDetails {
            files: details.files,
            size: details.bytes.map(ByteCount::new),
            rights: Rights::from_known_bits(details.rights),
            granted: details.granted,
            linked: details.linked,
            hidden_links: details.hidden_links,
            hidden_grants: details.hidden_grants,
        });
        Ok(Self { entry: wire.try_into()?, details })
    }
}

impl Client {
    /// Like [`Client::stat`], with the details of the entry.
    pub async fn stat_with_details(&self, path: &RemotePath) -> Result<DetailedEntry, Error> {
        self.0.stat(wire::StatRequest { path: path.to_string(), details: true }).await?.try_into()
    }

    /// Like [`Client::list`], with further options. A sorted listing has a [total](Pages::total), and fails with
    /// `E_TOO_MANY_ENTRIES` if the directory is too large to sort.
    pub fn browse(&self, path: &RemotePath, options: ListOptions, further: BrowseOptions) -> Pages<DetailedEntry> {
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

    /// Like [`Client::search`], with further options.
    pub fn search_with(&self, path: &RemotePath, query: SearchQuery, further: SearchOptions) -> Pages<DetailedEntry> {
        self.search_pages(query.into_request(path), further)
    }

    pub(super) fn list_pages<T>(&self, request: wire::ListRequest) -> Pages<T>
    where
        T: TryFrom<wire::Entry, Error = Error> + Send + 'static,
    {
        let (client, total) = (self.clone(), Arc::new(OnceLock::new()));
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

    pub(super) fn search_pages<T>(&self, request: wire::SearchRequest, further: SearchOptions) -> Pages<T>
    where
        T: TryFrom<wire::Entry, Error = Error> + Send + 'static,
    {
        let SearchOptions { ignore_case, words, directories, details, .. } = further;
        let request = wire::SearchRequest { ignore_case, words, directories, details, ..request };
        let client = self.clone();
        Pages::new(move |page_token| {
            let (client, request) = (client.clone(), wire::SearchRequest { page_token, ..request.clone() });
            async move {
                let mut reply: wire::SearchReply = client.read("search", request).await?;
                reply.entries.retain(|entry| further.matches_time(entry));
                Ok((parse_entries(reply.entries)?, reply.next_page_token))
            }
        })
    }
}

fn parse_entries<T: TryFrom<wire::Entry, Error = Error>>(wire: Vec<wire::Entry>) -> Result<Vec<T>, Error> {
    wire.into_iter().map(T::try_from).collect()
}
