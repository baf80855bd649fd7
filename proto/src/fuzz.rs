//! Fuzz targets for the data that peers send.

use std::fmt::Debug;
use std::time::Duration;

use common::checksum::crc64;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, ClusterUploadSeq, Digest, DiskId, Epoch, KeyId, NodeId, VersionId};
use common::time::ClusterTime;
use dbfs_tests::allocated;
use dbfs_tests::fuzz::{Target, run};
use dbfs_tests::is_first_tier;
use futures::FutureExt;
use prost::Message;
use prost::bytes::Bytes;
use tonic::{Code, Status};

use crate::acl::Acl;
use crate::bulk::frame::{DataHead, FrameType, HEADER_BYTES, Header, RequestNumber};
use crate::bulk::grant::tests::{grant, grant_with_load_key, keys};
use crate::bulk::grant::{Grant, Operation};
use crate::bulk::message::{Body, Failure, GetEnd, GetRequest, Goodbye, Hello, PutBegin, PutEnd};
use crate::bulk::receipt::{Copy, Receipt, Statement};
use crate::bulk::transport::{Frame, FrameReader};
use crate::control::{example, fuzz_targets, predictor, tunnel};
use crate::erasure::{self, Label};
use crate::error::{ErrorCode, RpcError};
use crate::metadata::{format_seconds, parse_seconds};
use crate::objects::v1::SnapshotSchedule;
use crate::objects::{alias, remainder_of_alias};
use crate::ticket::{self, SigningKey, TicketVerifier};
use crate::trace::TraceParent;

const ATTEMPT: AttemptId = AttemptId::new(Epoch::new(1), 2);
/// Allowance beyond the predicted size: a map's first allocation is this large.
const SMALL_BYTES: usize = 1 << 10;

fn body<B: Body + PartialEq + Debug + 'static>(example: B) -> Target {
    Target::new(std::any::type_name::<B>(), [example], B::encode, |bytes| B::decode(bytes).ok())
}

/// The frames of a stream, without their data.
fn read_frames(bytes: &[u8]) -> Option<Vec<Frame>> {
    let mut reader = FrameReader::new(bytes);
    let mut frames = Vec::new();
    while let Some(frame) = reader.next_now()?.ok()? {
        frames.push(frame);
    }
    Some(frames)
}

fn write_frames(frames: &[Frame]) -> Vec<u8> {
    let write = |frame: &Frame| {
        let header = Header::new(frame.frame_type, frame.request, &frame.body, frame.data_length).encode();
        [header.as_slice(), &frame.body, &vec![0; frame.data_length]].concat()
    };
    frames.iter().flat_map(write).collect()
}

fn reseal_header(bytes: &[u8]) -> Vec<u8> {
    let mut fixed = bytes.to_vec();
    fixed.resize(HEADER_BYTES - 4, 0);
    let sum = crc64(&fixed) as u32;
    [&fixed[..], &sum.to_be_bytes()].concat()
}

fn statement() -> Statement {
    Statement {
        upload: ClusterUploadSeq::new(1),
        version: VersionId::new(2),
        index: 3,
        attempt: ATTEMPT,
        length: 6,
        digest: Digest::new([7; 32]),
    }
}

fn receipt(statement: &Statement) -> Receipt {
    let key = keys().current().unwrap().clone();
    let copy = Copy::sign(statement, NodeId::new(8), DiskId::new([9; 16]), &key);
    Receipt { statement: *statement, copies: vec![copy] }
}

/// The statement of a receipt, if any copy is genuine.
fn genuine_statement(bytes: &[u8]) -> Option<Statement> {
    let Receipt { statement, copies } = Receipt::decode(bytes).ok()?;
    copies.iter().any(|copy| copy.is_genuine(&statement, &keys())).then_some(statement)
}

#[test]
fn tunnel_headers_are_refused_or_round_trip() {
    let examples = [tunnel::Header::To("s1:7001".to_owned()), tunnel::Header::From("[::1]:40000".parse().unwrap())];
    let read = |mut bytes: &[u8]| tunnel::Header::read(&mut bytes).now_or_never()?.ok();
    run(&[Target::new("tunnel header", examples, tunnel::Header::encode, read)]);
}

#[test]
fn bulk_messages_are_refused_or_round_trip() {
    let data = [[0; 4].as_slice(), &[1; 8]].concat();
    let request = RequestNumber::new(9);
    let trace = TraceParent::parse("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    run(&[
        Target::protected(
            "frame header",
            [Header::new(FrameType::Data, request, &data, 100)],
            |header| header.encode().to_vec(),
            |bytes| Header::decode(bytes.try_into().ok()?).ok(),
            reseal_header,
        ),
        Target::new(
            "frames",
            [vec![
                Frame { frame_type: FrameType::Data, request, body: data, data_length: 100 },
                Frame { frame_type: FrameType::Cancel, request, body: vec![], data_length: 0 },
            ]],
            |frames| write_frames(frames),
            read_frames,
        ),
        Target::new(
            "head of data",
            [DataHead { first_block: 3, checksums: vec![5, 6] }],
            |head| {
                let mut out = Vec::new();
                DataHead::encode(head.first_block, &head.checksums, &mut out);
                out
            },
            |bytes| DataHead::decode(bytes).ok(),
        ),
        body(Hello::of(ClusterId::new([3; 16]), Some(NodeId::new(5)))),
        body(Goodbye::new(Kind::Busy, ErrorCode::Busy, "too many connections")),
        body(PutBegin {
            grant: vec![1; 110],
            delegate_grant: Vec::new(),
            attempt: ATTEMPT,
            length_hint: Some(7),
            path_hint: "/a/b".to_owned(),
            trace,
        }),
        body(PutEnd { length: 9, digest: Digest::new([1; 32]) }),
        body(receipt(&statement())),
        body(GetRequest { grant: vec![2; 110], attempt: ATTEMPT, offset: 1, length: 2, trace }),
        body(GetEnd { chunk_length: 7 }),
        body(Failure {
            block: Some(0),
            retry_after: Duration::from_millis(30),
            ..Failure::new(NodeId::new(1), Kind::Corrupt, ErrorCode::BlockCorrupt, "block 0")
        }),
    ]);
}

#[test]
fn mutated_grants_receipts_and_tickets_are_not_authentic() {
    let (node, now) = (NodeId::new(2), ClusterTime::default());
    let key = SigningKey::from_seed(KeyId::new(1), &[9; 32]).unwrap();
    let (verifier, accepted) = (TicketVerifier::new(10), [key.verifying_key()]);
    let ticket = ticket::Body { user_id: 7, expires_millis: 1000, ..ticket::Body::default() };
    // A signature cannot be recomputed without the key, so mutated inputs are not signed again.
    run(&[
        Target::protected(
            "grant",
            [grant_with_load_key(), grant(Operation::WriteDelegate { primary: NodeId::new(8) })],
            |grant| grant.seal(keys().current().unwrap()),
            move |bytes| Grant::open(bytes, &keys(), node, now).ok(),
            <[u8]>::to_vec,
        ),
        Target::protected(
            "receipt",
            [statement()],
            |statement| receipt(statement).encode(),
            genuine_statement,
            <[u8]>::to_vec,
        ),
        Target::protected(
            "ticket",
            [ticket],
            move |body| key.sign(body),
            move |bytes| verifier.verify(&accepted, now, bytes).ok(),
            <[u8]>::to_vec,
        ),
    ]);
}

/// The target for the request at `path`. It checks that the decoded size stays within the prediction.
pub(crate) fn request<T: Message + PartialEq + Default + Debug + 'static>(path: &'static str) -> Target {
    // A vector has the most spare capacity just after it has doubled. Nested lists multiply the number of elements.
    let after_doubling = if example(path, 9).len() <= 512 { 9 } else { 5 };
    let examples = [0, 1, after_doubling].map(|count| T::decode(example(path, count).as_slice()).unwrap());
    let predict = predictor(path);
    Target::new(path, examples, T::encode_to_vec, move |bytes| {
        let measured = predict(bytes)?;
        let message = Bytes::copy_from_slice(bytes);
        let before = allocated();
        let decoded = T::decode(message).ok();
        let taken = allocated() - before;
        // A one-byte string takes 3 bytes on the wire and 8 in memory.
        let bytes_max = measured + 3 * bytes.len() + SMALL_BYTES;
        assert!(taken <= bytes_max, "{taken} bytes, at most {bytes_max} were expected");
        decoded
    })
}

#[test]
fn decoded_requests_stay_within_their_predicted_size() {
    let targets = fuzz_targets().into_iter().map(|target| if is_first_tier() { target.slow() } else { target });
    run(&targets.collect::<Vec<_>>());
}

#[test]
fn peer_errors_round_trip() {
    let error = RpcError::not_leader(Some("127.0.0.1:7001".to_owned())).hint("wait");
    run(&[Target::new(
        "error details",
        [error.retry_after(Duration::from_millis(50))],
        |error| Status::from(error.clone()).details().to_vec(),
        |bytes| Some(Status::with_details(Code::Internal, "failed", bytes.to_vec().into()).into()),
    )]);
}

#[test]
fn trace_headers_are_refused_or_round_trip() {
    run(&[Target::new(
        "traceparent",
        TraceParent::parse("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"),
        |trace| trace.to_string().into_bytes(),
        |bytes| TraceParent::parse(std::str::from_utf8(bytes).ok()?),
    )]);
}

#[test]
fn modification_times_and_aliases_are_refused_or_round_trip() {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    let acls = ["u::rwx,g::r-x,o::---", "u::rw-,u:1000:r--,g::---,g:7:rw-,m::rw-,o::r--"];
    let acls = acls.map(|text| text.parse::<Acl>().unwrap());
    run(&[
        Target::new("ACL", acls.clone(), |acl| acl.to_string().into_bytes(), move |bytes| text(bytes)?.parse().ok()),
        Target::new("ACL attribute", acls, Acl::to_xattr, |bytes| Acl::from_xattr(bytes).ok()),
        Target::new(
            "seconds",
            [0, -1, 1_700_000_000_250_000_000],
            |nanos| format_seconds(*nanos).into_bytes(),
            move |bytes| parse_seconds(&text(bytes)?),
        ),
        Target::new(
            "snapshot schedule",
            [SnapshotSchedule::default(), SnapshotSchedule { hourly: 24, daily: 30, weekly: 0, monthly: 12 }],
            |schedule| schedule.to_string().into_bytes(),
            move |bytes| text(bytes)?.parse().ok(),
        ),
        Target::new(
            "alias",
            ["", "/a%b.txt"].map(str::to_owned),
            |rest| alias(rest, 0).into_bytes(),
            move |bytes| remainder_of_alias(&text(bytes)?),
        ),
    ]);
}

#[test]
fn erasure_codes_and_labels_are_refused_or_round_trip() {
    let label = |file_digest| Label { length: 70_000, file_digest, path_hint: "/a/b c".to_owned() };
    run(&[
        Target::new(
            "erasure code",
            [(2, 1), (16, 4)].map(|(data, parity)| erasure::Code::new(data, parity).unwrap()),
            |code| code.to_string().into_bytes(),
            |bytes| std::str::from_utf8(bytes).ok()?.parse().ok(),
        ),
        Target::new(
            "fragment label",
            [None, Some(Digest::new([7; 32]))].map(label),
            |label| label.to_string().into_bytes(),
            |bytes| Label::parse(std::str::from_utf8(bytes).ok()?),
        ),
    ]);
}
