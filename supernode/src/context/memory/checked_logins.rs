//! The logins that were valid a moment ago, so that a busy client's commands need no query before they are proposed.
//!
//! This grants no right (P9): the state machine checks the login of every command. The earlier check only keeps an
//! ended login from filling the log.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::UserId;
use common::time::Instant;
use parking_lot::Mutex;
use proto::ticket::Principal;

/// How long a check counts. It also exceeds the time by which the query of a check may lag.
const PERIOD: Duration = Duration::from_secs(1);
const LOGINS_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct CheckedLogins(Mutex<Checks>);

#[derive(Debug, Default)]
struct Checks {
    /// When each check began, by user, token generation and login.
    began: BTreeMap<(UserId, u64, u64), Instant>,
    /// Checks that began earlier may have missed a revocation.
    valid_from: Instant,
}

impl CheckedLogins {
    pub(crate) fn contains(&self, Principal { user, generation, login }: Principal, now: Instant) -> bool {
        let checks = self.0.lock();
        let began = checks.began.get(&(user, generation, login));
        began.is_some_and(|began| *began >= checks.valid_from && now.since(*began) < PERIOD)
    }

    pub(crate) fn insert(&self, Principal { user, generation, login }: Principal, began: Instant) {
        let mut checks = self.0.lock();
        if checks.began.len() >= LOGINS_MAX {
            checks.began.clear();
        }
        checks.began.insert((user, generation, login), began);
    }

    /// Call this after a command that may have ended a login.
    pub(crate) fn invalidate(&self, now: Instant) {
        self.0.lock().valid_from = now + PERIOD;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADA: Principal = Principal { user: UserId::new(7), generation: 1, login: 5 };

    fn at(millis: u64) -> Instant {
        Instant::default() + Duration::from_millis(millis)
    }

    #[test]
    fn check_counts_for_one_token_and_one_period() {
        let logins = CheckedLogins::default();
        logins.insert(ADA, at(10));
        assert_eq!([1009, 1010].map(|millis| logins.contains(ADA, at(millis))), [true, false]);
        for other in [Principal { login: 6, ..ADA }, Principal { generation: 0, ..ADA }] {
            assert!(!logins.contains(other, at(10)));
        }
    }

    #[test]
    fn check_that_may_have_missed_a_revocation_does_not_count() {
        let logins = CheckedLogins::default();
        logins.invalidate(at(20));
        for (began, counts) in [(10, false), (30, false), (1020, true)] {
            logins.insert(ADA, at(began));
            assert_eq!(logins.contains(ADA, at(began + 20)), counts);
        }
    }
}
