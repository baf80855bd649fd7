//! Data keys, and their wrapping with a master key.
//!
//! `derive(key, info)` is HKDF-SHA-256, with an empty salt unless one is stated. Master keys and data keys have 32
//! bytes.
//!
//! - **Key id**: 8 bytes of `derive(master key, "dbfs key id 1")`.
//! - **Wrapped key**: `ID-NONCE-SEALED` in hexadecimal. `ID` is the key id, and `NONCE` is 12 random bytes. `SEALED`
//!   (48 bytes) is the data key, sealed with AES-256-GCM under `derive(master key, "dbfs key wrapping 1")`.
//! - **Page key**: 64 bytes of `derive(data key, "dbfs pages 1")`.
//! - **Object key**: `derive(data key, "dbfs object 1" + name)`, with the object's salt.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use zeroize::Zeroizing;

use super::error::Error;
use super::key_id::KeyId;
use super::master_keys::{KEY_BYTES, MasterKeys, Secret, derive};
use crate::random::Random;

pub(super) const TAG_BYTES: usize = 16;

pub(super) fn gcm_key(key: &Secret) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.as_slice()).expect("AES-256 takes 32 bytes"))
}

fn wrapping_key(master: &Secret) -> LessSafeKey {
    gcm_key(&derive(master, &[], &[b"dbfs key wrapping 1"]))
}

/// The random key that encrypts the data of one directory or backup. It never changes.
#[derive(Clone)]
pub struct DataKey(pub(super) Secret);

impl DataKey {
    /// Returns a new key from the operating system's source of randomness.
    pub fn generate() -> Self {
        Self(Zeroizing::new(Random::system().bytes()))
    }

    /// Creates a key from its raw bytes. Use this for a key that is stored in encrypted tables and therefore needs no
    /// wrapping.
    pub fn from_bytes(bytes: [u8; KEY_BYTES]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Encrypts this key with the current master key.
    pub fn wrap(&self, keys: &MasterKeys) -> WrappedKey {
        let nonce = Random::system().bytes();
        let mut sealed = Vec::with_capacity(KEY_BYTES + TAG_BYTES);
        sealed.extend_from_slice(self.0.as_slice());
        wrapping_key(keys.current_secret())
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut sealed)
            .expect("a key is shorter than the limit of AES-GCM");
        WrappedKey { master: keys.current(), nonce, sealed }
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey(..)")
    }
}

/// A data key that is encrypted with a master key. Store its text form together with a checksum. Otherwise damage to
/// the master key's id would be reported as a wrong master key.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct WrappedKey {
    master: KeyId,
    nonce: [u8; NONCE_LEN],
    sealed: Vec<u8>,
}

impl WrappedKey {
    /// The master key that is needed to unwrap this key.
    pub const fn master(&self) -> KeyId {
        self.master
    }

    /// Decrypts the data key. `path` names the key's directory or backup, and is used only in error messages.
    ///
    /// # Errors
    /// [`Error::Missing`], [`Error::Wrong`], or [`Error::DataKey`] if the wrapped key was altered.
    pub fn unwrap_with(&self, keys: Option<&MasterKeys>, path: &Path) -> Result<DataKey, Error> {
        let (path, needed) = (path.to_owned(), self.master);
        let Some(keys) = keys else {
            return Err(Error::Missing { path, needed });
        };
        let Some(master) = keys.find(needed) else {
            let given = Vec::from_iter(keys.ids().iter().map(KeyId::to_string)).join(", ");
            return Err(Error::Wrong { path, needed, given });
        };
        let mut bytes = Zeroizing::new(self.sealed.clone());
        let nonce = Nonce::assume_unique_for_key(self.nonce);
        let opened = wrapping_key(master).open_in_place(nonce, Aad::empty(), &mut bytes).ok();
        let key = opened.and_then(|key| <[u8; KEY_BYTES]>::try_from(&*key).ok());
        key.map(|key| DataKey(Zeroizing::new(key)))
            .ok_or_else(|| Error::DataKey { path, reason: "it fails authentication".to_owned() })
    }
}

impl fmt::Display for WrappedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.master, hex::encode(self.nonce), hex::encode(&self.sealed))
    }
}

impl FromStr for WrappedKey {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let mut parts = text.splitn(3, '-').map(|part| hex::decode(part).ok());
            let master = KeyId(parts.next()??.try_into().ok()?);
            let nonce = parts.next()??.try_into().ok()?;
            let sealed = parts.next()?.filter(|sealed| sealed.len() == KEY_BYTES + TAG_BYTES)?;
            Some(Self { master, nonce, sealed })
        };
        parse().ok_or("the text is not a wrapped key")
    }
}

impl TryFrom<String> for WrappedKey {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<WrappedKey> for String {
    fn from(key: WrappedKey) -> Self {
        key.to_string()
    }
}
