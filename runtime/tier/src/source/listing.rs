//! Finds out how a source lists its objects, and joins the pages of a listing.
//!
//! Invariant: keys come in byte order, and the versions of a key once each, newest first, also while the bucket
//! changes. The importer merges this listing with that of DBFS.

use std::collections::HashSet;

use bytes::Bytes;
use common::time::Clock;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};

use super::access::Access;
use super::connection::{RETRY_SPAN, Source};
use super::error::Error;
use super::page::{Listed, Marker, Page};
use super::xml::Element;
use crate::failure::Failure;

const PAGE_ENTRIES: u32 = 1000;
/// How many version ids of one key are remembered to detect repeats.
const SEEN_IDS_MAX: usize = 100_000;
const CHECK_ENDPOINT: &str = "check that --endpoint-url is the source's S3 API, with the right scheme and port, and \
                              without the bucket's name";

impl Source {
    /// Finds the bucket's region, and checks that the credentials may list `prefix`.
    pub async fn connect(mut access: Access, prefix: &str, clock: &Clock) -> Result<Self, Error> {
        let start = Marker::default();
        let mut source = Self::open(&access, clock)?;
        let mut reply = source.fetch_page(prefix, &start, 1, false).await;
        if let Err(failure) = &reply
            && !failure.reply.region.is_empty()
            && failure.reply.region != access.bucket.region
        {
            access.bucket.region.clone_from(&failure.reply.region);
            source = Self::open(&access, clock)?;
            reply = source.fetch_page(prefix, &start, 1, false).await;
        }
        let explain = |error| match error {
            Error::Refused(reason) | Error::Unsupported(reason) => Error::Invalid { reason, hint: CHECK_ENDPOINT },
            other => other,
        };
        source.lists_versions = match source.parse_page(reply) {
            Ok(page) => page.has_versions,
            Err(Error::Unsupported(_)) => false,
            Err(Error::Denied(_)) if source.is_unversioned().await => false,
            Err(error) => return Err(explain(error)),
        };
        if source.lists_versions {
            source.lists_details = source.fetch_page(prefix, &start, 1, true).await.is_ok();
        } else {
            source.parse_page(source.fetch_page(prefix, &start, 1, false).await).map_err(explain)?;
        }
        source.retry_span = RETRY_SPAN;
        Ok(source)
    }

    /// Lists the versions and delete markers of the keys that start with `prefix`. The stream ends after an error.
    pub fn list(&self, prefix: &str) -> BoxStream<'static, Result<Listed, Error>> {
        let listing = Listing {
            source: self.clone(),
            prefix: prefix.to_owned(),
            next: Some(Marker::default()),
            order: Order::default(),
        };
        let pages = stream::try_unfold(listing, Listing::advance);
        pages.map_ok(|entries| stream::iter(entries).map(Ok)).try_flatten().fuse().boxed()
    }

    /// Returns [`Error::Gone`] if `version` is no longer listed, and otherwise `error`. A 404 alone could hide a loss:
    /// it also comes from a proxy that rewrites paths, or from a damaged source.
    pub(super) async fn gone_or(&self, version: &Listed, error: Error) -> Error {
        let mut entries = self.list(&version.key);
        loop {
            match entries.try_next().await {
                Ok(Some(entry)) if entry.key == version.key => {
                    let is_same_write = entry.etag == version.etag && entry.modified == version.modified;
                    if entry.version_id == version.version_id && is_same_write {
                        return error;
                    }
                }
                Ok(_) => return Error::Gone,
                Err(error) => return error,
            }
        }
    }

    async fn is_unversioned(&self) -> bool {
        let document = self.fetch(None, &[("versioning", "")]).await.unwrap_or_default();
        Element::parse(&document).is_ok_and(|it| it.name == "VersioningConfiguration" && it.find("Status").is_none())
    }

    async fn fetch_page(&self, prefix: &str, after: &Marker, limit: u32, details: bool) -> Result<Bytes, Failure> {
        let limit = limit.to_string();
        let mut query = vec![("encoding-type", "url"), ("max-keys", limit.as_str()), ("prefix", prefix)];
        if self.lists_versions {
            query.extend([("key-marker", after.key.as_str()), ("version-id-marker", after.version_id.as_str())]);
        } else {
            query.push(("marker", after.key.as_str()));
        }
        query.retain(|(_, value)| !value.is_empty());
        query.extend(details.then_some(("metadata", "true")));
        query.extend(self.lists_versions.then_some(("versions", "")));
        Box::pin(self.fetch(None, &query)).await
    }

    fn parse_page(&self, reply: Result<Bytes, Failure>) -> Result<Page, Error> {
        let verb = if self.lists_versions { "list the versions in" } else { "list" };
        Page::parse(&reply.map_err(|failure| Error::of(&format!("{verb} {}", self.url()), &failure))?)
    }
}

struct Listing {
    source: Source,
    prefix: String,
    next: Option<Marker>,
    order: Order,
}

impl Listing {
    async fn advance(mut self) -> Result<Option<(Vec<Listed>, Self)>, Error> {
        let Some(after) = self.next.take() else { return Ok(None) };
        let page = match self.read(&after, self.source.lists_details).await {
            // Metadata can make a page too large, and some of its keys are not valid element names.
            Err(Error::Refused(_)) if self.source.lists_details => self.read(&after, false).await?,
            page => page?,
        };
        if page.next.as_ref() == Some(&after) {
            return Err(Error::malformed("the listing repeats a page"));
        }
        self.next = page.next;
        let mut entries = Vec::with_capacity(page.entries.len());
        for entry in page.entries {
            if entry.key.starts_with(&self.prefix) && self.order.admit(&entry)? {
                entries.push(entry);
            }
        }
        Ok(Some((entries, self)))
    }

    async fn read(&self, after: &Marker, details: bool) -> Result<Page, Error> {
        self.source.parse_page(self.source.fetch_page(&self.prefix, after, PAGE_ENTRIES, details).await)
    }
}

/// The listed versions of the current key.
#[derive(Default)]
struct Order {
    key: String,
    ids: HashSet<blake3::Hash>,
    last_modified_millis: u64,
    /// MinIO starts a key again if the version in the marker was deleted.
    is_repeating: bool,
}

impl Order {
    /// Returns false for a repeat, and for a version that was written after the listing passed its place.
    fn admit(&mut self, entry: &Listed) -> Result<bool, Error> {
        let id = blake3::hash(entry.id_text().as_bytes());
        if entry.key < self.key {
            return Err(Error::malformed(&format!("the listing has {:?} after {:?}", entry.key, self.key)));
        }
        if entry.key == self.key {
            self.is_repeating |= entry.is_latest;
            if self.ids.contains(&id) || self.is_repeating && entry.modified.as_millis() > self.last_modified_millis {
                return Ok(false);
            }
        } else {
            *self = Self { key: entry.key.clone(), ..Self::default() };
        }
        if self.ids.len() == SEEN_IDS_MAX {
            self.ids.clear();
        }
        self.ids.insert(id);
        self.last_modified_millis = entry.modified.as_millis();
        self.is_repeating = false;
        Ok(true)
    }
}
