//! Everything that a mount remembers. One mutex guards it, and is never held across an await.

mod cached_names;
mod coverage;
pub(crate) mod delegations;
pub(crate) mod demand;
pub(crate) mod file;
pub(crate) mod growth;
pub(crate) mod handles;
mod links;
pub(crate) mod lock_table;
pub(crate) mod node;
pub(crate) mod policy;
pub(crate) mod queue;
pub(crate) mod registration;
pub(crate) mod stream;
pub(crate) mod tree;
pub(crate) mod write_state;

pub(crate) mod absorb;

use std::collections::{HashMap, VecDeque};

use common::time::Instant;
use proto::mounts::v1 as wire;

use crate::data::content::Content;
use crate::error::Error;
use crate::report::Statistics;
use handles::Handles;
use lock_table::LockTable;
use node::{EntryName, Location, NodeId};
use queue::Queue;
use registration::Registration;
use tree::Tree;

pub(crate) struct State {
    pub(crate) tree: Tree,
    pub(crate) handles: Handles,
    pub(crate) queue: Queue,
    /// The files that were created and opened below a delegation, until their first publication has ended.
    pub(crate) new_files: HashMap<NodeId, NewFile>,
    pub(crate) registration: Registration,
    /// By inode number.
    pub(crate) locks: HashMap<u64, LockTable>,
    /// The names for which a call was refused with `ESTALE`, and until when the kernel may not cache them.
    pub(crate) contended: HashMap<EntryName, Instant>,
    /// The refused content that is not in the recovery directory yet.
    pub(crate) refused: Vec<RefusedFile>,
    /// The mount is ending, and could no longer keep a change.
    pub(crate) is_closed: bool,
    /// The files that were last read ahead, oldest first.
    pub(crate) prefetched: VecDeque<NodeId>,
    /// The last known space, which decides whether changes may be queued.
    pub(crate) space: wire::Space,
    /// Why all calls fail.
    pub(crate) failure: Option<String>,
    pub(crate) has_lost_lease: bool,
    /// The error of a file that was closed before its publication failed. The next `fsync` of a directory reports it.
    pub(crate) unreported: Option<Error>,
    pub(crate) counts: Statistics,
    /// The last time that was given to a change.
    pub(crate) last_nanos: i64,
}

impl State {
    /// Subtracts a change that has bypassed the queue from the known space.
    pub(crate) const fn charge_space(&mut self, bytes: u64, entries: u64) {
        self.space.free_bytes = self.space.free_bytes.saturating_sub(bytes);
        self.space.free_entries = self.space.free_entries.saturating_sub(entries);
    }
}

pub(crate) struct RefusedFile {
    pub(crate) content: Content,
    pub(crate) location: Location,
}

pub(crate) struct NewFile {
    /// The submission from its creation.
    pub(crate) empty: Content,
    /// When it is stored as empty. `None` if only a recall does that.
    pub(crate) due: Option<Instant>,
}
