//! Locates a file's chunks a page at a time, so that a pull begins without a round trip for the source's manifest.
//!
//! A location is only a hint. A node that gets none, or a useless one, asks the sources itself.
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use common::time::Instant;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use proto::files::v1 as files;

use crate::control::upload::blob::Blob;
use crate::peers::Peer;
use crate::peers::reader::LocatedChunk;

const PAGE_CHUNKS: u32 = 64;
/// Well below the default lifetime of the grants in a page.
const PAGE_AGE_MAX: Duration = Duration::from_secs(30);

/// `None` if no source has answered.
type Page = Shared<BoxFuture<'static, Option<Arc<(Arc<Peer>, files::GetManifestReply)>>>>;

/// Guards the latest page of one file.
pub(super) struct Locations(Mutex<Latest>);

struct Latest {
    cursor: Cursor,
    page: Page,
}

struct Cursor {
    /// The chunks of the latest page that come after all requested ones.
    unused: Range<u32>,
    fetched: Instant,
}

#[derive(Debug, PartialEq, Eq)]
enum Lookup {
    /// The chunk's first attempt has probably failed, so its location may be wrong.
    Skip,
    InLatestPage,
    InNewPage(Range<u32>),
}

impl Cursor {
    fn advance(&mut self, index: u32, now: Instant) -> Lookup {
        if index < self.unused.start {
            return Lookup::Skip;
        }
        self.unused.start = index + 1;
        if index < self.unused.end && now.since(self.fetched) < PAGE_AGE_MAX {
            return Lookup::InLatestPage;
        }
        self.unused.end = index + PAGE_CHUNKS;
        self.fetched = now;
        Lookup::InNewPage(index..self.unused.end)
    }
}

impl Locations {
    /// `first` is the page that `source` has just sent for the file's first chunks.
    pub(super) fn new(source: Arc<Peer>, first: files::GetManifestReply, now: Instant) -> Self {
        let cursor = Cursor { unused: 0..first.chunks.len() as u32, fetched: now };
        let page = ready(Some(Arc::new((source, first)))).boxed().shared();
        Self(Mutex::new(Latest { cursor, page }))
    }

    /// Expects the chunks in ascending order.
    pub(super) async fn find(&self, blob: Blob, index: u32) -> Option<LocatedChunk> {
        let page = self.page_of(blob, index)?.await?;
        let (source, manifest) = page.as_ref();
        let chunk = manifest.chunks.iter().find(|chunk| chunk.index == index)?;
        Some((Arc::clone(source), chunk.clone()))
    }

    fn page_of(&self, blob: Blob, index: u32) -> Option<Page> {
        let mut latest = self.0.lock();
        match latest.cursor.advance(index, blob.links.cluster.clock.now()) {
            Lookup::Skip => return None,
            Lookup::InLatestPage => {}
            Lookup::InNewPage(indices) => {
                latest.page = async move { blob.manifest(indices).await.ok().map(Arc::new) }.boxed().shared();
            }
        }
        Some(latest.page.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_serves_first_attempts_until_it_ends_or_expires() {
        let now = Instant::default();
        let mut cursor = Cursor { unused: 0..1, fetched: now };
        assert_eq!(cursor.advance(0, now), Lookup::InLatestPage);
        assert_eq!(cursor.advance(1, now), Lookup::InNewPage(1..65));
        assert_eq!(cursor.advance(64, now), Lookup::InLatestPage);
        assert_eq!(cursor.advance(64, now), Lookup::Skip);
        assert_eq!(cursor.advance(70, now), Lookup::InNewPage(70..134));
        assert_eq!(cursor.advance(71, now + PAGE_AGE_MAX), Lookup::InNewPage(71..135));
    }
}
