//! The format of the objects that hold chunks: a header, and one record per chunk.
//!
//! Invariant (P3): a record consists of blocks that are verified one at a time, so that no byte of a range is returned
//! unverified. A block from another chunk or another position fails verification.
//!
//! An object is never modified. Sizes are in bytes, and integers are big endian.
//!
//! | Size | Field |
//! |---|---|
//! | 8 | `DBFSTIR1` |
//! | 4 | 1 if the records are encrypted, otherwise 0 |
//! | 4 | number of records, at most 1,000 |
//! | 16, 8 per record | attempt id and chunk length |
//! | 8 | `crc64` of the fields above |
//! | | the records, in the same order |
//! | | optionally, the [labels](crate::contents) of the chunks |
//!
//! An unencrypted record is the chunk's blocks, each followed by its block checksum (8). An encrypted record has the
//! format of [`common::encryption::object`], with the attempt id in 32 hexadecimal digits as its name. Its data key is
//! derived from the tier's random secret (32) followed by the cluster id, using BLAKE3's key derivation mode with the
//! context `dbfs tier key 1`. Clusters receive only the derived key.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use common::checksum::{block_checksum, crc64};
use common::encryption::DataKey;
use common::encryption::object::{Opener, SALT_BYTES, SEALED_FRAME_BYTES, Sealer};
use common::ids::{AttemptId, ClusterId};
use common::units::{BLOCK_BYTES, CHUNK_BYTES_MAX};

use crate::Error;
use crate::body::Body;
use crate::bucket::Bucket;

/// The maximum number of records in one object.
pub const RECORDS_MAX: usize = 1000;
/// The directory that holds the objects, with one subdirectory per cluster.
pub const DIRECTORY: &str = "chunks";

const MAGIC: &[u8; 8] = b"DBFSTIR1";
/// The length of the header's fixed part: the magic number, the encryption flag and the number of records.
const START_BYTES: usize = 16;
/// The length of one header entry, which holds a chunk's attempt id and length.
const ENTRY_BYTES: usize = 24;
const CHECKSUM_BYTES: usize = 8;
const TAG_BYTES: usize = SEALED_FRAME_BYTES - BLOCK_BYTES;
const BLOCK: u64 = BLOCK_BYTES as u64;

/// The directory of the objects of `cluster`.
pub fn directory(cluster: ClusterId) -> String {
    format!("{DIRECTORY}/{:032x}", u128::from_be_bytes(*cluster.bytes()))
}

/// Returns the name of the object `number`. Names have a fixed width, so they sort in numeric order.
pub fn file_name(number: u64) -> String {
    format!("{number:016x}")
}

/// The inverse of [`file_name`].
pub fn object_number(name: &str) -> Option<u64> {
    u64::from_str_radix(name, 16).ok().filter(|number| file_name(*number) == name && i64::try_from(*number).is_ok())
}

/// The length of the record of a chunk with `length` bytes.
const fn stored_bytes(is_encrypted: bool, length: u64) -> u64 {
    match is_encrypted {
        true => SALT_BYTES as u64 + length + (length / BLOCK + 1) * TAG_BYTES as u64,
        false => length + length.div_ceil(BLOCK) * CHECKSUM_BYTES as u64,
    }
}

/// Where a chunk is in its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub attempt: AttemptId,
    /// The length of the chunk.
    pub length: u64,
    pub position: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub is_encrypted: bool,
    pub records: Vec<Record>,
}

impl Header {
    pub(crate) const BYTES_MAX: u64 = (START_BYTES + RECORDS_MAX * ENTRY_BYTES + CHECKSUM_BYTES) as u64;

    /// Lays out chunks with the given lengths, in order.
    pub fn new(is_encrypted: bool, chunks: &[(AttemptId, u64)]) -> Self {
        let mut next = (START_BYTES + chunks.len() * ENTRY_BYTES + CHECKSUM_BYTES) as u64;
        let place = |&(attempt, length): &(AttemptId, u64)| {
            let stored = stored_bytes(is_encrypted, length);
            next += stored;
            Record { attempt, length, position: next - stored }
        };
        Self { is_encrypted, records: chunks.iter().map(place).collect() }
    }

    /// The position after the last record.
    pub(crate) fn end(&self) -> Option<u64> {
        self.records.last().map(|last| last.position + stored_bytes(self.is_encrypted, last.length))
    }

    pub fn encode(&self) -> Bytes {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u32(self.is_encrypted.into());
        bytes.put_u32(self.records.len() as u32);
        for record in &self.records {
            bytes.put_slice(&record.attempt.to_bytes());
            bytes.put_u64(record.length);
        }
        bytes.put_u64(crc64(&bytes));
        bytes.into()
    }

    /// Reads the header from the start of an object.
    pub async fn read(body: &mut Body) -> Result<Self, Error> {
        let mut bytes = Vec::new();
        body.read(&mut bytes, START_BYTES).await?;
        let mut fields = bytes.strip_prefix(MAGIC).ok_or_else(|| body.damaged_error())?;
        let (flag, count) = (fields.get_u32(), fields.get_u32() as usize);
        body.read(&mut bytes, count.min(RECORDS_MAX) * ENTRY_BYTES + CHECKSUM_BYTES).await?;
        let mut entries = bytes.split_at(START_BYTES).1;
        let entry =
            |_| (AttemptId::from_bytes(entries.get_u128().to_be_bytes()), entries.get_u64().min(CHUNK_BYTES_MAX));
        let header = Self::new(flag == 1, &Vec::from_iter((0..count.min(RECORDS_MAX)).map(entry)));
        // Encoding the header recomputes its checksum, so this comparison also verifies the stored checksum.
        if header.encode() == bytes { Ok(header) } else { Err(body.damaged_error()) }
    }
}

/// Encodes the record of one chunk.
pub struct RecordWriter {
    attempt: AttemptId,
    sealer: Option<Sealer>,
    blocks: u32,
    parts: Vec<Bytes>,
}

impl RecordWriter {
    /// Encrypts the record if there is a `key`.
    pub fn new(attempt: AttemptId, key: Option<&DataKey>) -> Self {
        Self { attempt, sealer: key.map(|key| Sealer::new(key, &record_name(attempt))), blocks: 0, parts: Vec::new() }
    }

    /// Appends `data`, which must consist of whole blocks unless it ends the chunk.
    pub fn push(&mut self, data: &[u8]) {
        if let Some(sealer) = &mut self.sealer {
            return self.parts.push(sealer.push(data).into());
        }
        let mut part = Vec::with_capacity(data.len() + data.len().div_ceil(BLOCK_BYTES) * CHECKSUM_BYTES);
        for block in data.chunks(BLOCK_BYTES) {
            part.put_slice(block);
            part.put_u64(block_checksum(self.attempt, self.blocks, block));
            self.blocks += 1;
        }
        self.parts.push(part.into());
    }

    /// Returns the encoded record as a sequence of buffers.
    pub fn finish(mut self) -> Vec<Bytes> {
        self.parts.extend(self.sealer.map(|sealer| sealer.finish().into()));
        self.parts
    }
}

fn record_name(attempt: AttemptId) -> String {
    format!("{:032x}", u128::from_be_bytes(attempt.to_bytes()))
}

/// Decodes the blocks of one record.
pub struct RecordReader {
    attempt: AttemptId,
    opener: Option<Opener>,
    /// The part of the chunk that is still to be read.
    left: Range<u64>,
}

impl RecordReader {
    /// Begins to read a whole record. `body` must be positioned at or before the record's start. Pass `key` if the
    /// object is encrypted.
    pub async fn begin(body: &mut Body, record: Record, key: Option<&DataKey>) -> Result<Self, Error> {
        body.skip_to(record.position).await?;
        let mut salt = Vec::new();
        body.read(&mut salt, key.map_or(0, |_| SALT_BYTES)).await?;
        let opener =
            key.zip(salt.first_chunk()).map(|(key, salt)| Opener::new(key, &record_name(record.attempt), salt));
        Ok(Self { attempt: record.attempt, opener, left: 0..record.length })
    }

    /// Requests only `range` of a chunk. The range consists of whole blocks, and is not empty.
    pub async fn open(
        bucket: &Bucket,
        object: &str,
        record: Record,
        key: Option<&DataKey>,
        range: Range<u64>,
    ) -> Result<(Self, Body), Error> {
        let (salt, trailer) = if key.is_some() { (SALT_BYTES, TAG_BYTES) } else { (0, CHECKSUM_BYTES) };
        let stored = |offset: u64| record.position + salt as u64 + offset + offset.div_ceil(BLOCK) * trailer as u64;
        if range.start == 0 {
            let mut body = bucket.get(object, Some(record.position..stored(range.end))).await?;
            return Ok((Self { left: range, ..Self::begin(&mut body, record, key).await? }, body));
        }
        let mut reader = Self { attempt: record.attempt, opener: None, left: range.clone() };
        if key.is_some() {
            let mut start = bucket.get(object, Some(record.position..stored(0))).await?;
            reader.opener = Self::begin(&mut start, record, key).await?.opener;
        }
        Ok((reader, bucket.get(object, Some(stored(range.start)..stored(range.end))).await?))
    }

    /// Appends the next verified block to `buffer`. Returns false at the end. After an error, `buffer` is unchanged.
    pub async fn read_block(&mut self, body: &mut Body, buffer: &mut Vec<u8>) -> Result<bool, Error> {
        let (start, length) = (buffer.len(), (self.left.end - self.left.start).min(BLOCK) as usize);
        if length == 0 {
            return Ok(false);
        }
        let trailer = if self.opener.is_some() { TAG_BYTES } else { CHECKSUM_BYTES };
        let mut outcome = body.read(buffer, length + trailer).await;
        if outcome.is_ok() && !self.decode(buffer.split_at_mut(start).1, length) {
            outcome = Err(body.damaged_error());
        }
        buffer.truncate(if outcome.is_ok() { start + length } else { start });
        self.left.start += length as u64;
        outcome.map(|()| true)
    }

    /// Verifies a stored block of `length` bytes, and decrypts it in place.
    fn decode(&self, stored: &mut [u8], length: usize) -> bool {
        let index = self.left.start / BLOCK;
        match &self.opener {
            Some(opener) => opener.open_frame(index, stored).is_ok(),
            None => {
                let (block, checksum) = stored.split_at(length);
                block_checksum(self.attempt, index as u32, block).to_be_bytes() == checksum
            }
        }
    }
}

#[cfg(test)]
mod tests;
