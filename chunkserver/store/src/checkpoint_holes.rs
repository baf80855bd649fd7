//! The list of the records with [holes](super::holes) in a checkpoint. It serves only to count the used space.
//!
//! The list begins at the page after the body, and is absent if no record has holes. Builds that do not know it read
//! only the body, and count holes as used space.
//!
//! | Size | Field |
//! |---|---|
//! | 8 | number of records |
//! | 24, 8 each | replica id, bytes of holes |
//! | 8 | positional checksum, with the body's checksum as the seed and 0 as the offset |

use bytes::{Buf, BufMut};
use common::ids::ReplicaId;

use super::index::HoleBytes;
use super::schema::positional_checksum;

const ENTRY_BYTES: u64 = 32;

/// The length of a list of `records`.
pub(super) const fn length(records: u64) -> u64 {
    records.saturating_mul(ENTRY_BYTES).saturating_add(16)
}

pub(super) fn encode(holes: &HoleBytes, seed: u64) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u64(holes.len() as u64);
    for (replica, bytes) in holes {
        out.put_slice(&replica.to_bytes());
        out.put_u64(*bytes);
    }
    out.put_u64(positional_checksum(seed, 0, &out));
    out
}

/// Returns `None` if the list is damaged.
pub(super) fn decode(bytes: &[u8], seed: u64) -> Option<HoleBytes> {
    let records = u64::from_be_bytes(*bytes.first_chunk()?);
    let (list, checksum) = bytes.get(..usize::try_from(length(records)).ok()?)?.split_last_chunk()?;
    if u64::from_be_bytes(*checksum) != positional_checksum(seed, 0, list) {
        return None;
    }
    let decode_entry = |entry: &[u8]| {
        let (replica, mut bytes) = entry.split_at_checked(24)?;
        Some((ReplicaId::try_from(replica).ok()?, bytes.get_u64()))
    };
    list.get(8..)?.chunks_exact(ENTRY_BYTES as usize).map(decode_entry).collect()
}
