//! The configuration file, with one section per crate. Unknown keys are rejected.
//!
//! `config.yaml` at the root of the repository lists every key with its default and a comment; a test compares it
//! with the code.

use std::collections::BTreeSet;
use std::path::Path;

use cli::context::Context;
use cli::options::Environment;
use cli::output::failure::Failure;
use common::config::flatten;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::key_source::KeySource;

/// `config.yaml` at the root of the repository.
pub(crate) const DEFAULTS_TEXT: &str = include_str!("../../../config.yaml");

/// Prints the commented default configuration, or with `--json` only the keys and values.
pub fn print_defaults(context: &Context) -> Result<(), Failure> {
    if context.console.is_json() {
        return context.console.document(&Config::default());
    }
    context.console.raw(DEFAULTS_TEXT.as_bytes())
}

/// The whole file. Each process reads only its own sections.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    pub log: Log,
    pub metrics: server::probes::Config,
    pub network: Network,
    pub encryption: KeySource,
    pub supernode: supernode::Config,
    pub chunkserver: chunkserver::Config,
    pub gateway: gateway::Config,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// A level, or directives such as `info,dbfs_consensus=debug`.
    pub filter: String,
}

impl Default for Log {
    fn default() -> Self {
        Self { filter: "info,openraft=error".to_owned() }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Network {
    /// Empty for the usual one.
    congestion_control: String,
}

impl Network {
    /// The congestion control algorithm for the server's connections, if one is set. Fails if the kernel does not offer
    /// it.
    pub(crate) fn congestion_control(&self) -> Result<Option<String>, Failure> {
        let name = &self.congestion_control;
        match std::fs::read_to_string("/proc/sys/net/ipv4/tcp_available_congestion_control") {
            _ if name.is_empty() => Ok(None),
            Ok(known) if !known.split_whitespace().any(|known| known == name) => {
                let message = format!(
                    "network.congestion_control: '{name}' is not available; the kernel offers: {}",
                    known.trim()
                );
                Err(Failure::of(ErrorCode::Config, message))
            }
            _ => Ok(Some(name.clone())),
        }
    }
}

impl Config {
    /// Sets each empty `host` to this machine's host name.
    pub fn set_default_host(&mut self) {
        for named in [&mut self.supernode.host, &mut self.chunkserver.host, &mut self.gateway.host] {
            if named.is_empty() {
                *named = host();
            }
        }
    }
}

/// This machine's host name, the default for `host`. The node name would be a wrong default, because two nodes on one
/// machine must count as one failure domain.
pub fn host() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Reads `file`, then `DBFS__SECTION__KEY` from `environment`, then `set` (`key=value`). Later values override
/// earlier ones.
pub fn load(file: &Path, environment: &Environment, set: &[String]) -> Result<Config, Failure> {
    let refuse = |error: common::config::Error| Failure::of(ErrorCode::Config, common::error::chain(&error));
    let config: Config = common::config::load(file).map_err(refuse)?;
    let secrets =
        [&config.metrics.token, &config.supernode.admin.secret_access_key, &config.supernode.sso.client_secret];
    if secrets.iter().any(|secret| !secret.is_empty()) {
        common::private::check_private(file)?;
    }
    common::config::apply(config, &overrides(environment, set)?).map_err(refuse)
}

fn overrides(environment: &Environment, set: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let mut overrides = common::config::overrides_in(environment.pairs());
    for pair in set {
        let (key, value) = pair.split_once('=').ok_or_else(|| Failure::usage(format!("'{pair}' is not key=value")))?;
        overrides.push((key.to_owned(), value.to_owned()));
    }
    Ok(overrides)
}

/// The keys that the user has set, even to their defaults. `config` is the result of [`load`] for the other arguments.
pub(crate) fn explicit_keys(
    config: &Config,
    file: &Path,
    environment: &Environment,
    set: &[String],
) -> BTreeSet<String> {
    let defaults = flatten(&Config::default());
    // A pipe cannot be read again. The comparison still finds the keys that it has changed.
    let mut values = flatten(config);
    values.retain(|key, value| defaults.get(key) != Some(value));
    values.extend(flatten(&common::config::load::<serde_json::Value>(file).unwrap_or_default()));
    values.extend(overrides(environment, set).unwrap_or_default());
    values.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cli::output::failure::Exit;

    #[test]
    fn unknown_congestion_control_is_rejected() {
        let chosen = |name: &str| Network { congestion_control: name.to_owned() }.congestion_control();
        assert_eq!((chosen("").unwrap(), chosen("reno").unwrap()), (None, Some("reno".to_owned())));
        assert_eq!(chosen("ren").unwrap_err().exit, Exit::Usage);
    }

    #[test]
    fn default_file_matches_the_defaults_in_code() {
        let parsed: Config = common::config::parse(DEFAULTS_TEXT).unwrap();
        assert_eq!(parsed, Config::default());
    }

    /// Every key of the serialised default is in the file, at the same path, with a comment above it.
    #[test]
    fn the_file_has_every_key_with_a_comment() {
        let documented = flatten(&common::config::parse::<serde_json::Value>(DEFAULTS_TEXT).unwrap());
        for key in flatten(&Config::default()).into_keys() {
            assert!(documented.contains_key(&key), "config.yaml lacks {key}");
        }
        let mut commented = false;
        for line in DEFAULTS_TEXT.lines() {
            let trimmed = line.trim_start();
            if !trimmed.is_empty() && !trimmed.starts_with('#') && !trimmed.starts_with('-') {
                assert!(commented || trimmed.contains(" # "), "no comment above: {line}");
            }
            commented = trimmed.starts_with('#');
        }
    }

    #[test]
    fn every_documented_sso_setup_loads_and_restricts_logins() {
        let recipes = include_str!("../../../docs/sso-providers.md").split("\n## ").skip(1);
        let sections: Vec<&str> = recipes.chain([include_str!("../../../docs/sso.md")]).collect();
        assert!(sections.len() > 1, "the page has no recipes");
        for section in sections {
            let mut blocks = section.split("```").filter_map(|block| block.strip_prefix("yaml\n"));
            let settings = blocks.find(|block| block.contains("supernode:")).expect(section);
            let sso = common::config::parse::<Config>(settings).expect(settings).supernode.sso;
            assert!(sso.issuer.starts_with("https://") && !sso.client_id.is_empty(), "{settings}");
            assert_eq!(sso.check_claim_rules(), Ok(()), "{settings}");
            assert!(sso.is_restricted(), "{settings}");
        }
    }

    #[test]
    fn key_with_its_default_value_is_explicit_in_every_layer() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("c.yaml");
        std::fs::write(&file, "chunkserver:\n  limits: {data_threads: 2}\n").unwrap();
        let environment = Environment::of([("DBFS__CHUNKSERVER__VOTERS", "0")]);
        let set = ["supernode.voters=3".to_owned()];
        let config = load(&file, &environment, &set).unwrap();
        let keys = Vec::from_iter(explicit_keys(&config, &file, &environment, &set));
        assert_eq!(keys, ["chunkserver.limits.data_threads", "chunkserver.voters", "supernode.voters"]);
    }

    #[test]
    fn layers_apply_in_order_and_mistakes_are_named() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("c.yaml");
        std::fs::write(&file, "log:\n  filter: warn\nmetrics:\n  listen: 127.0.0.1:1\n").unwrap();
        let environment = Environment::of([("DBFS__METRICS__LISTEN", "127.0.0.1:2"), ("DBFS_LOG", "x")]);
        let config = load(&file, &environment, &["log.filter=debug".to_owned()]).unwrap();
        assert_eq!((config.log.filter.as_str(), config.metrics.listen.as_str()), ("debug", "127.0.0.1:2"));
        let none = Environment::default();
        assert_eq!(load(&file, &none, &["log.colour=red".to_owned()]).unwrap_err().exit, Exit::Usage);
        std::fs::write(&file, "log:\n  fliter: warn\n").unwrap();
        let failure = load(&file, &none, &[]).unwrap_err();
        assert!(failure.message.contains("fliter") && failure.code == "E_CONFIG", "{failure}");
        assert!(load(&directory.path().join("missing"), &none, &[]).is_err());
    }
}
