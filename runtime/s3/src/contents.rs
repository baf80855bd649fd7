//! The labels at the end of an object. They name the file of each chunk, so that a recovery or a salvage can rebuild
//! files that the metadata does not list. Objects of earlier releases have no labels, and those releases ignore them.
//!
//! The labels are stored as their total length (4 bytes), followed by a [record](crate::object) with the attempt id 0.
//! They are thus checksummed or encrypted like a chunk. There is one label per chunk, in the order of the header:
//!
//! | Size | Field |
//! |---|---|
//! | 16 | attempt id |
//! | 8, 4 | version id, and the chunk's index |
//! | 32 | the chunk's digest |
//! | 32 | only at index 0: the digest of a file that consists of this chunk alone |
//! | 2, up to 4,096 | the length of the upload path, and the path |

use bytes::{Buf, BufMut, Bytes};
use common::encryption::DataKey;
use common::ids::{AttemptId, Digest, VersionId};

use crate::Error;
use crate::body::Body;
use crate::bucket::Bucket;
use crate::object::{Header, RECORDS_MAX, Record, RecordReader, RecordWriter};

/// A longer path is left out.
const PATH_BYTES_MAX: usize = 4096;
const LABELS_BYTES_MAX: usize = RECORDS_MAX * (128 + PATH_BYTES_MAX);
/// The request for the labels starts this much earlier. If they were cut off, S3 would refuse the exact range.
const OVERLAP_BYTES: u64 = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    pub attempt: AttemptId,
    /// The version that the chunk was written for.
    pub version: VersionId,
    pub index: u32,
    pub digest: Digest,
    /// Must be present if and only if `index` is 0.
    pub file_digest: Option<Digest>,
    /// Empty if unknown.
    pub path: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Labels {
    /// One for each record of the header.
    Intact(Vec<Label>),
    Absent,
    /// Damaged, or encrypted with another key.
    Unreadable,
}

/// The parts of an object that describe its chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    pub header: Header,
    pub labels: Labels,
}

impl Contents {
    /// Reads the header and the labels of the object `name`, which has `size` bytes. `key` is used only if the object
    /// is encrypted.
    pub async fn read(bucket: &Bucket, name: &str, size: u64, key: &DataKey) -> Result<Self, Error> {
        let header = Header::read(&mut bucket.get(name, Some(0..size.clamp(1, Header::BYTES_MAX))).await?).await?;
        let Some(start) = header.end().filter(|end| *end < size) else {
            return Ok(Self { header, labels: Labels::Absent });
        };
        let key = header.is_encrypted.then_some(key);
        let attempts = header.records.iter().map(|record| record.attempt);
        let mut body = bucket.get(name, Some(start - OVERLAP_BYTES..size)).await?;
        let labels = match read_labels(&mut body, start, key).await {
            Ok(labels) if labels.iter().map(|label| label.attempt).eq(attempts) => Labels::Intact(labels),
            Ok(_) | Err(Error::Damaged(_)) => Labels::Unreadable,
            Err(error) => return Err(error),
        };
        Ok(Self { header, labels })
    }
}

/// Returns the buffers that follow an object's last record. Encrypts the labels if there is a `key`.
pub fn write_labels(labels: &[Label], key: Option<&DataKey>) -> Vec<Bytes> {
    let bytes = encode(labels);
    let mut writer = RecordWriter::new(AttemptId::MIN, key);
    writer.push(&bytes);
    let length = Bytes::copy_from_slice(&(bytes.len() as u32).to_be_bytes());
    std::iter::once(length).chain(writer.finish()).collect()
}

async fn read_labels(body: &mut Body, start: u64, key: Option<&DataKey>) -> Result<Vec<Label>, Error> {
    body.skip_to(start).await?;
    let mut bytes = Vec::new();
    body.read(&mut bytes, size_of::<u32>()).await?;
    let length = u64::from(bytes.as_slice().get_u32()).min(LABELS_BYTES_MAX as u64);
    let record = Record { attempt: AttemptId::MIN, length, position: body.position };
    let mut reader = RecordReader::begin(body, record, key).await?;
    bytes.clear();
    while reader.read_block(body, &mut bytes).await? {}
    decode(&bytes).ok_or_else(|| body.damaged_error())
}

pub(crate) fn encode(labels: &[Label]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for label in labels {
        bytes.put_slice(&label.attempt.to_bytes());
        bytes.put_u64(label.version.get());
        bytes.put_u32(label.index);
        bytes.put_slice(label.digest.bytes());
        bytes.extend(label.file_digest.iter().flat_map(Digest::bytes));
        let path = if label.path.len() <= PATH_BYTES_MAX { label.path.as_str() } else { "" };
        bytes.put_u16(path.len() as u16);
        bytes.put_slice(path.as_bytes());
    }
    bytes
}

pub(crate) fn decode(mut bytes: &[u8]) -> Option<Vec<Label>> {
    let take_digest = |bytes: &mut &[u8]| Digest::try_from(bytes.split_off(..32)?).ok();
    let mut labels = Vec::new();
    while !bytes.is_empty() {
        let attempt = AttemptId::from_bytes(bytes.try_get_u128().ok()?.to_be_bytes());
        // Version ids must fit in SQLite's signed integers.
        let version = VersionId::new(bytes.try_get_i64().ok()?.try_into().ok()?);
        let index = bytes.try_get_u32().ok()?;
        let digest = take_digest(&mut bytes)?;
        let file_digest = if index == 0 { Some(take_digest(&mut bytes)?) } else { None };
        let length = Some(usize::from(bytes.try_get_u16().ok()?)).filter(|length| *length <= PATH_BYTES_MAX)?;
        let path = str::from_utf8(bytes.split_off(..length)?).ok()?.to_owned();
        labels.push(Label { attempt, version, index, digest, file_digest, path });
    }
    Some(labels)
}
