//! The measurements of one or more runs.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::system;

#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Report {
    pub simulated: Duration,
    /// Covers the time and order of every packet, reply and counted event of one run.
    pub digest: u64,
    pub events: BTreeMap<String, u64>,
    /// For each interruption of service despite a connected majority, the longest wait of a request.
    pub interruptions: Vec<Duration>,
}

impl Report {
    pub fn add_to_digest(&mut self, event: impl Hash) {
        let mut hasher = DefaultHasher::new();
        (self.digest, system::now(), event).hash(&mut hasher);
        self.digest = hasher.finish();
    }

    pub fn count(&mut self, event: &str) {
        self.add_to_digest(event);
        *self.events.entry(event.to_owned()).or_default() += 1;
    }

    pub fn add(&mut self, other: Self) {
        self.simulated += other.simulated;
        self.interruptions.extend(other.interruptions);
        for (event, count) in other.events {
            *self.events.entry(event).or_default() += count;
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:.2} simulated hours without a violation", self.simulated.as_secs_f64() / 3600.0)?;
        let mut waits = self.interruptions.clone();
        waits.sort();
        if let Some(worst) = waits.last() {
            let count = waits.len();
            let median = waits[count / 2];
            let p99 = waits[count * 99 / 100];
            writeln!(f, "{count:10} interruptions: median {median:.1?}, p99 {p99:.1?}, worst {worst:.1?}")?;
        }
        self.events.iter().try_for_each(|(event, count)| writeln!(f, "{count:10} {event}"))
    }
}
