//! Listings that are fetched page by page.

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::Entry;
use super::scan_progress::ScanProgress;
use crate::error::Error;

type Page<T> = Result<(Vec<T>, String), Error>;
type Fetch<T> = Box<dyn Fn(String) -> BoxFuture<'static, Page<T>> + Send + Sync>;

/// A listing in progress.
///
/// The first two pages are fetched on demand, so a caller that reads one page causes one request. After that, a task
/// fetches one page ahead while the caller processes the current page. Dropping the listing cancels that request.
pub struct Pages<T = Entry> {
    fetch: Fetch<T>,
    /// The token of the next page; `None` after the last page.
    token: Option<String>,
    has_returned_page: bool,
    /// The task that fetches the page at `token`.
    prefetch: Option<AbortOnDropHandle<Page<T>>>,
    /// Spawns the prefetch task. Stored as a field, so that the public methods need no `T: Send + 'static` bound.
    spawn: fn(BoxFuture<'static, Page<T>>) -> JoinHandle<Page<T>>,
    /// Set by the first fetch.
    total: Arc<OnceLock<Option<u64>>>,
    /// Guards the progress of a search, which each fetch advances.
    progress: Arc<Mutex<Option<ScanProgress>>>,
}

impl<T> Pages<T> {
    /// `fetch` takes a page token and returns that page with the next token, which is empty after the last page.
    pub(crate) fn new<F: Future<Output = Page<T>> + Send + 'static>(
        fetch: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Self
    where
        T: Send + 'static,
    {
        Self {
            fetch: Box::new(move |token| Box::pin(fetch(token))),
            token: Some(String::new()),
            has_returned_page: false,
            prefetch: None,
            spawn: |page| tokio::spawn(page.in_current_span()),
            total: Arc::default(),
            progress: Arc::default(),
        }
    }

    pub(super) fn with_total(self, total: Arc<OnceLock<Option<u64>>>) -> Self {
        Self { total, ..self }
    }

    /// For a sorted listing: the number of entries on all pages, at the time of the first fetched page.
    pub fn total(&self) -> Option<u64> {
        *self.total.get()?
    }

    pub(super) fn with_progress(self, progress: Arc<Mutex<Option<ScanProgress>>>) -> Self {
        Self { progress, ..self }
    }

    /// For a search: the progress of the pages that were fetched so far. Supernodes of 0.4.0 report none.
    pub fn progress(&self) -> Option<ScanProgress> {
        *self.progress.lock()
    }

    /// Resumes at `token`, which must come from [`Pages::next_page_token`] of a listing with the same arguments.
    #[must_use]
    pub fn starting_at(self, token: String) -> Self {
        Self { token: Some(token), has_returned_page: false, prefetch: None, ..self }
    }

    /// The position of the next page, which is valid in any process; `None` after the last page.
    pub fn next_page_token(&self) -> Option<&str> {
        self.token.as_deref()
    }

    /// Returns the next page; `None` after the last. After an error, the next call fetches the same page again.
    ///
    /// # Errors
    /// `NotFound`, `Denied`, or no server answers.
    pub async fn next_page(&mut self) -> Result<Option<Vec<T>>, Error> {
        let Some(token) = self.token.clone() else {
            return Ok(None);
        };
        let page = match &mut self.prefetch {
            Some(task) => task.await.map_err(Error::of_task).flatten(),
            None => (self.fetch)(token).await,
        };
        self.prefetch = None;
        let (entries, next) = page?;
        self.token = Some(next).filter(|next| !next.is_empty());
        if std::mem::replace(&mut self.has_returned_page, true) {
            self.prefetch = self.token.clone().map(|token| AbortOnDropHandle::new((self.spawn)((self.fetch)(token))));
        }
        Ok(Some(entries))
    }

    /// Fetches all pages and returns all entries.
    pub async fn all(mut self) -> Result<Vec<T>, Error> {
        let mut all = Vec::new();
        while let Some(page) = self.next_page().await? {
            all.extend(page);
        }
        Ok(all)
    }

    /// Returns the first entry that `matches`, without reading the rest of the listing.
    pub async fn find(mut self, matches: impl Fn(&T) -> bool) -> Result<Option<T>, Error> {
        while let Some(page) = self.next_page().await? {
            if let Some(found) = page.into_iter().find(&matches) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}

impl<T> std::fmt::Debug for Pages<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages").field("token", &self.token).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    type Requests = mpsc::Receiver<(String, oneshot::Sender<Page<u8>>)>;

    /// Creates a listing and reads its first two pages. The test answers the requests for all later pages.
    async fn read_two_pages() -> (Pages<u8>, Requests) {
        let (sender, requests) = mpsc::channel(1);
        let mut pages = Pages::new(move |token: String| {
            let sender = sender.clone();
            async move {
                if token.len() < 2 {
                    return Ok((vec![0], token + "x"));
                }
                let (reply, page) = oneshot::channel();
                sender.send((token, reply)).await.unwrap();
                page.await.unwrap()
            }
        });
        pages.next_page().await.unwrap();
        assert!(pages.prefetch.is_none());
        pages.next_page().await.unwrap();
        (pages, requests)
    }

    #[tokio::test]
    async fn prefetch_runs_without_the_caller_and_survives_a_cancelled_call() {
        let (mut pages, mut requests) = read_two_pages().await;
        let (token, reply) = dbfs_tests::eventually("the prefetch", async || requests.try_recv()).await;
        assert_eq!(pages.next_page_token(), Some(token.as_str()));
        assert!(pages.next_page().now_or_never().is_none());
        reply.send(Ok((vec![3], String::new()))).unwrap();
        assert_eq!(pages.all().await.unwrap(), [3]);
        assert!(requests.recv().await.is_none());
    }

    #[tokio::test]
    async fn failed_prefetch_is_reported_and_fetched_again() {
        let (mut pages, mut requests) = read_two_pages().await;
        let (token, reply) = requests.recv().await.unwrap();
        reply.send(Err(Error::Interrupted)).unwrap();
        pages.next_page().await.unwrap_err();
        assert!(pages.next_page().now_or_never().is_none());
        assert_eq!(requests.try_recv().unwrap().0, token);
    }

    #[tokio::test]
    async fn new_position_cancels_the_prefetch() {
        let (pages, mut requests) = read_two_pages().await;
        let (_, mut reply) = requests.recv().await.unwrap();
        let mut pages = pages.starting_at(String::new());
        reply.closed().await;
        assert_eq!(pages.next_page().await.unwrap(), Some(vec![0]));
    }
}
