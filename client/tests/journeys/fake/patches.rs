//! One file whose version consists of an uploaded version and patches.

use proto::error::RpcError;
use proto::names::v1::{Entry, PatchRange, PatchWindow, ResolveReply, ResolveRequest, ResolvedPart};

use super::world::{State, not_found};

pub(crate) const PATH: &str = "/me/patched";

/// Only the current version can be resolved.
#[derive(Clone)]
pub(crate) struct PatchedFile {
    pub(crate) version: u64,
    pub(crate) lineage: u64,
    pub(crate) size: u64,
    /// The uploaded version. If it equals `version`, the file has no patches.
    pub(crate) base: u64,
    pub(crate) ranges: Vec<PatchRange>,
}

pub(super) fn resolve(state: &mut State, asked: &ResolveRequest) -> Result<ResolveReply, RpcError> {
    let file = state.patched.clone().filter(|file| asked.version.is_none_or(|version| version == file.version));
    let file = file.ok_or_else(|| not_found(PATH))?;
    let stored = state.version(file.base).unwrap().entry(PATH);
    let plain = ResolveReply {
        entry: Some(stored.clone()),
        clusters: vec![state.location()],
        ticket: format!("read {}", file.base).into(),
        ticket_expires_in_millis: state.ticket_life.as_millis() as u64,
        lineage: file.lineage,
        ..ResolveReply::default()
    };
    if file.base == file.version {
        return Ok(plain);
    }
    assert!(asked.patch_bytes_max > 0, "the client would wait for a fold");
    Ok(ResolveReply {
        part: Some(ResolvedPart { version: file.base, offset: 0, size: stored.size, digest: stored.digest.clone() }),
        patches: Some(file.window(asked.part_offset.unwrap(), asked.patch_bytes_max.into())),
        entry: Some(Entry { version: file.version, size: file.size, digest: vec![1; 32].into(), ..stored }),
        ..plain
    })
}

impl PatchedFile {
    fn window(&self, start: u64, mut room: u64) -> PatchWindow {
        let mut window = PatchWindow { start, end: self.size, ranges: Vec::new() };
        for range in self.ranges.iter().filter(|range| range.offset + range.length > start) {
            let offset = range.offset.max(start);
            let mut cut = PatchRange { offset, length: range.offset + range.length - offset, ..PatchRange::default() };
            if !range.content.is_empty() {
                cut.length = cut.length.min(room);
                cut.content = range.content.slice((offset - range.offset) as usize..).slice(..cut.length as usize);
                room -= cut.length;
            }
            let end = offset + cut.length;
            window.ranges.push(cut);
            if room == 0 {
                return PatchWindow { end, ..window };
            }
        }
        window
    }
}
