//! The requests to the applying thread.

use std::io;

use openraft::storage::ApplyResponder;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use crate::blocking::receive;
use crate::engine::{Entry, SnapshotMeta, Types};
use crate::simulation::{self, Worker};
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

impl Job {
    pub(super) async fn receive(jobs: &mut mpsc::Receiver<Self>) -> Option<Self> {
        let job = receive(jobs).await;
        simulation::wait_for_disk(Worker::Applier).await;
        job
    }
}

/// Entries, each with the responder of its proposer, if there is one.
pub(super) type Entries = Vec<(Entry, Responder)>;
