//! Finds cargo, and the programs that `.ci/run` has installed.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

pub(crate) fn cargo(directory: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(directory);
    command
}

/// Adds the programs that `.ci/run` has installed to `PATH`. The virtual environment comes first, so that `python3`
/// finds its packages.
pub(crate) fn search_path(root: &Path) -> Result<OsString> {
    let tools = root.join("target/tools");
    let mut installed: Vec<_> = std::fs::read_dir(&tools).into_iter().flatten().flatten().map(|it| it.path()).collect();
    installed.sort();
    let mut directories = vec![tools.join("python/bin")];
    directories.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    directories.extend(["/usr/sbin", "/sbin"].map(PathBuf::from));
    directories.extend(installed.iter().flat_map(|prefix| [prefix.join("bin"), prefix.join("sbin")]));
    directories.retain(|directory| directory.is_dir());
    std::env::join_paths(directories).context("extend PATH")
}
