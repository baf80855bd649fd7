//! Feeds the listings of both sides to the merge.

use std::sync::Arc;

use cli::output::failure::Failure;
use futures::stream::{BoxStream, Fuse};
use futures::{StreamExt, TryStreamExt};
use proto::objects::PAGE_ITEMS_MAX;
use proto::objects::v1::ListObjectsRequest;
use tier::source::{self, Listed};

use super::error::source_failure;
use super::plan::{Merge, Step};
use super::session::Session;
use super::stored::Stored;

pub(super) struct Listings {
    session: Arc<Session>,
    source: Fuse<BoxStream<'static, Result<Listed, source::Error>>>,
    next_page: Option<ListObjectsRequest>,
    merge: Merge,
}

impl Listings {
    pub(super) fn new(session: &Arc<Session>) -> Self {
        let first_page = ListObjectsRequest {
            bucket: session.mapping.bucket.clone(),
            prefix: session.mapping.prefix.clone(),
            limit: PAGE_ITEMS_MAX,
            versions: true,
            ..ListObjectsRequest::default()
        };
        Self {
            session: Arc::clone(session),
            source: session.source.list(&session.mapping.source_prefix).fuse(),
            next_page: session.limits.bucket_exists.then_some(first_page),
            merge: Merge::new(session.began),
        }
    }

    /// Returns `None` only if both listings were complete.
    pub(super) async fn next_step(&mut self) -> Result<Option<Step>, Failure> {
        while self.merge.needs_listed()
            && let Some(listed) = self.source.try_next().await.map_err(source_failure)?
        {
            // The folder object of a prefix that becomes a bucket needs no copy.
            if listed.size > 0 || !self.session.mapping.key(&listed.key).is_empty() {
                self.merge.add_listed(listed);
            }
        }
        while self.merge.needs_stored()
            && let Some(request) = self.next_page.take()
        {
            let page = self.session.client.objects().list(request.clone()).await?;
            for object in page.objects {
                let source_key = self.session.mapping.source_key(&object.key);
                let fingerprint = self.session.fingerprint(&source_key);
                self.merge.add_stored(Stored::new(object, source_key, &fingerprint));
            }
            let next = ListObjectsRequest { after_key: page.next_key, after_version: page.next_version, ..request };
            self.next_page = page.truncated.then_some(next);
        }
        Ok(self.merge.next_step())
    }
}
