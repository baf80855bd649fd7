//! Changes the records of the staged volumes, and the pods' directories. No step waits for a mount.
//!
//! Invariants:
//! - A target never shows an empty directory. It is created only for a working mount, and a dead mount at it is
//!   covered by the next one instead of being removed first.
//! - A target is removed with `rmdir` alone, which cannot delete a file of a volume.
//! - A removal needs neither a readable record nor free space.

use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use tonic::Status;

use mount_command::system::detach_all;
use mount_command::table::Table;

use super::bind::DetachedMount;
use super::requests::Publication;
use crate::state::{Access, StagedVolume, StateDirectory, VolumeName, ignore_missing};
use crate::status::Answer;

pub(super) struct Host {
    pub(super) state: StateDirectory,
}

impl Host {
    pub(super) fn stage(&self, mut volume: StagedVolume) -> Result<(), Status> {
        if let Some(earlier) = self.read(&VolumeName::of(&volume.id))? {
            let is_same = earlier.mount.path == volume.mount.path && earlier.mount.directory == volume.mount.directory;
            if !earlier.targets.is_empty() {
                if !is_same {
                    return Err(Status::already_exists(describe_conflict(&earlier)));
                }
                // A restarted kubelet stages again. Options that were edited meanwhile wait until the pods have left.
                volume.mount = earlier.mount;
            }
            volume.targets = earlier.targets;
            volume.revision = earlier.revision + 1;
        }
        self.write(&volume)
    }

    /// Tells the mounter to unmount the volume, unless pods use it.
    pub(super) fn unstage(&self, name: &VolumeName) -> Result<(), Status> {
        let table = read_table()?;
        let targets = self.read(name)?.map(|volume| volume.targets).unwrap_or_default();
        if let Some(target) = targets.keys().find(|target| table.find(target).is_some()) {
            return Err(Status::failed_precondition(format!("the volume is still published at {}", target.display())));
        }
        self.state.remove(name).map_err(|error| Status::unavailable(format!("cannot remove the record: {error}")))
    }

    pub(super) fn record_target(&self, publication: &Publication) -> Result<(), Status> {
        let Publication { name, path, staging_directory, target, access, excludes_other_pods } = publication;
        let mut volume = self.read(name)?.ok_or_else(|| Status::failed_precondition("the volume is not staged"))?;
        // The kubelet stages only one of two PersistentVolumes that have the same handle.
        if *staging_directory != volume.mount.directory || path.as_ref().is_some_and(|it| *it != volume.mount.path) {
            return Err(Status::failed_precondition(describe_conflict(&volume)));
        }
        if target.starts_with(staging_directory) {
            return Err(Status::invalid_argument("the target path is inside the staging path"));
        }
        let is_taken = match volume.targets.insert(target.clone(), *access) {
            Some(earlier) => earlier != *access,
            None => read_table()?.find(target).is_some_and(|it| !it.is_dbfs() || it.source != volume.mount.path),
        };
        if is_taken {
            return Err(Status::already_exists(format!("{} is mounted with other settings", target.display())));
        }
        if *excludes_other_pods && volume.targets.len() > 1 {
            return Err(Status::failed_precondition("another pod uses the volume, whose mode is ReadWriteOncePod"));
        }
        volume.revision += 1;
        self.write(&volume)
    }

    pub(super) fn publish(&self, publication: &Publication, device: &str) -> Result<(), Status> {
        let Publication { staging_directory, target, access, .. } = publication;
        // `repair` forgets a target that does not exist yet.
        self.record_target(publication)?;
        if read_table()?.find(target).is_some_and(|entry| entry.device == device) {
            return Ok(());
        }
        bind(staging_directory, device, target, *access).map_err(|error| {
            std::fs::remove_dir(target).ok();
            cannot("mount the volume at", target, &error)
        })
    }

    /// Returns whether other pods still use the volume.
    pub(super) fn unpublish(&self, name: &VolumeName, target: &Path) -> Result<bool, Status> {
        detach_all(target).map_err(|error| cannot("unmount", target, &error))?;
        ignore_missing(std::fs::remove_dir(target)).map_err(|error| cannot("remove", target, &error))?;
        let Ok(Some(mut volume)) = self.read(name) else { return Ok(false) };
        if volume.targets.remove(target).is_some() {
            // `repair` repeats a write that fails.
            self.write(&volume).ok();
        }
        Ok(!volume.targets.is_empty())
    }

    pub(super) fn has_directory(&self, name: &VolumeName, directory: &Path) -> Result<bool, Status> {
        Ok(self.read(name)?.is_some_and(|it| it.targets.contains_key(directory) || it.mount.directory == directory))
    }

    /// Binds restarted mounts to their targets, and forgets the directories that the kubelet has removed.
    pub(super) fn repair(&self, mounts: &Answer) -> Result<(), Status> {
        let table = read_table()?;
        for (name, status) in mounts {
            if let Err(error) = self.repair_volume(name, status.device.as_deref(), &table) {
                tracing::warn!(?name, %error, "cannot update the record of a volume");
            }
        }
        Ok(())
    }

    fn repair_volume(&self, name: &VolumeName, device: Option<&str>, table: &Table) -> io::Result<()> {
        let Some(mut volume) = self.state.read(name)? else { return Ok(()) };
        let count = volume.targets.len();
        volume.targets.retain(|target, _| exists(target));
        for (target, access) in &volume.targets {
            let mounted = table.find(target).map(|entry| entry.device.as_str());
            let Some(device) = device.filter(|_| device != mounted) else { continue };
            match bind(&volume.mount.directory, device, target, *access) {
                Ok(()) => tracing::info!(volume = volume.id, ?target, "bound the volume again"),
                Err(error) => tracing::warn!(volume = volume.id, ?target, %error, "cannot bind the volume again"),
            }
        }
        if volume.targets.is_empty() && !exists(&volume.mount.directory) {
            self.state.remove(name)
        } else if volume.targets.len() < count {
            self.state.write(&volume)
        } else {
            Ok(())
        }
    }

    /// A damaged record counts as missing, so that the volume can be unstaged or staged again.
    fn read(&self, name: &VolumeName) -> Result<Option<StagedVolume>, Status> {
        match self.state.read(name) {
            Err(error) if error.kind() == ErrorKind::InvalidData => Ok(None),
            read => read.map_err(|error| Status::unavailable(format!("cannot read the volume's record: {error}"))),
        }
    }

    fn write(&self, volume: &StagedVolume) -> Result<(), Status> {
        self.state.write(volume).map_err(|error| Status::unavailable(format!("cannot record the volume: {error}")))
    }
}

fn bind(source: &Path, device: &str, target: &Path, access: Access) -> io::Result<()> {
    let copy = DetachedMount::copy(source, device, access)?;
    if !exists(target) {
        // If someone unmounts the target, this mode keeps unprivileged pods from writing to the host's disk.
        std::fs::DirBuilder::new().mode(0o000).create(target)?;
    }
    copy.attach(target)
}

/// Unlike `stat`, `readlink` sends no request to a file system that is mounted at `path`.
pub(super) fn exists(path: &Path) -> bool {
    !path.read_link().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

fn describe_conflict(volume: &StagedVolume) -> String {
    let StagedVolume { id, mount, .. } = volume;
    let place = mount.directory.display();
    format!("volume {id:?} is staged as {} at {place}: give each PersistentVolume its own volumeHandle", mount.path)
}

fn read_table() -> Result<Table, Status> {
    Table::read().map_err(|error| Status::unavailable(format!("cannot read the mount table: {error}")))
}

/// After `UNAVAILABLE`, the kubelet assumes that the call may have taken effect, and later undoes it.
pub(super) fn cannot(verb: &str, path: &Path, error: &io::Error) -> Status {
    Status::unavailable(format!("cannot {verb} {}: {error}", path.display()))
}
