//! Finds out whether a process still has a file open. FUSE does not say whether a `close` is the last one.

use std::io;

/// Whether the thread `thread` has a descriptor of the inode `number`, or may have one.
pub(super) fn has_descriptor(thread: u32, number: u64) -> bool {
    let number = number.to_string();
    // Following the links in `fd/` would send a request to this mount, which is waiting for the answer.
    let matches = |entry: io::Result<std::fs::DirEntry>| {
        let text = entry.and_then(|entry| std::fs::read_to_string(entry.path())).unwrap_or_default();
        let inode = text.lines().find_map(|line| line.strip_prefix("ino:"));
        // Linux before 5.14 does not show the inode.
        inode.map_or(!text.is_empty(), |inode| inode.trim() == number)
    };
    std::fs::read_dir(format!("/proc/{thread}/fdinfo")).map_or(true, |mut entries| entries.any(matches))
}
