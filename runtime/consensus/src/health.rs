//! Whether this member has failed. The first failure is final and stops the member; later ones are ignored.

use std::sync::{Arc, OnceLock};

use common::ids::NodeId;
use tokio::sync::watch;

use crate::error::Error;

#[derive(Clone, Default)]
pub(crate) struct Health {
    failure: Arc<watch::Sender<Option<String>>>,
    /// The id of this member, once it has learned that it was retired.
    retired: Arc<OnceLock<NodeId>>,
}

impl Health {
    /// Marks the member as failed. The group then shuts it down.
    pub(crate) fn fail(&self, reason: impl std::fmt::Display) {
        self.failure.send_if_modified(|current| {
            if current.is_some() {
                return false;
            }
            let reason = reason.to_string();
            tracing::error!(%reason, "this member of the group has failed and is shutting down");
            *current = Some(reason);
            true
        });
    }

    /// Marks the member `node` as failed, because the group has retired it.
    pub(crate) fn retire(&self, node: NodeId, reason: impl std::fmt::Display) {
        self.retired.get_or_init(|| node);
        self.fail(reason);
    }

    pub(crate) fn retirement(&self) -> Option<Error> {
        Some(Error::Retired { node: *self.retired.get()?, refusal: Box::new(self.check().err()?) })
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.failure.borrow().clone()
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        match &*self.failure.borrow() {
            Some(reason) => Err(Error::fatal(reason)),
            None => Ok(()),
        }
    }

    /// The error for a request that the member has dropped because it stops.
    pub(crate) fn stopped_error(&self) -> Error {
        self.check().err().unwrap_or(Error::Closed)
    }

    pub(crate) async fn failed(&self) {
        // The sender lives as long as `self`.
        let _ = self.failure.subscribe().wait_for(Option::is_some).await;
    }
}
