//! Fuzz targets for the objects of a tier, the endpoint of its bucket and the replies of its S3 server.

use std::time::Duration;

use bytes::{Buf, Bytes};
use common::checksum::{block_checksum, crc64};
use common::encryption::{DataKey, MasterKeys};
use common::ids::{AttemptId, Digest, Epoch, VersionId};
use common::time::Clock;
use dbfs_tests::fuzz::{Target, run};
use futures::StreamExt;

use crate::body::Body;
use crate::contents::{self, Label};
use crate::failure::Failure;
use crate::listing::{ObjectPage, VersionPage, parse};
use crate::object::{Header, RECORDS_MAX, RecordReader, RecordWriter};
use crate::secret::SecretCopy;
use crate::{Error, location};

#[derive(Debug, PartialEq)]
struct Object {
    is_encrypted: bool,
    chunks: Vec<(AttemptId, Vec<u8>)>,
}

fn key(is_encrypted: bool) -> Option<DataKey> {
    is_encrypted.then(|| DataKey::from_bytes([7; 32]))
}

fn write(object: &Object) -> Vec<u8> {
    let lengths = Vec::from_iter(object.chunks.iter().map(|(attempt, data)| (*attempt, data.len() as u64)));
    let mut parts = vec![Header::new(object.is_encrypted, &lengths).encode()];
    for (attempt, data) in &object.chunks {
        let mut writer = RecordWriter::new(*attempt, key(object.is_encrypted).as_ref());
        writer.push(data);
        parts.extend(writer.finish());
    }
    parts.concat()
}

/// Reads a whole object that arrives in small pieces.
async fn read(bytes: &[u8]) -> Result<Object, Error> {
    let pieces = Vec::from_iter(bytes.chunks(61).map(Bytes::copy_from_slice));
    let body = &mut Body {
        name: "object".to_owned(),
        pieces: futures::stream::iter(pieces).map(Ok).boxed(),
        rest: Bytes::new(),
        position: 0,
        is_archived: false,
        clock: Clock::real(),
        timeout: Duration::from_secs(3600),
    };
    let Header { is_encrypted, records } = Header::read(body).await?;
    let mut chunks = Vec::new();
    for record in records {
        let mut reader = RecordReader::begin(body, record, key(is_encrypted).as_ref()).await?;
        let mut data = Vec::new();
        while reader.read_block(body, &mut data).await? {}
        assert_eq!(data.len() as u64, record.length);
        chunks.push((record.attempt, data));
    }
    Ok(Object { is_encrypted, chunks })
}

/// Recomputes the checksums of the header and of unencrypted records. No input is longer than one block.
fn reseal(bytes: &[u8]) -> Vec<u8> {
    let Some(mut start) = bytes.get(8..16) else { return bytes.to_vec() };
    let (flag, count) = (start.get_u32(), (start.get_u32() as usize).min(RECORDS_MAX));
    let (mut object, mut next) = (bytes.to_vec(), 16 + 24 * count + 8);
    object.resize(next.max(bytes.len()), 0);
    let header = object[..next - 8].to_vec();
    object[next - 8..next].copy_from_slice(&crc64(&header).to_be_bytes());
    for mut entry in header[16..].chunks(24).filter(|_| flag == 0) {
        let (attempt, length) = (AttemptId::from_bytes(entry.get_u128().to_be_bytes()), entry.get_u64() as usize);
        let Some((data, rest)) = object[next..].split_at_mut_checked(length) else { break };
        let Some(checksum) = rest.first_chunk_mut().filter(|_| length > 0) else { continue };
        *checksum = block_checksum(attempt, 0, data).to_be_bytes();
        next += length + 8;
    }
    object
}

#[test]
fn mutated_objects_decode_unchanged_or_are_refused() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let chunk = |number: u8, length| (AttemptId::new(Epoch::new(1), number.into()), vec![number; length]);
    let examples = [false, true].map(|is_encrypted| Object { is_encrypted, chunks: vec![chunk(1, 1), chunk(2, 40)] });
    run(&[Target::protected("tier object", examples, write, move |bytes| runtime.block_on(read(bytes)).ok(), reseal)]);
}

#[test]
fn labels_are_refused_or_encode_to_the_same_bytes() {
    let label = |index| Label {
        attempt: AttemptId::new(Epoch::new(1), 2),
        version: VersionId::new(3),
        index,
        digest: Digest::new([4; 32]),
        file_digest: (index == 0).then(|| Digest::new([5; 32])),
        path: "/a/b".to_owned(),
    };
    run(&[Target::parser("tier labels", [contents::encode(&[label(0), label(1)])], |bytes| {
        contents::decode(bytes).inspect(|labels| assert_eq!(contents::encode(labels), bytes)).is_some()
    })]);
}

#[test]
fn mutated_copy_of_a_secret_opens_unchanged_or_is_refused() {
    let keys = MasterKeys::read("07".repeat(32).as_bytes()).unwrap();
    run(&[Target::parser("tier secret", [SecretCopy::seal(&[9; 32], &keys).encode()], move |bytes| {
        let opened = SecretCopy::decode(bytes).and_then(|copy| copy.open(&keys));
        opened.inspect(|secret| assert_eq!(*secret, [9; 32])).is_some()
    })]);
}

#[test]
fn endpoints_are_refused_or_have_no_credentials() {
    run(&[Target::parser(
        "endpoint",
        ["https://s3.example.com:9000/a", "http://[::1]", "http://127.0.0.1"],
        |bytes| {
            let Ok(url) = location::endpoint(&String::from_utf8_lossy(bytes)) else { return false };
            assert!(url.has_host() && !url.authority().contains('@'), "{url}");
            true
        },
    )]);
}

#[test]
fn replies_are_parsed_or_refused() {
    let objects = "<R><Contents><Key>a</Key><Size>1</Size><StorageClass>GLACIER</StorageClass></Contents></R>";
    let versions = "<R><DeleteMarker><Key>a</Key><VersionId>1</VersionId><IsLatest>true</IsLatest></DeleteMarker></R>";
    run(&[
        Target::parser("object listing", [objects], |bytes| parse::<ObjectPage>(bytes).is_ok()),
        Target::parser("version listing", [versions], |bytes| parse::<VersionPage>(bytes).is_ok()),
        Target::parser("S3 error", ["<Error><Code>AccessDenied</Code><Message>No</Message></Error>"], |bytes| {
            let failure = Failure::of_reply(hyper::StatusCode::FORBIDDEN, &hyper::HeaderMap::new(), bytes);
            assert!(!failure.reason.contains(char::is_control), "{failure}");
            true
        }),
    ]);
}
