//! [`Publisher`] decides when changes go to the servers, and records their outcomes.
//!
//! `save.rs` publishes a file for a call, and `interim.rs`, `new_files.rs` and `stream.rs` do so unasked. `rounds.rs`
//! sends the queue. `outcome.rs` turns a file into a job for the [`Uploader`], and applies the result to the node.

pub(crate) mod save;

mod appends;
pub(crate) mod in_use;
mod incomplete;
mod interim;
mod new_files;
mod outcome;
mod stream;
mod withdrawal;

pub(crate) mod links;
pub(crate) mod quotas;
mod rounds;
mod space;
mod stalled;

use std::collections::HashMap;
use std::sync::Arc;

use common::time::Instant;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::context::Context;
use crate::data::content::Content;
use crate::error::{Error, Result};
use crate::locks::Locks;
use crate::recovery::Recovery;
use crate::servers::Servers;
use crate::state::node::NodeId;
use crate::state::refusals::IncompleteFiles;
use crate::upload::Uploader;

pub(crate) struct Publisher {
    context: Arc<Context>,
    servers: Arc<Servers>,
    recovery: Arc<Recovery>,
    locks: Arc<Locks>,
    uploader: Uploader,
    /// The files that were created and opened below a delegation, until their first publication has ended.
    new_files: Mutex<HashMap<NodeId, NewFile>>,
    /// Wakes the task that stores deferred creations.
    deferred: Notify,
    /// The error of a change whose call had returned before it failed. The next `fsync` of a directory reports it.
    unreported: Mutex<Option<Error>>,
    incomplete: Mutex<IncompleteFiles>,
}

struct NewFile {
    /// The submission from its creation.
    empty: Content,
    /// When it is stored as empty. `None` if only a recall does that.
    due: Option<Instant>,
}

impl Publisher {
    pub(crate) fn new(
        context: &Arc<Context>,
        servers: &Arc<Servers>,
        recovery: &Arc<Recovery>,
        locks: &Arc<Locks>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            servers: Arc::clone(servers),
            recovery: Arc::clone(recovery),
            locks: Arc::clone(locks),
            uploader: Uploader::new(context, servers, recovery),
            new_files: Mutex::default(),
            deferred: Notify::new(),
            unreported: Mutex::default(),
            incomplete: Mutex::default(),
        }
    }

    pub(crate) async fn run(self: &Arc<Self>) {
        let creations = async { drop(self.store_late_creations().await) };
        tokio::join!(self.send_rounds(), self.store_growing_files(), creations);
    }

    /// Waits until all names and all closed files are published. Fails if a change was refused after its call had
    /// returned, and no earlier sync has reported that.
    pub(crate) async fn sync(self: &Arc<Self>) -> Result<()> {
        self.store_deferred_creations().await?;
        self.context.drain().await?;
        self.context.wait_for_stalled_edits(NodeId::ROOT).await?;
        self.unreported.lock().take().map_or(Ok(()), Err)
    }
}
