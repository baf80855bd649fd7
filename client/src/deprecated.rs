//! Names of the earlier public API, kept so that its callers still compile (P12). `examples/deprecated_api.rs` uses
//! each of them, and the one in `download/deprecated.rs`.

#![allow(deprecated, reason = "this module defines the deprecated names")]

use common::path::RemotePath;
use futures::Stream;
use proto::names::v1 as wire;

use crate::client::Client;
use crate::error::Error;
use crate::names::{Entry, GroupState, Installation, NodeState, Pages};
use crate::progress::ProgressSnapshot;
use crate::upload::ResumeState;

/// Has no items. Files are updated with [`Client::update`](crate::Client::update).
#[deprecated(note = "use `Client::update`")]
pub mod update {}

/// The earlier name of [`ProgressSnapshot`].
#[deprecated(note = "use `ProgressSnapshot`")]
pub type ProgressNow = ProgressSnapshot;

/// The earlier name of [`NodeState`].
#[deprecated(note = "use `NodeState`")]
pub type NodeCondition = NodeState;

impl Client {
    /// The token from the last login, or else from the settings.
    #[deprecated(note = "keep the token that `Client::login` returns")]
    pub fn token(&self) -> Option<String> {
        self.0.token()
    }
}

impl Pages<Entry> {
    /// Yields the entries one by one, and fetches pages on demand. The stream ends after the first error.
    #[deprecated(note = "use `Pages::next_page` or `Pages::all`")]
    pub fn entries(self) -> impl Stream<Item = Result<Entry, Error>> + Send {
        let state = (Some(self), Vec::<Entry>::new().into_iter());
        futures::stream::unfold(state, |(mut pages, mut page)| async move {
            loop {
                if let Some(entry) = page.next() {
                    return Some((Ok(entry), (pages, page)));
                }
                match pages.as_mut()?.next_page().await {
                    Ok(Some(entries)) => page = entries.into_iter(),
                    Ok(None) => return None,
                    Err(error) => return Some((Err(error), (None, page))),
                }
            }
        })
    }
}

impl ResumeState {
    /// The target of the upload.
    ///
    /// # Errors
    /// The saved path is invalid.
    #[deprecated(note = "parse the field `path`")]
    pub fn remote_path(&self) -> Result<RemotePath, common::path::Error> {
        self.path.parse()
    }
}

impl From<wire::GroupStatus> for GroupState {
    fn from(group: wire::GroupStatus) -> Self {
        let status = wire::StatusReply { names: Some(group), ..wire::StatusReply::default() };
        Installation::try_from(status).expect("only the status of a cluster can be invalid").names
    }
}
