//! Password hashing with argon2id, on dedicated threads and only a few at a time (each check takes 19 MiB and a core).
//!
//! Invariants:
//! - A login with an unknown name costs as much as one with a wrong password, so that timing does not reveal which
//!   names exist (P9).
//! - Checks reuse their memory, so that there are never more 19 MiB blocks than concurrent checks (P10). Without reuse,
//!   the allocator would retain freed memory for each thread that ran a check.
//! - Checks are scheduled round-robin between networks or accounts. Callers that have logged in before have a separate
//!   slot. Neither a flood of unauthenticated clients nor a single user can keep others from logging in.

use std::sync::Arc;
use std::time::Duration;

use argon2::password_hash::phc::{Output, ParamsString, PasswordHash, Salt};
use argon2::{ARGON2ID_IDENT, Argon2, Block, Params, Version};
use common::error::Kind;
use common::ids::UserId;
use common::random::Random;
use common::time::Clock;
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use server::admission::{Admission, RequestPermit};
use server::slots::Holder;
use tokio::sync::oneshot;
use zeroize::Zeroizing;

const SALT_BYTES: usize = 16;
/// How long a check waits for a permit.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Nice increment of threads that check passwords of unknown callers. When the processors are busy, these threads get a
/// third of the CPU time of other threads, so logins slow down but never starve.
const UNKNOWN_CALLER_NICENESS: i32 = 5;

#[derive(Clone)]
pub(crate) struct Passwords {
    /// Admits the checks of unknown callers, round-robin between their networks.
    checks: Admission,
    /// Admits the checks of callers that have logged in before, round-robin between accounts.
    familiar: Admission,
    /// Admits the hashing of new passwords, round-robin between the users who set them.
    changes: Admission,
    random: Random,
    /// Hashing buffers that are not in use.
    idle: Arc<Mutex<Vec<Vec<Block>>>>,
}

impl Passwords {
    /// Allows `checks_max` concurrent checks for unknown callers, capped at half of the processors, and queues up to
    /// `waiting_max` more.
    pub(crate) fn new(checks_max: u32, waiting_max: u32, clock: Clock, random: Random) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let checks_max = checks_max.min(u32::try_from(processors / 2).unwrap_or(u32::MAX)).max(1);
        let lane = |max| Admission::shared(max, waiting_max, WAIT_MAX, clock.clone());
        let (checks, familiar, changes) = (lane(checks_max), lane(1), lane(1));
        Self { checks, familiar, changes, random, idle: Arc::default() }
    }

    /// Hashes `password` into a PHC string, for the user `setter`.
    /// Errors: `Busy`, or hashing failed.
    pub(crate) async fn hash(&self, password: Zeroizing<String>, setter: Option<UserId>) -> Result<String, RpcError> {
        let permit = self.changes.admit_for(setter.map(Holder::Principal)).await?;
        let made = self.compute((permit, 0), password, None, Params::default()).await?;
        Ok(made.to_string())
    }

    /// Whether `password` matches the hash `known`. For `None` it does the same work and returns false. `from` is the
    /// account if the caller has logged in to it before, otherwise the caller's network.
    /// Errors: `Busy`, or hashing failed.
    pub(crate) async fn check(
        &self,
        password: Zeroizing<String>,
        known: Option<String>,
        from: Holder,
    ) -> Result<bool, RpcError> {
        let known = known.and_then(|text| PasswordHash::new(&text).ok()).filter(|known| known.hash.is_some());
        let salt = known.as_ref().and_then(|known| known.salt);
        let params = known.as_ref().and_then(|known| Params::try_from(known).ok()).unwrap_or_default();
        let (lane, niceness) = match from {
            Holder::Principal(_) => (&self.familiar, 0),
            _ => (&self.checks, UNKNOWN_CALLER_NICENESS),
        };
        let permit = lane.admit_for(Some(from)).await?;
        let made = self.compute((permit, niceness), password, salt, params).await?;
        // `Output` compares in constant time.
        Ok(known.is_some_and(|known| known.hash == made.hash))
    }

    /// Hashes `password` with `salt`, or with a new one.
    async fn compute(
        &self,
        (permit, niceness): (RequestPermit, i32),
        password: Zeroizing<String>,
        salt: Option<Salt>,
        params: Params,
    ) -> Result<PasswordHash, RpcError> {
        let fresh: [u8; SALT_BYTES] = self.random.bytes();
        let idle = Arc::clone(&self.idle);
        let (report, hashed) = oneshot::channel();
        let job = move || {
            // Failing to raise the nice value is harmless. A thread cannot lower its nice value again, so each thread
            // computes one hash and exits.
            let _ = rustix::process::nice(niceness);
            let mut memory = idle.lock().pop().unwrap_or_default();
            let made = Salt::new(&fresh)
                .ok()
                .and_then(|fresh| hash(password.as_bytes(), salt.unwrap_or(fresh), params, &mut memory));
            // Put the buffer back before releasing the permit, so that the next check can reuse the buffer.
            idle.lock().push(memory);
            drop(permit);
            // The caller may have gone.
            let _ = report.send(made);
        };
        let failed = || RpcError::new(Kind::Retry, ErrorCode::Internal, "the password could not be hashed");
        let thread = std::thread::Builder::new().name("password".to_owned()).spawn(job).map_err(|_| failed())?;
        if common::task::is_simulated() {
            thread.join().map_err(|_| failed())?;
        }
        hashed.await.ok().flatten().ok_or_else(failed)
    }
}

/// Checks a hash from another installation. It must have this build's parameters, because they determine the memory
/// and the time that each login takes (P9, P10).
pub(crate) fn check_imported_hash(text: &str) -> Result<(), RpcError> {
    let is_own = PasswordHash::new(text).is_ok_and(|known| {
        known.algorithm == ARGON2ID_IDENT
            && known.version == Some(Version::default().into())
            && ParamsString::try_from(&Params::default()).is_ok_and(|own| own == known.params)
            && known.hash.is_some_and(|hash| hash.len() == Params::DEFAULT_OUTPUT_LEN)
    });
    let message = "the password hash is not an argon2id hash with the parameters that DBFS uses";
    if is_own { Ok(()) } else { Err(RpcError::new(Kind::Invalid, ErrorCode::Password, message)) }
}

fn hash(password: &[u8], salt: Salt, params: Params, memory: &mut Vec<Block>) -> Option<PasswordHash> {
    memory.resize(params.block_count(), Block::new());
    let shown = ParamsString::try_from(&params).ok()?;
    let mut digest = [0; Params::DEFAULT_OUTPUT_LEN];
    let argon2 = Argon2::from(params);
    argon2.hash_password_into_with_memory(password, &salt, &mut digest, memory.as_mut_slice()).ok()?;
    Some(PasswordHash {
        algorithm: ARGON2ID_IDENT,
        version: Some(Version::default().into()),
        params: shown,
        salt: Some(salt),
        hash: Some(Output::new(&digest).ok()?),
    })
}

#[cfg(test)]
mod tests {
    use common::task;

    use super::*;

    fn passwords() -> Passwords {
        Passwords::new(1, 8, Clock::real(), Random::seeded(5))
    }

    fn anonymous(at: u8) -> Holder {
        Holder::Source([10, 0, 0, at].into())
    }

    fn secret(text: &str) -> Zeroizing<String> {
        Zeroizing::new(text.to_owned())
    }

    #[tokio::test]
    async fn only_the_right_password_matches() {
        let passwords = passwords();
        let known = passwords.hash(secret("correct horse"), None).await.unwrap();
        assert!(known.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{known}");
        let again = passwords.hash(secret("correct horse"), None).await.unwrap();
        assert_ne!(known, again, "salted");
        assert_eq!(passwords.check(secret("correct horse"), Some(known.clone()), anonymous(1)).await, Ok(true));
        assert_eq!(passwords.check(secret("wrong horse"), Some(known), anonymous(1)).await, Ok(false));
        assert_eq!(passwords.check(secret("correct horse"), None, anonymous(1)).await, Ok(false));
        let broken = Some("not a hash".to_owned());
        assert_eq!(passwords.check(secret("correct horse"), broken, anonymous(1)).await, Ok(false));
    }

    #[tokio::test]
    async fn flood_of_unknown_users_does_not_delay_a_known_account() {
        let passwords = Passwords::new(1, 2, Clock::real(), Random::seeded(5));
        let _checked = passwords.checks.admit_for(Some(anonymous(1))).await.unwrap();
        let mut flood = tokio::task::JoinSet::new();
        for at in [2, 3] {
            let passwords = passwords.clone();
            flood.spawn(task::boxed(async move { passwords.check(secret("guess"), None, anonymous(at)).await }));
            tokio::task::yield_now().await;
        }
        let refused = passwords.check(secret("guess"), None, anonymous(4)).await;
        assert_eq!(refused.map_err(|error| error.kind), Err(Kind::Busy));
        let known = Holder::Principal(UserId::new(1));
        assert_eq!(passwords.check(secret("guess"), None, known).await, Ok(false));
    }

    /// The resident memory of this process, in MiB.
    fn resident_mib() -> u64 {
        let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
        pages.split(' ').nth(1).unwrap().parse::<u64>().unwrap() / 256
    }

    /// Each check runs on a new thread. Without buffer reuse, the allocator would retain each thread's freed memory.
    #[test]
    fn a_flood_of_checks_leaves_no_memory_behind() {
        const CHECKS: usize = 24;
        const ALONE: &str = "DBFS_TEST_ALONE";
        // Run this test in its own process, because other tests would distort the memory measurement.
        if std::env::var_os(ALONE).is_none() {
            let name = "context::memory::passwords::tests::a_flood_of_checks_leaves_no_memory_behind";
            let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
            let said = alone.args(["--exact", name]).env(ALONE, "1").output().unwrap().stdout;
            let said = String::from_utf8(said).unwrap();
            assert!(said.contains("1 passed"), "{said}");
            return;
        }
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let passwords = Passwords::new(2, 1000, Clock::real(), Random::seeded(5));
            assert_eq!(passwords.check(secret("guess"), None, anonymous(1)).await, Ok(false));
            let before = resident_mib();
            for _ in 0..CHECKS {
                let check = || passwords.check(secret("guess"), None, anonymous(1));
                assert_eq!(tokio::join!(check(), check()), (Ok(false), Ok(false)));
            }
            let grown = resident_mib().saturating_sub(before);
            assert!(grown < 100, "{grown} MiB more than before");
            assert!(passwords.idle.lock().len() <= 2);
        });
    }

    #[test]
    fn imported_hash_with_other_parameters_is_refused() {
        let salt = Salt::new(&[7; SALT_BYTES]).unwrap();
        let own = hash(b"password", salt, Params::default(), &mut Vec::new()).unwrap().to_string();
        assert!(check_imported_hash(&own).is_ok());
        let without_output = own.rsplit_once('$').unwrap().0;
        for other in [&own.replace("m=", "m=99"), &own.replace("argon2id", "argon2i"), without_output, "password"] {
            assert!(check_imported_hash(other).is_err(), "{other}");
        }
    }
}
