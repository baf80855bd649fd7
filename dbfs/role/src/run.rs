//! `dbfs supernode`, `dbfs chunkserver` and `dbfs gateway`: run one role in the foreground, until SIGTERM, SIGINT or
//! the closing of the lifeline, a pipe from the parent process (`lifeline.rs`).
//!
//! Invariant (P11): a role that cannot start reports the reason in one line with a code and a hint, changes nothing
//! on disk, and exits with a code other than 0.

use std::convert::Infallible;
use std::error::Error;
use std::io::ErrorKind;
use std::num::NonZeroU32;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chunkstore::config::StoreConfig;
use chunkstore::disk_identity::owner_at;
use clap::builder::NonEmptyStringValueParser;
use cli::context::Context;
use cli::logs;
use cli::output::failure::{Exit, Failure};
use client::machines::ServerRole;
use common::encryption::{self, MasterKeys};
use common::error::{Kind, chain};
use common::private::{check_private, check_private_files};
use common::shutdown::Shutdown;
use common::task;
use common::tls::Identity;
use prometheus::Registry;
use proto::error::ErrorCode;
use server::probes;
use server::readiness::Readiness;
use tokio::sync::watch;

use crate::config::{self, Config};
use crate::hardware::Hardware;
use crate::rejoin::{self, Directories};
use crate::{lifeline, pre_release, traces};

/// Creating this file in a node's `data_dir` makes the node reload its list of disks. The node then deletes the file.
pub const RELOAD_FILE: &str = "reload";
/// How often a node checks for [`RELOAD_FILE`].
const RELOAD_PERIOD: Duration = Duration::from_secs(2);

/// Runs a role of the installation in the foreground.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub server: ServerArgs,
    /// Create the group if all peers in `join` are running and belong to none. With =NAME, only if this process is NAME
    #[arg(long, value_name = "NAME", require_equals = true, value_parser = NonEmptyStringValueParser::new())]
    found: Option<Option<String>>,
    /// If this member was decommissioned, rename its directories and exit. The next start joins as a new member
    #[arg(long)]
    rejoin_if_retired: bool,
    /// Fail if this node has chunks, but has lost its data_dir
    #[arg(long, hide = true)]
    require_metadata: bool,
}

/// The options of every role.
#[derive(Clone, Debug, clap::Args)]
pub struct ServerArgs {
    /// The configuration file
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// Override a configuration key, for example log.filter=debug (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Derive the default limits from 1/N of the cores and the memory, if servers share a machine
    #[arg(long, value_name = "N", default_value = "1")]
    hardware_divisor: NonZeroU32,
    /// Exit when stdin closes, which means that the parent process has exited
    #[arg(long, hide = true)]
    lifeline: bool,
    /// The file that stderr is redirected to; it is rotated
    #[arg(long, hide = true, value_name = "FILE")]
    log: Option<PathBuf>,
}

impl Args {
    /// Whether `--found` applies to the process `name`.
    pub fn should_found_group(&self, name: &str) -> bool {
        self.found.as_ref().is_some_and(|wanted| wanted.as_ref().is_none_or(|wanted| wanted == name))
    }
}

/// Runs a supernode until `context.shutdown`.
pub(crate) async fn supernode(context: &Context, args: Args) -> Result<(), Failure> {
    let (mut config, owner) = prepare(context, &args.server, |config| {
        let own = &config.supernode;
        owner("supernodes", &[&own.name, &own.advertise, &own.listen])
    })?;
    config.supernode.found |= args.should_found_group(&config.supernode.name);
    let own = &config.supernode;
    check_startup(own.validate(), &own.identity_dir, &own.data_dir)?;
    check_private(&own.admin.password_file)?;
    warn_if_root(&own.data_dir);
    let keys = config.encryption.load(context).await?;
    let seams = start_monitoring(context, &config, &owner, keys, &context.shutdown).await?;
    let directories = args.rejoin_if_retired.then(|| Directories::of_supernode(own));
    derive_limits(context, &args.server, &mut config, ServerRole::Supernode);
    let readiness = seams.readiness.clone();
    let ended = rejoin::run(context, directories, readiness, supernode::run(config.supernode, seams)).await?;
    ended.map_err(|error| role_failure("supernode", error.kind(), &error))
}

/// Raises the limits that the user has not set to this process's share of the machine, and logs them.
fn derive_limits(context: &Context, args: &ServerArgs, config: &mut Config, role: ServerRole) {
    let explicit = config::explicit_keys(config, &args.config, &context.environment, &args.set);
    let share = Hardware::detect().share(args.hardware_divisor);
    share.derive_limits(config, |key| explicit.contains(key));
    share.log_limits(config, role);
}

/// Warns if root runs a server in the `data_dir` of another user.
fn warn_if_root(data_dir: &Path) {
    if let Some(warning) = common::disk::ownership::root_warning(data_dir) {
        tracing::warn!("{warning}");
    }
}

/// Identifies the process in metrics and traces. An unnamed process is identified by its address, as in its Raft group.
fn owner(cluster: &str, names: &[&String]) -> probes::Owner {
    let node = names.iter().copied().find(|name| !name.is_empty());
    probes::Owner { cluster: cluster.to_owned(), node: node.cloned().unwrap_or_default() }
}

/// Starts the endpoint for metrics and probes, which runs until `end`, and returns the server's dependencies.
async fn start_monitoring(
    context: &Context,
    config: &Config,
    owner: &probes::Owner,
    keys: Option<MasterKeys>,
    end: &Shutdown,
) -> Result<supernode::Seams, Failure> {
    let mut seams = seams(context, keys);
    let until_end = supernode::Seams { shutdown: end.clone(), ..seams.clone() };
    probes::serve(&config.metrics, owner, &until_end).await.map_err(|error| match error {
        probes::Error::Listen { .. } => Failure::of(ErrorCode::Address, chain(&error))
            .hint("configure another address at metrics.listen, or leave it empty"),
        probes::Error::Metrics(_) => Failure::of(ErrorCode::Process, chain(&error)),
    })?;
    if let Some(name) = config.network.congestion_control()? {
        seams.network = common::net::Network::tcp(Some(name));
    }
    Ok(seams)
}

/// The dependencies that this process provides to a server.
pub fn seams(context: &Context, keys: Option<MasterKeys>) -> supernode::Seams {
    supernode::Seams {
        clock: context.seams.clock.clone(),
        random: context.seams.random.clone(),
        network: context.seams.network.clone(),
        shutdown: context.shutdown.clone(),
        metrics: Registry::new(),
        readiness: Readiness::default(),
        reload: context.reload.clone(),
        keys,
    }
}

/// Runs a chunkserver until `context.shutdown`.
pub(crate) async fn chunkserver(context: &Context, args: Args) -> Result<(), Failure> {
    let (mut config, owner) = prepare(context, &args.server, |config| {
        let own = &config.chunkserver;
        owner(&own.cluster, &[&own.node, &own.advertise.control, &own.listen.control])
    })?;
    config.chunkserver.found |= args.should_found_group(&config.chunkserver.node);
    let own = &config.chunkserver;
    check_startup(own.validate(), &own.identity_dir, &own.data_dir)?;
    check_private_files(&own.data_dir.join("group"))?;
    if args.require_metadata {
        Box::pin(check_metadata_exists(own, &args.server.config)).await?;
    }
    warn_if_root(&own.data_dir);
    let keys = config.encryption.load(context).await?;
    let seams = start_monitoring(context, &config, &owner, keys, &context.shutdown).await?;
    let (disks, configured) = watch::channel(config.chunkserver.store.clone());
    let rereading = reread_disks(context, &args.server, own.data_dir.join(RELOAD_FILE), &disks);
    let directories = args.rejoin_if_retired.then(|| Directories::of_node(own));
    derive_limits(context, &args.server, &mut config, ServerRole::Chunkserver);
    let readiness = seams.readiness.clone();
    let server = chunkserver::run(config.chunkserver, chunkserver::Disks::Configured(configured), seams);
    let ended = tokio::select! {
        ended = rejoin::run(context, directories, readiness, server) => ended?,
        never = rereading => match never {},
    };
    ended.map_err(|error| role_failure("chunkserver", error.kind(), &error))
}

/// Fails if the disks belong to a node whose Raft state is gone. The process would otherwise join as a new member, and
/// only then reject its disks. `file` is its configuration.
async fn check_metadata_exists(config: &chunkserver::Config, file: &Path) -> Result<(), Failure> {
    if !matches!(config.data_dir.join("group/identity").try_exists(), Ok(false)) {
        return Ok(());
    }
    for disk in &config.store.directories {
        if !disk.path.exists() {
            continue;
        }
        let owner = owner_at(&disk.path).await.map_err(|error| Failure::of(ErrorCode::DataDir, chain(&error)))?;
        if owner.is_some() {
            let message = format!("the metadata of the chunks in {} is lost", disk.path.display());
            let hint = format!("as the server's user, run `dbfs node reset --keep-chunks --config {}`", file.display());
            return Err(Failure::of(ErrorCode::DataDir, message).hint(hint));
        }
    }
    Ok(())
}

/// Runs a gateway until `context.shutdown`.
pub(crate) async fn gateway(context: &Context, args: ServerArgs) -> Result<(), Failure> {
    let (mut config, owner) = prepare(context, &args, |config| {
        let own = &config.gateway;
        let port = own.listen.rsplit(':').next().unwrap_or_default();
        owner("gateways", &[&own.name, &format!("{}:{port}", config::host())])
    })?;
    config.gateway.validate().map_err(|error| Failure::of(ErrorCode::Config, chain(&error)))?;
    check_identity(&config.gateway.identity_dir)?;
    // Probes and metrics are answered for as long as the gateway finishes its requests.
    let seams = start_monitoring(context, &config, &owner, None, &Shutdown::new()).await?;
    derive_limits(context, &args, &mut config, ServerRole::Gateway);
    // The children of `dbfs server` and `dbfs up` have no stdout.
    let output_file = &mut config.gateway.access_log.output_file;
    if let Some(log) = args.log.as_ref().filter(|_| output_file.as_os_str().is_empty()) {
        *output_file = log.with_extension("access.log");
    }
    gateway::run(config.gateway, seams).await.map_err(|error| match error {
        gateway::Error::Identity(_) => {
            Failure::of(ErrorCode::Identity, chain(&error)).hint("`dbfs cert issue --gateway` writes an identity")
        }
        gateway::Error::Certificate(_) => Failure::of(ErrorCode::Config, chain(&error))
            .hint("check gateway.tls.certificate_file and gateway.tls.key_file"),
        gateway::Error::AccessLog(_) => Failure::of(ErrorCode::Config, chain(&error))
            .hint("set gateway.access_log.output_file to a file in a writable directory, or leave it empty"),
        _ => role_failure("gateway", error.kind(), &error),
    })
}

/// Reloads the configuration on SIGHUP or when a file appears at `request`. Publishes the configured disks.
async fn reread_disks(
    context: &Context,
    args: &ServerArgs,
    request: PathBuf,
    disks: &watch::Sender<StoreConfig>,
) -> Infallible {
    let mut requests = context.reload.requests();
    loop {
        let clock = &context.seams.clock;
        let is_signalled = clock.timeout(clock.until_tick(RELOAD_PERIOD), requests.changed()).await.is_some();
        if !is_signalled && tokio::fs::remove_file(&request).await.is_err() {
            continue;
        }
        match config::load(&args.config, &context.environment, &args.set) {
            Ok(config) => drop(disks.send_replace(config.chunkserver.store)),
            Err(failure) => {
                tracing::error!(error = failure.message, "the configuration is invalid; keeping the current disks");
            }
        }
    }
}

/// Reads the configuration and starts logging. Returns the configuration, and the process identity that `owner` derives
/// from it.
fn prepare(
    context: &Context,
    args: &ServerArgs,
    owner: impl Fn(&Config) -> probes::Owner,
) -> Result<(Config, probes::Owner), Failure> {
    // Only the server's own user may read its files (P9): secrets, password hashes, file contents.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    let loaded = config::load(&args.config, &context.environment, &args.set);
    let mut config = loaded.or_else(|failure| pre_release::check_config(&args.config).and(Err(failure)))?;
    let owner = owner(&config);
    let exporter = traces::exporter(context, &owner)?;
    logs::start(context, &config.log.filter, exporter).map_err(|error| {
        Failure::of(ErrorCode::Config, format!("log.filter is not a valid filter: {error}"))
            .hint("use for example info, or info,dbfs_consensus=debug")
    })?;
    if cfg!(not(feature = "otlp")) && context.environment.get("OTEL_EXPORTER_OTLP_ENDPOINT").is_some() {
        tracing::warn!(
            "OTEL_EXPORTER_OTLP_ENDPOINT is set, but this build exports no traces: it lacks the cargo feature otlp"
        );
    }
    if let Some(log) = args.log.clone() {
        task::spawn(logs::rotate_periodically(log, context.seams.clock.clone()));
    }
    if args.lifeline {
        lifeline::exit_with_parent(&context.shutdown, &context.seams.clock);
    }
    config.set_default_host();
    Ok((config, owner))
}

/// Validates the role's configuration and identity, and checks that other users cannot read its keys.
pub fn check_startup(valid: Result<(), impl Error + 'static>, identity: &Path, data: &Path) -> Result<(), Failure> {
    pre_release::check_data_dir(data)?;
    valid.map_err(|error| Failure::of(ErrorCode::Config, chain(&error)))?;
    check_identity(identity)?;
    Ok(check_private_files(data)?)
}

/// Fails if another user owns the directory, because the server would be unable to read the new files.
pub fn check_owner(disk: &Path) -> Result<(), Failure> {
    let own = rustix::process::geteuid().as_raw();
    let owner = disk.metadata().map(|found| found.uid());
    if owner.is_ok_and(|owner| owner != own) {
        let message = format!("another user owns {}, and would be unable to read the new files", disk.display());
        return Err(Failure::new(Exit::Denied, ErrorCode::LocalFile, message).hint("run it as the user of the node"));
    }
    Ok(())
}

fn check_identity(directory: &Path) -> Result<(), Failure> {
    Identity::load(directory).map(drop).map_err(|error| match error {
        common::tls::Error::Exposed(exposed) => exposed.into(),
        error => Failure::of(ErrorCode::Identity, chain(&error)),
    })
}

/// Maps a role's error to a failure with a hint. The error kind alone says little about the fix, so the most common
/// causes are recognized by their OS error.
pub fn role_failure(role: &str, kind: Kind, error: &(dyn Error + 'static)) -> Failure {
    let causes = || std::iter::successors(Some(error), |&error| error.source());
    if let Some(error) = causes().find_map(|error| error.downcast_ref::<encryption::Error>()) {
        return error.clone().into();
    }
    if let Some(consensus::Error::Directory { path, reason, hint }) = causes().find_map(|error| error.downcast_ref()) {
        let text = format!("cannot use the data directory {}: {reason}", path.display());
        let in_use = reason.starts_with("another process");
        let failure = Failure::of(if in_use { ErrorCode::DataDirInUse } else { ErrorCode::DataDir }, text);
        return match hint {
            Some(hint) => failure.hint(*hint),
            None => failure,
        };
    }
    if let Some(consensus::Error::Order { code, reason, hint }) = causes().find_map(|error| error.downcast_ref()) {
        return Failure::of(code.clone(), reason.clone()).hint(*hint);
    }
    let text = chain(error);
    match causes().find_map(|error| error.downcast_ref::<std::io::Error>()).map(std::io::Error::kind) {
        Some(ErrorKind::AddrInUse) => Failure::of(ErrorCode::Address, text),
        Some(ErrorKind::AddrNotAvailable) => {
            Failure::new(Exit::Usage, ErrorCode::Address, text).hint("configure an address of this machine")
        }
        Some(ErrorKind::PermissionDenied) => Failure::new(Exit::Denied, ErrorCode::LocalFile, text)
            .hint("the user that runs the process must own its data directory"),
        Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            Failure::of(ErrorCode::NoSpace, text).hint("free space on the disk; no stored data is lost")
        }
        _ => Failure::new(Exit::of(kind), ErrorCode::Process, format!("the {role} failed: {text}")),
    }
}
