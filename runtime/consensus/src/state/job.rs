//! The requests to the applying thread.

use std::io;

use openraft::storage::ApplyResponder;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::engine::{Entry, SnapshotMeta, Types};
use crate::state::query::QueuedQuery;
use crate::state::snapshot_file::SnapshotFile;

pub(super) type Done = oneshot::Sender<io::Result<()>>;
pub(super) type Responder = Option<ApplyResponder<Types>>;

/// A request to the thread.
pub(crate) enum Job {
    Apply {
        entries: Entries,
        done: Done,
    },
    Install {
        meta: SnapshotMeta,
        snapshot: Box<SnapshotFile>,
        done: Done,
    },
    /// Run a short query, without ending the open transaction.
    Query {
        query: QueuedQuery,
        slot: OwnedSemaphorePermit,
    },
    /// Commit the open transaction, because a query is waiting for it or it has been open long enough.
    FlushApplied,
    /// The member is idle.
    Idle,
    /// The last running query has ended, and new ones wait for a checkpoint.
    ReadersDrained,
    Close {
        done: oneshot::Sender<()>,
    },
}

/// Entries, each with the responder of its proposer, if there is one.
pub(super) type Entries = Vec<(Entry, Responder)>;
