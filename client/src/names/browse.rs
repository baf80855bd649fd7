//! Sorted listings, looser searches, and the details of entries.

use std::sync::{Arc, OnceLock};

use common::ids::VersionId;
use common::path::RemotePath;
use common::time::WallTime;
use parking_lot::Mutex;
use proto::metadata::{UID, unix_user};
use proto::names::v1 as wire;

use super::{Entry, ListOptions, Pages, ScanProgress, SearchQuery};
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
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct SearchOptions {
    /// Ignores letter case and Unicode form.
    pub ignore_case: bool,
    /// Splits the pattern at white space. Every word must match, in any order.
    pub words: bool,
    /// Also finds directories and buckets, unless the search has a size, an owner or a Unix user.
    pub directories: bool,
    /// Requests the details of each entry.
    pub details: bool,
    /// Finds only entries whose [modification time](Entry::mtime_millis) is this one or later.
    pub mtime_after_millis: Option<i64>,
    /// Finds only entries whose modification time is earlier than this one.
    pub mtime_before_millis: Option<i64>,
    /// Finds only entries that were stored before this time.
    pub older: Option<WallTime>,
    /// Finds only files with this [owner](Entry::owner), which may be `(removed)`. An unknown name fails with
    /// `E_USER_NOT_FOUND` for a caller who can grant rights, and matches nothing for others.
    pub owner: Option<String>,
    /// Finds only files that belong to this [Unix user](unix_user) of a mount.
    pub unix_uid: Option<u32>,
}

impl SearchOptions {
    /// Whether `entry` meets the criteria that supernodes of 0.4.0 ignore.
    fn matches(&self, entry: &Entry) -> bool {
        let uid = entry.metadata.get(UID).and_then(|text| unix_user(text));
        self.mtime_after_millis.is_none_or(|after| entry.mtime_millis() >= after)
            && self.mtime_before_millis.is_none_or(|before| entry.mtime_millis() < before)
            && self.older.is_none_or(|older| entry.modified < older)
            && self.owner.as_ref().is_none_or(|owner| entry.is_file() && entry.owner == *owner)
            && self.unix_uid.is_none_or(|wanted| entry.is_file() && uid == Some(wanted))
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

    /// Like [`crate::Client::search`], with further options. The pages report their [progress](Pages::progress).
    pub fn search_with(self, path: &RemotePath, query: SearchQuery, further: SearchOptions) -> Pages {
        let request = wire::SearchRequest {
            ignore_case: further.ignore_case,
            words: further.words,
            directories: further.directories,
            details: further.details,
            older_wall_millis: further.older.map(WallTime::as_millis),
            mtime_after_millis: further.mtime_after_millis,
            mtime_before_millis: further.mtime_before_millis,
            owner: further.owner.clone(),
            unix_uid: further.unix_uid,
            ..query.into_request(path)
        };
        let client = self.0.clone();
        let progress = Arc::new(Mutex::new(None::<ScanProgress>));
        let reported = Arc::clone(&progress);
        let pages = Pages::new(move |page_token| {
            let client = client.clone();
            let further = further.clone();
            let progress = Arc::clone(&reported);
            let request = wire::SearchRequest { page_token, ..request.clone() };
            async move {
                let reply: wire::SearchReply = client.read("search", request).await?;
                let mut entries = parse_entries(reply.entries)?;
                // Any page may come from a supernode of 0.4.0, which reports no progress.
                match reply.progress {
                    Some(of_page) => {
                        let mut progress = progress.lock();
                        *progress = Some(progress.unwrap_or_default().after_page(of_page));
                    }
                    None => entries.retain(|entry| further.matches(entry)),
                }
                Ok((entries, reply.next_page_token))
            }
        });
        pages.with_progress(progress)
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
