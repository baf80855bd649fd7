//! Decides when the mount process of one volume starts and stops.
//!
//! Invariant: a working mount is unmounted only after it has stored its pending changes, however long the servers are
//! away. Only the mounter's own shutdown ends that wait, and the changes then go to the recovery directory.
//!
//! Time is counted in the ticks of the mounter's loop, so that a pause of the whole host does not look like a hung
//! process.

use std::process::Command;
use std::sync::Arc;

use rustix::process::Signal;

use mount_command::supervised::Heartbeat;
use mount_command::system;

use super::process::MountProcess;
use crate::state::{MountSettings, StagedVolume};
use crate::status::{MountFailure, MountStatus};

/// A kubelet that restarts at the wrong moment never unstages a volume. Its mount could hold a lease forever.
const UNUSED_TICKS_MAX: u64 = 300;
/// A hung process is killed, because the programs that wait for it cannot be.
const SILENT_TICKS_MAX: u64 = 120;
/// How long the containers of a force-deleted pod may continue to use a volume that is unstaged.
const DETACHED_TICKS_MAX: u64 = 30;
/// After this long, a process gets its second signal. The mounter's pod is killed after 300 s.
const TERMINATING_TICKS_MAX: u64 = 200;
const RETRY_TICKS_MAX: u64 = 30;

/// Whether a volume should be mounted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    Staged,
    Unstaged,
    /// The mounter is stopping.
    Shutdown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The process mounts the volume, and pods may then use it.
    Serving,
    /// The mount is no longer needed, and stores its changes. It can return to `Serving`.
    Flushing,
    /// The directory is unmounted. The process exits when the last container has left it.
    Detached { since: u64 },
    /// The process has received SIGTERM.
    Terminating { since: u64 },
    /// The process copies its changes to the recovery directory.
    Rescuing,
}

struct Mount {
    process: MountProcess,
    settings: MountSettings,
    key_secret: String,
    phase: Phase,
    heard_at: u64,
}

pub(super) struct Volume {
    staged: StagedVolume,
    changed_at: u64,
    mount: Option<Mount>,
    failure: Option<MountFailure>,
    retry_at: u64,
    retry_ticks: u64,
}

impl Volume {
    pub(super) const fn new(staged: StagedVolume, now: u64) -> Self {
        Self { staged, changed_at: now, mount: None, failure: None, retry_at: now, retry_ticks: 0 }
    }

    pub(super) fn id(&self) -> &str {
        &self.staged.id
    }

    /// A change cancels the delay after a failure.
    pub(super) fn update(&mut self, staged: StagedVolume, now: u64) {
        if staged != self.staged {
            *self = Self { mount: self.mount.take(), ..Self::new(staged, now) };
        }
    }

    /// Takes the next step towards `demand`. Returns whether a mount that pods could use has died.
    pub(super) fn advance(&mut self, demand: Demand, now: u64, command: impl FnOnce(&StagedVolume) -> Command) -> bool {
        let is_unused = self.staged.targets.is_empty() && now - self.changed_at > UNUSED_TICKS_MAX;
        let demand = if is_unused && demand == Demand::Staged { Demand::Unstaged } else { demand };
        let has_died = self.reap(now);
        match &mut self.mount {
            Some(mount) => mount.advance(&self.staged, demand, now),
            None if demand != Demand::Staged => self.failure = None,
            None if now >= self.retry_at => self.start(command(&self.staged), now),
            None => {}
        }
        if self.heartbeat().is_some() {
            self.failure = None;
            self.retry_ticks = 0;
        }
        has_died
    }

    fn start(&mut self, command: Command, now: u64) {
        let StagedVolume { id, mount: settings, key_secret, .. } = self.staged.clone();
        tracing::info!(volume = id, path = settings.path, "mounting");
        match MountProcess::start(command, id) {
            Ok(process) => {
                self.mount = Some(Mount { process, settings, key_secret, phase: Phase::Serving, heard_at: now });
            }
            Err(error) => {
                let message = format!("cannot start the mount process: {error}");
                self.record_failure(MountFailure { exit: None, message }, now);
            }
        }
    }

    fn reap(&mut self, now: u64) -> bool {
        let Some(exit) = self.mount.as_mut().and_then(|mount| mount.process.check_exit()) else { return false };
        let Some(mount) = self.mount.take() else { return false };
        mount.detach();
        let heartbeat = mount.process.heartbeat();
        let is_unexpected = mount.phase == Phase::Serving || heartbeat.as_ref().is_some_and(|last| last.has_failed);
        if is_unexpected {
            self.record_failure(exit, now);
        }
        is_unexpected && heartbeat.is_some()
    }

    fn record_failure(&mut self, failure: MountFailure, now: u64) {
        tracing::warn!(volume = self.id(), reason = failure.message, "the volume is not mounted");
        self.failure = Some(failure);
        self.retry_ticks = (self.retry_ticks * 2).clamp(1, RETRY_TICKS_MAX);
        self.retry_at = now + self.retry_ticks;
    }

    pub(super) const fn has_process(&self) -> bool {
        self.mount.is_some()
    }

    pub(super) fn heartbeat(&self) -> Option<Arc<Heartbeat>> {
        self.mount.as_ref()?.process.heartbeat()
    }

    pub(super) fn request_flush(&mut self) {
        if let Some(mount) = &mut self.mount {
            mount.process.request_flush();
        }
    }

    pub(super) fn status(&self) -> MountStatus {
        let failure = self.failure.clone();
        let Some((mount, heartbeat)) = self.mount.as_ref().zip(self.heartbeat()) else {
            return MountStatus { failure, ..MountStatus::default() };
        };
        MountStatus {
            device: (mount.phase == Phase::Serving).then(|| heartbeat.device.clone()),
            failure,
            flushes_requested: mount.process.flushes_requested,
            flushes_ended: heartbeat.flushes,
            uploaded_bytes: heartbeat.uploaded_bytes,
        }
    }
}

impl Mount {
    fn advance(&mut self, staged: &StagedVolume, demand: Demand, now: u64) {
        self.kill_if_hung(&staged.id, now);
        let heartbeat = self.process.heartbeat();
        let has_failed = heartbeat.as_ref().is_some_and(|last| last.has_failed);
        let is_flushed = heartbeat.as_ref().is_some_and(|last| last.flushes >= self.process.flushes_requested);
        // A new key never takes the mount away from a pod.
        let has_old_key = self.key_secret != staged.key_secret && staged.targets.is_empty();
        let is_needed = demand == Demand::Staged && self.settings == staged.mount && !has_old_key;
        self.phase = match self.phase {
            Phase::Terminating { since } if now - since > TERMINATING_TICKS_MAX && demand == Demand::Shutdown => {
                self.process.signal(Signal::TERM);
                Phase::Rescuing
            }
            Phase::Terminating { .. } | Phase::Rescuing => self.phase,
            _ if has_failed || demand == Demand::Shutdown => self.terminate(now),
            Phase::Serving | Phase::Flushing if is_needed => Phase::Serving,
            Phase::Serving if heartbeat.is_none() => self.terminate(now),
            Phase::Serving => {
                self.process.request_flush();
                Phase::Flushing
            }
            Phase::Flushing if is_flushed => {
                self.detach();
                Phase::Detached { since: now }
            }
            Phase::Detached { since } if now - since > DETACHED_TICKS_MAX => self.terminate(now),
            Phase::Flushing | Phase::Detached { .. } => self.phase,
        };
    }

    fn kill_if_hung(&mut self, volume: &str, now: u64) {
        if self.process.take_sign_of_life() {
            self.heard_at = now;
        } else if now - self.heard_at > SILENT_TICKS_MAX {
            tracing::error!(volume, "killing a mount process that does not answer");
            self.process.signal(Signal::KILL);
            self.heard_at = now;
        } else if now - self.heard_at > SILENT_TICKS_MAX / 2 {
            // A process that was only stopped can still store its changes.
            self.process.signal(Signal::CONT);
        }
    }

    fn terminate(&self, now: u64) -> Phase {
        self.process.signal(Signal::TERM);
        Phase::Terminating { since: now }
    }

    fn detach(&self) {
        if let Err(error) = system::detach_all(&self.settings.directory) {
            tracing::warn!(directory = %self.settings.directory.display(), %error, "cannot unmount");
        }
    }
}

#[cfg(test)]
mod tests;
