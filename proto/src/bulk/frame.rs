//! A frame has a fixed header and a small body. In a data frame, a run of blocks follows the body.
//!
//! Invariant: a reader detects a desynchronised stream before it trusts any length, because the header has its own
//! checksum. A length above its limit ends the connection (P10). The body has its own checksum, and the block checksums
//! are in the body ([`super::blocks`]), so no byte is checksummed twice.
//!
//! Pure: no I/O here. [`super::transport`] reads and writes frames.
//!
//! # Format
//!
//! Sizes are in bytes, and integers are big endian. The header has 24 bytes.
//!
//! | Size | Header field |
//! |---|---|
//! | 1 | marker `0xdb` |
//! | 1 | type |
//! | 2 | omitted blocks, one bit each; 0 except in `DATA` |
//! | 4 | request number; 0 for `HELLO`, `GOODBYE` and `PROGRESS` |
//! | 4 | body length, at most 16 KiB |
//! | 4 | payload length, at most 1 MiB |
//! | 4 | low 32 bits of `crc64(body)` |
//! | 4 | low 32 bits of the `crc64` of the preceding 20 bytes |
//!
//! | Type | Name | Sender | Body (`bulk.proto`) | Meaning |
//! |---|---|---|---|---|
//! | 1 | `HELLO` | both | `Hello` | First frame |
//! | 2 | `GOODBYE` | both | `Goodbye` | Last frame, with a reason |
//! | 16 | `PUT_BEGIN` | client | `PutBegin` | Starts a put |
//! | 17 | `DATA` | both | see below | Consecutive blocks |
//! | 18 | `PUT_END` | client | `PutEnd` | Ends a put, with length and digest |
//! | 19 | `CANCEL` | client | empty | Cancels a request |
//! | 20 | `GET` | client | `Get` | Requests a byte range |
//! | 21 | `PROGRESS` | both | empty | Keepalive |
//! | 32 | `STORED` | server | `Stored` | The chunk is durable on every node in the receipt |
//! | 33 | `GET_END` | server | `GetEnd` | All blocks were sent |
//! | 34 | `FAILED` | server | `Failed` | The request failed; names the node and the remedy |
//!
//! The body of `DATA` is the index of its first block (4) and one checksum per block (8 each). Successive frames leave
//! no gaps. The sender omits the whole blocks of zeros: bit N of the header stands for the frame's block N. The payload
//! length and the checksums still include them.
//!
//! A bad marker, checksum, type, flag, length or body, or an unexpected frame, ends the connection with `GOODBYE`
//! `E_MALFORMED`. A stream that ends inside a frame closes the connection silently.

use common::checksum::crc64;
use common::units::BLOCK_BYTES;

use super::blocks;

/// The first bytes in both directions, before the first frame.
pub const PREFACE: &[u8; 8] = b"DBFSBULK";

/// Length of a frame's header.
pub const HEADER_BYTES: usize = 24;
/// The longest body of a frame.
pub const BODY_BYTES_MAX: usize = 16 << 10;
/// The most payload that one data frame carries: 16 blocks.
pub const DATA_BYTES_MAX: usize = 1 << 20;

const MARKER: u8 = 0xdb;
const CHECKSUM_BYTES: usize = 8;
const FIRST_BLOCK_BYTES: usize = 4;

/// Identifies one request on a connection. The client chooses it; at most one running request uses it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct RequestNumber(u32);

impl RequestNumber {
    /// The request number used by frames that concern the whole connection.
    pub const CONNECTION: RequestNumber = RequestNumber(0);

    /// Wraps a number from the wire.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// The number, for the wire.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// The number after this one; never [`RequestNumber::CONNECTION`].
    #[must_use]
    pub const fn next(self) -> Self {
        match self.0.checked_add(1) {
            Some(next) => Self(next),
            None => Self(1),
        }
    }
}

/// The type of a frame. Codes 64 to 79 are reserved for the one-round-trip frames of small files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameType {
    /// The first frame in both directions.
    Hello,
    /// The last frame from the side that ends the connection.
    Goodbye,
    /// Begins a put.
    PutBegin,
    /// A run of blocks, of a put or a get.
    Data,
    /// All blocks of the put were sent.
    PutEnd,
    /// The client cancels the request.
    Cancel,
    /// Asks for a range of a chunk.
    Get,
    /// Payload has arrived, or a request is queued: the sender of this frame is alive and the link works.
    Progress,
    /// The put is durable.
    Stored,
    /// All blocks of the get were sent.
    GetEnd,
    /// The request failed.
    Failed,
}

impl FrameType {
    /// All types with their codes on the wire.
    pub const ALL: [(FrameType, u8); 11] = [
        (FrameType::Hello, 1),
        (FrameType::Goodbye, 2),
        (FrameType::PutBegin, 16),
        (FrameType::Data, 17),
        (FrameType::PutEnd, 18),
        (FrameType::Cancel, 19),
        (FrameType::Get, 20),
        (FrameType::Progress, 21),
        (FrameType::Stored, 32),
        (FrameType::GetEnd, 33),
        (FrameType::Failed, 34),
    ];

    fn code(self) -> u8 {
        let found = Self::ALL.iter().find(|(frame_type, _)| *frame_type == self);
        found.map_or(0, |(_, code)| *code)
    }

    fn from_code(code: u8) -> Option<Self> {
        let found = Self::ALL.iter().find(|(_, of)| *of == code);
        found.map(|(frame_type, _)| *frame_type)
    }
}

/// The bytes are not a valid frame. The connection cannot be used any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Malformed {
    /// The stream does not begin with [`PREFACE`].
    #[error("the other side does not speak the bulk protocol")]
    Preface,
    /// There is no valid header where one is expected.
    #[error("the stream is out of sync: expected a frame header")]
    Header,
    /// A body does not match its checksum.
    #[error("a frame's body does not match its checksum")]
    BodyChecksum,
    /// A frame of an unknown type.
    #[error("frame type {0} is not known")]
    UnknownType(u8),
    /// Flags that this build does not know.
    #[error("frame flags {0:#x} are not known")]
    UnknownFlags(u16),
    /// The body is above its limit.
    #[error("a frame body of {0} bytes is above the limit of {BODY_BYTES_MAX}")]
    BodyTooLong(u32),
    /// The data is above its limit.
    #[error("a data frame of {0} bytes is above the limit of {DATA_BYTES_MAX}")]
    DataTooLong(u32),
    /// The lengths of body and data contradict each other.
    #[error("the lengths of a frame contradict each other")]
    Lengths,
    /// The stream ended within a frame.
    #[error("the connection ended within a frame")]
    Truncated,
    /// A body that does not decode, or that has an invalid field.
    #[error("the field '{0}' of a frame is malformed")]
    Field(&'static str),
    /// A frame of a type that is not allowed at this point.
    #[error("a {0:?} frame was not expected here")]
    Unexpected(FrameType),
}

/// A frame's header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// The type of the frame.
    pub frame_type: FrameType,
    /// The request that the frame belongs to.
    pub request: RequestNumber,
    /// Length of the body, at most [`BODY_BYTES_MAX`].
    pub body_length: usize,
    /// Length of the data after the body, at most [`DATA_BYTES_MAX`].
    pub data_length: usize,
    /// One bit for each block of the data that has only zeros, and is not in the stream.
    pub zero_blocks: u16,
    body_checksum: u32,
}

impl Header {
    /// The header for `body`, followed by `data_length` bytes of data.
    pub fn new(frame_type: FrameType, request: RequestNumber, body: &[u8], data_length: usize) -> Self {
        debug_assert!(body.len() <= BODY_BYTES_MAX && data_length <= DATA_BYTES_MAX, "limits");
        let body_checksum = crc64(body) as u32;
        Self { frame_type, request, body_length: body.len(), data_length, zero_blocks: 0, body_checksum }
    }

    /// The same header, with [`Header::zero_blocks`] set.
    #[must_use]
    pub const fn omitting(self, zero_blocks: u16) -> Self {
        Self { zero_blocks, ..self }
    }

    /// Encodes the header, big endian: marker, type, flags, request, body length, data length, checksum of the body,
    /// checksum of all of these (each checksum is the low 32 bits of a CRC-64/NVME).
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        let [flags_high, flags_low] = self.zero_blocks.to_be_bytes();
        let fields: [&[u8]; 5] = [
            &[MARKER, self.frame_type.code(), flags_high, flags_low],
            &self.request.0.to_be_bytes(),
            &(self.body_length as u32).to_be_bytes(),
            &(self.data_length as u32).to_be_bytes(),
            &self.body_checksum.to_be_bytes(),
        ];
        let (fixed, checksum) = out.split_at_mut(HEADER_BYTES - 4);
        for (slot, field) in fixed.chunks_exact_mut(4).zip(fields) {
            slot.copy_from_slice(field);
        }
        checksum.copy_from_slice(&(crc64(fixed) as u32).to_be_bytes());
        out
    }

    /// The inverse of [`Header::encode`].
    ///
    /// # Errors
    /// The bytes are not a valid header, or a length is above this protocol's limits.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, Malformed> {
        let (fixed, checksum) = bytes.split_at(HEADER_BYTES - 4);
        let mut words = fixed.chunks_exact(4).map(|word| word.try_into().map_or(0, u32::from_be_bytes));
        let mut word = || words.next().unwrap_or_default();
        let (kind, request, body_length, data_length, body_checksum) = (word(), word(), word(), word(), word());
        let [marker, code, flags_high, flags_low] = kind.to_be_bytes();
        if marker != MARKER || checksum != (crc64(fixed) as u32).to_be_bytes() {
            return Err(Malformed::Header);
        }
        let flags = u16::from_be_bytes([flags_high, flags_low]);
        let whole_blocks = data_length / BLOCK_BYTES as u32;
        if u16::BITS - flags.leading_zeros() > whole_blocks {
            return Err(Malformed::UnknownFlags(flags));
        }
        let frame_type = FrameType::from_code(code).ok_or(Malformed::UnknownType(code))?;
        if body_length as usize > BODY_BYTES_MAX {
            return Err(Malformed::BodyTooLong(body_length));
        }
        if data_length as usize > DATA_BYTES_MAX {
            return Err(Malformed::DataTooLong(data_length));
        }
        let header = Self {
            frame_type,
            request: RequestNumber(request),
            body_length: body_length as usize,
            data_length: data_length as usize,
            zero_blocks: flags,
            body_checksum,
        };
        if header.lengths_agree() { Ok(header) } else { Err(Malformed::Lengths) }
    }

    fn lengths_agree(&self) -> bool {
        if self.frame_type == FrameType::Data {
            let checksums = blocks::count(self.data_length) * CHECKSUM_BYTES;
            self.data_length > 0 && self.body_length == FIRST_BLOCK_BYTES + checksums
        } else {
            self.data_length == 0
        }
    }

    /// Verifies the body that came with this header.
    ///
    /// # Errors
    /// The body does not match its checksum.
    pub fn check_body(&self, body: &[u8]) -> Result<(), Malformed> {
        if crc64(body) as u32 == self.body_checksum { Ok(()) } else { Err(Malformed::BodyChecksum) }
    }
}

/// The body of a data frame: the index of the first block, and a checksum for every block.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DataHead {
    /// The index of the first block in the chunk, from 0.
    pub first_block: u32,
    /// One checksum per block.
    pub checksums: Vec<u64>,
}

impl DataHead {
    /// Appends the body to `out`. The first of `checksums` belongs to block `first_block`.
    pub fn encode(first_block: u32, checksums: &[u64], out: &mut Vec<u8>) {
        out.extend_from_slice(&first_block.to_be_bytes());
        for checksum in checksums {
            out.extend_from_slice(&checksum.to_be_bytes());
        }
    }

    /// The inverse of [`DataHead::encode`].
    ///
    /// # Errors
    /// No data frame has a body of this length.
    pub fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let (first, rest) = body.split_first_chunk::<FIRST_BLOCK_BYTES>().ok_or(Malformed::Lengths)?;
        let (sums, []) = rest.as_chunks::<CHECKSUM_BYTES>() else {
            return Err(Malformed::Lengths);
        };
        Ok(Self {
            first_block: u32::from_be_bytes(*first),
            checksums: sums.iter().map(|sum| u64::from_be_bytes(*sum)).collect(),
        })
    }
}

#[cfg(test)]
mod tests;
