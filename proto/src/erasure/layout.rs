//! Where the bytes of a chunk are in its fragments.
//!
//! A chunk is cut into *rows* of K MiB, and each row into K *cells* of equal length. The cells of the last row are the
//! shortest multiple of 64 bytes that holds it, and are padded with zeros. Each row gets M parity cells. Fragment N is
//! the concatenation of cell N of every row.
//!
//! A short read therefore needs one node, and a long one transfers the same number of bytes whether or not it decodes.
//! With one contiguous piece per fragment, decoding would read the chunk once per lost fragment, or buffer all of it.

use std::ops::Range;

use super::code::Code;
use super::decoder::ALIGNMENT;

/// The length of a cell in every row but the last.
pub const CELL_BYTES_MAX: u64 = 1 << 20;

/// The arrangement of one chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    /// The chunk's code.
    pub code: Code,
    /// The chunk's length in bytes.
    pub length: u64,
}

/// One row of a chunk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The row's bytes in the chunk.
    pub in_chunk: Range<u64>,
    /// The row's cell in each fragment.
    pub in_fragment: Range<u64>,
}

impl Layout {
    /// The length of each fragment.
    pub fn fragment_bytes(self) -> u64 {
        self.length.div_ceil(self.code.data().into()).next_multiple_of(ALIGNMENT)
    }

    /// The row that holds byte `offset` of the chunk.
    pub fn row_at(self, offset: u64) -> Row {
        let number = offset / self.row_bytes();
        let part = |unit: u64, end: u64| number * unit..end.min((number + 1) * unit);
        Row { in_chunk: part(self.row_bytes(), self.length), in_fragment: part(CELL_BYTES_MAX, self.fragment_bytes()) }
    }

    /// All rows, in order.
    pub fn rows(self) -> impl Iterator<Item = Row> {
        (0..self.length).step_by(self.row_bytes() as usize).map(move |offset| self.row_at(offset))
    }

    fn row_bytes(self) -> u64 {
        CELL_BYTES_MAX * u64::from(self.code.data())
    }
}

impl Row {
    /// The length of each cell, with its padding.
    pub const fn cell_bytes(&self) -> u64 {
        self.in_fragment.end.saturating_sub(self.in_fragment.start)
    }

    /// The bytes of the chunk in the data cell `number`. The range is empty if the cell is all padding.
    pub fn content_of(&self, number: u32) -> Range<u64> {
        let bound = |cells: u32| self.in_chunk.end.min(self.in_chunk.start + u64::from(cells) * self.cell_bytes());
        bound(number)..bound(number + 1)
    }
}
