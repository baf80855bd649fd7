//! A mount on a machine of its own, for seeded tests that take its delegations away. The supernodes must have
//! [`SHORT_TRUST`](crate::settings::SHORT_TRUST).

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::path::RemotePath;
use common::time::{Clock, Instant};
use dbfs_tests::within;
use mount::{Errno, Options, Report};

use super::Mode;
use super::driver::Driver;
use super::machine::Machine;
use crate::clients::connect_through;
use crate::settings::TRUST;

/// Outlasts a series of faults in the servers.
const PATIENCE: Duration = Duration::from_secs(180);
/// A mount asks for a delegation after this many calls in a short time.
const CALLS_PER_REQUEST: usize = 4;

/// The state in which the next request of another client finds the holder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Condition {
    Responsive,
    Paused,
    CutOff,
    /// A new mount has taken its place.
    Killed,
}

const TURNS: [Condition; 6] = [
    Condition::Responsive,
    Condition::Paused,
    Condition::Responsive,
    Condition::CutOff,
    Condition::Responsive,
    Condition::Killed,
];

struct Setup {
    /// Has the profile.
    home: PathBuf,
    path: RemotePath,
    mode: Mode,
    configure: fn(&mut Options),
}

impl Setup {
    /// `broken` is a mount whose lease is in the way.
    fn attach(&self, mut broken: Option<u64>) -> Driver {
        let machine = Machine::new(1);
        within(PATIENCE, "the mount", || {
            let client = machine.block_on(connect_through(&self.home, machine.network()))?;
            if let Some(id) = broken.take() {
                // If this fails, the lease expires.
                machine.block_on(client.mounts().break_lease(id)).ok();
            }
            Driver::attach_on(machine.clone(), &client, self.path.clone(), self.mode, self.configure)
        })
    }
}

pub(crate) struct Holder {
    driver: Driver,
    setup: Setup,
    turns: usize,
    /// The counts of the mounts that it has replaced.
    earlier_recalls: u64,
    earlier_losses: u64,
}

impl std::ops::Deref for Holder {
    type Target = Driver;

    fn deref(&self) -> &Driver {
        &self.driver
    }
}

impl Holder {
    /// Mounts `path` with the profile below `home`.
    pub(crate) fn new(home: &Path, path: RemotePath, mode: Mode, configure: fn(&mut Options)) -> Self {
        let setup = Setup { home: home.to_owned(), path, mode, configure };
        Self { driver: setup.attach(None), setup, turns: 0, earlier_recalls: 0, earlier_losses: 0 }
    }

    pub(crate) const fn mode(&self) -> Mode {
        self.setup.mode
    }

    pub(crate) fn close(&mut self) -> Report {
        self.driver.close()
    }

    /// Replaces the mount. Unless it was closed, it ends without a word to the servers.
    pub(crate) fn replace(&mut self) {
        self.driver.abandon();
        self.earlier_recalls = self.recalls();
        self.earlier_losses = self.losses();
        self.driver = self.setup.attach((self.mode() == Mode::Exclusive).then(|| self.filesystem.id()));
    }

    /// Reads the root, and returns whether the mount then answers from its cache, or its mode has no delegations.
    pub(crate) fn seek_delegation(&self) -> bool {
        self.machine.recover();
        if !self.mode().has_delegations() {
            return true;
        }
        (0..CALLS_PER_REQUEST).for_each(|_| drop(self.list("").unwrap()));
        self.knows_absent_names("") && self.filesystem.statistics().delegations > 0
    }

    pub(crate) fn wait_for_delegation(&self) {
        within(PATIENCE, "a delegation", || self.seek_delegation());
    }

    /// The conditions take turns, so that every seed has all of them.
    pub(crate) const fn next_condition(&self) -> Condition {
        TURNS[self.turns % TURNS.len()]
    }

    /// Before [`Condition::Killed`], all files must be closed and stored.
    pub(crate) fn enter_next_condition(&mut self) {
        println!("the {:?} mount is {:?}", self.mode(), self.next_condition());
        match self.next_condition() {
            Condition::Responsive => {}
            Condition::Paused => self.machine.pause(),
            Condition::CutOff => self.machine.cut_off(),
            Condition::Killed => self.replace(),
        }
        self.turns += 1;
    }

    /// Makes a change, and waits until it is stored. With write-back, another client that runs `observe` must see the
    /// change even before that.
    pub(crate) fn change<T: PartialEq + Debug>(
        &self,
        change: impl FnOnce(&Driver) -> Result<(), Errno>,
        observe: impl Fn() -> T,
    ) -> Result<(), Errno> {
        let window = Window::begin();
        let outcome = change(self);
        match self.mode() {
            Mode::Shared | Mode::NoDelegations => outcome,
            Mode::Exclusive => outcome.and(self.sync()),
            Mode::WriteBack => {
                println!("{} queued changes", self.filesystem.statistics().queued_changes);
                let early = window.observe(&observe);
                let outcome = outcome.and(self.sync());
                if let Some(early) = early {
                    assert_eq!(early, observe(), "another client has missed a queued change");
                }
                outcome
            }
        }
    }

    fn recalls(&self) -> u64 {
        self.earlier_recalls + self.filesystem.statistics().recalls
    }

    fn losses(&self) -> u64 {
        self.earlier_losses + self.filesystem.statistics().lost_delegations
    }

    /// Whether the mount has been in every condition, and has both returned and lost delegations if its mode has them.
    /// A run continues until then.
    ///
    /// # Panics
    /// That takes too many turns.
    pub(crate) fn has_met_everything(&self) -> bool {
        let counts = [self.recalls(), self.losses()];
        let is_expected = counts.iter().all(|count| (*count > 0) == self.mode().has_delegations());
        println!("{:?} mode, {} turns: {counts:?} recalls and losses", self.mode(), self.turns);
        assert!(is_expected || self.turns < 5 * TURNS.len(), "{counts:?} recalls and losses");
        is_expected && self.turns >= TURNS.len()
    }
}

/// The time in which other clients are sure to see the changes that a holder delays from now on. Later, the supernodes
/// may have given up on the holder, also because the machine is busy.
pub(super) struct Window {
    clock: Clock,
    end: Instant,
}

impl Window {
    pub(super) fn begin() -> Self {
        let clock = Clock::real();
        Self { end: clock.now() + TRUST, clock }
    }

    /// Returns the result of `observe` if it arrives within the window.
    pub(super) fn observe<T>(&self, observe: impl FnOnce() -> T) -> Option<T> {
        let seen = observe();
        (self.clock.now() < self.end).then_some(seen)
    }
}
