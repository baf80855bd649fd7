//! Reed-Solomon codes, and the ids of their fragments.
//!
//! A fragment's id is its chunk's attempt id with a tag in the top 11 bits of the epoch: `data - 1` (4 bits),
//! `parity - 1` (2 bits) and the fragment's number (5 bits). Epochs stay below 2^53 for 285 years.
//!
//! Invariant (P12): the parity that `reed-solomon-simd` computes is a disk format, which `tests.rs` freezes.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use common::ids::{AttemptId, Epoch};

use super::decoder::{ALIGNMENT, Decoder};
use super::v1;

/// The most data fragments of a code.
pub const DATA_MAX: u32 = 16;
/// The most parity fragments of a code.
pub const PARITY_MAX: u32 = 4;

const TAG_SHIFT: u32 = 53;

/// A code `K+M`: any K of its K data and M parity fragments yield the chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Code {
    data: u32,
    parity: u32,
}

/// The text or the numbers are not a supported code.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("an erasure code is K+M, such as 4+2, with K from 2 to {DATA_MAX}, and M from 1 to {PARITY_MAX} and at most K")]
pub struct InvalidCode;

impl Code {
    /// Checks the limits.
    pub fn new(data: u32, parity: u32) -> Result<Self, InvalidCode> {
        let is_valid = (2..=DATA_MAX).contains(&data) && (1..=PARITY_MAX.min(data)).contains(&parity);
        if is_valid { Ok(Self { data, parity }) } else { Err(InvalidCode) }
    }

    /// K. The data fragments have the numbers below it.
    pub const fn data(self) -> u32 {
        self.data
    }

    /// M.
    pub const fn parity(self) -> u32 {
        self.parity
    }

    /// K + M: the number of fragments, and of the nodes that they need.
    pub const fn width(self) -> u32 {
        self.data + self.parity
    }

    /// The fragments of `chunk`, in order.
    pub fn fragments(self, chunk: AttemptId) -> impl Iterator<Item = Fragment> {
        (0..self.width()).map(move |number| Fragment { chunk, code: self, number })
    }

    /// Computes the parity cells. Returns `None` unless there are K cells of one length, a multiple of 64.
    pub fn encode(self, data: &[Bytes]) -> Option<Vec<Bytes>> {
        common_length(data.iter())?;
        let parity = reed_solomon_simd::encode(self.data as usize, self.parity as usize, data).ok()?;
        Some(parity.into_iter().map(Bytes::from).collect())
    }

    /// Returns the K data cells. `cells` holds the same range of at least K fragments, by number. The range begins and
    /// ends at multiples of 64. Returns `None` if there are too few cells, or their lengths differ.
    pub fn decode(self, cells: &BTreeMap<u32, Bytes>) -> Option<Vec<Bytes>> {
        let (decoder, length) = (Decoder::new(self.data, self.parity, cells)?, common_length(cells.values())?);
        let restore = |number| {
            let mut cell = vec![0; length];
            decoder.restore(number, &mut cell).map(|()| cell.into())
        };
        let cell = |number| cells.get(&number).cloned().or_else(|| restore(number));
        (0..self.data).map(cell).collect()
    }
}

/// The length of the cells, if it is the same for all and a multiple of 64.
fn common_length<'a>(mut cells: impl Iterator<Item = &'a Bytes>) -> Option<usize> {
    let length = cells.next()?.len();
    (length.is_multiple_of(ALIGNMENT as usize) && cells.all(|cell| cell.len() == length)).then_some(length)
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
}

impl FromStr for Code {
    type Err = InvalidCode;

    fn from_str(text: &str) -> Result<Self, InvalidCode> {
        let (data, parity) = text.split_once('+').filter(|(_, parity)| !parity.contains('+')).ok_or(InvalidCode)?;
        let number = |digits: &str| digits.trim().parse().map_err(|_| InvalidCode);
        Self::new(number(data)?, number(parity)?)
    }
}

impl TryFrom<v1::Code> for Code {
    type Error = InvalidCode;

    fn try_from(code: v1::Code) -> Result<Self, InvalidCode> {
        Self::new(code.data, code.parity)
    }
}

impl From<Code> for v1::Code {
    fn from(Code { data, parity }: Code) -> Self {
        Self { data, parity }
    }
}

/// One fragment of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fragment {
    /// The chunk that was cut.
    pub chunk: AttemptId,
    /// The code that it was cut with.
    pub code: Code,
    /// Below [`Code::width`].
    pub number: u32,
}

impl Fragment {
    /// Whether the id of `chunk` has room for the tag of a fragment.
    pub const fn fits(chunk: AttemptId) -> bool {
        chunk.epoch().get() >> TAG_SHIFT == 0
    }

    /// The attempt id under which the fragment is stored.
    pub fn id(self) -> AttemptId {
        let tag = u64::from((self.code.data - 1) << 7 | (self.code.parity - 1) << 5 | self.number);
        AttemptId::new(Epoch::new(tag << TAG_SHIFT | self.chunk.epoch().get()), self.chunk.sequence())
    }

    /// The inverse of [`Fragment::id`]; `None` for the id of a whole chunk.
    pub fn from_id(id: AttemptId) -> Option<Self> {
        let (tag, epoch) = ((id.epoch().get() >> TAG_SHIFT) as u32, id.epoch().get() % (1 << TAG_SHIFT));
        let (code, number) = (Code::new((tag >> 7) + 1, (tag >> 5 & 3) + 1).ok()?, tag & 31);
        (number < code.width()).then_some(Self {
            chunk: AttemptId::new(Epoch::new(epoch), id.sequence()),
            code,
            number,
        })
    }
}

/// The chunk that `id` names, as a whole or through one of its fragments.
pub fn chunk_of(id: AttemptId) -> AttemptId {
    Fragment::from_id(id).map_or(id, |fragment| fragment.chunk)
}
