//! The message of a refusal by a quota. The supernodes and the mounts both build it.

use common::units::ByteCount;

use crate::mounts::v1::QuotaRoom;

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
