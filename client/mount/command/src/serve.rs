//! `dbfs mount`: checks, logs in, mounts, and serves until the directory is unmounted or a signal arrives.
//!
//! Invariants: a file system that was attached is closed on every path, so that no lease stays and unsent changes are
//! stored or rescued. After mounting, no runtime thread touches the mount point, because it would wait for itself.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::commands::lease;
use cli::connection::Connection;
use cli::context::Context;
use cli::logs;
use cli::output::failure::Failure;
use cli::process::Identity;
use cli::{Remote, run_interruptible};
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use mount::{Filesystem, Options, Owner, OwnerOverride, Report, Session};
use proto::mounts::v1::{RegisterRequest, Step};
use serde_json::json;
use server::seams::Seams;

use super::args::Args;
use super::call_log::Switch;
use super::checks::{self, cannot};
use super::detach::Streams;
use super::state::{self, Record, RecordFile};
use super::{metrics, outcome, supervised, system, table};

/// After a signal, how long programs that still use the mount may take to close their files.
const BUSY_WAIT: Duration = Duration::from_secs(3);
/// After a second signal, how long the last changes may still take.
const HURRIED_WAIT: Duration = Duration::from_secs(1);
const LOG: &str = "mount.log";

/// Runs the mount. `hurry` fires at the second signal.
pub(crate) async fn run(context: &Context, args: Args, hurry: &Shutdown) -> Result<(), Failure> {
    let context = &with_settings(context, &args)?;
    let mut started = None;
    let starting = async {
        started = Some(Box::pin(start(context, &args)).await?);
        Ok(())
    };
    // If the mount has started, an error only means that stdout is closed.
    let result = run_interruptible(context, None, starting).await;
    let Some((mut mount, session)) = started else { return result };
    let directory = mount.directory.clone();
    mount.wait_for_end(context, session, hurry).await;
    outcome::check(&directory, &mount.close(context, hurry).await)?;
    context.console.note(&format!("unmounted {}: all changes are stored", directory.display()));
    Ok(())
}

/// Adds the settings of `--env-file`. At boot there is no `HOME`, but root's profiles still apply.
fn with_settings(context: &Context, args: &Args) -> Result<Context, Failure> {
    let mut context = context.clone();
    if let Some(file) = &args.env_file {
        context.read_environment_file(file, args.path.parse::<Remote>()?.profile.as_deref())?;
    }
    if system::is_root() && context.environment.profiles().is_err() {
        context.environment.set("XDG_CONFIG_HOME", "/root/.config");
    }
    Ok(context)
}

/// A file system that is registered with the servers.
struct Mount {
    filesystem: Filesystem,
    directory: PathBuf,
    record: Record,
    record_file: RecordFile,
    switch: Switch,
}

async fn start(context: &Context, args: &Args) -> Result<(Mount, Session), Failure> {
    let remote: Remote = args.path.parse()?;
    let directory = checks::prepare_mount_point(context, &args.directory).await?;
    checks::check_fuse(args.allow_other)?;
    let state_directory = state::create_directory(&context.environment, args.state_dir.as_deref(), &directory)?;
    let log = state_directory.join(LOG);
    let streams = args.detach.then(|| Streams::open(&log)).transpose();
    let streams = streams.map_err(|error| Failure::local("cannot write", &log, &error))?;
    let switch = Switch::listen(&state_directory).map_err(|error| cannot("mount at", &directory, error))?;
    let options = options_from(args, Options::new(remote.path.clone(), directory.clone(), state_directory.clone()));
    let preparing = async {
        let record_file = RecordFile::lock(context, &state_directory).await?;
        let node = format!("{}:{}", options.host, directory.display());
        let seams = metrics::serve(context, args.metrics.clone(), node).await?;
        let connection = context.connection(remote.profile.as_deref()).await?;
        end_previous_mount(&connection, record_file.read()).await;
        Ok::<_, Failure>((record_file, seams, connection))
    };
    let prepared = context.shutdown.guard(Box::pin(preparing)).await;
    let (record_file, seams, connection) = prepared.ok_or_else(Failure::interrupted)??;
    let login = context.keep_logged_in(&connection);
    let filesystem = Filesystem::attach(connection.client, options.clone()).await?;
    let record = Record {
        mount_id: filesystem.id(),
        process: Identity::own(),
        call_log: Some(switch.state()),
        ..Record::default()
    };
    let mut mount = Mount { filesystem, directory, record, record_file, switch };
    mount.record_file.write(&mount.record);
    warn_of_unsaved_files(context, &options.recovery_directory);
    let session = match mount.start_session(&seams) {
        Ok(session) => session,
        Err(failure) => {
            mount.close(context, &Shutdown::new()).await;
            return Err(failure);
        }
    };
    tokio::spawn(login);
    // The process must not keep the caller's directory busy.
    std::env::set_current_dir("/").ok();
    announce(context, &options, mount.record.mount_id, &state_directory);
    if args.supervised_on.is_some() {
        supervised::start(context, mount.filesystem.clone(), mount.record.device.clone(), seams.metrics);
    }
    if let Some(Err(error)) = context.environment.get("NOTIFY_SOCKET").map(system::notify_ready) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
    if let Some(streams) = streams {
        task::spawn(logs::rotate_periodically(log, context.seams.clock.clone()));
        if let Err(error) = streams.leave_caller() {
            tracing::error!(%error, "cannot detach: unmounting");
            context.shutdown.trigger();
        }
    }
    Ok((mount, session))
}

fn options_from(args: &Args, defaults: Options) -> Options {
    Options {
        exclusive: args.exclusive,
        write_back: args.write_back,
        delegations: !args.no_delegations,
        read_only: args.read_only || defaults.read_only,
        allow_other: args.allow_other,
        host: args.supervised_on.clone().unwrap_or_else(|| defaults.host.clone()),
        owner: Owner { uid: args.uid.unwrap_or(defaults.owner.uid), gid: args.gid.unwrap_or(defaults.owner.gid) },
        owner_override: OwnerOverride { uid: args.uid, gid: args.gid },
        umask: args.umask,
        cache_ttl: args.cache_ttl.get(),
        outage_timeout: args.outage_timeout.get(),
        flush_interval: args.flush_interval.get(),
        memory_bytes_max: args.memory,
        staging_bytes_max: args.staging_size,
        cache_bytes_max: args.cache_size.unwrap_or(defaults.cache_bytes_max),
        ..defaults
    }
}

/// Ends the lease, locks and delegations of a process that could not do so itself. If that fails, they expire.
async fn end_previous_mount(connection: &Connection, previous: Option<Record>) {
    if let Some(previous) = previous
        && previous.report.is_none_or(|report| report.failure.is_some())
    {
        // A break would wait for the delegations to expire. It is needed only if the login differs.
        let mounts = connection.client.mounts();
        let end =
            RegisterRequest { mount_id: previous.mount_id, step: Step::End.into(), mount: None, ..Default::default() };
        if mounts.register(end).await.is_err() {
            mounts.break_lease(previous.mount_id).await.ok();
        }
    }
}

fn warn_of_unsaved_files(context: &Context, directory: &Path) {
    let files = walkdir::WalkDir::new(directory).into_iter().flatten().filter(|entry| !entry.file_type().is_dir());
    if let files @ 1.. = files.count() {
        let (files, directory) = (common::human::count(files as u64, "file"), directory.display());
        context.console.warn(&format!("{directory} has {files} that an earlier mount could not store"));
    }
}

fn announce(context: &Context, options: &Options, id: u64, state_directory: &Path) {
    let mode = if options.write_back { lease::WRITE_BACK } else { lease::mode(options.exclusive, options.read_only) };
    let (path, directory) = (options.path.as_str(), options.directory.to_string_lossy());
    let json = json!({
        "id": format!("{id:016x}"), "path": path, "directory": directory, "mode": mode, "pid": std::process::id(),
        "state_directory": state_directory.to_string_lossy(),
    });
    // A mount continues without its stdout.
    context.console.item(&json, || format!("mounted {path} at {directory} ({mode})")).ok();
    context.console.flush().ok();
}

impl Mount {
    fn start_session(&mut self, seams: &Seams) -> Result<Session, Failure> {
        let fail = |reason: String| cannot("mount at", &self.directory, reason.trim());
        metrics::register(&seams.metrics, self.filesystem.clone()).map_err(|error| fail(error.to_string()))?;
        let session = Session::start(&self.filesystem).map_err(|error| {
            fail(error.to_string()).hint("check whether AppArmor, SELinux or a seccomp profile forbids FUSE mounts")
        })?;
        self.record.device = self.topmost_device().unwrap_or_default();
        self.record_file.write(&self.record);
        system::raise_read_ahead(&self.record.device);
        seams.readiness.set_ready(true);
        Ok(session)
    }

    fn topmost_device(&self) -> Option<String> {
        Some(table::find(&self.directory).ok()??.device)
    }

    /// Answers `dbfs call-log` until the session ends.
    async fn serve_switch(&mut self, session: &mut Session, clock: &Clock) -> std::io::Result<()> {
        let log = session.call_log();
        loop {
            tokio::select! {
                ended = session.ended() => return ended,
                () = self.switch.serve_request(&log, clock) => {}
            }
            self.record.call_log = Some(self.switch.state());
            self.record_file.write(&self.record);
        }
    }

    /// Waits until the directory is unmounted. After a signal, unmounts it.
    async fn wait_for_end(&mut self, context: &Context, mut session: Session, hurry: &Shutdown) {
        let served = context.shutdown.guard(self.serve_switch(&mut session, &context.seams.clock)).await;
        let ended = match served {
            Some(ended) => ended,
            None => {
                // After a lazy unmount, another file system may be mounted there.
                let is_mounted = self.topmost_device().is_some_and(|device| device == self.record.device);
                let unmounted = if is_mounted { tokio::task::block_in_place(|| session.unmount()) } else { Ok(()) };
                self.record_file.write(&Record { is_closing: true, ..self.record.clone() });
                hurry.guard(context.seams.clock.timeout(BUSY_WAIT, session.ended())).await;
                unmounted
            }
        };
        if let Err(error) = ended {
            tracing::warn!(%error, "the mount did not end cleanly");
        }
        let log = session.call_log();
        log.turn_off(&context.seams.clock).await;
    }

    /// Sends the last changes. After a second signal, copies them to the recovery directory instead.
    async fn close(mut self, context: &Context, hurry: &Shutdown) -> Report {
        self.record.is_closing = true;
        self.record_file.write(&self.record);
        let give_up = async {
            hurry.triggered().await;
            context.seams.clock.sleep(HURRIED_WAIT).await;
            self.filesystem.fail("a second signal ended the wait for the servers".to_owned());
            std::future::pending().await
        };
        let report = tokio::select! {
            report = self.filesystem.close() => report,
            report = give_up => report,
        };
        self.record_file.write(&Record { report: Some(report.clone()), ..self.record });
        report
    }
}
