//! Saves the state needed to resume a large upload, in `$XDG_STATE_HOME/dbfs/uploads/` with mode 0600.
//!
//! Invariant (P4): the upload's idempotency key is on disk before much data is sent, so that a second run of the same
//! command finds the same session and creates no second version. Losing a state only means that data is sent again, so
//! a failed write is only logged. `send.rs` decides how to use a state.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::path::RemotePath;
use common::task;
use common::time::Clock;
use common::units::ByteCount;
use parking_lot::Mutex;

use crate::connection::Connection;
use crate::context::Context;
use crate::output::console::Console;
use client::Error;
use client::durable;
use client::upload::{Checkpoint, ResumeState, UploadDetails, UploadOptions};

/// The smallest file whose state is saved. Smaller files are sent again.
const KEPT_FROM: ByteCount = ByteCount::mib(64);
const SAVE_PERIOD: Duration = Duration::from_secs(2);

/// Saves the states of unfinished uploads, if the environment provides a directory for them.
#[derive(Clone, Debug)]
pub(crate) struct ResumeStates(Option<Arc<StateDirectory>>);

#[derive(Debug)]
pub(crate) struct StateDirectory {
    directory: PathBuf,
    /// The installation and the user. States saved for another installation or user are ignored.
    identity: String,
    clock: Clock,
    console: Console,
    /// Whether uploads of earlier runs are resumed. Otherwise they are only aborted.
    pub(crate) resumes: bool,
}

/// The state file of one upload. The file may not exist.
#[derive(Debug)]
pub(crate) struct ResumeFile {
    path: PathBuf,
    pub(crate) place: Arc<StateDirectory>,
}

/// The directory of the state files, if the environment provides one.
fn directory(context: &Context) -> Option<PathBuf> {
    let base = context.environment.xdg("XDG_STATE_HOME", ".local/state")?;
    Some(base.join("dbfs").join("uploads"))
}

/// The directory for the fingerprints of local trees.
pub(crate) fn directory_of_trees(context: &Context) -> Option<PathBuf> {
    Some(directory(context)?.with_file_name("trees"))
}

/// The directories that recursive transfers skip, because their files change during a transfer or contain keys.
pub(crate) fn state_directories(context: &Context) -> Vec<PathBuf> {
    directory(context).into_iter().chain(directory_of_trees(context)).collect()
}

impl ResumeStates {
    /// The states of uploads over `connection`. With `resumes`, uploads of earlier runs are resumed.
    pub(crate) fn new(context: &Context, connection: &Connection, resumes: bool) -> Self {
        // An access key can resume only its own uploads, not those begun with its user's login or another key.
        let caller = connection.access_key_id.as_ref().unwrap_or(&connection.user);
        let place = directory(context).map(|directory| {
            Arc::new(StateDirectory {
                directory,
                identity: format!("{}\0{caller}", connection.profile.as_deref().unwrap_or_default()),
                clock: context.seams.clock.clone(),
                console: context.console.clone(),
                resumes,
            })
        });
        Self(place)
    }

    /// Returns the state file for uploading `local` to `to`. Returns `None` if there is no state directory, or if
    /// `local` is small and no earlier run left a state. A small file can have a state if it was large during an
    /// earlier run. The state is then needed to end that run's upload.
    pub(crate) fn state_file(&self, local: &Path, to: &RemotePath) -> Option<ResumeFile> {
        let place = self.0.as_ref()?;
        // Symbolic links are not resolved, so the earlier upload is found even if a link's target has changed.
        let whole = std::path::absolute(local).ok()?;
        let mut name = blake3::Hasher::new();
        name.update(place.identity.as_bytes());
        name.update(b"\0");
        name.update(whole.as_os_str().as_encoded_bytes());
        name.update(b"\0");
        name.update(to.as_str().as_bytes());
        let path = place.directory.join(format!("{}.json", name.finalize().to_hex()));
        if std::fs::metadata(local).ok()?.len() <= KEPT_FROM.get() && !path.exists() {
            return None;
        }
        Some(ResumeFile { path, place: Arc::clone(place) })
    }
}

impl ResumeFile {
    /// Reads the state that an earlier run saved.
    pub(crate) fn load(&self) -> Option<ResumeState> {
        let text = std::fs::read(&self.path).ok()?;
        match serde_json::from_slice(&text) {
            Ok(state) => Some(state),
            Err(error) => {
                tracing::debug!(
                    path = %self.path.display(),
                    %error,
                    "cannot read the saved state of an upload"
                );
                None
            }
        }
    }

    /// Prints a note for the user.
    pub(crate) fn note(&self, text: &str) {
        self.place.console.note(text);
    }

    /// Saves the final state for a resume, or deletes it if there is nothing to resume. If the upload was never
    /// opened, the state of an earlier run remains.
    pub(crate) fn save_or_delete(&self, options: &UploadOptions, result: &Result<UploadDetails, Error>) {
        match result {
            Err(Error::OutcomeUnknown { .. } | Error::UploadInterrupted { .. }) => {
                if let Some(state) = options.checkpoint.current() {
                    write(&self.path, &state);
                }
            }
            Err(Error::UploadFailed { upload: None, .. }) => {}
            Ok(_) | Err(_) => self.delete(),
        }
    }

    /// Deletes the state because there is nothing to resume.
    pub(crate) fn delete(&self) {
        // The file may not exist. If it cannot be deleted, the servers refuse the leftover state later.
        let _ = std::fs::remove_file(&self.path);
    }

    /// Saves the state periodically until the returned guard is dropped.
    #[must_use]
    pub(crate) fn save_periodically(&self, checkpoint: &Checkpoint) -> impl Drop + use<> {
        let (path, clock, checkpoint) = (self.path.clone(), self.place.clock.clone(), checkpoint.clone());
        let ended = Arc::new(Mutex::new(false));
        let writer = task::spawn({
            let ended = Arc::clone(&ended);
            async move {
                // Saves the first state at once. If the process is killed before that, no later run can find the
                // session, and the session keeps its quota reserved for a day.
                checkpoint.started().await;
                let mut written = None;
                loop {
                    let state = checkpoint.current();
                    let progress = state.as_ref().map(|state| (state.upload, state.receipts.len()));
                    if let Some(state) = state
                        && progress != written
                    {
                        written = progress;
                        let (path, ended) = (path.clone(), Arc::clone(&ended));
                        // Writes on a blocking thread because the write calls fsync.
                        let _ = tokio::task::spawn_blocking(move || {
                            let ended = ended.lock();
                            if !*ended {
                                write(&path, &state);
                            }
                        })
                        .await;
                    }
                    // After a failover, the state of the new session is saved at once too.
                    clock.timeout(SAVE_PERIOD, checkpoint.started()).await;
                }
            }
        });
        SaveGuard { writer, ended }
    }
}

/// Stops the writer task on drop. Waits for a write in progress, so that the state is not written again after it is
/// deleted.
struct SaveGuard {
    writer: tokio::task::JoinHandle<()>,
    ended: Arc<Mutex<bool>>,
}

impl Drop for SaveGuard {
    fn drop(&mut self) {
        self.writer.abort();
        *self.ended.lock() = true;
    }
}

fn write(path: &Path, state: &ResumeState) {
    let result = (|| {
        if let Some(directory) = path.parent() {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        }
        durable::write(path, &serde_json::to_vec(state)?, 0o600)
    })();
    if let Err(error) = result {
        tracing::debug!(path = %path.display(), %error, "cannot save the state of the upload");
    }
}

#[cfg(test)]
mod tests {
    use common::time::ManualTime;

    use super::*;
    use client::upload::{Condition, UploadKey};
    use common::ids::{ClusterId, IdempotencyKey, UploadId};
    use common::time::ClusterTime;
    use std::collections::BTreeMap;

    fn state() -> ResumeState {
        ResumeState {
            format: 0,
            key: UploadKey { key: IdempotencyKey::new([7; 16]), born: ClusterTime::from_millis(9) },
            path: "/me/f".to_owned(),
            condition: Condition::Any,
            metadata: BTreeMap::new(),
            cluster: "alpha".to_owned(),
            upload: UploadId::new(2),
            cluster_id: ClusterId::new([5; 16]),
            source: None,
            chunk_bytes: 1 << 20,
            receipts: BTreeMap::new(),
        }
    }

    /// The test clock does not advance, which simulates a process that is killed right after the upload starts.
    #[tokio::test]
    async fn first_resume_state_is_saved_immediately() {
        let directory = tempfile::tempdir().unwrap();
        let place = StateDirectory {
            directory: directory.path().to_owned(),
            identity: String::new(),
            clock: ManualTime::default().clock(),
            console: Console::discarding(false),
            resumes: true,
        };
        let unfinished = ResumeFile { path: directory.path().join("uploads/x.json"), place: Arc::new(place) };
        let kept = unfinished.save_periodically(&Checkpoint::of(state()));
        dbfs_tests::eventually("the state to be saved", async || unfinished.load()).await;
        drop(kept);
        assert_eq!(unfinished.load(), Some(state()));
    }
}
