//! The flags of `dbfs server`.

use std::ffi::OsString;
use std::io::Read;
use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::Failure;
use client::machines::JoinToken;

use super::address::parse_host;
use super::ports::{Ports, RANGE};
use super::record::Record;
use crate::local::layout::absolute;

const NAME_BYTES_MAX: usize = 40;
const TOKEN_FILE_BYTES_MAX: u64 = 4096;

/// Runs and supervises all servers of this machine.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The first machine creates an installation. There, `dbfs invite` prints the command for the next machine. Flags are \
remembered, so later starts need none. The servers listen on the TCP ports 7001 to 7299.

The first start reads the administrator's password from DBFS_ADMIN_PASSWORD, and creates the buckets in DBFS_BUCKETS \
(separated by commas). DBFS_ADMIN_ACCESS_KEY_ID and DBFS_ADMIN_SECRET_ACCESS_KEY set an access key for S3 clients.

Examples:
  dbfs server --disk /srv/d1 --disk /srv/d2
  dbfs server --join host1 --token-file token --disk /srv/d1 --disk /srv/d2")]
pub struct Args {
    /// The directory for settings, logs and backups. Default: $DBFS_SERVER_DATA, or $XDG_DATA_HOME/dbfs/server
    #[arg(long, value_name = "DIR")]
    pub(super) data: Option<PathBuf>,
    /// The mount point of a disk (repeatable; the fastest first). Default: the data directory
    #[arg(long, value_name = "DIR")]
    disk: Vec<PathBuf>,
    /// A fast disk for the metadata of the disks that are added with it or later. They then need it to run
    #[arg(long, value_name = "DIR")]
    metadata_disk: Option<PathBuf>,
    /// The name or IP address at which others reach this machine. Default: auto
    #[arg(long, value_name = "HOST", value_parser = parse_host)]
    address: Option<String>,
    /// Join the installation of this machine
    #[arg(long, value_name = "HOST[:PORT]")]
    pub(super) join: Option<String>,
    /// The file with the token from `dbfs invite`, or - for stdin. A new token adds its roles.
    /// Default: $DBFS_JOIN_TOKEN
    #[arg(long, value_name = "FILE", requires = "join")]
    token_file: Option<PathBuf>,
    /// Serve the console and S3 without TLS. --plain-http=false turns TLS on again
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(hide_possible_values = true)]
    plain_http: Option<bool>,
    /// The name of a new machine. Default: its host name
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    name: Option<String>,
    /// The rack or room of this machine
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// The site of the cluster that this machine founds, or of a machine without a cluster
    #[arg(long, value_name = "SITE", value_parser = common::site::parse)]
    site: Option<String>,
    /// Move all ports, so that they begin at this one (default 7001)
    #[arg(long, value_name = "PORT")]
    #[arg(value_parser = clap::value_parser!(u16).range(1024..=i64::from(u16::MAX - RANGE)))]
    first_port: Option<u16>,
    /// A file with this machine's own settings, such as its master key. It overrides `dbfs config`
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Run as the systemd service dbfs-server, now and after each boot (root)
    #[arg(long, conflicts_with_all = ["data", "prepare", "check"])]
    pub(super) service: bool,
    /// Initialize the disks and join, but start nothing
    #[arg(long, conflicts_with = "check")]
    pub(super) prepare: bool,
    /// Check that the running server is ready, and print its addresses
    #[arg(long)]
    pub(super) check: bool,
}

fn parse_name(text: &str) -> Result<String, String> {
    let name = text.trim().to_ascii_lowercase();
    if name.is_empty() || name != to_name(&name) {
        return Err(format!("write 1 to {NAME_BYTES_MAX} letters, digits and inner hyphens"));
    }
    Ok(name)
}

/// The first label of `host`, in the characters that a machine's name may have.
fn to_name(host: &str) -> String {
    let label = host.chars().take_while(|letter| *letter != '.').take(NAME_BYTES_MAX);
    let name: String = label.map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '-' }).collect();
    name.trim_matches('-').to_ascii_lowercase()
}

fn normalize(path: &Path) -> Result<PathBuf, Failure> {
    Ok(absolute(path)?.components().collect())
}

impl Args {
    pub const fn supervises(&self) -> bool {
        !(self.service || self.prepare || self.check)
    }

    pub(super) fn disks(&self) -> Result<Vec<PathBuf>, Failure> {
        self.disk.iter().map(|path| normalize(path)).collect()
    }

    pub(super) fn metadata_disk(&self) -> Result<Option<PathBuf>, Failure> {
        self.metadata_disk.as_deref().map(normalize).transpose()
    }

    pub(super) fn all_disks(&self) -> Result<Vec<PathBuf>, Failure> {
        Ok(self.disks()?.into_iter().chain(self.metadata_disk()?).collect())
    }

    /// Stores the given flags in `record`, except for the disks.
    pub(super) fn remember(&self, record: &mut Record) -> Result<(), Failure> {
        if record.name.is_empty() {
            let name = self.name.clone().unwrap_or_else(|| to_name(&role::config::host()));
            record.name = if name.is_empty() { "machine".to_owned() } else { name };
        } else if self.name.as_ref().is_some_and(|name| !record.name.starts_with(name)) {
            // The supernodes append a number to a name that is taken.
            return Err(Failure::usage(format!("this machine is called {}, and cannot be renamed", record.name)));
        }
        if self.address.is_some() {
            record.former_address.clear();
        }
        match self.address.as_deref() {
            Some("auto") => record.is_address_fixed = false,
            Some(address) => {
                record.is_address_fixed = true;
                address.clone_into(&mut record.address);
            }
            None => {}
        }
        if let Some(zone) = &self.zone {
            record.zone.clone_from(zone);
        }
        if let Some(site) = self.site.as_ref().filter(|_| record.processes.is_empty() || record.is_founding) {
            record.site.clone_from(site);
        }
        if let Some(file) = &self.config {
            record.config = Some(absolute(file)?);
        }
        record.ports = self.first_port.map_or(record.ports, Ports);
        record.plain_http = self.plain_http.unwrap_or(record.plain_http);
        Ok(())
    }

    /// The warning for a `--site` that the machine of `record` does not have. It is no error, because the flags of the
    /// first start must still work after an administrator has changed the site.
    pub(super) fn site_warning(&self, record: &Record) -> Option<String> {
        let site = self.site.as_ref().filter(|site| !site.eq_ignore_ascii_case(&record.site))?;
        let own = if record.site.is_empty() { "no site".to_owned() } else { format!("the site {}", record.site) };
        let command = match record.cluster.as_str() {
            "" => format!("node set --host {}", record.name),
            cluster => format!("cluster set {cluster}"),
        };
        let remedy = format!("`dbfs {command} --site {site}` changes that");
        Some(format!("--site works only at the first start, and this machine has {own}; {remedy}"))
    }

    /// The flags that describe the machine, for another process.
    pub(super) fn to_flags(&self) -> Result<Vec<OsString>, Failure> {
        let mut flags = Vec::new();
        for disk in self.disks()? {
            flags.extend(["--disk".into(), disk.into_os_string()]);
        }
        if let Some(disk) = self.metadata_disk()? {
            flags.extend(["--metadata-disk".into(), disk.into_os_string()]);
        }
        if let Some(file) = &self.config {
            flags.extend(["--config".into(), absolute(file)?.into_os_string()]);
        }
        for (flag, value) in [
            ("address", self.address.clone()),
            ("join", self.join.clone()),
            ("name", self.name.clone()),
            ("zone", self.zone.clone()),
            ("site", self.site.clone()),
            ("plain-http", self.plain_http.map(|value| value.to_string())),
            ("first-port", self.first_port.map(|value| value.to_string())),
        ] {
            flags.extend(value.map(|value| OsString::from(format!("--{flag}={value}"))));
        }
        Ok(flags)
    }

    pub(super) fn token(&self, context: &Context) -> Result<Option<JoinToken>, Failure> {
        let text = match &self.token_file {
            Some(file) => Some(
                read_start(file, TOKEN_FILE_BYTES_MAX).map_err(|error| Failure::local("cannot read", file, &error))?,
            ),
            None => context.environment.get("DBFS_JOIN_TOKEN").map(str::to_owned),
        };
        Ok(text.map(|text| text.parse::<JoinToken>()).transpose()?)
    }
}

/// Reads at most `bytes_max` of `file`, or of stdin for `-`.
pub(super) fn read_start(file: &Path, bytes_max: u64) -> std::io::Result<String> {
    let input: Box<dyn Read> =
        if file == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(file)?) };
    let mut bytes = Vec::new();
    input.take(bytes_max).read_to_end(&mut bytes)?;
    common::text::decode(&bytes)
}
