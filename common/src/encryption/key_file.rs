//! The files in which a directory stores its wrapped data key.
//!
//! Losing the key loses the whole directory, so there are two copies. Both always hold the same data key, so either
//! copy is sufficient. They are replaced one after the other, so a crash can leave them wrapped with different master
//! keys.
//!
//! The files are `data-key` and `data-key.copy`. Each is one page of text, padded with newlines: `dbfs data key`,
//! `format: 1`, `key: <wrapped key>` and `check: <16 hex>`. The check value is the `crc64` of the preceding lines. In a
//! Raft directory, `superseded-N/` and `rebuild.*/` use the key of their parent.

use std::path::Path;

use super::data_key::{DataKey, WrappedKey};
use super::error::Error;
use super::master_keys::MasterKeys;
use crate::checksum::crc64;
use crate::disk::PAGE_BYTES;

/// The names of the two copies.
pub const NAMES: [&str; 2] = ["data-key", "data-key.copy"];

const HEADING: &str = "dbfs data key\nformat: 1\nkey: ";

/// The data key of a directory.
#[derive(Debug)]
pub struct Unlocked {
    /// The key.
    pub key: DataKey,
    /// Whether both copies are intact and wrapped with the current master key. If not, write them again.
    pub is_current: bool,
}

/// Returns the content of a key file: one page of text.
pub fn encode(key: &DataKey, keys: &MasterKeys) -> Vec<u8> {
    let body = format!("{HEADING}{}\n", key.wrap(keys));
    let mut page = format!("{body}check: {:016x}\n", crc64(body.as_bytes())).into_bytes();
    page.resize(PAGE_BYTES, b'\n');
    page
}

pub(crate) fn decode(content: &[u8]) -> Result<WrappedKey, &'static str> {
    let intact = || {
        let end = content.windows(2).position(|pair| pair == b"\n\n")?;
        let (body, sum) = std::str::from_utf8(content.get(..end)?).ok()?.split_once("check: ")?;
        (u64::from_str_radix(sum, 16).ok()? == crc64(body.as_bytes())).then_some(body)
    };
    let body = intact().ok_or("it is damaged")?;
    body.strip_prefix(HEADING).ok_or("it was written by a newer version")?.trim_end().parse()
}

/// Unwraps the data key of `directory`. `copies` has the content or the read error of each key file that exists.
/// Returns `None` if `copies` is empty.
///
/// # Errors
/// No copy can be unwrapped. An error about the master key takes precedence over damage to the other copy.
pub fn unlock(
    directory: &Path,
    copies: &[Result<Vec<u8>, String>],
    keys: Option<&MasterKeys>,
) -> Result<Option<Unlocked>, Error> {
    let (mut key, mut current, mut errors) = (None, 0, Vec::new());
    for copy in copies {
        let wrapped = copy.as_ref().map_err(String::as_str).and_then(|content| decode(content));
        let wrapped = wrapped.map_err(|reason| Error::DataKey { path: directory.to_owned(), reason: reason.into() });
        match wrapped.and_then(|wrapped| Ok((wrapped.unwrap_with(keys, directory)?, wrapped.master()))) {
            Ok((unwrapped, master)) => {
                current += usize::from(Some(master) == keys.map(MasterKeys::current));
                key.get_or_insert(unwrapped);
            }
            Err(error) => errors.push(error),
        }
    }
    match key {
        Some(key) => Ok(Some(Unlocked { key, is_current: current == NAMES.len() })),
        None => errors.into_iter().min_by_key(|error| !error.needs_master_key()).map_or(Ok(None), Err),
    }
}

/// Reads and unwraps the data key of `directory`. Returns `None` if the directory has no key file.
///
/// # Errors
/// Those of [`unlock`].
pub fn read(directory: &Path, keys: Option<&MasterKeys>) -> Result<Option<Unlocked>, Error> {
    let files = NAMES.iter().map(|name| directory.join(name)).filter(|file| file.exists());
    let copies: Vec<_> = files.map(|file| std::fs::read(file).map_err(|error| error.to_string())).collect();
    unlock(directory, &copies, keys)
}

/// Whether `directory` has a data key, which means that its conversion to encrypted files has at least begun.
pub fn exists(directory: &Path) -> bool {
    NAMES.iter().any(|name| directory.join(name).exists())
}

/// The error for a directory that has encrypted files but no key file.
pub fn lost(directory: &Path) -> Error {
    Error::DataKey { path: directory.to_owned(), reason: format!("{} are missing", NAMES.join(" and ")) }
}
