//! [`Delegator`] asks for delegations, keeps them alive, and returns them.
//!
//! Invariant (P2): the supernodes learn that a delegation is lowered only after the mount has stopped relying on it.
//!
//! Invariant (P7): only reads rely on a delegation. A change that was held back states which file it may replace, so
//! it is safe to send after the delegation is lost.

pub(crate) mod request;

mod recall;

use std::sync::Arc;

use crate::context::Context;
use crate::locks::Locks;
use crate::publish::Publisher;
use crate::servers::Servers;

pub(crate) struct Delegator {
    context: Arc<Context>,
    servers: Arc<Servers>,
    locks: Arc<Locks>,
    publisher: Arc<Publisher>,
    /// Held while the mount asks for a delegation, so that a poll can tell which grants the mount has missed.
    requesting: tokio::sync::Mutex<()>,
}

impl Delegator {
    pub(crate) fn new(
        context: &Arc<Context>,
        servers: &Arc<Servers>,
        locks: &Arc<Locks>,
        publisher: &Arc<Publisher>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            servers: Arc::clone(servers),
            locks: Arc::clone(locks),
            publisher: Arc::clone(publisher),
            requesting: tokio::sync::Mutex::default(),
        }
    }
}
