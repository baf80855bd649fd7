//! Recognizes and initializes the disks of a machine.
//!
//! A disk is identified by its label, an empty file with a random name, and not by its path. Invariant: only
//! `dbfs node disk` initializes a path that the machine already knows. An empty directory there is usually the mount
//! point of a disk that is not mounted.

use std::path::{Path, PathBuf};

use cli::output::failure::Failure;
use common::random::Random;
use proto::error::ErrorCode;

use super::data_dir::{KEY_FILE, SETTINGS_FILE, random_id};
use super::origin::{self, Content};
use super::ports::DISKS_MAX;
use super::record::{DISK_DIRECTORY, Disk, Purpose, Record};
use crate::local::provision::{create_for_server, write_if_changed};

const LABEL_PREFIX: &str = "label-";
/// Replaces the label of a disk that was drained.
const REMOVED_LABEL: &str = "removed";

pub(super) fn is_same_path(one: &Path, other: &Path) -> bool {
    one == other || matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// Whether `disk` is mounted at its path.
pub(super) fn is_present(disk: &Disk) -> std::io::Result<bool> {
    disk.directory().join(&disk.label).try_exists()
}

/// Updates the paths of the disks that are now mounted at another of `paths`.
pub(super) fn follow_moves(record: &mut Record, paths: &[PathBuf]) {
    for path in paths {
        let has_moved = |disk: &&mut Disk| {
            path.join(DISK_DIRECTORY).join(&disk.label).exists() && !is_present(disk).unwrap_or(false)
        };
        let Some(moved) = record.disks.iter_mut().find(has_moved) else { continue };
        let number = moved.number;
        let old_path = std::mem::replace(&mut moved.path, path.clone());
        // The old path stays known, so that an empty mount point there is not initialized.
        match record.disks.iter_mut().find(|disk| disk.number != number && disk.path == *path) {
            Some(displaced) => displaced.path = old_path,
            None => record.removed_disks.push(old_path),
        }
    }
}

/// Adds the disk at `path` to `record` for a node, and writes nothing. The caller must [`initialize`] the result before
/// it saves the record.
pub(super) fn add(record: &mut Record, path: &Path, random: &Random) -> Result<Disk, Failure> {
    let has_metadata_disk = record.metadata_disk().is_some_and(|disk| !disk.is_leaving);
    add_for(record, path, if has_metadata_disk { Purpose::Chunks } else { Purpose::WholeNode }, random)
}

/// Like [`add`], for the metadata of the nodes that are added later.
pub(super) fn add_for_metadata(record: &mut Record, path: &Path, random: &Random) -> Result<Disk, Failure> {
    if let Some(other) = record.metadata_disk() {
        return Err(Failure::usage(format!("this machine already has the metadata disk {}", other.path.display()))
            .hint("to replace it, mount the new disk there and run `dbfs node disk replace`"));
    }
    add_for(record, path, Purpose::Metadata, random)
}

fn add_for(record: &mut Record, path: &Path, purpose: Purpose, random: &Random) -> Result<Disk, Failure> {
    if record.disks.len() >= DISKS_MAX {
        return Err(Failure::usage(format!("a machine can have at most {DISKS_MAX} disks")));
    }
    if let Some(outer) = record.disks.iter().find(|disk| path.starts_with(disk.directory())) {
        return Err(Failure::usage(format!("{} is inside the disk {}", path.display(), outer.path.display())));
    }
    check_blank(path, record)?;
    let number = record.disks.iter().map(|disk| disk.number).max().unwrap_or(0).saturating_add(1);
    let disk = Disk { number, path: path.to_owned(), label: new_label(random), is_leaving: false, purpose };
    record.removed_disks.retain(|removed| !is_same_path(removed, path));
    record.disks.push(disk.clone());
    Ok(disk)
}

pub(super) fn new_label(random: &Random) -> String {
    format!("{LABEL_PREFIX}{}", random_id(random))
}

/// Finds out whose data `path` holds. A label without other files is left from an interrupted attempt.
pub(super) fn examine(path: &Path) -> Content {
    let directory = path.join(DISK_DIRECTORY);
    let names = std::fs::read_dir(&directory).and_then(|entries| entries.collect::<Result<Vec<_>, _>>());
    let names = match names {
        Ok(entries) => Vec::from_iter(entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned())),
        // If not even the directory is visible, the first write to the disk reports the cause.
        Err(_) => return if directory.exists() { Content::Unknown } else { Content::Blank },
    };
    if names.iter().all(|name| name.starts_with(LABEL_PREFIX)) {
        return Content::Blank;
    }
    if names.iter().any(|name| name == REMOVED_LABEL) {
        return Content::Removed;
    }
    let Ok(Some(record)) = Record::read(&directory) else { return Content::Unknown };
    match record.disks.iter().find(|disk| names.contains(&disk.label)).map(|disk| disk.is_leaving) {
        Some(false) => Content::InService(record),
        Some(true) => Content::Leaving(record),
        None => Content::Unknown,
    }
}

/// Checks that `path` can become a new disk of the machine `own`.
pub(super) fn check_blank(path: &Path, own: &Record) -> Result<(), Failure> {
    if path.to_str().is_none() {
        return Err(Failure::usage(format!("the path {} is not valid UTF-8", path.display())));
    }
    let table = |file| std::fs::read_to_string(file).unwrap_or_default();
    if let Some(point) = find_unmounted(path, &table("/etc/fstab"), &table("/proc/self/mounts")) {
        let message = format!("{} is listed in /etc/fstab, but is not mounted", point.display());
        return Err(Failure::of(ErrorCode::DataDir, message).hint("mount the disk first"));
    }
    match path.join(DISK_DIRECTORY).try_exists() {
        Ok(_) => origin::refuse(path, &examine(path), Some(own)),
        Err(error) => Err(Failure::local("cannot use the disk", path, &error)),
    }
}

/// The mount point of `path` that `fstab` lists and `mounts` lacks.
fn find_unmounted(path: &Path, fstab: &str, mounts: &str) -> Option<PathBuf> {
    let points = |table: &str| -> Vec<PathBuf> {
        let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
        lines.filter_map(|line| Some(line.split_whitespace().nth(1)?.replace("\\040", " ").into())).collect()
    };
    let listed = points(fstab).into_iter().filter(|point| point.parent().is_some() && path.starts_with(point)).max()?;
    let resolved = listed.canonicalize().unwrap_or_else(|_| listed.clone());
    (!points(mounts).contains(&resolved)).then_some(listed)
}

pub(super) fn initialize(disk: &Disk) -> Result<(), Failure> {
    create_for_server(&disk.directory())?;
    write_if_changed(&disk.directory().join(&disk.label), &[], 0o600)
}

/// Marks a drained disk, so that no machine takes its copy of the record for its own. Does nothing without the disk.
pub(super) fn mark_removed(disk: &Disk) -> Result<(), Failure> {
    if !is_present(disk).unwrap_or(false) {
        return Ok(());
    }
    let directory = disk.directory();
    for secrets in [KEY_FILE, SETTINGS_FILE] {
        // The disk may not have the file.
        let _ = std::fs::remove_file(directory.join(secrets));
    }
    common::disk::rename_durably(&directory.join(&disk.label), &directory.join(REMOVED_LABEL))
        .map_err(|error| Failure::local("cannot change the label in", &directory, &error))
}

/// Undoes [`initialize`].
pub(super) fn uninitialize(disk: &Disk) {
    // A label that remains does not prevent the next attempt.
    let _ = std::fs::remove_file(disk.directory().join(&disk.label));
    let _ = std::fs::remove_dir(disk.directory());
}

#[cfg(test)]
mod tests {
    use common::disk::rename_durably;

    use super::*;

    fn machine(paths: &[PathBuf]) -> Record {
        let mut record = Record::new();
        for path in paths {
            initialize(&add(&mut record, path, &Random::system()).unwrap()).unwrap();
        }
        record
    }

    #[test]
    fn disks_are_found_after_their_mount_points_have_shifted() {
        let root = tempfile::tempdir().unwrap();
        let paths = ["a", "b", "c"].map(|name| root.path().join(name));
        let mut record = machine(&paths);
        std::fs::remove_dir_all(&paths[0]).unwrap();
        rename_durably(&paths[1], &paths[0]).unwrap();
        rename_durably(&paths[2], &paths[1]).unwrap();
        follow_moves(&mut record, &paths);
        let found: Vec<_> = record.disks.iter().map(|disk| (&disk.path, is_present(disk).unwrap())).collect();
        assert_eq!(found, [(&paths[2], false), (&paths[0], true), (&paths[1], true)]);
    }

    #[test]
    fn disk_is_blank_until_it_has_more_than_a_label() {
        let root = tempfile::tempdir().unwrap();
        let record = machine(&[root.path().to_owned()]);
        assert_eq!(check_blank(root.path(), &record), Ok(()));
        std::fs::create_dir(record.disks[0].directory().join("m-disk-1")).unwrap();
        assert_eq!(check_blank(root.path(), &record).unwrap_err().code, ErrorCode::Exists);
    }

    #[test]
    fn disk_says_whether_it_is_in_service() {
        let root = tempfile::tempdir().unwrap();
        let mut record = machine(&[root.path().to_owned()]);
        let directory = record.disks[0].directory();
        crate::machine::data_dir::write_record(&directory, &record).unwrap();
        assert_eq!(examine(root.path()), Content::InService(record.clone()));
        record.disks[0].is_leaving = true;
        crate::machine::data_dir::write_record(&directory, &record).unwrap();
        assert_eq!(examine(root.path()), Content::Leaving(record.clone()));
        mark_removed(&record.disks[0]).unwrap();
        assert_eq!(examine(root.path()), Content::Removed);
    }

    #[test]
    fn metadata_disk_serves_only_later_disks_and_not_their_successors() {
        let root = tempfile::tempdir().unwrap();
        let [old, fast, new] = ["old", "fast", "new"].map(|name| root.path().join(name));
        let random = Random::system();
        let mut record = machine(std::slice::from_ref(&old));
        record.name = "m".to_owned();
        record.other_nodes = vec!["other:7101".to_owned()];
        record.roles = vec![client::machines::ServerRole::Chunkserver];
        add_for_metadata(&mut record, &fast, &random).unwrap();
        assert!(add_for_metadata(&mut record, &new, &random).is_err());
        let label = add(&mut record, &new, &random).unwrap().label;
        crate::machine::roles::add_missing(&mut record, root.path());
        let states = |record: &Record| {
            Vec::from_iter(record.processes.iter().map(|process| record.state_directory_of(process, root.path())))
        };
        let expected = [old.join("dbfs-disk/m-disk-1/data"), fast.join("dbfs-disk/m-disk-3").join(label)];
        assert_eq!(states(&record), expected);
        record.disks[2].label = new_label(&random);
        assert_ne!(states(&record)[1], expected[1]);
    }

    #[test]
    fn listed_mount_point_must_be_mounted() {
        let fstab = "# x /srv/d3\nUUID=1 / ext4\nUUID=2 /srv/d1/ xfs\nUUID=3 /srv/d\\0402 xfs\nx none swap\n";
        let find = |path| find_unmounted(Path::new(path), fstab, "/dev/sdb /srv/d1 xfs rw 0 0\n");
        assert_eq!(find("/srv/d 2/below"), Some("/srv/d 2".into()));
        assert_eq!([find("/srv/d1"), find("/srv/d3")], [None, None]);
    }
}
