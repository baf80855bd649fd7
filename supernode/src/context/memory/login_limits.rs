//! Limits password guessing. Decides how many passwords are checked, and how long a login must wait after failed
//! attempts.
//!
//! Other people's attempts must not lock the owner out of an account. Failures are therefore counted separately:
//!
//! | the login | failures are counted against |
//! |---|---|
//! | presents an earlier token of the account | that token |
//! | comes from an address from which the account has logged in | the account at that address |
//! | any other | the account as a whole, and the address |
//!
//! In each case, at most five logins may fail per minute for each account. After the fifth failure, the attempts of
//! unknown callers are checked one at a time, and the delay between attempts grows. For callers that have logged in
//! before, the delay never exceeds one minute.
//!
//! A connection that retries before its retry-after time waits longer each time, so that well-behaved callers are
//! served first.
//!
//! Invariants: this module does not know which accounts exist, so its answers cannot reveal that (P9). The tables are
//! bounded (P10). Only the leader checks passwords, so one process does all the counting. A new leader starts with
//! empty tables.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::time::{Clock, Instant};
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use server::admission::busy;
use server::slots::network_of;

/// A counter resets after this long without a wrong password.
const MEMORY: Duration = Duration::from_secs(15 * 60);
/// The window in which a [`Rule`] counts wrong passwords. Once the limit is exceeded, the delay starts at this value
/// and doubles with each further failure.
const WINDOW: Duration = Duration::from_secs(60);
const DELAY_MAX: Duration = MEMORY;
/// Added to the retry-after time, so that rounding does not make it too short.
const ROUNDING: Duration = Duration::from_millis(50);
/// Maximum number of entries per table.
const ENTRIES_MAX: usize = 8192;

#[derive(Clone, Copy)]
struct Rule {
    /// Maximum number of wrong passwords within any [`WINDOW`]. Also limits concurrent checks.
    per_window: usize,
    /// The longest delay after further wrong passwords.
    delay_max: Duration,
}

/// The rule for a caller with an earlier token, or at an address from which the account has logged in. It keeps the
/// owner's wait short.
const OWNER: Rule = Rule { per_window: 5, delay_max: Duration::ZERO };
const ACCOUNT: Rule = Rule { per_window: 5, delay_max: DELAY_MAX };
/// The rule for an address. It allows more failures, because many users may share one address.
const ADDRESS: Rule = Rule { per_window: 30, delay_max: WINDOW };

/// A login before its password is checked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    /// The name as given, whether or not there is such a user.
    pub(crate) account: &'a str,
    /// `ip:port` of the caller, which also identifies the connection. The port is 0 if a gateway forwards the login.
    pub(crate) peer: &'a str,
    /// A token that was issued to `account`; it may have expired.
    pub(crate) token: Option<&'a str>,
}

#[derive(Clone)]
pub(crate) struct LoginLimits(Arc<Inner>);

struct Inner {
    clock: Clock,
    /// Hashes names of any length to fixed-size keys that callers cannot predict.
    keys: RandomState,
    tables: Mutex<Tables>,
}

#[derive(Default)]
struct Tables {
    counters: HashMap<u64, Counter>,
    /// Pairs of account and address that have logged in, with the time of the last login.
    familiar: HashMap<u64, Instant>,
    /// The retry-after deadline of each delayed connection.
    retry_deadlines: HashMap<u64, Instant>,
}

#[derive(Default)]
struct Counter {
    wrong: usize,
    /// Times of the most recent wrong passwords, at most `per_window` of them.
    latest: VecDeque<Instant>,
    /// Logins that are being checked.
    running: usize,
    /// When the last delay ends. If the last wrong password caused no delay, this is the time of that attempt.
    until: Instant,
}

impl LoginLimits {
    pub(crate) fn new(clock: Clock) -> Self {
        Self(Arc::new(Inner { clock, keys: RandomState::new(), tables: Mutex::default() }))
    }

    /// Admits a login whose password may be checked now.
    /// Errors: `Busy`, with the time to wait.
    pub(crate) fn admit(&self, origin: Origin<'_>) -> Result<PasswordCheck, RpcError> {
        let key = |what: &str, name: &str, at: &str| self.0.keys.hash_one((what, name, at));
        let now = self.0.clock.now();
        let Origin { account, peer, token } = origin;
        let address = network_of(peer).to_string();
        let familiar = key("familiar", account, &address);
        let mut tables = self.0.tables.lock();
        let counted = match token {
            Some(token) => vec![(key("token", account, token), OWNER)],
            None if tables.familiar.contains_key(&familiar) => vec![(familiar, OWNER)],
            None => vec![(key("account", account, ""), ACCOUNT), (key("address", "", &address), ADDRESS)],
        };
        let connection = key("connection", peer, "");
        let early = tables.retry_deadlines.get(&connection).map_or(Duration::ZERO, |until| until.since(now));
        let delays = counted.iter().map(|(key, _)| tables.counter(*key, now).until.since(now));
        let delay = delays.max().unwrap_or_default().max(early * 2).min(DELAY_MAX);
        if !delay.is_zero() {
            // A login forwarded by a gateway has no connection of its own, so a penalty would affect every user at the
            // same address.
            if !peer.ends_with(":0") {
                make_room(&mut tables.retry_deadlines, connection, |until| Some(*until));
                tables.retry_deadlines.insert(connection, now + delay);
            }
            return Err(throttled_error(delay + ROUNDING));
        }
        let is_full = |(key, rule): &(u64, Rule)| {
            let counter = tables.counter(*key, now);
            let recent = counter.latest.iter().filter(|then| now.since(**then) < WINDOW).count();
            let delays_grow = counter.wrong >= rule.per_window && !rule.delay_max.is_zero();
            counter.running >= if delays_grow { 1 } else { rule.per_window.saturating_sub(recent) }
        };
        if counted.iter().any(is_full) {
            return Err(busy("other logins to this account or from this address are being checked"));
        }
        for (key, _) in &counted {
            tables.counter(*key, now).running += 1;
        }
        drop(tables);
        let is_familiar = counted.iter().all(|(_, rule)| rule.delay_max == OWNER.delay_max);
        Ok(PasswordCheck { limits: self.clone(), counted, familiar, is_familiar })
    }
}

/// A login whose password is being checked. If dropped without a result, it is not counted.
pub(crate) struct PasswordCheck {
    limits: LoginLimits,
    counted: Vec<(u64, Rule)>,
    familiar: u64,
    is_familiar: bool,
}

impl PasswordCheck {
    /// Whether the caller has logged in to this account before.
    pub(crate) const fn is_familiar(&self) -> bool {
        self.is_familiar
    }

    pub(crate) fn record_failure(self) {
        let now = self.limits.0.clock.now();
        let mut tables = self.limits.0.tables.lock();
        for (key, rule) in &self.counted {
            let counter = tables.counter(*key, now);
            counter.wrong = counter.wrong.saturating_add(1);
            counter.latest.push_back(now);
            let delay = match counter.wrong.checked_sub(rule.per_window + 1) {
                Some(beyond) => WINDOW.saturating_mul(1 << beyond.min(16)).min(rule.delay_max),
                None => Duration::ZERO,
            };
            counter.until = counter.until.max(now + delay);
            if counter.latest.len() > rule.per_window {
                counter.latest.pop_front();
            }
            if counter.latest.len() == rule.per_window
                && let Some(first) = counter.latest.front()
            {
                counter.until = counter.until.max(*first + WINDOW);
            }
        }
    }

    /// Records that the account has logged in from this address.
    pub(crate) fn record_success(self) {
        let now = self.limits.0.clock.now();
        let familiar = &mut self.limits.0.tables.lock().familiar;
        make_room(familiar, self.familiar, |last| Some(*last));
        familiar.insert(self.familiar, now);
    }
}

impl Drop for PasswordCheck {
    fn drop(&mut self) {
        let mut tables = self.limits.0.tables.lock();
        for (key, _) in &self.counted {
            if let Some(counter) = tables.counters.get_mut(key) {
                counter.running = counter.running.saturating_sub(1);
            }
        }
    }
}

impl Tables {
    fn counter(&mut self, key: u64, now: Instant) -> &mut Counter {
        // Evict the counter whose delay ends first, but never a counter with a check in progress.
        make_room(&mut self.counters, key, |counter| (counter.running == 0).then_some(counter.until));
        let counter = self.counters.entry(key).or_default();
        if now.since(counter.until) > MEMORY {
            counter.wrong = 0;
        }
        counter
    }
}

/// Removes the entry with the lowest `rank` if `key` is new and `table` is full; entries without a rank stay.
pub(super) fn make_room<V>(table: &mut HashMap<u64, V>, key: u64, rank: impl Fn(&V) -> Option<Instant>) {
    if table.len() < ENTRIES_MAX || table.contains_key(&key) {
        return;
    }
    let ranked = table.iter().filter_map(|(key, value)| Some((rank(value)?, *key)));
    if let Some((_, lowest)) = ranked.min() {
        table.remove(&lowest);
    }
}

fn throttled_error(wait: Duration) -> RpcError {
    let message = "too many wrong passwords were given for this account or from this address";
    RpcError::new(Kind::Busy, ErrorCode::LoginDelayed, message)
        .hint(format!("try again in {} s", wait.as_secs() + 1))
        .retry_after(wait)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::ManualTime;

    fn from<'a>(account: &'a str, peer: &'a str) -> Origin<'a> {
        Origin { account, peer, token: None }
    }

    /// Guesses until a login is delayed. Returns the number of guesses and the delay.
    fn guess(limits: &LoginLimits, origin: Origin<'_>) -> (u32, Duration) {
        for tried in 0..100 {
            match limits.admit(origin) {
                Ok(guess) => guess.record_failure(),
                Err(error) => return (tried, error.retry_after - ROUNDING),
            }
        }
        panic!("login attempts were never limited")
    }

    #[test]
    fn guesses_are_limited_and_the_delay_grows() {
        let time = ManualTime::default();
        let limits = LoginLimits::new(time.clock());
        time.advance(MEMORY);
        let mut waits = Vec::new();
        for at in 0..10 {
            // Every guess comes from another address, so that only the account's limit applies.
            let peer = format!("10.0.{at}.1:5");
            let (tried, wait) = guess(&limits, from("ada", &peer));
            assert_eq!(tried, if at == 0 { 5 } else { 1 });
            waits.push(wait.as_secs());
            time.advance(wait);
        }
        assert_eq!(waits, [60, 60, 120, 240, 480, 900, 900, 900, 900, 900]);
        // Other accounts are not delayed, and a quiet period resets the counter.
        limits.admit(from("bob", "10.0.0.1:6")).unwrap().record_success();
        time.advance(MEMORY * 2);
        assert_eq!(guess(&limits, from("ada", "10.0.0.1:7")).0, 5);
    }

    #[test]
    fn no_minute_has_more_than_five_guesses() {
        let time = ManualTime::default();
        let limits = LoginLimits::new(time.clock());
        time.advance(MEMORY);
        limits.admit(from("ada", "10.0.0.1:5")).unwrap().record_success();
        let anonymous = from("ada", "10.0.0.9:5");
        for origin in [anonymous, from("ada", "10.0.0.1:6"), Origin { token: Some("t"), ..anonymous }] {
            let mut checked = Vec::new();
            for second in 0..1200 {
                // Spread out the first guesses, so that the window slides.
                while (second % 20 == 19 || checked.len() > 3)
                    && let Ok(guess) = limits.admit(Origin { peer: &format!("{}{second}", origin.peer), ..origin })
                {
                    guess.record_failure();
                    checked.push(second);
                    if checked.len() < 4 {
                        break;
                    }
                }
                time.advance(Duration::from_secs(1));
            }
            assert!(checked.len() >= 8, "{checked:?}");
            let is_slow = |six: &[u32]| six[5] - six[0] >= 60;
            assert!(checked.windows(6).all(is_slow), "{checked:?}");
        }
    }

    #[test]
    fn the_owner_is_not_locked_out_by_others() {
        let time = ManualTime::default();
        let limits = LoginLimits::new(time.clock());
        limits.admit(from("ada", "10.0.0.1:5")).unwrap().record_success();
        guess(&limits, from("ada", "10.0.0.9:5"));
        assert!(limits.admit(from("ada", "10.0.0.8:5")).is_err());
        assert!(!limits.admit(from("bob", "10.0.0.1:6")).unwrap().is_familiar());
        let own = limits.admit(from("ada", "10.0.0.1:6")).unwrap();
        assert!(own.is_familiar());
        own.record_success();
        // A guesser at the owner's own address can delay the owner briefly, but cannot delay a caller with a token.
        for _ in 0..20 {
            let (_, wait) = guess(&limits, from("ada", "10.0.0.1:7"));
            assert!(wait <= WINDOW, "{wait:?}");
            time.advance(wait);
        }
        assert!(limits.admit(from("ada", "10.0.0.1:8")).is_ok());
        guess(&limits, from("ada", "10.0.0.1:9"));
        assert!(limits.admit(from("ada", "10.0.0.1:8")).is_err());
        let known = Origin { token: Some("t"), ..from("ada", "10.0.0.1:10") };
        limits.admit(known).unwrap().record_success();
    }

    #[test]
    fn callers_that_do_not_wait_are_served_last() {
        let time = ManualTime::default();
        let limits = LoginLimits::new(time.clock());
        guess(&limits, from("ada", "10.0.0.9:5"));
        for _ in 0..10 {
            assert!(limits.admit(from("ada", "10.0.0.9:5")).is_err());
        }
        let told = limits.admit(from("ada", "10.0.0.1:5")).err().unwrap().retry_after;
        time.advance(told);
        assert!(limits.admit(from("ada", "10.0.0.9:5")).is_err());
        assert!(limits.admit(from("ada", "10.0.0.1:5")).is_ok());
    }

    #[test]
    fn concurrent_logins_and_counter_tables_are_bounded() {
        let time = ManualTime::default();
        let limits = LoginLimits::new(time.clock());
        let mut running = Vec::new();
        while let Ok(guess) = limits.admit(from("ada", "10.0.0.1:5")) {
            running.push(guess);
        }
        assert_eq!(running.len(), 5);
        assert!(limits.admit(from("bob", "10.0.0.1:5")).is_ok());
        drop(running);
        guess(&limits, from("ada", "10.0.0.1:5"));
        for at in 0..ENTRIES_MAX + 500 {
            let peer = format!("10.{}.{}.1:5", at >> 8, at & 255);
            drop(limits.admit(from("eve", &peer)));
        }
        assert!(limits.0.tables.lock().counters.len() <= ENTRIES_MAX);
        assert!(limits.admit(from("ada", "10.0.0.2:5")).is_err(), "a delay outlives the flood");
    }
}
