//! Detects standard streams that were already closed when this process started (`<&-`, `>&-`). Some daemons and
//! schedulers start processes that way.
//!
//! The standard library opens `/dev/null` in their place before `main`. An upload from stdin would then store an
//! empty file, and a download to stdout would lose every byte, both with exit code 0. So this check runs before the
//! standard library's start-up code.
#![allow(unsafe_code, reason = "nothing in safe Rust runs before the standard library has replaced what is closed")]

use std::sync::atomic::{AtomicBool, Ordering};

use cli::output::console::Closed;

static STDIN: AtomicBool = AtomicBool::new(false);
static STDOUT: AtomicBool = AtomicBool::new(false);

/// The loader calls the functions in this section before the program's entry point.
#[used]
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
static CHECK: extern "C" fn() = check;

extern "C" fn check() {
    for (descriptor, closed) in [(libc::STDIN_FILENO, &STDIN), (libc::STDOUT_FILENO, &STDOUT)] {
        // SAFETY: F_GETFD takes no pointer and changes nothing. It fails only for a descriptor that is not open.
        let flags = unsafe { libc::fcntl(descriptor, libc::F_GETFD) };
        closed.store(flags == -1, Ordering::Relaxed);
    }
}

/// The streams that were closed when this process started.
pub(crate) fn closed() -> Closed {
    Closed { stdin: STDIN.load(Ordering::Relaxed), stdout: STDOUT.load(Ordering::Relaxed) }
}
