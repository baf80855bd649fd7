//! [`OpenFiles`] reads and changes the content of open files. It stages the changes, and leaves them to the publisher.
//!
//! A write is admitted by `limits.rs`, ordered by `append.rs`, given room by `room.rs`, and staged by `write.rs`.

mod append;
mod limits;
mod read;
mod room;
pub(crate) mod seek;
mod write;

use std::sync::Arc;

use crate::context::Context;
use crate::locks::Locks;
use crate::publish::Publisher;
use crate::servers::Servers;

pub(crate) struct OpenFiles {
    context: Arc<Context>,
    servers: Arc<Servers>,
    locks: Arc<Locks>,
    publisher: Arc<Publisher>,
    /// Held while memory is spilled.
    spilling: tokio::sync::Mutex<()>,
}

impl OpenFiles {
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
            spilling: tokio::sync::Mutex::default(),
        }
    }
}
