//! Feeds the listings of both sides to the merge.

use std::sync::Arc;

use cli::output::failure::Failure;
use futures::stream::{BoxStream, Fuse};
use futures::{StreamExt, TryStreamExt};
use proto::objects::PAGE_ITEMS_MAX;
use proto::objects::v1::ListObjectsRequest;
use s3_client::source::{self, Listed};

use super::error::source_failure;
use super::plan::{Merge, Step};
use super::session::Session;
use super::stored::Stored;

type SourceListing = BoxStream<'static, Result<Listed, source::Error>>;

pub(super) struct Listings {
    session: Arc<Session>,
    source: Fuse<SourceListing>,
    /// As DBFS names it.
    only_key: Option<String>,
    next_page: Option<ListObjectsRequest>,
    merge: Merge,
}

impl Listings {
    pub(super) fn new(session: &Arc<Session>) -> Self {
        Self::open(session, session.source.list(&session.mapping.source_prefix), None)
    }

    pub(super) fn of_key(session: &Arc<Session>, source_key: &str) -> Self {
        Self::open(session, session.source.list_key(source_key), Some(session.mapping.key(source_key)))
    }

    fn open(session: &Arc<Session>, source: SourceListing, only_key: Option<String>) -> Self {
        let prefix = only_key.as_ref().unwrap_or(&session.mapping.prefix);
        let first_page = session.mapping.list_request(prefix, PAGE_ITEMS_MAX);
        Self {
            session: Arc::clone(session),
            source: source.fuse(),
            only_key,
            next_page: session.limits.bucket_exists.then_some(first_page),
            merge: Merge::new(session.began),
        }
    }

    /// Returns `None` only if both listings were complete.
    pub(super) async fn next_step(&mut self) -> Result<Option<Step>, Failure> {
        while self.merge.needs_listed()
            && let Some(listed) = self.source.try_next().await.map_err(source_failure)?
        {
            if self.session.needs_copy(&listed) {
                self.merge.add_listed(listed);
            }
        }
        while self.merge.needs_stored()
            && let Some(request) = self.next_page.take()
        {
            let page = self.session.client.objects().list(request.clone()).await?;
            let is_wanted = |key: &String| self.only_key.as_ref().is_none_or(|only| only == key);
            let has_more = page.truncated && is_wanted(&page.next_key);
            for object in page.objects.into_iter().filter(|object| is_wanted(&object.key)) {
                let source_key = self.session.mapping.source_key(&object.key);
                let fingerprint = self.session.fingerprint(&source_key);
                self.merge.add_stored(Stored::new(object, source_key, &fingerprint));
            }
            let next = ListObjectsRequest { after_key: page.next_key, after_version: page.next_version, ..request };
            self.next_page = has_more.then_some(next);
        }
        if let Some(listed) = self.merge.listed_with_other_etag()
            && let Some(served) = Box::pin(self.session.source.with_served_etag(listed)).await
        {
            self.merge.add_listed(served);
        }
        Ok(self.merge.next_step())
    }
}
