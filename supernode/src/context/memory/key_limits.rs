//! Limits the guessing of chosen secrets. A generated secret has 256 random bits, and needs no limit.
//!
//! Failures count against the key at one client network, so a guesser cannot lock out the key's users elsewhere. An S3
//! client cannot show an earlier login, and its presigned URLs are used from anywhere, so the limit per account of
//! `login_limits.rs` would lock them out.
//!
//! A guess is identified by its proof: the secret or the signature. Repeating a proof tests no further secret, so it is
//! always admitted. A gateway repeats a signature for each way in which the client may have signed the request.
//!
//! Every supernode counts for itself, in a bounded table (P10).

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use common::error::Kind;
use common::time::Instant;
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use server::admission::busy;
use server::slots::network_of;

use crate::context::memory::login_limits::make_room;
use crate::core::key_id::AccessKeyId;

const GUESSES_PER_WINDOW: usize = 5;
/// The first window. It grows by this much with every [`GUESSES_PER_WINDOW`] failures since the last success.
const WINDOW: Duration = Duration::from_secs(60);
const WINDOWS_MAX: u32 = 15;
/// The window shrinks again after this long without a failure.
const MEMORY: Duration = Duration::from_secs(30 * 60);
/// For this long, a failed signature may still succeed in another form.
const UNDECIDED_FOR: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct KeyLimits {
    hasher: RandomState,
    /// Guards the failures by key and network.
    failures: Mutex<HashMap<u64, Failures>>,
}

#[derive(Default)]
struct Failures {
    /// The times and hashes of the wrong proofs in the current window, oldest first.
    recent: Vec<(Instant, u64)>,
    since_success: u32,
    last: Instant,
}

impl KeyLimits {
    /// Runs `verify`, which checks `proof`, unless `peer` has failed too often with `key`.
    /// Errors: `Busy`, with the time to wait.
    pub(crate) fn check<T>(
        &self,
        (key, peer): (AccessKeyId, &str),
        proof: &[u8],
        now: Instant,
        verify: impl FnOnce() -> Option<T>,
    ) -> Result<Option<T>, RpcError> {
        let (origin, proof) = (self.hasher.hash_one((key.login(), network_of(peer))), self.hasher.hash_one(proof));
        let mut table = self.failures.lock();
        make_room(&mut table, origin, |failures| Some(failures.last));
        let failures = table.entry(origin).or_default();
        if now.since(failures.last) > MEMORY {
            failures.since_success = 0;
        }
        let window = WINDOW * (failures.since_success / GUESSES_PER_WINDOW as u32).clamp(1, WINDOWS_MAX);
        failures.recent.retain(|(at, _)| now.since(*at) < window);
        let is_repeated = failures.recent.iter().any(|(_, earlier)| *earlier == proof);
        if let Some((oldest, _)) = failures.recent.first().filter(|_| !is_repeated)
            && failures.recent.len() >= GUESSES_PER_WINDOW
        {
            return Err(match now.since(failures.last) < UNDECIDED_FOR {
                true => busy("other logins with this access key are being checked"),
                false => throttled_error((*oldest + window).since(now)),
            });
        }
        let verified = verify();
        if verified.is_some() {
            failures.recent.retain(|(_, earlier)| *earlier != proof);
            failures.since_success = 0;
        } else if !is_repeated {
            failures.recent.push((now, proof));
            (failures.since_success, failures.last) = (failures.since_success.saturating_add(1), now);
        }
        if failures.recent.is_empty() && failures.since_success == 0 {
            table.remove(&origin);
        }
        Ok(verified)
    }
}

fn throttled_error(wait: Duration) -> RpcError {
    RpcError::new(
        Kind::Busy,
        ErrorCode::LoginDelayed,
        "too many wrong secrets for this access key came from this address",
    )
    .hint(format!("try again in {} s", wait.as_secs() + 1))
    .retry_after(wait)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(limits: &KeyLimits, peer: &str, proof: u32, second: u64, is_right: bool) -> Result<bool, String> {
        let (origin, now) = ((AccessKeyId::from_random(1), peer), Instant::default() + Duration::from_secs(second));
        let outcome = limits.check(origin, &proof.to_be_bytes(), now, || is_right.then_some(()));
        outcome.map(|verified| verified.is_some()).map_err(|error| error.code.to_string())
    }

    #[test]
    fn guesses_are_limited_only_at_the_address_of_the_guesser() {
        let limits = KeyLimits::default();
        let guess = |second: u64| attempt(&limits, "10.0.0.9:0", second as u32, second, false).is_ok();
        assert_eq!((0..59).filter(|second| guess(*second)).count(), 5);
        assert_eq!(attempt(&limits, "10.0.0.9:7", 999, 59, true), Err("E_LOGIN_DELAYED".into()));
        assert_eq!(attempt(&limits, "10.0.0.1:0", 999, 59, true), Ok(true));
        let later = (60..3660).filter(|second| guess(*second)).count();
        assert!((20..70).contains(&later), "{later} guesses in an hour");
    }

    #[test]
    fn signature_that_succeeds_in_its_second_form_is_no_failure() {
        let limits = KeyLimits::default();
        for first in (0..100).step_by(5) {
            assert!((first..first + 5).all(|proof| attempt(&limits, "10.0.0.1:0", proof, 0, false) == Ok(false)));
            assert_eq!(attempt(&limits, "10.0.0.1:0", 999, 0, true), Err("E_BUSY".into()));
            assert!((first..first + 5).all(|proof| attempt(&limits, "10.0.0.1:0", proof, 0, true) == Ok(true)));
        }
        assert!(limits.failures.lock().is_empty());
    }
}
