//! Counts the unsaved files in the state directory of a mount, and removes the rest once its volume is unstaged.

use std::path::Path;

use cli::process::is_locked;
use common::line_log::rotated_path;
use mount::{CACHE_DIRECTORY, RECOVERY_DIRECTORY};
use mount_command::state::{CALL_LOG, RECORD};
use walkdir::{DirEntry, WalkDir};

/// Keeps each call short.
const ENTRIES_MAX: usize = 1000;

/// Stops counting at [`ENTRIES_MAX`].
pub(crate) fn count_unsaved_files(state_directory: &Path) -> usize {
    let entries = walk(&state_directory.join(RECOVERY_DIRECTORY));
    entries.filter(|entry| !entry.file_type().is_dir()).take(ENTRIES_MAX).count()
}

/// Removes a part of the disk cache, and finally the directory itself, unless it has unsaved files.
pub(super) fn remove_some(state_directory: &Path) {
    let record = state_directory.join(RECORD);
    // A process of the previous mounter may still be saving files.
    if is_locked(&record) {
        return;
    }
    for entry in walk(&state_directory.join(CACHE_DIRECTORY)).take(ENTRIES_MAX) {
        std::fs::remove_file(entry.path()).or_else(|_| std::fs::remove_dir(entry.path())).ok();
    }
    let call_log = state_directory.join(CALL_LOG);
    for file in [rotated_path(&call_log), call_log, record] {
        std::fs::remove_file(file).ok();
    }
    for entry in walk(state_directory).take(ENTRIES_MAX) {
        std::fs::remove_dir(entry.path()).ok();
    }
}

fn walk(directory: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    WalkDir::new(directory).follow_root_links(false).same_file_system(true).contents_first(true).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_stays_while_it_is_in_use_or_has_unsaved_files() {
        let scratch = tempfile::tempdir().unwrap();
        let state = scratch.path().join("volume");
        let files = [RECORD, "disk-cache/0/block", "unsaved/bucket/result"].map(|name| state.join(name));
        for file in &files {
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, "data").unwrap();
        }
        for name in [CALL_LOG, "calls.log.old"] {
            std::fs::write(state.join(name), "calls").unwrap();
        }
        let clean = || {
            remove_some(&state);
            files.each_ref().map(|file| file.exists())
        };
        let record = std::fs::File::open(&files[0]).unwrap();
        record.lock().unwrap();
        assert_eq!(clean(), [true; 3]);
        record.unlock().unwrap();
        assert_eq!(clean(), [false, false, true]);
        assert_eq!(count_unsaved_files(&state), 1);
        std::fs::remove_file(&files[2]).unwrap();
        clean();
        assert!(!state.exists());
    }
}
