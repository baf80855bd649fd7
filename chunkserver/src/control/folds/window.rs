//! A validated reply of `ReadFold`: the patches in a range of the file, and the part of the base below them.
//!
//! Invariant (P3): the patches are ascending, disjoint and within the range, and an inline part matches its digest.
use std::ops::Range;

use bytes::Bytes;
use proto::error::RpcError;
use proto::names::v1::{ClusterLocation, PatchRange, ResolveReply, ResolvedPart};
use proto::patches;

use crate::peers::transfer_error;

pub(super) struct Window {
    /// Never empty.
    pub(super) range: Range<u64>,
    patches: Vec<PatchRange>,
    pub(super) part: ResolvedPart,
    /// The content of an inline part. Any other part is read from `clusters` with `ticket`.
    pub(super) inline: Option<Bytes>,
    pub(super) clusters: Vec<ClusterLocation>,
    pub(super) ticket: Bytes,
}

impl Window {
    /// Validates the reply to a request for `offset`.
    pub(super) fn parse(reply: ResolveReply, offset: u64) -> Result<Self, RpcError> {
        let malformed = || transfer_error("the supernodes sent a malformed window of patches");
        let window = reply.patches.filter(|it| it.start == offset && offset < it.end && it.is_valid());
        let window = window.ok_or_else(malformed)?;
        let part = reply.part.filter(|it| it.offset.checked_add(it.size).is_some()).ok_or_else(malformed)?;
        let is_intact = |content: &Bytes| content.len() as u64 == part.size && blake3::hash(content) == *part.digest;
        if part.size > 0 && !reply.content.as_ref().is_none_or(is_intact) {
            return Err(transfer_error(format!("the content of version {} has a wrong digest", part.version)));
        }
        Ok(Self {
            range: offset..window.end,
            patches: window.ranges,
            inline: reply.content.filter(|_| part.size > 0),
            part,
            clusters: reply.clusters,
            ticket: reply.ticket,
        })
    }

    /// The bytes of the file in `range` that the part has.
    pub(super) fn within_part(&self, range: &Range<u64>) -> Range<u64> {
        overlap(range, self.part.offset, self.part.size)
    }

    /// The number of bytes in `range` that this window's patches replace.
    pub(super) fn patched_bytes(&self, range: &Range<u64>) -> u64 {
        self.patches_in(range).map(|patch| overlap(range, patch.offset, patch.length)).map(|it| it.end - it.start).sum()
    }

    /// Applies the patches to `bytes`, which begin at `offset` in the file.
    pub(super) fn overlay(&self, bytes: &mut [u8], offset: u64) {
        let range = offset..offset + bytes.len() as u64;
        patches::overlay(bytes, offset, self.patches_in(&range));
    }

    fn patches_in(&self, range: &Range<u64>) -> impl Iterator<Item = &PatchRange> {
        let first = self.patches.partition_point(|patch| patch.offset + patch.length <= range.start);
        self.patches.iter().skip(first).take_while(|patch| patch.offset < range.end)
    }
}

/// Copies the bytes of the file that both buffers cover. Each buffer begins at its offset in the file.
pub(super) fn copy_overlap(into: &mut [u8], into_offset: u64, from: &[u8], from_offset: u64) {
    let both = overlap(&(into_offset..into_offset + into.len() as u64), from_offset, from.len() as u64);
    if let Some((into, from)) = into.get_mut(relative(&both, into_offset)).zip(from.get(relative(&both, from_offset))) {
        into.copy_from_slice(from);
    }
}

fn overlap(range: &Range<u64>, offset: u64, length: u64) -> Range<u64> {
    let start = range.start.max(offset);
    start..range.end.min(offset + length).max(start)
}

/// The position of `range` in a buffer that begins at `offset`.
pub(super) const fn relative(range: &Range<u64>, offset: u64) -> Range<usize> {
    (range.start - offset) as usize..(range.end - offset) as usize
}

#[cfg(test)]
mod tests {
    use proto::names::v1::PatchWindow;

    use super::*;

    fn patch(offset: u64, length: u64, content: &'static str) -> PatchRange {
        PatchRange { offset, length, content: content.into() }
    }

    fn reply(ranges: Vec<PatchRange>) -> ResolveReply {
        let digest = blake3::hash(b"base").as_bytes().to_vec().into();
        ResolveReply {
            patches: Some(PatchWindow { start: 10, end: 20, ranges }),
            part: Some(ResolvedPart { version: 1, offset: 8, size: 4, digest }),
            content: Some("base".into()),
            ..ResolveReply::default()
        }
    }

    #[test]
    fn every_range_of_a_window_gets_its_patches() {
        let window = Window::parse(reply(vec![patch(11, 3, "abc"), patch(14, 2, ""), patch(18, 2, "de")]), 10).unwrap();
        for range in (10..20).flat_map(|start| (start..=20).map(move |end| start..end)) {
            let expected = &b".abc\0\0..de"[relative(&range, 10)];
            let mut bytes = vec![b'.'; expected.len()];
            window.overlay(&mut bytes, range.start);
            assert_eq!(bytes, expected);
            assert_eq!(window.patched_bytes(&range), expected.iter().filter(|byte| **byte != b'.').count() as u64);
        }
    }

    #[test]
    fn malformed_windows_are_refused() {
        for malformed in [
            reply(vec![patch(9, 2, "")]),
            reply(vec![patch(19, 2, "")]),
            reply(vec![patch(11, u64::MAX, "")]),
            reply(vec![patch(11, 2, "a")]),
            reply(vec![patch(11, 2, ""), patch(12, 1, "")]),
            ResolveReply { patches: Some(PatchWindow { start: 10, end: 10, ranges: Vec::new() }), ..reply(Vec::new()) },
            ResolveReply { patches: None, ..reply(Vec::new()) },
            ResolveReply { part: None, ..reply(Vec::new()) },
            ResolveReply { content: Some("bass".into()), ..reply(Vec::new()) },
        ] {
            assert!(Window::parse(malformed.clone(), 10).is_err(), "{malformed:?}");
        }
    }
}
