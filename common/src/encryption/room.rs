//! Checks that a directory has enough free space to convert its files to encrypted ones.

use std::io;
use std::path::Path;

use super::key_file;
use crate::disk::space_at;
use crate::units::ByteCount;

/// Space that a conversion needs in addition to the copy of one file.
pub const MARGIN_BYTES: u64 = 1 << 20;

/// Checks that an unencrypted `directory` has room for a copy of its largest file. A server checks all its directories
/// before it converts any. If one lacks room, the operator can then still run the server without a key and free some
/// space. That is impossible after the first conversion.
///
/// # Errors
/// There is too little space. An unreadable directory passes, because opening it reports a better error.
pub fn check(directory: &Path) -> io::Result<()> {
    if key_file::exists(directory) {
        return Ok(());
    }
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    // The `ballast` file only reserves space, and is not converted.
    let lengths =
        entries.filter(|entry| entry.file_name() != "ballast").filter_map(|it| Some(it.metadata().ok()?.len()));
    let needed = ByteCount::new(lengths.max().map_or(0, |largest| largest + MARGIN_BYTES));
    if !space_at(directory).is_ok_and(|space| space.available < needed) {
        return Ok(());
    }
    let advice = "start without a master key, and free that much first";
    let message = format!("encrypting {} needs {needed} of free space; {advice}", directory.display());
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}
