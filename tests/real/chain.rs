//! Tests that inject faults use one installation in turn, in short chains.
//!
//! A test has the installation for itself. If another test of the chain is waiting when it ends, it restarts the
//! processes that it has killed, checks that the installation is healthy, and passes it on. So a test that leaves
//! damage behind fails itself. After a failure, the next test starts a new installation, as does one that runs alone.

use std::sync::atomic::{AtomicUsize, Ordering};

use dbfs_tests::Installation;
use parking_lot::Mutex;

/// A longer chain would save little, and make a failure harder to repeat.
const TESTS_MAX: usize = 4;

/// Tests that need the same shape and settings. Keep them in one module, so that they start at about the same time.
///
/// Each test must use its own paths and names, work in any order, and compare totals and metrics only with their values
/// at its start. It must not leave a process suspended, or running with a fail point or other settings.
pub(crate) struct Chain {
    start: fn() -> Installation,
    waiting: AtomicUsize,
    passed_on: Mutex<Option<Link>>,
}

struct Link {
    installation: Installation,
    /// The tests that have used the installation.
    tests: Vec<String>,
}

impl Chain {
    pub(crate) const fn new(start: fn() -> Installation) -> Self {
        Self { start, waiting: AtomicUsize::new(0), passed_on: Mutex::new(None) }
    }

    pub(crate) fn run(&self, test: impl FnOnce(&mut Installation)) {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let mut passed_on = self.passed_on.lock();
        self.waiting.fetch_sub(1, Ordering::SeqCst);
        let mut link = passed_on.take().unwrap_or_else(|| Link { installation: (self.start)(), tests: Vec::new() });
        println!("earlier tests in this installation: {:?}", link.tests);
        test(&mut link.installation);
        link.tests.push(std::thread::current().name().unwrap_or_default().to_owned());
        if link.tests.len() < TESTS_MAX && self.waiting.load(Ordering::SeqCst) > 0 {
            link.installation.start_missing();
            link.installation.wait_until_healthy();
            *passed_on = Some(link);
        }
    }
}
