//! A user's space usage. It consists of the stored bytes and the bytes that open uploads have reserved. Files in the
//! trash count until they are released, unless a write may purge them.

use std::cmp::Reverse;

use common::error::Kind;
use common::units::{ByteCount, CHUNK_BYTES_MAX};
use proto::error::ErrorCode;

use crate::core::headroom::Headroom;
use crate::core::refusal::Refusal;

/// Names the trash in a refusal. The text is the same whether there is such trash or not (P9).
pub(crate) const TRASH_WITHOUT_RIGHT: &str = "trash, which a write purges only where its writer has the right `delete`";

/// The smallest size limit in the ticket of a writer who may not see the usage.
const COARSE_ROOM_BYTES_MIN: u64 = CHUNK_BYTES_MAX;

/// Rounds a room up to a power of two, for a ticket. The result bounds the uploads without revealing the room (P9).
pub(crate) fn round_up_room(bytes: u64) -> u64 {
    bytes.max(COARSE_ROOM_BYTES_MIN).checked_next_power_of_two().unwrap_or(u64::MAX)
}

/// The stored bytes of one or more buckets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) files: u64,
    pub(crate) history: u64,
    /// The parts of unfinished multipart uploads.
    pub(crate) parts: u64,
    /// The versions that only snapshots hold.
    pub(crate) snapshots: u64,
    pub(crate) trash: u64,
    /// The part of `trash` that a write may purge.
    pub(crate) purgeable: u64,
}

impl Usage {
    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            files: self.files.saturating_add(other.files),
            history: self.history.saturating_add(other.history),
            parts: self.parts.saturating_add(other.parts),
            snapshots: self.snapshots.saturating_add(other.snapshots),
            trash: self.trash.saturating_add(other.trash),
            purgeable: self.purgeable.saturating_add(other.purgeable),
        }
    }

    /// Lists what holds the space, for a refusal. Refusals are stored, so the text must not change (P12).
    pub(crate) fn describe(self) -> String {
        let held =
            Vec::from_iter(self.holders().map(|(bytes, name, _)| format!("{} of {name}", ByteCount::new(bytes))));
        if held.is_empty() { "nothing".to_owned() } else { held.join(", ") }
    }

    pub(crate) fn remedies(self) -> impl Iterator<Item = &'static str> {
        self.holders().map(|(.., remedy)| remedy).filter(|remedy| !remedy.is_empty())
    }

    fn holders(self) -> impl Iterator<Item = (u64, &'static str, &'static str)> {
        let holders = [
            (self.files, "current files", "delete files"),
            (self.history, "earlier versions", "limit the history with `dbfs bucket set NAME --keep-versions N`"),
            (self.trash.saturating_sub(self.purgeable), "trash that writes cannot purge", "run `dbfs trash empty`"),
            (self.purgeable, "trash that is too small to make room", ""),
            (self.parts, "parts of unfinished uploads", "abort multipart uploads"),
            (self.snapshots, "files that only snapshots have", "delete snapshots"),
        ];
        holders.into_iter().filter(|(bytes, ..)| *bytes > 0)
    }
}

/// The holder of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Bucket,
    /// The owner of the bucket, with all of their buckets.
    Owner,
}

/// A quota and the part of it that is in use, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quota {
    limit: Option<u64>,
    used: u64,
    reserved: u64,
    /// An upper bound of the trash in `used` that a larger write could purge.
    uncounted: u64,
    /// Whether the usage is hidden from the caller (P9).
    concealed: bool,
    /// Whether the writer may purge the whole trash of her bucket.
    may_purge: bool,
    /// `None` below level `TRASH_RULES`, whose errors must not change.
    breakdown: Option<(Scope, Usage)>,
}

impl Quota {
    /// A `limit` of `None` means no limit.
    pub(crate) const fn new(limit: Option<u64>, used: u64, reserved: u64) -> Self {
        Self { limit, used, reserved, uncounted: 0, concealed: false, may_purge: true, breakdown: None }
    }

    /// Adds the breakdown of the used bytes. Trash that may be purged no longer counts.
    pub(crate) const fn with_usage(self, scope: Scope, usage: Usage) -> Self {
        Self { breakdown: Some((scope, usage)), ..self.without(usage.purgeable) }
    }

    /// Notes that up to `bytes` more of the trash may be purgeable.
    pub(crate) const fn with_uncounted_trash(self, bytes: u64) -> Self {
        Self { uncounted: bytes, ..self }
    }

    /// Stops counting `bytes` that the write can free.
    pub(crate) const fn without(self, bytes: u64) -> Self {
        Self { used: self.used.saturating_sub(bytes), ..self }
    }

    pub(crate) const fn limit(self) -> Option<u64> {
        self.limit
    }

    pub(crate) const fn is_limited(self) -> bool {
        self.limit.is_some()
    }

    /// `None` without a limit, and below level `TRASH_RULES`.
    pub(crate) fn scope(self) -> Option<Scope> {
        self.breakdown.map(|(scope, _)| scope)
    }

    /// Hides the usage in errors and tickets.
    pub(crate) const fn hide_usage(self) -> Self {
        Self { concealed: true, ..self }
    }

    /// Makes a refusal say that the writer lacks the right to purge some of the trash.
    pub(crate) const fn without_right_to_purge(self) -> Self {
        Self { may_purge: false, ..self }
    }

    /// The bytes by which `size` more would exceed the quota.
    pub(crate) fn excess(self, size: u64) -> u64 {
        self.limit.map_or(0, |limit| self.taken().saturating_add(size).saturating_sub(limit))
    }

    /// Returns whichever quota has less room left.
    pub(crate) fn tighter(self, other: Self) -> Self {
        // Of two exceeded quotas, the one with the larger excess is still tighter after `without`.
        let excess = |quota: &Self| quota.breakdown.map_or(0, |_| quota.excess(0));
        std::cmp::min_by_key(self, other, |quota| (quota.room().unwrap_or(u64::MAX), Reverse(excess(quota))))
    }

    const fn taken(self) -> u64 {
        self.used.saturating_add(self.reserved)
    }

    /// The size limit to put in an upload ticket, which the uploader can read. If the usage is hidden, it is a coarse
    /// upper bound of the room, and the publication checks the exact one.
    pub(crate) fn size_max(self) -> Option<u64> {
        if !self.concealed {
            return self.room();
        }
        Self { reserved: 0, ..self.without(self.uncounted) }.room().map(round_up_room)
    }

    /// The size limit in a ticket below level `DIRECTORY_QUOTAS`.
    pub(crate) fn room_or_limit(self) -> Option<u64> {
        if self.concealed { self.limit } else { self.room() }
    }

    /// Bytes that a new version may take; `None` means no limit.
    pub(crate) fn room(self) -> Option<u64> {
        let limit = self.limit?;
        Some(limit.saturating_sub(self.used).saturating_sub(self.reserved))
    }

    /// Describes the reserved bytes for an error message, because no listing shows them. A reservation is freed when
    /// its upload ends, or when no client has asked about the upload for `upload_ticket_lifetime` (one hour by
    /// default).
    fn reservation_note(self) -> String {
        match self.reserved {
            0 => String::new(),
            reserved => {
                format!(", and {} are reserved by open uploads", ByteCount::new(reserved))
            }
        }
    }

    /// Checks whether `size` more bytes fit.
    /// Errors: `Full`, with the quota and what is left of it.
    pub(crate) fn admit(self, size: u64) -> Result<(), Refusal> {
        match self.limit.zip(self.room()) {
            Some((limit, room)) if size > room && self.breakdown.is_some() => Err(self.explain(size, limit, room)),
            Some((_, room)) if size > room && self.concealed => {
                let message = format!("cannot store {}: the quota would be exceeded", ByteCount::new(size));
                Err(Refusal::new(Kind::Full, ErrorCode::Quota, message).hint("ask the bucket's owner to free space"))
            }
            Some((limit, room)) if size > room => Err(Refusal::new(
                Kind::Full,
                ErrorCode::Quota,
                format!(
                    "{} do not fit: {} of the quota of {} are left{}",
                    ByteCount::new(size),
                    ByteCount::new(room),
                    ByteCount::new(limit),
                    self.reservation_note()
                ),
            )
            .hint("files in the trash count too: empty it with `dbfs trash empty`, or ask an administrator for a larger quota")),
            Some(_) | None => Ok(()),
        }
    }

    /// The refusal of `size` bytes below level `DIRECTORY_QUOTAS`, and for writes without a writer's path.
    fn explain(self, size: u64, limit: u64, room: u64) -> Refusal {
        let [size, limit, room] = [size, limit, room].map(ByteCount::new);
        let shortage = format!("{size} do not fit: {room} of the quota of {limit} are left");
        self.refuse_with_breakdown(&shortage).unwrap_or_else(|| {
            let message = format!("cannot store {size}: the quota would be exceeded; {}", self.counted());
            let hint = "ask the bucket's owner to free space; `dbfs bucket list` shows them what holds it";
            Refusal::new(Kind::Full, ErrorCode::Quota, message).hint(hint)
        })
    }

    /// The refusal of `size` bytes for a logged-in writer, to whom this quota leaves `headroom`.
    pub(crate) fn refuse(self, size: u64, headroom: &Headroom) -> Refusal {
        let shortage = headroom.describe(size);
        self.refuse_with_breakdown(&shortage).unwrap_or_else(|| {
            let hint = "delete files, or ask the bucket's owner to free space or to get a larger quota";
            Refusal::new(Kind::Full, ErrorCode::Quota, format!("{shortage}; {}", self.counted())).hint(hint)
        })
    }

    /// Describes the breakdown of the usage, unless that is hidden. It is part of the message, because a refused
    /// publication has no hint.
    fn refuse_with_breakdown(self, shortage: &str) -> Option<Refusal> {
        let (scope, usage) = self.breakdown.filter(|_| !self.concealed)?;
        let subject = match scope {
            Scope::Bucket => "the bucket holds",
            Scope::Owner => "the owner's buckets hold",
        };
        let message = format!("{shortage}; {subject} {}{}", usage.describe(), self.reservation_note());
        let remedies: Vec<_> = usage.remedies().chain(["ask an administrator for a larger quota"]).collect();
        Some(Refusal::new(Kind::Full, ErrorCode::Quota, message).hint(remedies.join(", or ")))
    }

    fn counted(self) -> String {
        let trash = if self.may_purge { "strict trash" } else { TRASH_WITHOUT_RIGHT };
        format!("it counts files, earlier versions, unfinished uploads and {trash}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_quota_is_unlimited_and_zero_quota_admits_no_bytes() {
        assert!(Quota::new(None, u64::MAX, 7).admit(u64::MAX).is_ok());
        assert_eq!(Quota::new(Some(10), 20, 0).room(), Some(0));
        assert!(Quota::new(Some(10), 20, 0).admit(0).is_ok());
        let message = |reserved| Quota::new(Some(10), 4, reserved).admit(7).unwrap_err().to_string();
        assert!(message(5).contains("reserved by open uploads") && !message(0).contains("reserved"));
        let nothing = Quota::new(Some(0), 0, 0);
        assert!(nothing.admit(0).is_ok());
        assert_eq!(nothing.admit(1).map_err(|r| r.kind()), Err(Kind::Full));
        assert_eq!(Quota::new(Some(10), 9, 1).admit(1).map_err(|r| r.kind()), Err(Kind::Full));
    }

    #[test]
    fn ticket_of_hidden_usage_covers_the_room_and_does_not_depend_on_the_limit() {
        let size_max = |limit: u64, room: u64, trash| {
            Quota::new(Some(limit), limit - room, 5).with_uncounted_trash(trash).hide_usage().size_max()
        };
        for limit in [1 << 31, 3 << 40] {
            assert_eq!([0, 1, 1 << 26].map(|room| size_max(limit, room, 0)), [Some(1 << 26); 3]);
            assert_eq!([(1 << 29) + 1, 1 << 30].map(|room| size_max(limit, room, 0)), [Some(1 << 30); 2]);
            assert_eq!(size_max(limit, 0, 1 << 30), Some(1 << 30));
        }
        assert_eq!(Quota::new(None, 7, 0).hide_usage().size_max(), None);
    }

    #[test]
    fn publication_beyond_the_quota_is_refused() {
        assert_eq!(Quota::new(Some(15), 4, 2).admit(10).map_err(|r| r.error_code()), Err(ErrorCode::Quota));
        assert!(Quota::new(Some(16), 4, 2).admit(10).is_ok());
    }
}
