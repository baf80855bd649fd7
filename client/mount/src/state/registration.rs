//! For how long the mount's registration, and with it its locks, are certain to last.

use std::time::Duration;

use super::delegations::Moment;

/// A period in which the registration has never been able to expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term(u64);

pub(crate) struct Registration {
    lease: Duration,
    /// When the mount sent the last renewal that has succeeded.
    renewed_at: Moment,
    term: Term,
}

impl Registration {
    pub(crate) const fn new(lease: Duration, sent: Moment) -> Self {
        Self { lease, renewed_at: sent, term: Term(0) }
    }

    /// `None` while other clients may take over the locks.
    pub(crate) fn term(&self, now: Moment) -> Option<Term> {
        (now.since(self.renewed_at) < self.lease).then_some(self.term)
    }

    pub(crate) fn record_renewal(&mut self, sent: Moment, now: Moment) {
        self.term.0 += u64::from(self.term(now).is_none());
        // Renewals can overtake each other.
        if sent.monotonic >= self.renewed_at.monotonic {
            self.renewed_at = sent;
        }
    }
}

#[cfg(test)]
mod tests {
    use common::time::{Instant, WallTime};

    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment { monotonic: Instant::new(Duration::from_secs(seconds)), wall: WallTime::from_millis(seconds * 1000) }
    }

    #[test]
    fn late_renewal_begins_a_new_term() {
        let mut registration = Registration::new(Duration::from_secs(30), at(0));
        registration.record_renewal(at(5), at(29));
        assert_eq!([34, 35].map(|now| registration.term(at(now))), [Some(Term(0)), None]);
        registration.record_renewal(at(10), at(36));
        assert_eq!(registration.term(at(36)), Some(Term(1)));
    }
}
