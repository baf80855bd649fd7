//! Tests of the object format on a bucket in memory.

use common::ids::{Digest, Epoch, VersionId};

use super::*;
use crate::contents::{Contents, Label, Labels, write_labels};

const LENGTHS: [u64; 4] = [1, BLOCK, 2 * BLOCK + 5, 2 * BLOCK + 5];

fn content(length: u64) -> Vec<u8> {
    (0..length).map(|at| (at / 7) as u8).collect()
}

fn encode(key: Option<&DataKey>) -> (Header, Vec<u8>) {
    let chunks = Vec::from_iter((1..).map(|number| AttemptId::new(Epoch::new(1), number)).zip(LENGTHS));
    let header = Header::new(key.is_some(), &chunks);
    let mut object = header.encode().to_vec();
    for record in &header.records {
        assert_eq!(record.position, object.len() as u64);
        let mut writer = RecordWriter::new(record.attempt, key);
        content(record.length).chunks(2 * BLOCK_BYTES).for_each(|frame| writer.push(frame));
        object.extend(writer.finish().concat());
    }
    (header, object)
}

async fn store(object: &[u8]) -> Bucket {
    let bucket = crate::fake::FakeS3::start().await.bucket();
    bucket.put("object", vec![Bytes::copy_from_slice(object)]).await.unwrap();
    bucket
}

async fn read(bucket: &Bucket, record: Record, key: Option<&DataKey>, range: Range<u64>) -> Result<Vec<u8>, Error> {
    let ((mut reader, mut body), mut bytes) =
        (RecordReader::open(bucket, "object", record, key, range).await?, Vec::new());
    while reader.read_block(&mut body, &mut bytes).await? {}
    Ok(bytes)
}

#[tokio::test]
async fn every_range_of_blocks_reads_back() {
    for key in [None, Some(&DataKey::generate())] {
        let (header, object) = encode(key);
        let bucket = store(&object).await;
        assert_eq!(Header::read(&mut bucket.get("object", None).await.unwrap()).await.unwrap(), header);
        assert_eq!(object.windows(64).any(|window| window == content(64)), key.is_none());
        for record in header.records {
            for start in (0..record.length).step_by(BLOCK_BYTES) {
                for end in [record.length.min(start + BLOCK), record.length] {
                    let expected = &content(record.length)[start as usize..end as usize];
                    assert_eq!(read(&bucket, record, key, start..end).await.unwrap(), expected);
                }
            }
        }
    }
}

#[tokio::test]
async fn changed_truncated_and_misplaced_records_are_damaged() {
    for key in [None, Some(&DataKey::generate())] {
        let (header, object) = encode(key);
        let (last, damaged) = (header.records[3], Err(Error::Damaged("object".to_owned())));
        let mut changed = object.clone();
        changed[last.position as usize + BLOCK_BYTES + 100] ^= 1;
        let bucket = store(&changed).await;
        assert_eq!(read(&bucket, last, key, BLOCK..2 * BLOCK).await, damaged);
        assert_eq!(read(&bucket, last, key, 0..BLOCK).await.unwrap(), content(BLOCK));
        // The previous record has the same content, but belongs to another chunk.
        let misplaced = Record { position: header.records[2].position, ..last };
        assert_eq!(read(&bucket, misplaced, key, 0..BLOCK).await, damaged);
        assert_eq!(read(&store(&object[..object.len() - 1]).await, last, key, 0..last.length).await, damaged);
    }
}

#[tokio::test]
async fn any_changed_byte_of_a_header_is_detected() {
    let (header, object) = encode(None);
    for at in 0..header.records[0].position as usize {
        let mut changed = object.clone();
        changed[at] ^= 0x80;
        assert!(Header::read(&mut store(&changed).await.get("object", None).await.unwrap()).await.is_err(), "{at}");
    }
}

#[tokio::test]
async fn labels_are_optional_and_protected_like_records() {
    let tier_key = DataKey::generate();
    for key in [None, Some(&tier_key)] {
        let (header, mut object) = encode(key);
        let read_labels = async |object: &[u8]| {
            Contents::read(&store(object).await, "object", object.len() as u64, &tier_key).await.unwrap().labels
        };
        assert_eq!(read_labels(&object).await, Labels::Absent);
        let labels = Vec::from_iter(header.records.iter().zip(0..).map(|(record, index)| Label {
            attempt: record.attempt,
            version: VersionId::new(7),
            index,
            digest: Digest::new([1; 32]),
            file_digest: (index == 0).then(|| Digest::new([2; 32])),
            path: "/private".to_owned(),
        }));
        object.extend(write_labels(&labels, key).concat());
        assert_eq!(read_labels(&object).await, Labels::Intact(labels));
        assert_eq!(object.windows(8).any(|window| window == b"/private"), key.is_none());
        *object.last_mut().unwrap() ^= 1;
        assert_eq!(read_labels(&object).await, Labels::Unreadable);
    }
}

#[test]
fn unencrypted_format_is_frozen() {
    assert_eq!(
        blake3::hash(&encode(None).1).to_string(),
        "a3328e404f0438d8f90f83844a088a74c4c483e63f9edce3f0998bc4a6e1f356"
    );
}
