//! Listings that are fetched page by page.

use std::pin::Pin;

use super::Entry;
use crate::error::Error;

type Page<T> = Result<(Vec<T>, String), Error>;
type Fetch<T> = Box<dyn Fn(String) -> Pin<Box<dyn Future<Output = Page<T>> + Send>> + Send + Sync>;

/// A listing in progress. Each page is fetched on demand.
pub struct Pages<T = Entry> {
    fetch: Fetch<T>,
    /// The token of the next page; `None` after the last page.
    token: Option<String>,
}

impl<T> Pages<T> {
    /// `fetch` takes a page token and returns that page with the next token, which is empty after the last page.
    pub(crate) fn new<F: Future<Output = Page<T>> + Send + 'static>(
        fetch: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Self {
        Self { fetch: Box::new(move |token| Box::pin(fetch(token))), token: Some(String::new()) }
    }

    /// Continues a listing with the same arguments at `token`, which [`Pages::next_page_token`] has returned.
    #[must_use]
    pub fn starting_at(self, token: String) -> Self {
        Self { token: Some(token), ..self }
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
        let (entries, next) = (self.fetch)(token).await?;
        self.token = Some(next).filter(|next| !next.is_empty());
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
}

impl<T> std::fmt::Debug for Pages<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages").field("token", &self.token).finish_non_exhaustive()
    }
}
