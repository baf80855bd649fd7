//! Turns signals into a shutdown or a reload.
//!
//! The first SIGINT or SIGTERM starts a graceful shutdown, and the second exits immediately. SIGHUP ends a command. A
//! server does not exit on SIGHUP, which may only mean that its terminal has closed. Instead the server reloads its
//! certificates and its list of disks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cli::process::exit_immediately;
use common::reload::Reload;
use common::shutdown::Shutdown;
use common::task;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Whether SIGINT (Ctrl-C) started the shutdown.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interrupted(Arc<AtomicBool>);

impl Interrupted {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

/// Triggers `shutdown` at the first SIGINT or SIGTERM, then `second` if there is one, and exits at the next signal. A
/// SIGINT or SIGHUP that was ignored when this process started stays ignored, except that a server, which passes
/// `reload`, always reloads on SIGHUP.
pub(crate) fn listen(
    shutdown: &Shutdown,
    mut second: Option<Shutdown>,
    reload: Option<Reload>,
) -> std::io::Result<Interrupted> {
    let ignored = ignored_signals();
    let is_ignored = |kind: SignalKind| ignored & (1 << (kind.as_raw_value() - 1)) != 0;
    let on = |kind| (!is_ignored(kind)).then(|| signal(kind)).transpose();
    let mut interrupt = on(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let (mut ending, mut reloading) = match &reload {
        None => (on(SignalKind::hangup())?, None),
        // Listen even if SIGHUP was ignored: a server started with `nohup` has to reload as well.
        Some(_) => (None, Some(signal(SignalKind::hangup())?)),
    };
    let (shutdown, interrupted) = (shutdown.clone(), Interrupted::default());
    let first = interrupted.clone();
    task::spawn(async move {
        // `shutdown` cannot tell whether a signal is the second one, because other events trigger it too.
        let mut is_second = false;
        loop {
            let by_interrupt = tokio::select! {
                () = next(&mut interrupt) => true,
                _ = terminate.recv() => false,
                () = next(&mut ending) => false,
                () = next(&mut reloading) => {
                    if let Some(reload) = &reload {
                        tracing::info!("received SIGHUP: reloading the certificates and the disks");
                        reload.request();
                    }
                    continue;
                }
            };
            if is_second {
                second.take().unwrap_or_else(|| exit_immediately()).trigger();
                continue;
            }
            is_second = true;
            first.0.store(by_interrupt, Ordering::SeqCst);
            shutdown.trigger();
        }
    });
    Ok(interrupted)
}

/// Waits for the next signal, or forever if `signal` is `None`.
async fn next(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => _ = signal.recv().await,
        None => std::future::pending().await,
    }
}

/// The signals that were ignored when this process started, as a bit mask: bit 0 is signal 1.
fn ignored_signals() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}
