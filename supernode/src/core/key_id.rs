//! The id of an access key, which is also the login id of the key's tokens, tickets and uploads.
//!
//! Invariant (P9): key ids come from a range that password logins do not use. The login of a deleted key can therefore
//! never be mistaken for an unrestricted password login.

use common::ids::IdempotencyKey;

use std::fmt;

const RANGE_START: u64 = 0x0ACC_E500_0000_0000;
const RANDOM_BITS: u64 = (1 << 40) - 1;
const PREFIX: &str = "DBFS";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AccessKeyId(u64);

impl AccessKeyId {
    pub(crate) const fn from_random(random: u64) -> Self {
        Self(RANGE_START | (random & RANDOM_BITS))
    }

    /// Returns `None` for a password login.
    pub(crate) fn of_login(login: u64) -> Option<Self> {
        (login & !RANDOM_BITS == RANGE_START).then_some(Self(login))
    }

    /// Parses the displayed form, in any letter case.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let id = Self::of_login(u64::from_str_radix(text.get(PREFIX.len()..)?, 16).ok()?)?;
        id.to_string().eq_ignore_ascii_case(text).then_some(id)
    }

    pub(crate) const fn login(self) -> u64 {
        self.0
    }
}

/// The idempotency key under which a request of `login` is stored. Each access key has a separate key space, so that
/// its holder cannot obtain the stored replies or the uploads of the same user's other logins.
pub(crate) fn scope_idempotency_key(login: u64, key: IdempotencyKey) -> IdempotencyKey {
    if AccessKeyId::of_login(login).is_none() {
        return key;
    }
    derive_idempotency_key(&login.to_be_bytes(), key)
}

/// An idempotency key that differs for each `scope`.
pub(crate) fn derive_idempotency_key(scope: &[u8], key: IdempotencyKey) -> IdempotencyKey {
    let mut scoped = *key.bytes();
    // The first six bytes are a timestamp, which keeps new keys adjacent in the indexes.
    let (_, random) = scoped.split_at_mut(6);
    blake3::Hasher::new().update(scope).update(key.bytes()).finalize_xof().fill(random);
    IdempotencyKey::new(scoped)
}

/// Returns a login id that fits in a signed SQLite integer and is outside the range of key ids.
pub(crate) const fn password_login(random: u64) -> u64 {
    (random >> 2) | (1 << 62)
}

impl fmt::Display for AccessKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{:016X}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_ids_parse_back_and_never_equal_password_logins() {
        for random in [0, 7, RANGE_START, RANGE_START << 2, u64::MAX] {
            let id = AccessKeyId::from_random(random);
            assert_eq!(AccessKeyId::parse(&id.to_string().to_lowercase()), Some(id));
            assert_eq!(AccessKeyId::of_login(password_login(random)), None);
        }
        for text in ["", "DBFS", "DBFé1", "DBFS0000000000000001", "ABCD0ACCE50000000001"] {
            assert_eq!(AccessKeyId::parse(text), None);
        }
    }
}
