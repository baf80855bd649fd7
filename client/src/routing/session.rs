//! The client's token, and the access key that renews it.

use std::sync::Arc;

use common::time::Instant;
use tokio::sync::OnceCell;

use crate::error::Error;
use crate::model::KeyCredentials;

pub(super) struct Session {
    pub(super) token: Option<String>,
    /// Set if the token belongs to an access key.
    pub(super) renewal: Option<Arc<Renewal>>,
}

/// The next login with an access key.
pub(super) struct Renewal {
    pub(super) credentials: KeyCredentials,
    /// The result of the login. An error is stored with the time at which it occurred.
    pub(super) outcome: OnceCell<Result<(), (Error, Instant)>>,
}

impl Renewal {
    pub(super) fn new(credentials: KeyCredentials) -> Arc<Self> {
        Arc::new(Self { credentials, outcome: OnceCell::new() })
    }
}
