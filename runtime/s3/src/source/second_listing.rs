//! Lists a source with other requests than `listing.rs`, so that the importer can find what a server omits from one of
//! its listings. The entries come in any order, and some come twice.

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{StreamExt, TryStreamExt};

use super::connection::Source;
use super::error::Error;
use super::page::{Listed, Page};
use super::pages::{Operation, Pages, Query};

const REQUESTS_AT_ONCE_MAX: usize = 16;

impl Source {
    /// Lists the current version of each key as a null version. Deleted keys are absent.
    pub fn list_current(&self, prefix: &str) -> BoxStream<'static, Result<Listed, Error>> {
        Walk::start(Pages::new(self, Query { operation: Operation::ListObjectsV2, ..self.query(prefix) }))
    }

    /// Lists the same versions as [`Self::list`], with at least one request for each directory.
    pub fn list_by_directory(&self, prefix: &str) -> BoxStream<'static, Result<Listed, Error>> {
        Walk::start(Pages::new(self, Query { is_shallow: true, overlaps: true, ..self.query(prefix) }))
    }
}

type Request = BoxFuture<'static, Result<(Option<Page>, Pages), Error>>;

struct Walk {
    /// The deepest directories are last and go first, so memory does not grow with the number of directories.
    waiting: Vec<Pages>,
    running: FuturesUnordered<Request>,
}

impl Walk {
    fn start(pages: Pages) -> BoxStream<'static, Result<Listed, Error>> {
        let walk = Self { waiting: vec![pages], running: FuturesUnordered::new() };
        let pages = stream::try_unfold(walk, Self::advance);
        pages.map_ok(|entries| stream::iter(entries).map(Ok)).try_flatten().fuse().boxed()
    }

    async fn advance(mut self) -> Result<Option<(Vec<Listed>, Self)>, Error> {
        while self.running.len() < REQUESTS_AT_ONCE_MAX
            && let Some(mut pages) = self.waiting.pop()
        {
            self.running.push(Box::pin(async move { Ok((pages.next().await?, pages)) }));
        }
        let Some((page, mut pages)) = self.running.try_next().await? else { return Ok(None) };
        let Some(Page { entries, directories, .. }) = page else { return Ok(Some((Vec::new(), self))) };
        let children = Vec::from_iter(directories.into_iter().map(|directory| pages.of_directory(directory)));
        let skipped = pages.take_skipped();
        self.waiting.push(pages);
        self.waiting.extend(children.into_iter().chain(skipped));
        Ok(Some((entries, self)))
    }
}
