//! Encryption at rest: keys and ciphers (`docs/internals/formats.md#encryption`).
//!
//! The operator supplies [`MasterKeys`]. Each directory or backup has its own random [`DataKey`], which is stored
//! beside the data, wrapped with a master key. Rotating the master key therefore rewrites only wrapped keys.
//!
//! A data key provides two ciphers. [`Cipher`] is for files that are changed in place, and preserves lengths and
//! offsets. [`object`] is for data that is written once, and authenticates it.
//!
//! Invariant: a wrapped key names its master key, so a missing or wrong key is recognized before any data is read, and
//! is never mistaken for corruption.
//!
//! Servers decrypt stored data before they send it over TLS, so each server can enable encryption separately, without a
//! new feature level. A server encrypts its existing files at startup. If it encrypted them while serving requests,
//! every code path would have to handle both encrypted and unencrypted files.

mod error;
mod key_id;
mod master_keys;

mod data_key;
pub mod key_file;
pub mod room;

mod cipher;
pub mod object;
mod xts;

#[cfg(test)]
mod tests;

pub use cipher::{Cipher, Domain};
pub use data_key::{DataKey, WrappedKey};
pub use error::Error;
pub use key_id::KeyId;
pub use master_keys::MasterKeys;
