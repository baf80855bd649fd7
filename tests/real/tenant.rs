//! Tests that inject no fault share one installation. Each of them is a separate user with its own bucket.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Weak};

use dbfs_tests::{Caller, Installation, Ran, Reservation, Shape, reserve};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::rights::calls::PASSWORD;
use crate::settings::{Overrides, SHORT_TRUST, SMALL_ALLOWANCE, SMALL_CHUNKS};

/// A tenant's commands count as this many processes against the process limit.
const PROCESSES: u32 = 2;
const GATEWAYS: u32 = 2;

/// The installation runs only while it has tenants, because ten idle seconds cost as much CPU time as a start.
static SHARED: Mutex<Weak<Installation>> = Mutex::new(Weak::new());
static SHARED_WITH_SHORT_TRUST: Mutex<Weak<Installation>> = Mutex::new(Weak::new());

fn shared_installation(shared: &Mutex<Weak<Installation>>, overrides: Overrides) -> Arc<Installation> {
    let mut shared = shared.lock();
    shared.upgrade().unwrap_or_else(|| {
        let started = Arc::new(Installation::start_shared(
            Shape::ONE_CLUSTER,
            GATEWAYS,
            &[SMALL_CHUNKS, SMALL_ALLOWANCE, overrides].concat(),
        ));
        *shared = Arc::downgrade(&started);
        started
    })
}

/// A user of the shared installation, which has [`Shape::ONE_CLUSTER`], two gateways, [`SMALL_CHUNKS`] and
/// [`SMALL_ALLOWANCE`].
///
/// A tenant must not stop processes, change settings of the installation, or rely on totals and metrics.
pub(crate) struct Tenant {
    home: TempDir,
    installation: Arc<Installation>,
    _reservation: Reservation<'static>,
}

impl Tenant {
    /// Adds the user `name`, who owns the bucket `/name`, and logs in. No other test may use the name.
    pub(crate) fn new(name: &str) -> Self {
        Self::join(name, &SHARED, &[])
    }

    /// Like [`Tenant::new`], in a second installation that also has [`SHORT_TRUST`].
    pub(crate) fn with_short_trust(name: &str) -> Self {
        Self::join(name, &SHARED_WITH_SHORT_TRUST, SHORT_TRUST)
    }

    fn join(name: &str, shared: &Mutex<Weak<Installation>>, overrides: Overrides) -> Self {
        // Reserve first: a test that holds a reservation never waits, so it cannot block the other tenants.
        let reservation = reserve(PROCESSES);
        let installation = shared_installation(shared, overrides);
        Ran::of(installation.command().env("DBFS_NEW_PASSWORD", PASSWORD).args(["user", "add", name])).ok();
        let home = tempfile::tempdir_in(installation.scratch()).unwrap();
        let tenant = Self { home, installation, _reservation: reservation };
        let mut login = tenant.command();
        login.args(["login", &tenant.installation.processes[0].control, "--user", name, "--ca"]);
        login.arg(tenant.installation.data().join("ca/ca.pem")).env("DBFS_PASSWORD", PASSWORD);
        Ran::of(&mut login).ok();
        tenant
    }

    /// The shared installation. Its commands run as the administrator.
    pub(crate) fn installation(&self) -> &Installation {
        &self.installation
    }

    /// A directory for files of the test itself.
    pub(crate) fn scratch(&self) -> &Path {
        self.home.path()
    }

    /// Returns a [`Caller`] with this user's profile.
    pub(crate) fn caller(&self) -> Caller {
        Caller::new(self.home.path())
    }

    /// The `dbfs` command with this user's profile.
    pub(crate) fn command(&self) -> Command {
        self.caller().command()
    }

    /// Runs a command as this user.
    pub(crate) fn run<I, S>(&self, arguments: I) -> Ran
    where
        I: IntoIterator<Item = S>,
        S: AsRef<OsStr>,
    {
        self.caller().run(arguments)
    }
}

impl Drop for Tenant {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.installation.show_logs();
        }
    }
}
