//! Tickets: short-lived statements that the supernodes' Raft group (the names group) signs with Ed25519, so that any
//! holder of the public key can verify them offline. A cluster can verify a ticket but never issue one (P9).
//!
//! Tickets expire by the names group's replicated time, never by a wall clock (P7). A ticket is also revoked when the
//! login for which it was issued ends ([`Principal`]). Chunkservers get the time, the keys and the revoked logins from
//! the supernodes.

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use common::error::Kind;
use common::ids::{ClusterId, KeyId, UserId};
use common::time::ClusterTime;
use prost::Message;
use quick_cache::sync::Cache;

use crate::load::LoadKey;

generated!(pub, "ticket");

pub use v1::Body;
pub use v1::body::Purpose;

/// The largest encoded ticket that is accepted.
pub const TICKET_BYTES_MAX: usize = 4096;

const CONTEXT: &[u8] = b"dbfs-ticket-1:";

impl v1::Place {
    /// Whether `cluster` may cache the version.
    pub fn includes(&self, cluster: ClusterId) -> bool {
        self.cluster_ids.iter().any(|id| id.as_ref() == cluster.bytes())
    }
}

impl v1::Upload {
    /// The size of the largest file that all quotas allow. `None` means no limit.
    pub fn file_size_max(&self) -> Option<u64> {
        self.size_max.into_iter().chain(self.directory_size_max).min()
    }
}

/// A user as authenticated by one login. Tickets and grants carry a principal, so that they can be revoked when the
/// login ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Principal {
    /// The user.
    pub user: UserId,
    /// Increases to revoke all logins of the user at once.
    pub generation: u64,
    /// The login, unique among those of the user.
    pub login: u64,
}

impl Principal {
    /// No user: the principal of node-to-node operations, which are not tied to any login.
    pub const NOBODY: Self = Self { user: UserId::new(0), generation: 0, login: 0 };
}

impl Body {
    /// The login for which the ticket was issued.
    pub const fn principal(&self) -> Principal {
        Principal { user: UserId::new(self.user_id), generation: self.token_generation, login: self.login_id }
    }

    /// The account of the ticket's load. A ticket from a supernode of release 0.4.0 names only the user.
    pub fn charged_key(&self) -> LoadKey {
        self.load_key.unwrap_or_else(|| LoadKey::of_user(self.principal().user))
    }
}

/// A ticket was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Malformed, or its signature is wrong.
    #[error("the ticket is not valid")]
    Forged,
    /// Its expiry time has passed.
    #[error("the ticket has expired")]
    Expired,
    /// The login for which it was issued has ended.
    #[error("the login for which the ticket was issued has ended")]
    Revoked,
    /// Signed with a key that this process does not know at the moment.
    #[error("the ticket was signed with a key that this server does not currently know")]
    UnknownKey,
}

impl Error {
    /// The error category, which tells the caller how to react.
    pub const fn kind(self) -> Kind {
        match self {
            Error::Forged | Error::Expired | Error::Revoked => Kind::Denied,
            Error::UnknownKey => Kind::Retry,
        }
    }
}

/// A key that signs tickets.
pub struct SigningKey {
    id: KeyId,
    pair: Ed25519KeyPair,
}

impl SigningKey {
    /// Derives the key from the secret `seed`; `None` if `seed` is not 32 bytes.
    pub fn from_seed(id: KeyId, seed: &[u8]) -> Option<Self> {
        Ed25519KeyPair::from_seed_unchecked(seed).ok().map(|pair| Self { id, pair })
    }

    /// The public key that verifies this key's signatures.
    pub fn verifying_key(&self) -> VerifyingKey {
        VerifyingKey { id: self.id, public: self.pair.public_key().as_ref().to_vec() }
    }

    /// Signs and encodes `body`.
    pub fn sign(&self, body: &Body) -> Vec<u8> {
        let body = body.encode_to_vec();
        let signature = self.pair.sign(&signed_bytes(&body)).as_ref().to_vec();
        v1::Signed { key_id: self.id.get(), body: body.into(), signature: signature.into() }.encode_to_vec()
    }
}

impl std::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SigningKey({})", self.id)
    }
}

/// The public half of a [`SigningKey`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyingKey {
    id: KeyId,
    public: Vec<u8>,
}

impl VerifyingKey {
    /// Wraps a public key of 32 bytes from the wire.
    pub fn new(id: KeyId, public: Vec<u8>) -> Self {
        Self { id, public }
    }

    /// The id of the key pair.
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// The public key, 32 bytes.
    pub fn public(&self) -> &[u8] {
        &self.public
    }
}

/// Verifies tickets and caches the valid ones, so that a repeated ticket needs no second signature check. Every call
/// still checks that the ticket has not expired and that its key is accepted.
pub struct TicketVerifier {
    valid: Cache<Vec<u8>, (VerifyingKey, Body)>,
}

impl TicketVerifier {
    /// A verifier that caches about `tickets_max` tickets.
    pub fn new(tickets_max: usize) -> Self {
        Self { valid: Cache::new(tickets_max) }
    }

    /// Verifies `ticket` against `keys` (current and previous) at the names group's time `now`.
    ///
    /// # Errors
    /// Forged, expired, or signed with a key that is not among `keys`.
    pub fn verify(&self, keys: &[VerifyingKey], now: ClusterTime, ticket: &[u8]) -> Result<Body, Error> {
        if let Some((key, body)) = self.valid.get(ticket)
            && keys.contains(&key)
        {
            return check_expiry(body, now);
        }
        let (key, body) = check_signature(keys, ticket)?;
        let body = check_expiry(body, now)?;
        self.valid.insert(ticket.to_vec(), (key.clone(), body.clone()));
        Ok(body)
    }
}

fn check_signature<'k>(keys: &'k [VerifyingKey], ticket: &[u8]) -> Result<(&'k VerifyingKey, Body), Error> {
    if ticket.len() > TICKET_BYTES_MAX {
        return Err(Error::Forged);
    }
    let signed = v1::Signed::decode(ticket).map_err(|_| Error::Forged)?;
    let key = keys.iter().find(|key| key.id.get() == signed.key_id).ok_or(Error::UnknownKey)?;
    UnparsedPublicKey::new(&ED25519, &key.public)
        .verify(&signed_bytes(&signed.body), &signed.signature)
        .map_err(|_| Error::Forged)?;
    let body = Body::decode(signed.body.as_ref()).map_err(|_| Error::Forged)?;
    Ok((key, body))
}

fn check_expiry(body: Body, now: ClusterTime) -> Result<Body, Error> {
    if now.as_millis() >= body.expires_millis { Err(Error::Expired) } else { Ok(body) }
}

fn signed_bytes(body: &[u8]) -> Vec<u8> {
    [CONTEXT, body].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body() -> Body {
        Body {
            issued_millis: 10,
            expires_millis: 1_000,
            user_id: 7,
            token_generation: 2,
            login_id: 5,
            names_timeline: 0,
            names_epoch: None,
            load_key: None,
            purpose: Some(Purpose::Read(v1::Read {
                path_digest: Vec::new().into(),
                version: 3,
                cluster_id: vec![1; 16].into(),
                stored_as: None,
                ..v1::Read::default()
            })),
        }
    }

    #[test]
    fn cached_ticket_is_still_checked_for_expiry_and_signing_key() {
        let key = SigningKey::from_seed(KeyId::new(1), &[9; 32]).unwrap();
        let other = SigningKey::from_seed(KeyId::new(1), &[8; 32]).unwrap();
        let ticket = key.sign(&body());
        let checker = TicketVerifier::new(10);
        for _ in 0..2 {
            let check = |keys: &[VerifyingKey], millis| checker.verify(keys, ClusterTime::from_millis(millis), &ticket);
            assert_eq!(check(&[], 0), Err(Error::UnknownKey));
            assert_eq!(check(&[key.verifying_key()], 999), Ok(body()));
            assert_eq!(check(&[key.verifying_key()], 1_000), Err(Error::Expired));
            assert_eq!(check(&[other.verifying_key()], 0), Err(Error::Forged));
        }
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let key = SigningKey::from_seed(KeyId::new(1), &[9; 32]).unwrap();
        let keys = [key.verifying_key()];
        let ticket = key.sign(&body());
        let checker = TicketVerifier::new(10);
        let check = |ticket: &[u8]| checker.verify(&keys, ClusterTime::from_millis(0), ticket);
        assert_eq!(check(&ticket), Ok(body()));
        for at in 0..ticket.len() {
            let mut forged = ticket.clone();
            forged[at] ^= 1;
            assert_ne!(check(&forged), Ok(body()), "byte {at}");
        }
    }
}
