//! The keys that sign tickets, loaded from the tables and cached in memory.
//!
//! Every supernode signs and verifies tickets by itself. If a login token names an unknown key (a new leader may have
//! just created it), `login_session.rs` loads the keys once more before the request fails with `Retry`.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::Epoch;
use common::time::ClusterTime;
use consensus::Timeline;
use parking_lot::RwLock;
use proto::error::{ErrorCode, RpcError};
use proto::load::LoadKey;
use proto::ticket::{self, Body, Principal, Purpose, SigningKey, TicketVerifier, VerifyingKey};

use crate::model::access::key::Seed;

/// Size of the cache of verified tickets, which holds the login tokens of active users.
const TICKETS_REMEMBERED: usize = 4096;

/// A cloneable handle to the keys.
#[derive(Clone)]
pub(crate) struct Keyring {
    /// One lock, so that all keys are replaced atomically.
    keys: Arc<RwLock<Keys>>,
    checker: Arc<TicketVerifier>,
    timeline: Timeline,
}

#[derive(Default)]
struct Keys {
    current: Option<(Arc<SigningKey>, ClusterTime)>,
    verifying: Vec<VerifyingKey>,
}

impl Keyring {
    /// `timeline` is that of the supernodes' group.
    pub(crate) fn new(timeline: Timeline) -> Self {
        Self { keys: Arc::default(), checker: Arc::new(TicketVerifier::new(TICKETS_REMEMBERED)), timeline }
    }

    /// Replaces the cached keys with `seeds`, the current one first.
    pub(crate) fn replace_keys(&self, seeds: &[Seed]) {
        let keys: Vec<(SigningKey, ClusterTime)> = seeds
            .iter()
            .filter_map(|seed| Some((SigningKey::from_seed(seed.id, seed.secret.0.as_slice())?, seed.made)))
            .collect();
        let verifying = keys.iter().map(|(key, _)| key.verifying_key()).collect();
        let current = keys.into_iter().next().map(|(key, made)| (Arc::new(key), made));
        *self.keys.write() = Keys { current, verifying };
    }

    /// Id and creation time of the current key; `None` before the first key exists.
    pub(crate) fn current(&self) -> Option<(u64, ClusterTime)> {
        let keys = self.keys.read();
        let (key, made) = keys.current.as_ref()?;
        Some((key.verifying_key().id().get(), *made))
    }

    /// Signs a ticket for `principal`, valid from `now` for `lifetime`. A ticket that a client presents to nodes names
    /// the `epoch` of `now`, so that it also ends if cluster time goes back.
    /// Errors: `Retry` until the first leader has created a key.
    pub(crate) fn sign(
        &self,
        epoch: Option<Epoch>,
        now: ClusterTime,
        lifetime: Duration,
        principal: Principal,
        purpose: Purpose,
    ) -> Result<Vec<u8>, RpcError> {
        self.sign_charged(epoch, now, lifetime, principal, purpose, None)
    }

    /// Like [`Keyring::sign`]. Nodes charge the load of the ticket to `load_key`.
    pub(crate) fn sign_charged(
        &self,
        epoch: Option<Epoch>,
        now: ClusterTime,
        lifetime: Duration,
        principal: Principal,
        purpose: Purpose,
        load_key: Option<LoadKey>,
    ) -> Result<Vec<u8>, RpcError> {
        let current = self.keys.read().current.as_ref().map(|(key, _)| Arc::clone(key));
        let key = current.ok_or_else(|| {
            RpcError::new(Kind::Retry, ErrorCode::NoKey, "the names group has no signing key yet")
                .retry_after(Duration::from_millis(500))
        })?;
        Ok(key.sign(&Body {
            issued_millis: now.as_millis(),
            expires_millis: (now + lifetime).as_millis(),
            user_id: principal.user.get(),
            token_generation: principal.generation,
            login_id: principal.login,
            names_timeline: self.timeline.get(),
            names_epoch: epoch.map(Epoch::get),
            load_key,
            purpose: Some(purpose),
        }))
    }

    /// Verifies a ticket at time `now`.
    /// Errors: the ticket is forged or expired, or this supernode does not know its key.
    pub(crate) fn verify(&self, now: ClusterTime, ticket: &[u8]) -> Result<Body, ticket::Error> {
        self.checker.verify(&self.keys.read().verifying, now, ticket)
    }
}

impl std::fmt::Debug for Keyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keyring({} keys)", self.keys.read().verifying.len())
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{KeyId, UserId};
    use zeroize::Zeroizing;

    use super::*;
    use crate::model::access::key::Secret;

    fn seed(id: u64) -> Seed {
        Seed { id: KeyId::new(id), secret: Secret(Zeroizing::new([id as u8; 32])), made: ClusterTime::from_millis(id) }
    }

    #[test]
    fn previous_key_verifies_until_it_is_removed() {
        let ring = Keyring::new(Timeline::FIRST);
        let at = ClusterTime::from_millis(100);
        let sign = || {
            let purpose = Purpose::Read(ticket::v1::Read::default());
            let principal = Principal { user: UserId::new(7), generation: 1, login: 5 };
            ring.sign(None, at, Duration::from_secs(1), principal, purpose)
        };
        assert_eq!(sign().unwrap_err().code, "E_NO_KEY");
        ring.replace_keys(&[seed(1)]);
        let old = sign().unwrap();
        ring.replace_keys(&[seed(2), seed(1)]);
        assert_eq!(ring.current(), Some((2, ClusterTime::from_millis(2))));
        assert_eq!(ring.verify(at, &old).unwrap().user_id, 7);
        assert!(ring.verify(at, &sign().unwrap()).is_ok());
        let late = ClusterTime::from_millis(1_100);
        assert_eq!(ring.verify(late, &old), Err(ticket::Error::Expired));
        ring.replace_keys(&[seed(3), seed(2)]);
        assert_eq!(ring.verify(at, &old), Err(ticket::Error::UnknownKey));
    }
}
