//! Checks that a server can get its master key, and that all servers encrypt if one does.

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::encryption::{ask_servers, summarize};
use cli::output::failure::Failure;
use client::names::Report;
use common::encryption::{MasterKeys, key_file};
use raft_server::backup::stored::{self, Backup};
use role::config::Config;

use super::finding::Finding;

/// Checks the master keys of `config` against the data keys in the server's directories.
pub(super) async fn check_keys(context: &Context, config: &Config) -> Vec<Finding> {
    let problem = |failure: Failure| Finding::problem(failure.message, format!("see `dbfs explain {}`", failure.code));
    let (supernode, node) = (&config.supernode.data_dir, &config.chunkserver.data_dir);
    let mut directories: Vec<PathBuf> = Vec::from_iter((!supernode.as_os_str().is_empty()).then(|| supernode.clone()));
    if !node.as_os_str().is_empty() {
        directories.push(node.join("group"));
        directories.extend(config.chunkserver.store.directories.iter().map(|disk| disk.path.clone()));
    }
    if directories.is_empty() {
        return Vec::new();
    }
    let keys = match config.encryption.load(context).await {
        Ok(keys) => keys,
        Err(failure) => return vec![problem(failure)],
    };
    let errors = directories.iter().filter_map(|directory| key_file::read(directory, keys.as_ref()).err());
    let problems: Vec<Finding> = errors.map(|error| problem(error.into())).collect();
    match keys {
        Some(keys) if problems.is_empty() => {
            let usable = Finding::ok(format!("master key {} is usable", keys.current()));
            std::iter::once(usable).chain(check_latest_backup(&config.supernode.backup.directory, &keys)).collect()
        }
        _ => problems,
    }
}

/// Reports a latest backup in `directory` that lacks the current key. A restore takes that backup.
fn check_latest_backup(directory: &Path, keys: &MasterKeys) -> Option<Finding> {
    let latest = Backup::open(stored::find(directory).ok()?.last()?).ok()?;
    let (path, fix) = (latest.path.display(), "keep the earlier keys until `dbfs backup list` shows the current one");
    match latest.key() {
        Some(key) if key == keys.current() => None,
        Some(key) if keys.ids().contains(&key) => {
            Some(Finding::hint(format!("the latest backup, {path}, needs the earlier master key {key}"), fix))
        }
        Some(key) => Some(Finding::problem(
            format!("the latest backup, {path}, needs master key {key}, which this server does not have"),
            "add that key below the current one, or write a new backup there with `dbfs backup create`",
        )),
        None => Some(Finding::hint(format!("the latest backup, {path}, is not encrypted"), "run `dbfs backup create`")),
    }
}

/// Returns `None` if no server encrypts.
pub(super) async fn compare(context: &Context, installation: &Report) -> Result<Option<Finding>, Failure> {
    let servers = ask_servers(context, installation).await?;
    let unencrypted = servers.iter().filter(|server| server.encrypted == Some(false));
    let unencrypted = Vec::from_iter(unencrypted.map(|server| server.name.as_str())).join(", ");
    Ok(summarize(&servers).map(|summary| match unencrypted.is_empty() {
        true => Finding::ok(format!("data is encrypted at rest: {summary}")),
        false => Finding::problem(
            format!("some servers encrypt their data, but these do not: {unencrypted}"),
            "set encryption.key_file on them, and restart them one at a time",
        ),
    }))
}
