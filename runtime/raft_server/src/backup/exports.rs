//! Holds the copies of a group's database while backups read them.
//!
//! Invariant (P10): the number of copies is bounded, and a copy that nobody reads is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::task;
use common::time::Clock;
use consensus::{ExportedState, Group, Machine};
use parking_lot::Mutex;
use proto::backup::v1::{ReadSnapshotRequest, SnapshotPiece};
use proto::error::{ErrorCode, RpcError};
use server::admission::busy;
use tokio::sync::{Notify, watch};

use crate::group_error::group_error;

const EXPORTS_MAX: usize = 4;
const PIECE_BYTES: u64 = 1 << 20;
const IDLE_MAX: Duration = Duration::from_secs(30);
/// How long a request waits for its copy before it returns an empty piece.
const READY_WAIT_MAX: Duration = Duration::from_millis(500);

type Outcome = Result<Arc<ExportedState>, RpcError>;

#[derive(Clone, Debug, Default)]
pub struct Exports(Arc<Mutex<BTreeMap<u64, Export>>>);

#[derive(Clone, Debug)]
struct Export {
    outcome: watch::Receiver<Option<Outcome>>,
    used: Arc<Notify>,
    /// Whether the last piece was sent. The copy is then kept in case of a retry, but only until the next export
    /// begins.
    is_finished: bool,
}

impl Exports {
    /// Answers `request` from the database of `group`.
    pub async fn read<M: Machine>(
        &self,
        group: &Group<M>,
        clock: &Clock,
        request: &ReadSnapshotRequest,
    ) -> Result<SnapshotPiece, RpcError> {
        let mut export = self.find_or_begin(group, clock, request)?;
        export.used.notify_one();
        let ready = async { export.outcome.wait_for(Option::is_some).await.ok()?.clone() };
        let Some(outcome) = clock.timeout(READY_WAIT_MAX, ready).await.flatten() else {
            return Ok(SnapshotPiece::default());
        };
        let state = outcome.inspect_err(|_| drop(self.0.lock().remove(&request.snapshot_id)))?;
        let (offset, length, digest) = (request.offset, state.length, state.digest);
        let left = length.saturating_sub(offset);
        let data =
            tokio::task::spawn_blocking(move || state.read_at(offset.min(length), left.min(PIECE_BYTES) as usize));
        let data = data.await.map_err(export_error)?.map_err(export_error)?.into();
        if let Some(export) = self.0.lock().get_mut(&request.snapshot_id) {
            export.is_finished = left <= PIECE_BYTES;
        }
        let group_id = group.status().cluster_id.bytes().to_vec().into();
        Ok(SnapshotPiece { length, digest: digest.bytes().to_vec().into(), group_id, data })
    }

    fn find_or_begin<M: Machine>(
        &self,
        group: &Group<M>,
        clock: &Clock,
        request: &ReadSnapshotRequest,
    ) -> Result<Export, RpcError> {
        let (mut exports, id) = (self.0.lock(), request.snapshot_id);
        if let Some(export) = exports.get(&id) {
            return Ok(export.clone());
        }
        if request.offset > 0 {
            let message = format!("the snapshot of {} has expired, or its leader has changed", request.group);
            return Err(RpcError::new(Kind::Conflict, ErrorCode::SourceChanged, message).hint("start the backup again"));
        }
        exports.retain(|_, export| !export.is_finished);
        if exports.len() >= EXPORTS_MAX {
            return Err(busy("too many backups are in progress"));
        }
        let (sender, outcome) = watch::channel(None);
        let export = Export { outcome, used: Arc::default(), is_finished: false };
        exports.insert(id, export.clone());
        let (all, group, clock, used) = (self.clone(), group.clone(), clock.clone(), Arc::clone(&export.used));
        task::spawn(async move {
            sender.send_replace(Some(group.export().await.map(Arc::new).map_err(|error| match error {
                consensus::Error::Directory { .. } => export_error(error),
                error => group_error(&error),
            })));
            drop(sender);
            while clock.timeout(IDLE_MAX, used.notified()).await.is_some() {}
            all.0.lock().retain(|_, export| !Arc::ptr_eq(&export.used, &used));
        });
        Ok(export)
    }
}

fn export_error(error: impl std::fmt::Display) -> RpcError {
    RpcError::new(Kind::Fatal, ErrorCode::Group, format!("the leader cannot copy its database: {error}"))
}
