//! `dbfs`, the one binary.
//!
//! **Owns**: the command line and its help, signals, the runtime, the exit code, and the dispatch to the crate that
//! implements a command.
//!
//! **Never knows**: how a command works.
//!
//! Read `command_line.rs` first, then `run` below.

mod command_line;
mod node;

mod completion;
mod guesses;
mod help;
mod man;

mod descriptors;
mod resolver;
mod signals;
mod streams;

#[cfg(test)]
mod tests;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::CommandFactory;
use cli::context::Context;
use cli::options::Environment;
use cli::output::failure::{Exit, Failure};
use cli::run_interruptible;
use command_line::{Command, CommandLine};
use common::net::TASKS_PER_EVENT_CHECK;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use install::local::launch::RUNTIME_THREADS;
use mount_command::detach;
use mount_command::fstab::{self, Call};
use proto::error::ErrorCode;

/// Extra time after a command's grace period before the process exits anyway.
const END_WITHIN: Duration = Duration::from_millis(500);

fn main() -> ExitCode {
    resolver::disable_modules();
    let arguments = match fstab::translate(std::env::args_os().collect()) {
        Ok(Call::Run(arguments)) => arguments,
        Ok(Call::Fake) => return ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{}", Failure::usage(message));
            return Exit::Usage.into();
        }
    };
    let line = match command_line::parse(arguments.iter().cloned()) {
        Ok(line) => line,
        Err(exit) => return exit.into(),
    };
    descriptors::raise_limit();
    let shutdown = Shutdown::new();
    let mut context = Context::of_process(line.options.clone(), Environment::of_process(), shutdown.clone());
    context.console = context.console.without(streams::closed());
    let context = Arc::new(context);
    if matches!(&line.command, Command::Mount(args) if detach::is_parent(args, &context.environment)) {
        let started = detach::start_child(&arguments);
        return started.unwrap_or_else(|error| fail_with_io_error(&context, "start the mount process", &error).into());
    }
    let runtime = match runtime_builder(&line.command).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail_with_io_error(&context, "start threads", &error).into(),
    };
    let grace_exceeded = grace_exceeded(line.command.shutdown_timeout(), shutdown.clone(), context.seams.clock.clone());
    // Run the command on the runtime's threads, which also drive its connections. On the main thread, every reply would
    // need a cross-thread wake-up.
    let work = runtime.spawn(task::boxed({
        let context = Arc::clone(&context);
        async move {
            let reload = line.command.reloads_on_hangup().then(|| context.reload.clone());
            let hurry = Shutdown::new();
            let second = matches!(line.command, Command::Mount(_)).then(|| hurry.clone());
            let interrupted = match signals::listen(&shutdown, second, reload) {
                Ok(interrupted) => interrupted,
                Err(error) => return fail_with_io_error(&context, "listen for signals", &error),
            };
            let serves = line.command.runs_until_signal();
            match Box::pin(run(&context, line, &hurry)).await {
                // For a server, SIGTERM is a normal shutdown (exit 0) and Ctrl-C is an interruption (exit 130).
                Ok(()) if serves && interrupted.is_set() => Exit::Interrupted,
                Ok(()) => Exit::Ok,
                Err(failure) => fail(&context, &install::k8s::hints::adapt(&context, failure)),
            }
        }
    }));
    let exit = runtime.block_on(async {
        tokio::select! {
            ended = work => ended.unwrap_or_else(|error| {
                fail(&context, &Failure::of(ErrorCode::Panic, format!("the command panicked: {error}")))
            }),
            () = grace_exceeded => Exit::Interrupted,
        }
    });
    #[cfg(feature = "otlp")]
    otlp::flush();
    // A blocked read of stdin or a name look-up must not keep the process alive.
    runtime.shutdown_background();
    exit.into()
}

/// Completes when a command is still running after its shutdown grace period, for example because it waits for a reply.
/// The process then exits anyway. If `grace` is `None`, there is no limit.
async fn grace_exceeded(grace: Option<Duration>, shutdown: Shutdown, clock: Clock) {
    let Some(grace) = grace else {
        return std::future::pending().await;
    };
    shutdown.triggered().await;
    clock.sleep(grace + END_WITHIN).await;
}

fn fail(context: &Context, failure: &Failure) -> Exit {
    context.console.failure(failure);
    failure.exit
}

fn fail_with_io_error(context: &Context, what: &str, error: &std::io::Error) -> Exit {
    fail(context, &Failure::of(ErrorCode::Process, format!("cannot {what}: {error}")))
}

/// Sets the number of runtime threads. A client uses half of the cores and leaves the rest to its hashing threads and
/// to servers on the same machine. More threads would mostly add wake-ups. A mount serves many programs, and
/// uses all cores.
fn runtime_builder(command: &Command) -> tokio::runtime::Builder {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let is_set = std::env::var_os(RUNTIME_THREADS).is_some();
    if command.is_server() {
        builder.event_interval(TASKS_PER_EVENT_CHECK).global_queue_interval(TASKS_PER_EVENT_CHECK);
    }
    if !command.is_server() && !matches!(command, Command::Mount(_)) && !is_set {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        builder.worker_threads((cores / 2).max(1));
    }
    builder
}

async fn run(context: &Context, line: CommandLine, hurry: &Shutdown) -> Result<(), Failure> {
    if line.command.ignores_closed_output() {
        context.console.only_reports();
    }
    if !line.command.is_server() {
        let filter = match line.options.verbose {
            0 if matches!(line.command, Command::Mount(_)) => {
                "error,dbfs_mount=warn,dbfs_mount_command=warn,dbfs_cli::logs=warn"
            }
            0 | 1 if matches!(line.command, Command::Csi(_)) => "warn,dbfs_csi=info",
            0 => "error",
            1 => "warn,dbfs_client=info",
            _ => "info,dbfs_client=debug,dbfs_mount=debug",
        };
        let started = cli::logs::start(context, filter, None);
        started.map_err(|error| Failure::usage(format!("DBFS_LOG is not a valid filter: {error}")))?;
    }
    if let Command::Node(args) = &line.command {
        args.switch_user(context)?;
    }
    context.console.announce_dry_run();
    let grace = line.command.shutdown_timeout();
    let result = match line.command {
        Command::Client(command) => cli::run(context, command).await,
        Command::Mount(args) => mount_command::run_mount(context, args, hurry).await,
        Command::Unmount(args) => run_interruptible(context, grace, mount_command::run_unmount(context, args)).await,
        Command::CallLog(args) => run_interruptible(context, grace, mount_command::run_call_log(context, args)).await,
        Command::Import(args) => run_interruptible(context, grace, import::run(context, args)).await,
        Command::Supernode(args) => role::run_supernode(context, args).await,
        Command::Chunkserver(args) => role::run_chunkserver(context, args).await,
        Command::Gateway(args) => role::run_gateway(context, args).await,
        Command::Server(args) => install::run_server(context, args).await,
        Command::Config(args) => run_interruptible(context, grace, install::run_config(context, args)).await,
        Command::Up(args) => run_interruptible(context, grace, install::run_up(context, args)).await,
        Command::Down(args) => run_interruptible(context, grace, install::run_down(context, args)).await,
        Command::Demo(args) => run_interruptible(context, grace, diagnostics::run_demo(context, args)).await,
        Command::Bench(args) => run_interruptible(context, grace, diagnostics::run_bench(context, args)).await,
        Command::Doctor(args) => run_interruptible(context, grace, diagnostics::run_doctor(context, args)).await,
        Command::Debug(args) => run_interruptible(context, grace, diagnostics::run_debug(context, args)).await,
        Command::Salvage(args) => run_interruptible(context, grace, recovery::run_salvage(context, args)).await,
        Command::Cluster(args) => install::run_cluster(context, args).await,
        Command::Node(args) => node::run(context, args).await,
        Command::Backup(args) => run_interruptible(context, grace, recovery::run_backup(context, args)).await,
        Command::Cert(args) => install::run_cert(context, args).await,
        Command::Encryption(args) => run_interruptible(context, grace, install::run_encryption(context, args)).await,
        Command::Monitoring(args) => diagnostics::monitoring::run(context, args),
        Command::K8s(args) => run_interruptible(context, grace, install::run_k8s(context, args)).await,
        Command::Csi(args) => csi::run(context, args).await,
        Command::ConfigDefaults => role::config::print_defaults(context),
        Command::Completion(args) => completion::run(context, CommandLine::command(), &args),
        Command::Man(args) => man::run(context, CommandLine::command(), &args),
    };
    // Flush the output even if the command failed.
    result.and(context.console.finish())
}
