//! `dbfs up --encrypt`: adds a master key to the configurations of a stopped installation. Each server converts its
//! data when it starts.

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::Failure;
use common::encryption::MasterKeys;
use proto::error::ErrorCode;
use role::config::{self, Config};
use role::key_source::KeySource;

use super::layout::{InstallationDir, Kind, Plan, absolute};
use super::process::RunningProcesses;
use crate::encryption::key_file;
use crate::text_file;

/// The source of the master keys of the first supernode, if it has one.
pub fn configured_source(context: &Context, home: &InstallationDir) -> Option<KeySource> {
    let name = match home.plan().ok()? {
        Some(plan) => plan.supernodes.into_iter().next()?.name,
        // All processes of `dbfs server` have the same keys.
        None => RunningProcesses::load(&home.running_file()).processes.into_keys().next()?,
    };
    let config = config::load(&home.config(&name), &context.environment, &[]).ok()?;
    Some(config.encryption).filter(KeySource::is_set)
}

/// Checks the key file that the user named, and returns its absolute path.
pub(super) fn check_key_file(file: &Path) -> Result<PathBuf, Failure> {
    MasterKeys::read_file(file)?;
    absolute(file)
}

/// Refuses a key file that `--reset` would delete.
pub(super) fn check_survives_reset(file: &Path, home: &InstallationDir) -> Result<(), Failure> {
    match (file.canonicalize(), home.path().canonicalize()) {
        (Ok(file), Ok(home)) if file.starts_with(&home) => {
            Err(Failure::usage(format!("--reset would delete {}", file.display()))
                .hint("copy the key file to another directory, and pass that copy"))
        }
        _ => Ok(()),
    }
}

/// Configures a key file for every server that has no master key yet. If `named` is `None`, uses the installation's
/// default key file.
pub(super) fn enable(home: &InstallationDir, plan: &Plan, named: Option<&Path>) -> Result<(), Failure> {
    let key = named.map_or_else(|| home.key_file(), Path::to_owned);
    let mut changes = Vec::new();
    for (process, ..) in plan.processes().into_iter().filter(|(_, kind, _)| *kind != Kind::Gateway) {
        let file = home.config(&process.name);
        changes.extend(with_key(&file, &key, named.is_some())?.map(|text| (file, text)));
    }
    if changes.is_empty() {
        return Ok(());
    }
    if !home.running_processes(plan).processes.is_empty() {
        return Err(Failure::of(ErrorCode::Exists, "cannot encrypt an installation while it is running")
            .hint("stop it with `dbfs down` first"));
    }
    key_file::create(&key)?;
    changes.iter().try_for_each(|(file, text)| text_file::replace(file, text))
}

/// Returns the text of the configuration `file` with `key` added, or `None` if it already has a master key.
fn with_key(file: &Path, key: &Path, is_named: bool) -> Result<Option<String>, Failure> {
    let refuse = |reason: &str| {
        Failure::of(ErrorCode::Config, format!("cannot add the key file to {}: {reason}", file.display()))
            .hint("set encryption.key_file in that file, and start without --encrypt")
    };
    let text = text_file::read(file)?;
    let present = common::config::parse::<Config>(&text).map_err(|reason| refuse(&reason))?.encryption;
    if present.is_set() {
        let is_other = is_named && present != KeySource::from_file(key);
        return if is_other { Err(refuse("it names another master key")) } else { Ok(None) };
    }
    let path = key.to_str().ok_or_else(|| refuse("the path is not valid UTF-8"))?;
    let text = format!("{}\nencryption:\n  key_file: {}\n", text.trim_end(), serde_json::json!(path));
    common::config::parse::<Config>(&text).map_err(|reason| refuse(&reason))?;
    Ok(Some(text))
}
