//! `dbfs up`: creates or restarts a local installation and prints a summary once it is ready.
//!
//! Invariant: a process that cannot start does not stop the others. `dbfs up` starts every process that it can, reports
//! each failed process with the reason, and fails only if the installation cannot serve requests.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use cli::connection::{Target, expiry};
use cli::context::Context;
use cli::output::console::Colour;
use cli::output::failure::Failure;
use cli::output::human;
use client::Client;
use client::names::Login;
use client::profile::Profile;
use proto::error::ErrorCode;
use role::config::Config;
use role::pre_release;

use super::launch::{ExitedProcess, LocalProcesses, is_replaced};
use super::layout::{Durability, GATEWAY_PORTS, InstallationDir, Plan, Process, Size, installation_dir};
use super::ready::{self, ADMIN};
use super::restarts::{RESTARTS_WINDOW, Restarts};
use super::running_up::{report_already_running, start_missing};
use super::{down, encrypt, gateways, ports, provision, s3_ports};

const WATCH_PERIOD: Duration = Duration::from_millis(300);

/// Starts a local installation with TLS and logs you in as its administrator.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The first `dbfs up` creates an installation; later runs restart it with all its files. It runs until Ctrl-C, or with \
--detach until `dbfs down`. All processes listen only on loopback. Use -v to see the state of each process during \
start-up.

To give the administrator an access key for S3 clients, set DBFS__SUPERNODE__ADMIN__ACCESS_KEY_ID and \
DBFS__SUPERNODE__ADMIN__SECRET_ACCESS_KEY. For single sign-on, set DBFS__SUPERNODE__SSO__ISSUER, \
DBFS__SUPERNODE__SSO__CLIENT_ID and DBFS__SUPERNODE__SSO__CLIENT_SECRET at each start.")]
pub struct Args {
    /// Number of clusters (default 2)
    #[arg(long, value_name = "N")]
    clusters: Option<u32>,
    /// Nodes per cluster (default 3)
    #[arg(long, value_name = "N")]
    nodes: Option<u32>,
    /// Supernodes: 1, 3 or 5 (default 3)
    #[arg(long, value_name = "N")]
    supernodes: Option<u32>,
    /// Web gateways: 0 to 8 (default 1). A later start can add more
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=8))]
    gateways: Option<u32>,
    /// The installation's directory. Default: $XDG_DATA_HOME/dbfs/local
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Use consecutive ports starting at this one. Default: any free ports
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    first_port: Option<u16>,
    /// Run in the background, and return once the installation is ready
    #[arg(long)]
    detach: bool,
    /// Delete the existing installation and create a new one
    #[arg(long)]
    reset: bool,
    /// full, or reduced to allow fewer than three nodes
    #[arg(long, value_name = "HOW", hide_possible_values = true)]
    durability: Option<Durability>,
    /// Encrypt all stored data. Converts an existing installation; later starts need no flag
    #[arg(long)]
    encrypt: bool,
    /// With --encrypt: the file with the master keys. Default: a new file master.key in the installation's directory
    #[arg(long, value_name = "FILE", requires = "encrypt")]
    key_file: Option<PathBuf>,
}

impl Args {
    pub const fn detaches(&self) -> bool {
        self.detach
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    // Only this user may read the installation's files (P9).
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    let home = installation_dir(context, args.data.clone())?;
    let key_file = args.key_file.as_deref().map(encrypt::check_key_file).transpose()?;
    if args.reset {
        key_file.iter().try_for_each(|file| encrypt::check_survives_reset(file, &home))?;
        reset(context, &home).await?;
    }
    // Before creating any file, check the options, the directory, and the location of the profile (which is written
    // last).
    pre_release::check_installation(home.path())?;
    let existing = home.plan()?;
    let size = size(&args, existing.as_ref())?;
    provision::check_directory(&home)?;
    context.environment.profiles()?;
    if let Some(warning) = common::disk::ownership::root_warning(home.path()) {
        context.console.warn(&warning);
    }
    provision::create_private(home.path())?;
    let Some(lock) = lock(&home)? else {
        gateways::check_unchanged(existing.as_ref(), args.gateways)?;
        if let Some(plan) = existing.as_ref().filter(|_| args.encrypt) {
            encrypt::enable(&home, plan, key_file.as_deref())?;
        }
        return start_missing(context, &home, existing.as_ref()).await;
    };
    if let Some(warning) = existing.as_ref().and_then(|plan| home.repair_plan(plan)) {
        context.console.warn(&warning);
    }
    let mut plan = match existing {
        Some(plan) => s3_ports::add_missing(context, &home, gateways::extend(context, &home, plan, args.gateways)?),
        None => {
            context.environment.profiles()?.check_writable()?;
            let durability = args.durability.unwrap_or_default();
            let gateways = args.gateways.unwrap_or(gateways::DEFAULT_COUNT);
            create(context, &home, size, gateways, durability, args.first_port, |_| ())?
        }
    };
    if args.encrypt {
        encrypt::enable(&home, &plan, key_file.as_deref())?;
    }
    let running = home.running_processes(&plan);
    if running.processes.len() == plan.processes().len() {
        return report_already_running(context, &home, &plan);
    }
    let mut processes = LocalProcesses::new(home.clone(), running);
    let up = match bring_up(context, &home, &mut plan, &mut processes).await {
        Ok(up) => up,
        Err(failure) => {
            // Processes that were already running before this command keep running.
            processes.stop_children(&context.seams.clock).await;
            return Err(failure);
        }
    };
    // Register as supervisor before printing the banner, because a script may run `dbfs down` as soon as it sees the
    // banner. If `dbfs down` did not find this supervisor, the supervisor would restart the stopped servers.
    if !args.detach
        && let Err(failure) = processes.supervise()
    {
        context.console.warn(&failure.message);
    }
    let shown = print_banner(context, &home, &plan, &up, args.detach);
    if args.detach {
        processes.detach();
        return shown;
    }
    // Ignore a failure to print the banner: a closed stdout must not stop the installation.
    let missing = up.missing.into_iter().map(|ended| ended.name).collect();
    let supervised = supervise(context, &home, plan, &mut processes, missing).await;
    context.console.note("stopping");
    processes.stop(&context.seams.clock).await;
    drop(lock);
    supervised
}

/// The size of the installation. The options must not contradict an existing one.
fn size(args: &Args, existing: Option<&Plan>) -> Result<Size, Failure> {
    if let Some(plan) = existing {
        let size = plan.size();
        let differs = |asked: Option<u32>, is: u32| asked.is_some_and(|asked| asked != is);
        if differs(args.clusters, size.clusters)
            || differs(args.nodes, size.nodes)
            || differs(args.supernodes, size.supernodes)
            || args.first_port.is_some_and(|asked| !plan.begins_at(asked))
            || args.durability.is_some_and(|asked| asked != plan.durability)
        {
            let message = format!(
                "the directory has an installation of {} supernodes and {} clusters of {} nodes",
                size.supernodes, size.clusters, size.nodes
            );
            return Err(Failure::of(ErrorCode::Exists, message)
                .hint("start it without these options, use another directory with --data, or delete it with --reset"));
        }
        return Ok(size);
    }
    let size = Size {
        supernodes: args.supernodes.unwrap_or(3),
        clusters: args.clusters.unwrap_or(2),
        nodes: args.nodes.unwrap_or(3),
    };
    size.check(args.durability.unwrap_or_default())?;
    Ok(size)
}

async fn reset(context: &Context, home: &InstallationDir) -> Result<(), Failure> {
    if !home.exists() {
        return Ok(());
    }
    down::confirm_deletion(context, home).await?;
    down::stop(context, home).await;
    down::purge(context, home)
}

fn lock(home: &InstallationDir) -> Result<Option<File>, Failure> {
    let fail = |error: std::io::Error| Failure::local("cannot use", home.path(), &error);
    let file = File::options().write(true).create(true).truncate(false).open(home.lock_file()).map_err(fail)?;
    Ok(file.try_lock().is_ok().then_some(file))
}

/// Chooses the ports of a new installation and creates its files. `tune` can change every configuration before it is
/// written.
pub fn create(
    context: &Context,
    home: &InstallationDir,
    size: Size,
    gateways: u32,
    durability: Durability,
    first_port: Option<u16>,
    tune: impl Fn(&mut Config),
) -> Result<Plan, Failure> {
    let count = size.ports() + gateways * GATEWAY_PORTS;
    let ports = match first_port {
        Some(first) => ports::consecutive(first, count)?,
        None => ports::find_free(count, &context.seams.random),
    };
    let plan = Plan::new(size, durability, ports.iter().copied())
        .and_then(|plan| plan.with_gateways(gateways, ports.iter().copied()))
        .and_then(|plan| plan.with_resp(ports.iter().copied()))
        .and_then(|plan| plan.with_s3(ports.iter().copied()))
        .ok_or_else(ports::exhausted)?;
    provision::create_files(home, &plan, &context.seams.random, tune)?;
    Ok(plan)
}

#[derive(Debug)]
pub struct StartedInstallation {
    /// The name of the saved profile; `None` if the login or the write failed.
    pub(crate) profile: Option<String>,
    /// Logged in as the administrator, unless the password is wrong.
    pub client: Client,
    pub missing: Vec<ExitedProcess>,
}

/// Starts the processes that do not run, waits until they are ready, and writes the profile. If the installation cannot
/// serve, the caller has to stop the processes that did start.
pub async fn bring_up(
    context: &Context,
    home: &InstallationDir,
    plan: &mut Plan,
    processes: &mut LocalProcesses,
) -> Result<StartedInstallation, Failure> {
    let (target, password) = ready::target(home, plan)?;
    let missing = processes.start_all(plan);
    let ready = ready::wait(context, &target, password.as_deref(), plan, processes, missing).await?;
    if plan.record_founding(&ready.led) {
        home.save(plan)?;
    }
    for ended in &ready.missing {
        context.console.warn(&ended.to_string());
    }
    if !ready.waiting.is_empty() {
        context.console.warn(&format!("not ready yet: {}", ready.waiting.join(", ")));
    }
    let profile = match (&ready.login, password) {
        (Some(login), Some(password)) => match write_profile(context, home, &target, password, login) {
            Ok(name) => Some(name),
            Err(failure) => {
                context.console.warn(&failure.message);
                None
            }
        },
        _ => {
            let file = home.password_file();
            context.console.warn(&format!(
                "{} no longer contains the administrator's password: log in with `dbfs login`",
                file.display()
            ));
            None
        }
    };
    Ok(StartedInstallation { profile, client: ready.client, missing: ready.missing })
}

fn write_profile(
    context: &Context,
    home: &InstallationDir,
    target: &Target,
    password: String,
    login: &Login,
) -> Result<String, Failure> {
    let mut profile = Profile::new(target.supernodes.clone(), target.ca_pem.clone(), ADMIN.to_owned())
        .with_token(login.token.clone(), expiry(context.seams.clock.wall(), login));
    (profile.password, profile.data_dir) = (Some(password), Some(home.path().to_owned()));
    let store = context.environment.profiles()?;
    let known = store.load()?;
    // Never overwrites a profile that `dbfs login` created.
    let is_ours = |name: &str| known.profiles.get(name).is_none_or(|profile| profile.data_dir.is_some());
    let wanted = context.options.profile.clone().unwrap_or_else(|| "local".to_owned());
    let name = if is_ours(&wanted) { wanted } else { format!("{wanted}-up") };
    store.update(|all| {
        all.profiles.insert(name.clone(), profile);
        all.default = Some(name.clone());
    })?;
    Ok(name)
}

fn print_banner(
    context: &Context,
    home: &InstallationDir,
    plan: &Plan,
    up: &StartedInstallation,
    detached: bool,
) -> Result<(), Failure> {
    let console = &context.console;
    let plan = gateways::with_configured_schemes(home, plan, &context.environment);
    let directory = home.path().display().to_string();
    if console.is_json() {
        console.document(&serde_json::json!({
            "directory": directory, "already_running": false,
            "profile": up.profile, "user": ADMIN, "supernodes": plan.seeds(),
            "clusters": plan.clusters.iter().map(|cluster| &cluster.name).collect::<Vec<_>>(),
            "gateways": plan.gateways().iter().map(|gateway| &gateway.web).collect::<Vec<_>>(),
            "s3_urls": plan.s3_urls(),
            "password_file": home.password_file().display().to_string(),
            "missing": up.missing.iter().map(|ended| &ended.name).collect::<Vec<_>>(),
        }))?;
        return console.flush();
    }
    let copies = match plan.durability {
        Durability::Full => "two copies of every chunk, all on this machine and disk",
        Durability::Reduced => "reduced durability",
    };
    let without = match up.missing.len() {
        0 => String::new(),
        missing => format!(" without {missing} of its processes"),
    };
    let nodes = match plan.size().nodes as usize {
        first if plan.clusters.iter().all(|it| it.nodes.len() == first) => human::count(first as u64, "node"),
        _ => "different sizes".to_owned(),
    };
    let heading = format!(
        "DBFS is up{without}: {}, {} of {nodes}, TLS, {copies}",
        human::count(plan.supernodes.len() as u64, "supernode"),
        human::count(plan.clusters.len() as u64, "cluster"),
    );
    console.line("")?;
    console.line(&console.paint_out(Colour::Bold, &heading))?;
    let addresses =
        |processes: &[Process]| processes.iter().map(|process| process.control.as_str()).collect::<Vec<_>>().join(" ");
    console.line(&format!("  supernodes  {}", addresses(&plan.supernodes)))?;
    for cluster in &plan.clusters {
        console.line(&format!("  {:<10}  {}", cluster.name, addresses(&cluster.nodes)))?;
    }
    console.line(&format!("  directory   {directory} (logs in logs/)"))?;
    let password = home.password_file().display().to_string();
    let profile = up.profile.as_deref();
    let profile = profile.map_or("no profile".to_owned(), |name| format!("profile '{name}'"));
    console.line(&format!("  user        {ADMIN}, password in {password}, {profile}"))?;
    if let Some(source) = encrypt::configured_source(context, home).filter(|source| source.key_command.is_empty()) {
        console.line(&format!("  encryption  master key in {} (keep a copy)", source.key_file.display()))?;
    }
    for gateway in plan.gateways().iter().filter(|one| up.missing.iter().all(|ended| ended.name != one.name)) {
        console.line(&format!("  web         {} (log in as {ADMIN} with that password)", gateway.web))?;
        console.line(&format!("  webdav      {}/dav/ (log in with an access key)", gateway.web))?;
        if !gateway.s3.is_empty() {
            console.line(&format!("  s3          {} (`dbfs key create` makes an access key)", gateway.s3))?;
        }
    }
    let upload = format!("  dbfs upload FILE /{ADMIN}/");
    for line in ["", "Next:", &upload, "  dbfs list -l", "  dbfs status --watch", ""] {
        console.line(line)?;
    }
    let stop = if detached { "`dbfs down`" } else { "Ctrl-C" };
    console.line(&format!("{stop} stops it; `dbfs up` starts it again with all its files."))?;
    console.flush()
}

/// Supervises the processes until shutdown. Restarts those that exit and retries those that are `missing`.
async fn supervise(
    context: &Context,
    home: &InstallationDir,
    mut plan: Plan,
    processes: &mut LocalProcesses,
    missing: Vec<String>,
) -> Result<(), Failure> {
    let clock = &context.seams.clock;
    let mut restarts = Restarts::default();
    let mut has_warned_of_upgrade = false;
    for name in missing {
        restarts.record_start_failure(name, clock.now());
    }
    while !context.shutdown.is_triggered() {
        for ended in processes.reap_exited() {
            let name = &ended.name;
            context.console.warn(&if restarts.record_exit(name, clock.now()) {
                format!("{name} ended ({}); starting it again", ended.reason)
            } else {
                let pause = RESTARTS_WINDOW.as_secs();
                format!("{name} keeps failing and is now restarted only every {pause} s: {ended}")
            });
        }
        if home.start_request_file().exists() {
            // `dbfs cluster add` may have extended the plan.
            plan = home.plan().ok().flatten().unwrap_or(plan);
            for (process, ..) in plan.processes().into_iter().filter(|(it, ..)| !processes.is_running(&it.name)) {
                restarts.record_start_failure(process.name.clone(), clock.now());
            }
            restarts.cancel_delays();
            // If the file cannot be removed, the only effect is another harmless attempt to start the processes.
            let _ = std::fs::remove_file(home.start_request_file());
        }
        for (process, kind, founds) in plan.processes() {
            if !restarts.take_due(&process.name, clock.now()) || processes.is_running(&process.name) {
                continue;
            }
            if let Err(failure) = processes.start(&plan, &process.name, kind, founds) {
                context.console.warn(&failure.message);
                restarts.record_start_failure(process.name.clone(), clock.now());
            } else if !has_warned_of_upgrade && is_replaced() {
                has_warned_of_upgrade = true;
                context.console.warn(
                    "the dbfs binary was replaced, but this `dbfs up` still starts the old version; restart it to upgrade",
                );
            }
        }
        context.shutdown.guard(clock.sleep(WATCH_PERIOD)).await;
    }
    Ok(())
}
