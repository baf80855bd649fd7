//! The settings of a machine's processes: the defaults, then the installation's, then its file, then its variables.
//!
//! The data directory and every disk have a copy of the installation's settings and of the file's (`settings.json`).
//! The machine therefore starts with them without a quorum, and after the loss of its system disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::options::Environment;
use cli::output::failure::Failure;
use common::config::{flatten, overrides_in};
use common::error::chain;
use proto::error::ErrorCode;
use proto::machines::v1::Setting;
use proto::machines::{is_in_section, is_local_setting, is_secret_setting};
use role::config::{self, Config};
use serde::{Deserialize, Serialize};

use super::data_dir::{DataDir, KEY_FILE, SETTINGS_FILE};
use super::record::{Disk, Record};
use crate::local::provision::write_if_changed;
use crate::local::ready::ADMIN;
use crate::text_file;

/// The keys that `dbfs server` sets itself, by section.
const MANAGED_KEYS: [(&str, &str); 4] = [
    ("metrics", "listen hide_stores targets_file"),
    ("supernode", "name zone host data_dir identity_dir listen advertise found join"),
    (
        "chunkserver",
        "cluster node zone host data_dir identity_dir listen advertise found join supernodes store.directories \
         kv.listen kv.advertise",
    ),
    ("gateway", "name identity_dir supernodes"),
];

/// Values by their dotted keys, as in variables.
pub(super) type Values = BTreeMap<String, String>;

/// The content of `settings.json`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Kept {
    /// The supernodes' digest of `shared`.
    pub(super) digest: String,
    shared: Values,
    /// The file of `--config`, which had `file_values`.
    file: Option<PathBuf>,
    file_values: Values,
}

impl Kept {
    /// Prefers a copy with secrets. Without a copy, the machine gets the installation's settings at its check-in.
    pub(super) fn find(data: &DataDir, record: &Record) -> Self {
        let mut disks = Vec::from_iter(&record.disks);
        disks.sort_by_key(|disk| !disk.directory().join(KEY_FILE).exists());
        let mut directories = std::iter::once(data.path().to_owned()).chain(disks.into_iter().map(Disk::directory));
        directories.find_map(|directory| text_file::read_json(&directory.join(SETTINGS_FILE))).unwrap_or_default()
    }

    pub(super) fn write(&self, directory: &Path) -> Result<(), Failure> {
        write_if_changed(&directory.join(SETTINGS_FILE), &serde_json::to_vec_pretty(self).unwrap_or_default(), 0o600)
    }

    /// The copy for a disk that may not have the machine's key.
    pub(super) fn without_secrets(&self) -> Self {
        let mut copy = self.clone();
        copy.shared.retain(|key, _| !is_secret_setting(key));
        copy.file_values.retain(|key, _| !is_secret_setting(key));
        if copy.shared != self.shared {
            "incomplete".clone_into(&mut copy.digest);
        }
        // A start without the file's secrets could open the metrics to everyone.
        copy.file.take_if(|_| copy.file_values != self.file_values);
        copy
    }
}

#[derive(Clone)]
pub(super) struct Settings {
    /// The result of all layers.
    pub(super) base: Config,
    /// The result without the installation's settings.
    own: Config,
    /// The values of the file and the variables.
    local: Values,
    pub(super) kept: Kept,
    /// The file of `--config`, if it is missing and its copy is used.
    pub(super) missing_file: Option<PathBuf>,
    pub(super) data: DataDir,
}

impl Settings {
    /// Reads the file that `record` names, and the environment.
    pub(super) fn load(context: &Context, data: &DataDir, record: &Record, mut kept: Kept) -> Result<Self, Failure> {
        let environment = &context.environment;
        let missing_file = record.config.clone().filter(|file| matches!(file.try_exists(), Ok(false)));
        if missing_file.is_none() || kept.file != missing_file {
            kept.file_values = record.config.as_deref().map(read_file).transpose()?.unwrap_or_default();
            kept.file.clone_from(&record.config);
        }
        let layers = || kept.file_values.clone().into_iter().chain(overrides_in(environment.pairs()));
        let local = layers().collect();
        let mut own = apply(Config::default(), layers())?;
        check_unmanaged(&own)?;
        add_administrator(&mut own, environment, data)?;
        let (digest, shared) = (kept.digest.clone(), kept.shared.clone());
        Self { base: own.clone(), own, local, kept, missing_file, data: data.clone() }.with_shared(digest, shared)
    }

    /// The settings of a machine elsewhere, which has `local` in its file or its variables.
    pub(super) fn of_other_machine(local: Values, data: &DataDir) -> Result<Self, Failure> {
        let own = apply(Config::default(), local.clone())?;
        Ok(Self { base: own.clone(), own, local, kept: Kept::default(), missing_file: None, data: data.clone() })
    }

    /// Replaces the installation's settings.
    pub(super) fn with_shared(&self, digest: String, mut shared: Values) -> Result<Self, Failure> {
        shared.retain(|key, _| !is_local_setting(key));
        let applicable = shared.clone().into_iter().filter(|(key, _)| !self.local.contains_key(key));
        let mut base = apply(self.own.clone(), applicable)?;
        base.supernode.admin.clone_from(&self.base.supernode.admin);
        Ok(Self { base, kept: Kept { digest, shared, ..self.kept.clone() }, ..self.clone() })
    }

    /// Whether a layer has `key`, even with its default value.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.local.contains_key(key) || self.kept.shared.contains_key(key)
    }

    /// The values of the file and the variables, for the supernodes.
    pub(super) fn describe_local(&self) -> Vec<Setting> {
        let is_private = |key: &str| is_in_section(key, "encryption") || is_in_section(key, "supernode.admin");
        let shown = flatten(&self.own).into_iter().filter(|(key, _)| self.local.contains_key(key) && !is_private(key));
        shown.map(|(key, value)| Setting::without_secret(&key, &value)).collect()
    }

    /// The addresses that the user has set in vain. They are not refused, because they have their default values.
    pub(super) fn ignored_addresses(&self) -> impl Iterator<Item = &str> {
        let keys = ["supernode.listen", "chunkserver.listen.control", "chunkserver.listen.data"];
        keys.into_iter().filter(|key| self.local.contains_key(*key))
    }
}

pub(super) fn apply(config: Config, values: impl IntoIterator<Item = (String, String)>) -> Result<Config, Failure> {
    common::config::apply(config, &Vec::from_iter(values))
        .map_err(|error| Failure::of(ErrorCode::Config, chain(&error)))
}

/// The keys that `file` has, with their values.
fn read_file(file: &Path) -> Result<Values, Failure> {
    let mut values = flatten(&config::load(file, &Environment::default(), &[]).map_err(|failure| {
        if file.exists() {
            failure
        } else {
            failure.hint("restore the file, or name another one with --config; it may be empty")
        }
    })?);
    let written: serde_json::Value =
        common::config::load(file).map_err(|error| Failure::of(ErrorCode::Config, chain(&error)))?;
    let written = flatten(&written);
    // A key may be written under an earlier name.
    let defaults = flatten(&Config::default());
    values.retain(|key, value| written.contains_key(key) || defaults.get(key) != Some(value));
    Ok(values)
}

fn add_administrator(config: &mut Config, environment: &Environment, data: &DataDir) -> Result<(), Failure> {
    let admin = &mut config.supernode.admin;
    let read = |name| environment.get(name).map(common::text::trim_token);
    match (read("DBFS_ADMIN_ACCESS_KEY_ID"), read("DBFS_ADMIN_SECRET_ACCESS_KEY")) {
        (None, None) => {}
        (Some(id), Some(secret)) => {
            proto::account::check_key_credentials(id, secret).map_err(|rule| {
                Failure::usage(format!("DBFS_ADMIN_ACCESS_KEY_ID or DBFS_ADMIN_SECRET_ACCESS_KEY: {rule}"))
            })?;
            id.clone_into(&mut admin.access_key_id);
            secret.clone_into(&mut admin.secret_access_key);
        }
        _ => return Err(Failure::usage("set both DBFS_ADMIN_ACCESS_KEY_ID and DBFS_ADMIN_SECRET_ACCESS_KEY")),
    }
    if admin.user.is_empty() {
        ADMIN.clone_into(&mut admin.user);
    }
    if admin.password_file.as_os_str().is_empty() {
        admin.password_file = data.home.password_file();
    }
    Ok(())
}

fn check_unmanaged(base: &Config) -> Result<(), Failure> {
    let given = serde_json::to_value(base).unwrap_or_default();
    let defaults = serde_json::to_value(Config::default()).unwrap_or_default();
    for (section, keys) in MANAGED_KEYS {
        for key in keys.split_whitespace() {
            let pointer = format!("/{section}/{}", key.replace('.', "/"));
            if given.pointer(&pointer) != defaults.pointer(&pointer) {
                return Err(Failure::of(ErrorCode::Config, format!("`dbfs server` sets {section}.{key} itself"))
                    .hint("remove the key; `dbfs server --help` lists the flags for names, addresses and disks"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> Values {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn every_default_survives_as_text() {
        assert_eq!(apply(Config::default(), flatten(&Config::default())).unwrap(), Config::default());
    }

    #[test]
    fn installation_cannot_store_a_key_that_the_server_sets() {
        for (section, keys) in MANAGED_KEYS {
            keys.split_whitespace().for_each(|key| assert!(is_local_setting(&format!("{section}.{key}")), "{key}"));
        }
    }

    #[test]
    fn local_default_overrides_the_installation_and_local_keys_are_not_shared() {
        let local = values(&[("supernode.timings.trash_keep", "7d")]);
        let shared = values(&[
            ("supernode.timings.trash_keep", "90d"),
            ("supernode.public_read", "false"),
            ("encryption.key_command", r#"["false"]"#),
        ]);
        let settings = Settings::of_other_machine(local, &DataDir::at("/data".into())).unwrap();
        let mut expected = Config::default();
        expected.supernode.public_read = false;
        assert_eq!(settings.with_shared("digest".to_owned(), shared).unwrap().base, expected);
    }

    #[test]
    fn copy_without_secrets_claims_to_be_neither_the_file_nor_the_table() {
        let secret = values(&[("metrics.token", "sesame")]);
        let kept = Kept { digest: "d".into(), shared: secret.clone(), file: Some("/f".into()), file_values: secret };
        assert!(kept.without_secrets() == Kept { digest: "incomplete".into(), ..Kept::default() });
    }

    mod fuzz {
        use dbfs_tests::fuzz::{Target, run};

        use super::*;

        #[test]
        fn mutated_settings_are_refused_or_round_trip() {
            let read = |bytes: &[u8]| {
                let kept: Kept = serde_json::from_slice(bytes).ok()?;
                apply(Config::default(), kept.shared.clone()).ok().map(|_| kept.shared)
            };
            let write =
                |shared: &Values| serde_json::to_vec(&Kept { shared: shared.clone(), ..Kept::default() }).unwrap();
            run(&[Target::new("kept settings", [values(&[("supernode.voters", "3")])], write, read)]);
        }
    }
}
