//! The directory that the node plugin and the mounter share. It outlives both.
//!
//! | Entry | Writer | Content |
//! |---|---|---|
//! | `staged/NAME.json` | The plugin | A [`StagedVolume`]. The mounter unmounts a volume whose file is gone. |
//! | `volumes/NAME/` | The mount process | Its state directory |
//! | `mounter.sock` | The mounter | See `status.rs`. |
//!
//! The two processes are upgraded at different times, so a new field needs a default, and unknown fields are ignored.
//! No volume is ever mounted below this directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use cli::output::failure::Failure;
use common::disk::{create_directories, write_durably};
use serde::{Deserialize, Serialize};

const STAGED: &str = "staged";
const VOLUMES: &str = "volumes";
const SUFFIX: &str = ".json";
const NAME_CHARS_MAX: usize = 48;

/// The file name that stands for a volume id, which can be any text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct VolumeName(String);

impl VolumeName {
    pub(super) fn of(id: &str) -> Self {
        let plain = id.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-', "_");
        Self(format!("{plain:.NAME_CHARS_MAX$}-{:.16}", blake3::hash(id.as_bytes()).to_hex().as_str()))
    }
}

/// A volume that the kubelet has staged. It has no `Debug`, because it holds a secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StagedVolume {
    pub(super) id: String,
    pub(super) mount: MountSettings,
    pub(super) key_id: String,
    pub(super) key_secret: String,
    /// The pods' directories. Each is recorded before it is bound, and forgotten after it is removed.
    pub(super) targets: BTreeMap<PathBuf, Access>,
    /// Grows with each call that needs the mount. The mounter then starts it without delay.
    pub(super) revision: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MountSettings {
    /// The directory in DBFS.
    pub(super) path: String,
    /// The mount point, which is the kubelet's staging directory.
    pub(super) directory: PathBuf,
    /// Flags of `dbfs mount`.
    pub(super) flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Access {
    ReadOnly,
    ReadWrite,
}

#[derive(Clone, Debug)]
pub(super) struct StateDirectory(PathBuf);

impl StateDirectory {
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        [STAGED, VOLUMES]
            .into_iter()
            .try_for_each(|name| create_directories(&path.join(name), 0o700))
            .and_then(|()| path.canonicalize())
            .map(Self)
            .map_err(|error| Failure::local("cannot create the state directory", path, &error))
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.0.join("mounter.sock")
    }

    pub(super) fn mount_state(&self, name: &VolumeName) -> PathBuf {
        self.0.join(VOLUMES).join(&name.0)
    }

    pub(super) fn list_mount_states(&self) -> io::Result<BTreeSet<VolumeName>> {
        self.list(VOLUMES, "")
    }

    pub(super) fn list_staged(&self) -> io::Result<BTreeSet<VolumeName>> {
        self.list(STAGED, SUFFIX)
    }

    fn list(&self, directory: &str, suffix: &str) -> io::Result<BTreeSet<VolumeName>> {
        let mut names = BTreeSet::new();
        for entry in std::fs::read_dir(self.0.join(directory))? {
            let name = entry?.file_name();
            names.extend(name.to_str().and_then(|name| name.strip_suffix(suffix)).map(str::to_owned).map(VolumeName));
        }
        Ok(names)
    }

    /// Fails with [`ErrorKind::InvalidData`] if the file is damaged.
    pub(super) fn read(&self, name: &VolumeName) -> io::Result<Option<StagedVolume>> {
        let path = self.file(name);
        let text = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        // The parser's message could quote the secret.
        let damaged = |_| io::Error::new(ErrorKind::InvalidData, format!("{} is damaged", path.display()));
        serde_json::from_slice(&text).map(Some).map_err(damaged)
    }

    pub(super) fn write(&self, volume: &StagedVolume) -> io::Result<()> {
        write_durably(&self.file(&VolumeName::of(&volume.id)), &serde_json::to_vec_pretty(volume)?, 0o600)
    }

    /// Needs no free space.
    pub(super) fn remove(&self, name: &VolumeName) -> io::Result<()> {
        ignore_missing(std::fs::remove_file(self.file(name)))
    }

    fn file(&self, name: &VolumeName) -> PathBuf {
        self.0.join(STAGED).join(format!("{}{SUFFIX}", name.0))
    }
}

pub(super) fn ignore_missing(removal: io::Result<()>) -> io::Result<()> {
    removal.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_id_becomes_its_own_short_file_name() {
        let long = "ü".repeat(500);
        let ids = ["a/b", "a_b", "../..", "a\0\n", &long, &long[2..]];
        let names = BTreeSet::from(ids.map(|id| VolumeName::of(id).0));
        assert_eq!(names.len(), ids.len());
        assert!(names.iter().all(|name| name.len() < 100 && !name.contains(['/', '.', '\0', '\n'])), "{names:?}");
    }

    #[test]
    fn first_format_opens_also_with_fields_of_later_releases() {
        let text = r#"{"id": "v", "mount": {"path": "/b", "directory": "/s", "flags": ["--write-back"]}, "later": 1,
            "key_id": "k", "key_secret": "s", "targets": {"/t": "read_only", "/u": "read_write"}, "revision": 3}"#;
        let volume: StagedVolume = serde_json::from_str(text).unwrap();
        assert_eq!(Vec::from_iter(volume.targets.into_values()), [Access::ReadOnly, Access::ReadWrite]);
        assert_eq!(VolumeName::of("").0, "-af1349b9f5f9a1a6");
    }
}
