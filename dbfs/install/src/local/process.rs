//! Records the running processes of an installation, and finds them again if the record is lost.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use cli::output::failure::Failure;
use cli::process::Identity;
use common::disk::write_durably;
use serde::{Deserialize, Serialize};

/// The servers of this machine that run with one of `configs`, found by their command lines.
fn find_servers(configs: &BTreeMap<String, PathBuf>) -> Vec<(String, Identity)> {
    let all = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.filter_map(|pid| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let mut arguments = line.split(|byte| *byte == 0).skip(1);
        if !matches!(arguments.next()?, b"supernode" | b"chunkserver" | b"gateway") || arguments.next()? != b"--config"
        {
            return None;
        }
        let config = Path::new(OsStr::from_bytes(arguments.next()?));
        let (name, _) = configs.iter().find(|(_, own)| own.as_path() == config)?;
        Some((name.clone(), Identity::from_pid(pid)?))
    })
    .collect()
}

/// The running processes of an installation, as `running.json` records them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RunningProcesses {
    /// The `dbfs up` that runs in the foreground and restarts its children, if there is one.
    pub(crate) supervisor: Option<Identity>,
    /// The servers, by name.
    pub(crate) processes: BTreeMap<String, Identity>,
}

impl RunningProcesses {
    /// Reads `path` and leaves out processes that have ended. A missing or damaged file counts as empty.
    pub(crate) fn load(path: &Path) -> Self {
        let all: Self = crate::text_file::read_json(path).unwrap_or_default();
        Self {
            supervisor: all.supervisor.filter(Identity::is_running),
            processes: all.processes.into_iter().filter(|(_, process)| process.is_running()).collect(),
        }
    }

    /// Finds which of the processes in `configs` are running. `configs` maps each process name to its configuration
    /// file. Reads the file at `path` and then scans the command lines of all processes, since that file may be
    /// missing, damaged or out of date.
    pub(crate) fn find(path: &Path, configs: &BTreeMap<String, PathBuf>) -> Self {
        let mut running = Self::load(path);
        running.processes.retain(|name, _| configs.contains_key(name));
        for (name, identity) in find_servers(configs) {
            running.processes.entry(name).or_insert(identity);
        }
        running
    }

    pub(crate) fn save(&self, path: &Path) -> Result<(), Failure> {
        let fail = |error: std::io::Error| Failure::local("cannot write", path, &error);
        let text = serde_json::to_vec_pretty(self).map_err(|error| fail(error.into()))?;
        write_durably(path, &text, 0o600).map_err(fail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    #[test]
    fn processes_are_found_without_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("running.json");
        let config = directory.path().join("alpha-1/config.yaml");
        let configs = BTreeMap::from([("alpha-1".to_owned(), config.clone())]);
        // Runs a shell script named `supernode`, so that the shell has the same command line as a real supernode.
        std::fs::write(directory.path().join("supernode"), "read line\n").unwrap();
        let mut role = Command::new("sh")
            .arg0("dbfs")
            .args(["supernode", "--config"])
            .arg(&config)
            .current_dir(directory.path())
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let of = |running: &RunningProcesses| running.processes.get("alpha-1").map(|found| found.pid);
        while of(&RunningProcesses::find(&file, &configs)).is_none() {
            std::thread::yield_now();
        }
        for text in ["", "{", r#"{"supervisor":null,"processes":{"old":7}}"#] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(of(&RunningProcesses::find(&file, &configs)), Some(role.id()), "{text}");
        }
        let others = BTreeMap::from([("alpha-1".to_owned(), directory.path().join("config.yaml"))]);
        assert_eq!(of(&RunningProcesses::find(&file, &others)), None);
        role.kill().unwrap();
        role.wait().unwrap();
        assert_eq!(of(&RunningProcesses::find(&file, &configs)), None);
    }

    #[test]
    fn ended_processes_are_left_out() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("running.json");
        assert_eq!(RunningProcesses::load(&path), RunningProcesses::default());
        let mut child = Command::new("sleep").arg("60").stdin(Stdio::null()).spawn().unwrap();
        let running = RunningProcesses {
            supervisor: Identity::own(),
            processes: BTreeMap::from([("a".to_owned(), Identity::from_pid(child.id()).unwrap())]),
        };
        running.save(&path).unwrap();
        assert_eq!(RunningProcesses::load(&path), running);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(RunningProcesses::load(&path).processes.is_empty());
    }
}
