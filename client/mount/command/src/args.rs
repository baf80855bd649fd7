//! The arguments of `dbfs mount`.

use std::path::PathBuf;

use common::units::{ByteCount, ParseSpanError, Span};

/// Mounts a directory of DBFS as a local directory
///
/// Runs until `dbfs unmount DIR`, SIGTERM or Ctrl-C. By default, several machines can mount and change the same
/// directory: a file is stored when `close` or `fsync` returns, and the next `open` on any machine sees it.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The remote directory. One in a snapshot, as in /BUCKET@NAME, is mounted read-only
    #[arg(value_name = "PATH")]
    pub(super) path: String,
    /// The mount point: an existing local directory
    #[arg(value_name = "DIR")]
    pub(super) directory: PathBuf,
    /// Lease the directory, and send changes in batches. Faster, but other clients can only read, and a change is
    /// durable only after `fsync` or a short delay
    #[arg(long, conflicts_with = "read_only")]
    pub(super) exclusive: bool,
    /// Send changes in batches until another client needs their directory. Faster, but a change is durable only after
    /// `fsync` or a short delay
    #[arg(long, conflicts_with_all = ["exclusive", "read_only", "no_delegations"])]
    pub(super) write_back: bool,
    /// Ask the servers at every open and listing. Slower, but no other client ever waits for this mount
    #[arg(long, conflicts_with = "exclusive")]
    pub(super) no_delegations: bool,
    /// Refuse all changes
    #[arg(long)]
    pub(super) read_only: bool,
    /// Return when the mount works, and keep it running in the background
    #[arg(long)]
    pub(super) detach: bool,
    /// Let other local users use the mount, subject to the files' modes
    #[arg(long)]
    pub(super) allow_other: bool,
    /// The owner of files and directories that have no stored owner, or only an implied one.
    /// Default: your user id
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(..i64::from(u32::MAX)))]
    pub(super) uid: Option<u32>,
    /// The group of files and directories that have no stored group, or only an implied one.
    /// Default: your group id
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(..i64::from(u32::MAX)))]
    pub(super) gid: Option<u32>,
    /// The permissions that files and directories without a stored mode lack, in octal
    #[arg(long, value_name = "MASK", default_value = "022", value_parser = parse_umask)]
    pub(super) umask: u32,
    /// How long a shared mount caches names and attributes
    #[arg(long, value_name = "DURATION", default_value = "1s")]
    pub(super) cache_ttl: Span,
    /// How long a call waits for the servers before it fails with EIO
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_timeout)]
    pub(super) outage_timeout: Span,
    /// How often an open file that only grows is stored; 0 turns this off
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_interval)]
    pub(super) flush_interval: Span,
    /// The limit on unsent data in memory
    #[arg(long, value_name = "SIZE", default_value = "256MiB")]
    pub(super) memory: ByteCount,
    /// The limit on unsent data in the state directory
    #[arg(long, value_name = "SIZE", default_value = "8GiB")]
    pub(super) staging_size: ByteCount,
    /// Keep up to this much of the data that was read in the state directory, unencrypted, also for later mounts.
    /// Without this flag, the cache of an earlier mount is deleted
    #[arg(long, value_name = "SIZE")]
    pub(super) cache_size: Option<ByteCount>,
    /// The directory for this mount's log, cache, unsent data and unsaved files. Default: one per mount point in
    /// $XDG_STATE_HOME/dbfs/mounts
    #[arg(long, value_name = "DIR")]
    pub(super) state_dir: Option<PathBuf>,
    /// Read DBFS_* variables from this private file. It must have credentials, such as an access key, or name a profile
    #[arg(long, value_name = "FILE", overrides_with = "env_file")]
    pub(super) env_file: Option<PathBuf>,
    /// Serve /metrics and /readyz at this host:port
    #[arg(long, value_name = "ADDRESS")]
    pub(super) metrics: Option<String>,
    /// Report to `dbfs csi mounter`, which runs on this host
    #[arg(long, value_name = "HOST", hide = true, conflicts_with = "detach")]
    pub(super) supervised_on: Option<String>,
}

fn parse_umask(text: &str) -> Result<u32, &'static str> {
    u32::from_str_radix(text, 8).ok().filter(|mask| *mask <= 0o777).ok_or("must be an octal number from 0 to 777")
}

fn parse_timeout(text: &str) -> Result<Span, String> {
    match text.parse::<Span>() {
        Ok(span) if span.get().is_zero() => Err("must be above zero".to_owned()),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

fn parse_interval(text: &str) -> Result<Span, ParseSpanError> {
    if text == "0" { Ok(Span::millis(0)) } else { text.parse() }
}
