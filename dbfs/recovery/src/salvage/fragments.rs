//! Reads a range of a coded chunk. Each block of a fragment is decoded by itself, so damage in more than M fragments is
//! repaired if it is in different blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use chunkstore::offline::SegmentFile;
use common::units::BLOCK_BYTES;
use proto::erasure::{Code, Layout};

use super::chunks::Replica;

const BLOCK: u64 = BLOCK_BYTES as u64;

/// The records of one chunk. They may be replicas, and fragments of several codes.
pub(super) struct Fragments<'a> {
    pub(super) files: &'a [(SegmentFile, Replica)],
    pub(super) chunk_bytes: u64,
    /// False if no trailer is intact. Only the file's digest then verifies the bytes.
    pub(super) has_checksums: bool,
}

impl Fragments<'_> {
    /// Returns `wanted`, if the fragments of any code yield it.
    pub(super) fn read(&self, wanted: Range<u64>) -> Option<Vec<u8>> {
        let codes: BTreeSet<Code> = self.files.iter().filter_map(|(_, found)| Some(found.fragment()?.code)).collect();
        codes.into_iter().find_map(|code| self.read_with(Layout { code, length: self.chunk_bytes }, wanted.clone()))
    }

    fn read_with(&self, layout: Layout, mut left: Range<u64>) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        while !left.is_empty() {
            let row = layout.row_at(left.start);
            let number = (left.start - row.in_chunk.start).checked_div(row.cell_bytes())? as u32;
            let at = row.in_fragment.start + left.start - row.content_of(number).start;
            let block = (at / BLOCK) as u32;
            let found = self.read_block(layout, number, block).or_else(|| self.decode_block(layout, number, block))?;
            let piece = found.get((at % BLOCK) as usize..)?.chunks((left.end - left.start) as usize).next()?;
            bytes.extend_from_slice(piece);
            left.start += piece.len() as u64;
        }
        Some(bytes)
    }

    fn decode_block(&self, layout: Layout, number: u32, block: u32) -> Option<Bytes> {
        let intact = (0..layout.code.width()).filter_map(|other| Some((other, self.read_block(layout, other, block)?)));
        let cells: BTreeMap<u32, Bytes> = intact.take(layout.code.data() as usize).collect();
        layout.code.decode(&cells)?.into_iter().nth(number as usize)
    }

    /// Reads a block from any copy of the fragment `number` in which it is intact.
    fn read_block(&self, layout: Layout, number: u32, block: u32) -> Option<Bytes> {
        let length = (layout.fragment_bytes() - u64::from(block) * BLOCK).min(BLOCK) as usize;
        self.files.iter().find_map(|(file, found)| {
            found.fragment().filter(|fragment| (fragment.code, fragment.number) == (layout.code, number))?;
            let bytes = file.read_block(&found.record, block, length)?;
            (!self.has_checksums || file.confirms_block(&found.record, block, &bytes)).then(|| bytes.into())
        })
    }
}
