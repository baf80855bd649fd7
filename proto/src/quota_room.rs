//! The amounts that quotas count, and the texts of a refusal by a quota. The supernodes and the clients both use them.

use common::units::ByteCount;

use crate::mounts::v1::QuotaRoom;

/// Files and their total size, as a quota counts them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Amount {
    /// The total size of the files.
    pub bytes: u64,
    /// The number of the files, without directories.
    pub files: u64,
}

impl Amount {
    /// One file of this size.
    pub const fn file(bytes: u64) -> Self {
        Self { bytes, files: 1 }
    }

    /// The saturating sum.
    pub const fn plus(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_add(other.bytes), files: self.files.saturating_add(other.files) }
    }

    /// The saturating difference.
    pub const fn minus(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_sub(other.bytes), files: self.files.saturating_sub(other.files) }
    }

    /// Whether it has neither bytes nor files.
    pub const fn is_zero(self) -> bool {
        self.bytes == 0 && self.files == 0
    }

    /// The files or the bytes, whichever `room` limits.
    pub const fn counted_by(self, room: &QuotaRoom) -> u64 {
        if room.counts_files { self.files } else { self.bytes }
    }
}

/// The hint of a refusal by the quota of the directory at `path`. Like the message, it must not change (P12).
pub fn directory_hint(path: &str) -> String {
    format!("delete files in {path} or move them out, or ask a manager of its parent for more room")
}

impl QuotaRoom {
    /// Says that `needed` more do not fit. Refusals are stored, so the text must not change (P12).
    pub fn describe(&self, needed: u64) -> String {
        // Rounded sizes that look equal would contradict the refusal.
        let is_exact = self.format(needed, false) == self.format(self.left, false);
        let limit = self.limit.map(|limit| format!(" ({})", self.format(limit, false))).unwrap_or_default();
        let needed = self.format(needed, is_exact);
        let left = self.format(self.left, is_exact);
        format!("cannot add {needed}: the quota of {}{limit} has room for {left}", self.holder)
    }

    fn format(&self, amount: u64, is_exact: bool) -> String {
        match self.counts_files {
            false if is_exact => format!("{amount} B"),
            false => ByteCount::new(amount).to_string(),
            true if amount == 1 => "1 file".to_owned(),
            true => format!("{amount} files"),
        }
    }
}
