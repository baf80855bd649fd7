//! The state needed to resume an interrupted upload. The upload keeps it up to date while it runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{ClusterId, NodeId, UploadId};
use parking_lot::Mutex;
use prost::Message;
use proto::bulk::receipt::Receipt;
use proto::files::v1 as files;
use tokio::sync::Notify;

use super::condition::Condition;
use super::key::UploadKey;
use super::source::stamp::SourceStamp;

/// The state needed to resume an upload, except for the source. It can be serialized as JSON. To resume in another
/// process, store the state where only the user can read it, and delete it once the upload is finished.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct ResumeState {
    /// The format version. Other versions are refused.
    pub format: u32,
    /// The idempotency key of the upload.
    pub key: UploadKey,
    /// The target path.
    pub path: String,
    /// The precondition of publication.
    pub condition: Condition,
    /// Metadata stored with the version.
    pub metadata: BTreeMap<String, String>,
    /// The name of the upload's cluster, for display.
    #[serde(default)]
    pub cluster: String,
    /// The id of the upload. The receipts are valid only for it.
    pub upload: UploadId,
    /// The id of the upload's cluster.
    pub cluster_id: ClusterId,
    /// The identity of the local file at the start; `None` if the source was not a file.
    pub source: Option<SourceStamp>,
    /// The chunk length in bytes.
    pub chunk_bytes: u64,
    /// The receipts of acknowledged chunks, by chunk index. Each receipt is in wire format and hex-encoded.
    pub receipts: BTreeMap<u32, String>,
}

/// A cloneable handle to the latest [`ResumeState`] of one upload, which the upload keeps up to date.
#[derive(Clone, Default)]
pub struct Checkpoint(Arc<SharedState>);

#[derive(Default)]
struct SharedState {
    state: Mutex<Option<ResumeState>>,
    started: Notify,
}

impl Checkpoint {
    /// Creates an empty checkpoint. It is filled when the upload is opened.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a checkpoint that holds `state`.
    pub fn of(state: ResumeState) -> Self {
        let checkpoint = Self::default();
        checkpoint.set(state);
        checkpoint
    }

    pub(super) fn set(&self, state: ResumeState) {
        *self.0.state.lock() = Some(state);
        self.0.started.notify_one();
    }

    /// Waits until the upload is open, or is opened again in another cluster. Wakes a single waiter.
    pub async fn started(&self) {
        self.0.started.notified().await;
    }

    /// The current state; `None` before the upload is opened.
    pub fn current(&self) -> Option<ResumeState> {
        self.0.state.lock().clone()
    }

    /// Adds the receipt of an acknowledged chunk.
    pub(super) fn add(&self, index: u32, receipt: &Receipt) {
        if let Some(state) = self.0.state.lock().as_mut() {
            state.receipts.insert(index, encode(receipt));
        }
    }
}

impl std::fmt::Debug for Checkpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let receipts = self.0.state.lock().as_ref().map(|state| state.receipts.len());
        write!(f, "Checkpoint({receipts:?} receipts)")
    }
}

impl ResumeState {
    /// The nodes that hold each acknowledged chunk, the primary first, by chunk index. Damaged receipts are skipped.
    pub fn holders(&self) -> BTreeMap<u32, Vec<NodeId>> {
        let nodes = |text: &String| {
            let copies = decode(text)?.copies;
            Some(copies.iter().map(|copy| copy.node).collect())
        };
        let known = self.receipts.iter().filter_map(|(index, text)| Some((*index, nodes(text)?)));
        known.collect()
    }
}

/// The format version of a [`ResumeState`] that this build writes.
pub(super) const FORMAT: u32 = 2;

pub(super) fn encode(receipt: &Receipt) -> String {
    hex::encode(files::ChunkReceipt::from(receipt).encode_to_vec())
}

pub(super) fn decode(text: &str) -> Option<Receipt> {
    let bytes = hex::decode(text).ok()?;
    Receipt::try_from(&files::ChunkReceipt::decode(bytes.as_slice()).ok()?).ok()
}
