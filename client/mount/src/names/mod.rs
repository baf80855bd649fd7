//! [`NameCache`] answers which node a name has, and keeps the kernel's copy of those answers from doing harm.
//!
//! `find.rs` looks names up, `pages.rs` loads directories, and `batches.rs` and `prefetch.rs` do both ahead of a
//! program. `moved.rs` and `stale.rs` make the kernel repeat a call whose cached names are out of date.
//! `losses.rs` finds the cached files that have become lost.

mod find;
pub(crate) mod pages;

mod batches;
mod prefetch;

pub(crate) mod losses;
mod moved;
mod stale;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use common::time::Instant;
use parking_lot::Mutex;

use crate::context::Context;
use crate::delegation::Delegator;
use crate::servers::Servers;
use crate::state::node::{EntryName, NodeId};

const NODES_MAX: usize = 250_000;

pub(crate) struct NameCache {
    context: Arc<Context>,
    servers: Arc<Servers>,
    delegator: Arc<Delegator>,
    /// The names for which a call was refused with `ESTALE`, and until when the kernel may not cache them.
    contended: Mutex<HashMap<EntryName, Instant>>,
    /// By the id of the calling thread.
    refused_opens: Mutex<HashMap<u32, RefusedOpen>>,
    prefetched: Mutex<Prefetched>,
}

/// An `open` that has failed with `ESTALE`, and whose thread has made no lookup since.
struct RefusedOpen {
    id: NodeId,
    until: Instant,
}

#[derive(Default)]
struct Prefetched {
    /// The files that were last read ahead, oldest first.
    files: VecDeque<NodeId>,
    /// Counts the reads of those files.
    hits: usize,
}

impl NameCache {
    pub(crate) fn new(context: &Arc<Context>, servers: &Arc<Servers>, delegator: &Arc<Delegator>) -> Self {
        Self {
            context: Arc::clone(context),
            servers: Arc::clone(servers),
            delegator: Arc::clone(delegator),
            contended: Mutex::default(),
            refused_opens: Mutex::default(),
            prefetched: Mutex::default(),
        }
    }

    /// Forgets the contention that has ended, and evicts nodes beyond the limit (P10).
    pub(crate) async fn prune(&self) {
        let names = {
            let tree = &mut self.context.state().tree;
            let now = self.context.now();
            self.contended.lock().retain(|_, until| now < *until);
            self.refused_opens.lock().retain(|_, refused| now < refused.until);
            if tree.len() > NODES_MAX { tree.prune(NODES_MAX / 10 * 9) } else { Vec::new() }
        };
        if !names.is_empty() {
            self.context.kernel().forget_names(names).await;
        }
    }
}
