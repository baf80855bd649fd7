//! The question that the node plugin asks on the mounter's socket, and its answer. Each is one JSON document.
//!
//! Invariant: the mounter reads the staged volumes and checks its processes before it answers. An answer therefore
//! reflects every file that the plugin wrote before it asked. The rules for new fields are those of `state.rs`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use common::time::Clock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::state::VolumeName;

const MESSAGE_BYTES_MAX: u64 = 16 << 20;
pub(super) const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Question {
    /// Asks the mount of this volume to store its pending changes.
    pub(super) flush: Option<VolumeName>,
}

/// The volumes that are staged, or still have a process.
pub(super) type Answer = BTreeMap<VolumeName, MountStatus>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MountStatus {
    /// The device of the mount in the mount table, while pods may use it.
    pub(super) device: Option<String>,
    /// Why the last process ended, if none has mounted the volume since.
    pub(super) failure: Option<MountFailure>,
    pub(super) flushes_requested: u64,
    pub(super) flushes_ended: u64,
    pub(super) uploaded_bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct MountFailure {
    /// The exit status of `dbfs mount`, if it exited before it had mounted the volume.
    pub(super) exit: Option<i32>,
    pub(super) message: String,
}

pub(super) async fn ask(socket: &Path, question: &Question, clock: &Clock) -> io::Result<Answer> {
    let exchange = async {
        let mut stream = UnixStream::connect(socket).await?;
        send(&mut stream, question).await?;
        receive(&mut stream).await
    };
    clock.timeout(EXCHANGE_TIMEOUT, exchange).await.ok_or(ErrorKind::TimedOut)?
}

pub(super) async fn send(stream: &mut UnixStream, message: &(impl Serialize + Sync)) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

pub(super) async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut text = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut text).await?;
    Ok(serde_json::from_slice(&text)?)
}
