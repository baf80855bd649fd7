//! Asks the mounter about a volume, and waits for it. Every wait ends before the kubelet's deadline of two minutes.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use cli::output::failure::Exit;
use common::time::Clock;
use tonic::{Code, Status};

use crate::state::VolumeName;
use crate::status::{self, Answer, MountFailure, MountStatus, Question};

const POLL: Duration = Duration::from_millis(100);
const MOUNT_WAIT: Duration = Duration::from_secs(90);
const FLUSH_WAIT: Duration = Duration::from_secs(20);
const UNMOUNT_WAIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flush {
    /// The changes are stored or in the recovery directory, or their process is dead.
    Ended,
    Progressing,
    /// The servers or the mount process do not answer.
    Stalled,
}

pub(super) struct MounterClient {
    pub(super) socket: PathBuf,
    pub(super) clock: Clock,
}

impl MounterClient {
    pub(super) async fn list(&self) -> io::Result<Answer> {
        status::ask(&self.socket, &Question::default(), &self.clock).await
    }

    pub(super) async fn status(&self, name: &VolumeName) -> Result<MountStatus, Status> {
        Ok(self.list().await.map_err(|error| no_answer(&error))?.remove(name).unwrap_or_default())
    }

    /// Returns the device of the mount.
    pub(super) async fn wait_until_mounted(&self, name: &VolumeName) -> Result<String, Status> {
        let waiting = async {
            loop {
                match self.status(name).await? {
                    MountStatus { device: Some(device), .. } => return Ok(device),
                    MountStatus { failure: Some(failure), .. } => return Err(to_status(&failure)),
                    _ => self.clock.sleep(POLL).await,
                }
            }
        };
        let late = || Status::unavailable("the volume is not mounted yet: see the log of csi-mounter on this host");
        self.clock.timeout(MOUNT_WAIT, waiting).await.ok_or_else(late)?
    }

    /// Lets the mount store its pending changes.
    pub(super) async fn flush(&self, name: &VolumeName) -> Flush {
        let question = Question { flush: Some(name.clone()) };
        let answer = status::ask(&self.socket, &question, &self.clock).await;
        let Some(first) = answer.ok().and_then(|mut answer| answer.remove(name)) else { return Flush::Ended };
        let started = self.clock.now();
        while let Ok(latest) = self.status(name).await {
            // A new process counts from zero.
            if latest.flushes_ended >= first.flushes_requested.min(latest.flushes_requested) {
                break;
            }
            if self.clock.now().since(started) > FLUSH_WAIT {
                return if latest.uploaded_bytes > first.uploaded_bytes { Flush::Progressing } else { Flush::Stalled };
            }
            self.clock.sleep(POLL).await;
        }
        Flush::Ended
    }

    pub(super) async fn wait_until_unmounted(&self, name: &VolumeName) -> Result<(), Status> {
        let waiting = async {
            loop {
                match self.list().await {
                    Ok(answer) if answer.contains_key(name) => self.clock.sleep(POLL).await,
                    Err(error) if !is_stopped(&error) => return Err(no_answer(&error)),
                    _ => return Ok(()),
                }
            }
        };
        let late = || Status::unavailable("the mount is still storing its last changes");
        self.clock.timeout(UNMOUNT_WAIT, waiting).await.ok_or_else(late)?
    }
}

/// The mount processes end with the mounter.
fn is_stopped(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
}

fn no_answer(error: &io::Error) -> Status {
    Status::unavailable(format!("`dbfs csi mounter` (the pod csi-mounter) does not answer on this host: {error}"))
}

fn to_status(failure: &MountFailure) -> Status {
    let codes = [
        (Exit::Usage, Code::InvalidArgument),
        (Exit::NotFound, Code::NotFound),
        (Exit::Denied, Code::PermissionDenied),
        (Exit::Conflict, Code::FailedPrecondition),
    ];
    let known = codes.into_iter().find(|(exit, _)| failure.exit == Some(exit.number().into()));
    let code = known.map_or(Code::Unavailable, |(_, code)| code);
    Status::new(code, format!("cannot mount the volume: {}", failure.message))
}
