//! Finds out how a source lists its objects, and joins the pages of a listing.

use common::time::Clock;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};

use super::access::Access;
use super::connection::{RETRY_SPAN, Source};
use super::error::Error;
use super::order::Order;
use super::page::{Listed, Marker};
use super::pages::{Pages, Query};
use super::xml::Element;

const CHECK_ENDPOINT: &str = "check that --endpoint-url is the source's S3 API, with the right scheme and port, and \
                              without the bucket's name";

impl Source {
    /// Finds the bucket's region, and checks that the credentials may list `prefix`.
    pub async fn connect(mut access: Access, prefix: &str, clock: &Clock) -> Result<Self, Error> {
        let start = Marker::default();
        let mut source = Self::open(&access, clock)?;
        let query = source.query(prefix);
        let mut reply = source.fetch_page(&query, &start, 1).await;
        if let Err(failure) = &reply
            && !failure.reply.region.is_empty()
            && failure.reply.region != access.bucket.region
        {
            access.bucket.region.clone_from(&failure.reply.region);
            source = Self::open(&access, clock)?;
            reply = source.fetch_page(&query, &start, 1).await;
        }
        let explain = |error| match error {
            Error::Refused(reason) | Error::Unsupported(reason) => Error::Invalid { reason, hint: CHECK_ENDPOINT },
            other => other,
        };
        source.lists_versions = match source.parse_page(&query, reply) {
            Ok(page) => page.has_versions,
            Err(Error::Unsupported(_)) => false,
            Err(Error::Denied(_)) if source.is_unversioned().await => false,
            Err(error) => return Err(explain(error)),
        };
        if source.lists_versions {
            source.lists_details = source.fetch_page(&Query { has_details: true, ..query }, &start, 1).await.is_ok();
        } else {
            let query = source.query(prefix);
            source.parse_page(&query, source.fetch_page(&query, &start, 1).await).map_err(explain)?;
        }
        source.retry_span = RETRY_SPAN;
        Ok(source)
    }

    /// Lists the versions and delete markers of the keys that start with `prefix`. The stream ends after an error.
    pub fn list(&self, prefix: &str) -> BoxStream<'static, Result<Listed, Error>> {
        Listing::start(Pages::new(self, Query { has_details: self.lists_details, ..self.query(prefix) }), None)
    }

    /// Like [`Self::list`], for one key.
    pub fn list_key(&self, key: &str) -> BoxStream<'static, Result<Listed, Error>> {
        let pages = Pages::new(self, Query { has_details: self.lists_details, is_shallow: true, ..self.query(key) });
        let history = pages.of_history(key);
        let entries = Listing::start(pages, history);
        let key = key.to_owned();
        entries.try_take_while(move |entry| std::future::ready(Ok(entry.key == key))).fuse().boxed()
    }

    /// Returns [`Error::Gone`] if `version` is no longer listed, and otherwise `error`. A 404 alone could hide a loss:
    /// it also comes from a proxy that rewrites paths, or from a damaged source.
    pub(super) async fn gone_or(&self, version: &Listed, error: Error) -> Error {
        let mut entries = self.list_key(&version.key);
        loop {
            match entries.try_next().await {
                Ok(Some(entry)) => {
                    let is_same_write = entry.etag == version.etag && entry.modified == version.modified;
                    if entry.version_id == version.version_id && is_same_write {
                        return error;
                    }
                }
                Ok(None) => return Error::Gone,
                Err(error) => return error,
            }
        }
    }

    async fn is_unversioned(&self) -> bool {
        let document = self.fetch(None, &[("versioning", "")]).await.unwrap_or_default();
        Element::parse(&document).is_ok_and(|it| it.name == "VersioningConfiguration" && it.find("Status").is_none())
    }
}

struct Listing {
    pages: Pages,
    /// For the listing of one key. SeaweedFS can fill the first page with longer keys before it reaches this one.
    history: Option<Pages>,
    order: Order,
}

impl Listing {
    fn start(pages: Pages, history: Option<Pages>) -> BoxStream<'static, Result<Listed, Error>> {
        let pages = stream::try_unfold(Self { pages, history, order: Order::default() }, Self::advance);
        pages.map_ok(|entries| stream::iter(entries).map(Ok)).try_flatten().fuse().boxed()
    }

    async fn advance(mut self) -> Result<Option<(Vec<Listed>, Self)>, Error> {
        let mut ready = Vec::new();
        let Some(mut page) = self.pages.next().await? else {
            self.order.release(&mut ready);
            return Ok((!ready.is_empty()).then_some((ready, self)));
        };
        if let Some(mut history) = self.history.take().filter(|_| self.pages.continues_beyond_prefix())
            && let Some(found) = Box::pin(history.next()).await?
            && let Some(key) = found.entries.first().map(|entry| entry.key.clone())
        {
            let null = page.entries.into_iter().filter(|entry| entry.key == key && entry.version_id.is_none());
            page.entries = found.entries.into_iter().chain(null).collect();
            self.pages = history;
        }
        for entry in page.entries {
            self.order.add(entry, &mut ready)?;
        }
        Ok(Some((ready, self)))
    }
}
