//! Empties the page cache of a store's files, so that the next reads are cold.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::Advice;

/// Flushes and evicts the cached pages of all files below `directory`.
pub fn evict(directory: &Path) -> io::Result<()> {
    rustix::fs::syncfs(File::open(directory)?)?;
    for found in walkdir::WalkDir::new(directory).into_iter().flatten().filter(|found| found.file_type().is_file()) {
        // A file may be deleted meanwhile.
        if let Ok(file) = File::open(found.path()) {
            rustix::fs::fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
