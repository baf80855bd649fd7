//! No task panics, and no member is reported as diverged. Only a retired member fails or refuses to start.

use std::sync::atomic::{AtomicBool, Ordering};

use consensus::Error;

use crate::host::Host;
use crate::system::now;

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Needed because tokio catches the panics of tasks.
pub fn record_panics() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        HAS_PANICKED.store(true, Ordering::Relaxed);
        print(panic);
    }));
}

pub fn check_tasks() {
    assert!(!HAS_PANICKED.load(Ordering::Relaxed), "a task panicked before {:?}", now());
}

pub fn check(host: &Host) {
    check_tasks();
    let Some(process) = &host.process else { return };
    let failure = match process.opened.get() {
        None => None,
        Some(Ok(group)) if host.is_retiring && group.retirement().is_some() => None,
        Some(Ok(group)) => group.status().fatal.or_else(|| group.divergences().pop().map(|found| found.detail)),
        Some(Err(Error::Retired { .. })) if host.is_retiring => None,
        Some(Err(Error::Closed)) if process.shutdown.is_triggered() => None,
        Some(Err(error)) => Some(error.to_string()),
    };
    if let Some(failure) = failure {
        panic!("{} failed at {:?}: {failure}", host.settings.record.name, now());
    }
}
