//! The global options and the environment variables that can set them. A flag overrides a `DBFS_*` variable, which
//! overrides the profile, which overrides the default.

use std::collections::BTreeMap;
use std::path::PathBuf;

use common::text::{Secret, trim_value};
use common::units::ByteCount;

use client::BYTES_PER_SECOND_MIN;
use client::access::KeyCredentials;
use client::profile::Store;
use proto::error::ErrorCode;

use crate::output::failure::{Exit, Failure};

/// The variable with the id of an access key.
pub const ACCESS_KEY_ID: &str = "DBFS_ACCESS_KEY_ID";
/// The variable with the secret of an access key.
pub const SECRET_ACCESS_KEY: &str = "DBFS_SECRET_ACCESS_KEY";
/// The variables that decide who logs in.
pub(crate) const CREDENTIALS: [&str; 5] =
    [ACCESS_KEY_ID, SECRET_ACCESS_KEY, "DBFS_TOKEN", "DBFS_USER", "DBFS_PASSWORD"];

/// When to enable a feature that is meant for terminals.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum When {
    /// On a terminal.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// Options that every command has.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Options {
    /// Print results and errors as JSON: one document, or one object per line for streams
    #[arg(long, global = true, help_heading = "Every command")]
    pub json: bool,
    /// Print only the result and errors
    #[arg(short, long, global = true, help_heading = "Every command")]
    pub quiet: bool,
    /// Print more detail; repeat for debug output
    #[arg(short, long, global = true, action = clap::ArgAction::Count, conflicts_with = "quiet",
          help_heading = "Every command")]
    pub verbose: u8,
    /// Use colour on stderr
    #[arg(
        long,
        global = true,
        value_name = "WHEN",
        default_value = "auto",
        help_heading = "Every command",
        hide_possible_values = true,
        help = "Use colour: auto, always or never (NO_COLOR is respected)"
    )]
    pub color: When,
    /// Show progress: auto, always or never
    #[arg(
        long,
        global = true,
        value_name = "WHEN",
        default_value = "auto",
        help_heading = "Every command",
        hide_possible_values = true
    )]
    pub progress: When,
    /// Limit the transfer rate, in bytes per second, for example 10MiB
    #[arg(
        long,
        global = true,
        value_name = "RATE",
        value_parser = parse_bandwidth,
        help_heading = "Every command"
    )]
    pub bwlimit: Option<ByteCount>,
    /// Answer yes to confirmation prompts
    #[arg(long, global = true, help_heading = "Every command")]
    pub yes: bool,
    /// Treat paths and search words literally, never as patterns (or set DBFS_NO_GLOB=1)
    #[arg(long, global = true, help_heading = "Every command")]
    pub no_glob: bool,
    /// The profile to use: an installation and a user
    #[arg(long, global = true, value_name = "NAME", env = "DBFS_PROFILE", help_heading = "Every command")]
    pub profile: Option<String>,
    /// Comma-separated addresses (host:port) of supernodes, or of the home cluster's chunkservers; one reachable
    /// address is enough
    #[arg(
        long,
        global = true,
        value_name = "ADDRESSES",
        env = "DBFS_ENDPOINTS",
        value_delimiter = ',',
        help_heading = "Every command"
    )]
    pub endpoints: Vec<String>,
    /// File with the installation's CA certificate (PEM)
    #[arg(long, global = true, value_name = "FILE", env = "DBFS_CA", help_heading = "Every command")]
    pub ca: Option<PathBuf>,
    /// Whether the command's own `--dry-run` is set. See [`is_dry_run`].
    #[arg(skip)]
    pub dry_run: bool,
}

/// Whether `--dry-run` is set, at any level of subcommands.
pub fn is_dry_run(matches: &clap::ArgMatches) -> bool {
    matches!(matches.try_get_one::<bool>("dry_run"), Ok(Some(true)))
        || matches.subcommand().is_some_and(|(_, below)| is_dry_run(below))
}

/// The variable that names the data directory of `dbfs server`.
pub const SERVER_DATA: &str = "DBFS_SERVER_DATA";
/// The data directory of the system service.
pub const SERVICE_DATA_DIR: &str = "/var/lib/dbfs/server";

/// The administrator's profile that `dbfs server` keeps in `data_dir`.
pub fn server_profiles(data_dir: &std::path::Path) -> Store {
    Store::in_config_home(&data_dir.join("client"))
}

fn parse_bandwidth(text: &str) -> Result<ByteCount, String> {
    let rate: ByteCount = text.parse().map_err(|error| format!("{error}"))?;
    if rate < BYTES_PER_SECOND_MIN {
        return Err(format!(
            "must be at least {BYTES_PER_SECOND_MIN}, because slower transfers are treated as stalled"
        ));
    }
    Ok(rate)
}

/// The environment variables, read once at the start. Secrets come from here, from a prompt or from stdin, never from
/// an argument.
#[derive(Clone, Default)]
pub struct Environment(BTreeMap<String, String>);

/// Omits the values, because some are secrets.
impl std::fmt::Debug for Environment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Environment {
    /// The environment of this process. Skips values that are not UTF-8.
    pub fn of_process() -> Self {
        let pairs = std::env::vars_os().filter_map(|(name, value)| {
            let name = name.into_string().ok()?;
            Some((name, value.into_string().ok()?))
        });
        Self(pairs.collect())
    }

    /// An environment with exactly these variables.
    pub fn of<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let owned = pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        Self(owned.collect())
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// Describes credentials that ask for another identity than the saved login of `user`, but cannot log in. A
    /// password alone asks for no other identity.
    pub(crate) fn incomplete_credentials(&self, user: &str) -> Option<String> {
        if self.value("DBFS_USER").is_some_and(|named| !named.eq_ignore_ascii_case(user)) {
            return Some("DBFS_USER is set without DBFS_PASSWORD".to_owned());
        }
        let is_empty = |name: &&str| *name != "DBFS_PASSWORD" && self.0.get(*name).is_some_and(String::is_empty);
        CREDENTIALS.into_iter().find(is_empty).map(|name| format!("{name} is empty"))
    }

    /// The value of `name`, if it is set and not empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Like [`Environment::get`], but strips a byte order mark and a line ending, because secrets are often copied from
    /// files.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.get(name).map(trim_value)
    }

    /// The password in `DBFS_PASSWORD`.
    pub fn password(&self) -> Option<Secret> {
        self.get("DBFS_PASSWORD").map(Secret::of)
    }

    /// The access key, if its variables are set. Fails if only one of them is set.
    pub fn access_key(&self) -> Result<Option<KeyCredentials>, Failure> {
        let (set, missing) = match (self.value(ACCESS_KEY_ID), self.value(SECRET_ACCESS_KEY)) {
            (Some(id), Some(secret)) => return Ok(Some(KeyCredentials::new(id.trim(), secret.trim()))),
            (None, None) => return Ok(None),
            (Some(_), None) => (ACCESS_KEY_ID, SECRET_ACCESS_KEY),
            (None, Some(_)) => (SECRET_ACCESS_KEY, ACCESS_KEY_ID),
        };
        Err(Failure::usage(format!("{set} is set, but {missing} is not"))
            .hint("set both to use an access key, or neither to use your login"))
    }

    /// The TCP congestion control that the user has chosen for a command's connections.
    pub fn congestion_control(&self) -> Option<String> {
        self.get("DBFS_CONGESTION_CONTROL").map(str::to_owned)
    }

    pub fn pairs(&self) -> impl Iterator<Item = (String, String)> + '_ {
        self.0.iter().map(|(name, value)| (name.clone(), value.clone()))
    }

    /// Returns an XDG base directory: the value of `variable` if it is an absolute path, otherwise
    /// `$HOME/<below_home>`.
    pub fn xdg(&self, variable: &str, below_home: &str) -> Option<PathBuf> {
        // The specification requires that relative paths are ignored.
        let named = self.get(variable).map(PathBuf::from).filter(|path| path.is_absolute());
        named.or_else(|| self.get("HOME").map(|home| PathBuf::from(home).join(below_home)))
    }

    /// The profiles in `$XDG_CONFIG_HOME/dbfs/` or `~/.config/dbfs/`.
    pub fn profiles(&self) -> Result<Store, Failure> {
        let home = self.xdg("XDG_CONFIG_HOME", ".config").ok_or_else(|| {
            Failure::new(Exit::Other, ErrorCode::NoHome, "neither HOME nor XDG_CONFIG_HOME is set")
                .hint("set HOME, so that profiles can be stored")
        })?;
        Ok(Store::in_config_home(&home))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_follow_the_xdg_specification() {
        let own = Environment::of([("XDG_CONFIG_HOME", "/c"), ("HOME", "/h")]);
        assert_eq!(own.xdg("XDG_CONFIG_HOME", ".config"), Some(PathBuf::from("/c")));
        assert_eq!(own.xdg("XDG_DATA_HOME", ".local/share"), Some(PathBuf::from("/h/.local/share")));
        let relative = Environment::of([("XDG_CONFIG_HOME", "c")]);
        assert_eq!(relative.xdg("XDG_CONFIG_HOME", ".config"), None);
    }
}
