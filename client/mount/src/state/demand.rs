//! Counts the requests about a directory, to decide when a delegation or a batch is cheaper.

use std::time::Duration;

use common::time::Instant;

/// The weight at which the mount asks for a delegation.
pub(crate) const FULL_WEIGHT: u32 = 12;

/// The calls that one kind of delegation would have made faster.
#[derive(Default)]
pub(crate) struct Demand {
    weight: u32,
    last_call: Instant,
    blocked_until: Instant,
}

impl Demand {
    /// Returns whether to ask now. A pause of more than `memory` begins a new count.
    pub(crate) fn add(&mut self, weight: u32, now: Instant, memory: Duration) -> bool {
        if now.since(self.last_call) > memory {
            self.weight = 0;
        }
        self.last_call = now;
        self.weight = FULL_WEIGHT.min(self.weight + weight);
        self.weight == FULL_WEIGHT && now >= self.blocked_until
    }

    pub(crate) const fn restart(&mut self, blocked_until: Instant) {
        self.weight = 0;
        self.blocked_until = blocked_until;
    }
}

/// The lookups of expired entries, which show whether and in which order a program examines the whole directory.
#[derive(Default)]
pub(crate) struct Scan {
    /// The lookups since `period_start`.
    pub(crate) lookups: usize,
    period_start: Instant,
    last_name: String,
    last_number: u64,
    /// How many lookups in a row had ascending names.
    pub(crate) ascending_names: u32,
    /// The same for inode numbers. `du`, `find` and `rm` use that order in large directories.
    pub(crate) ascending_numbers: u32,
}

impl Scan {
    pub(crate) fn record(&mut self, name: &str, number: u64, now: Instant, period: Duration) {
        if now.since(self.period_start) >= period {
            self.period_start = now;
            self.lookups = 0;
        }
        self.lookups += 1;
        self.ascending_names = if *name > *self.last_name { self.ascending_names.saturating_add(1) } else { 0 };
        self.ascending_numbers = if number > self.last_number { self.ascending_numbers.saturating_add(1) } else { 0 };
        name.clone_into(&mut self.last_name);
        self.last_number = number;
    }
}
