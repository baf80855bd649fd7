//! Creates master key files, and adds keys to them.
//!
//! Invariant: no key is ever overwritten or removed, because data may depend on it.

use std::path::Path;

use cli::output::failure::Failure;
use common::disk::write_durably;
use common::encryption::MasterKeys;

use crate::text_file;

/// Returns the line for a new key, with its id as a comment.
fn generate_key_line() -> String {
    let key = MasterKeys::generate_line();
    let id = MasterKeys::read(key.as_bytes()).expect("a generated key is valid").current();
    format!("{}  # {id}\n", key.as_str())
}

/// Writes a file with one new key, unless `file` exists. Returns the keys in the file.
pub(crate) fn create(file: &Path) -> Result<MasterKeys, Failure> {
    if file.symlink_metadata().is_err() {
        let written = write_durably(file, generate_key_line().as_bytes(), 0o600);
        written.map_err(|error| Failure::local("cannot write", file, &error))?;
    }
    Ok(MasterKeys::read_file(file)?)
}

/// Inserts a new key at the top of `file`, which must be a valid key file. Returns the keys in the file.
pub(super) fn rotate(file: &Path) -> Result<MasterKeys, Failure> {
    let old = text_file::read(file)?;
    text_file::replace(file, &(generate_key_line() + &old))?;
    Ok(MasterKeys::read_file(file)?)
}
