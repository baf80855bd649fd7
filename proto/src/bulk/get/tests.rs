//! Tests that a reader returns only the written bytes, and that a writer accepts only a receipt for the bytes it sent.

use std::time::Duration;

use bytes::Bytes;
use common::ids::{ClusterUploadSeq, Digest, DiskId, Epoch, KeyId, NodeId, VersionId};
use common::task;
use tokio::io::{ReadHalf, WriteHalf};

use super::*;
use crate::bulk::dial::Deadlines;
use crate::bulk::frame::{DATA_BYTES_MAX, RequestNumber};
use crate::bulk::grant::DataPlaneKey;
use crate::bulk::message::{PutBegin, PutEnd};
use crate::bulk::pipeline::{Pipeline, SmallPut};
use crate::bulk::receipt::{Copy, Receipt, Statement};
use crate::bulk::transport::{FrameReader, FrameWriter};

type Stream = tokio::io::DuplexStream;

/// The node's end of the connection, driven by the test.
struct Node {
    reader: FrameReader<ReadHalf<Stream>>,
    writer: FrameWriter<WriteHalf<Stream>>,
}

fn connect() -> (Connection, Node) {
    let quick =
        Deadlines { frame: Duration::from_millis(200), answer: Duration::from_millis(200), ..Deadlines::default() };
    connect_with(quick)
}

fn connect_with(deadlines: Deadlines) -> (Connection, Node) {
    let (near, far) = tokio::io::duplex(4 << 20);
    let (reading, writing) = tokio::io::split(far);
    let node = Node { reader: FrameReader::new(reading), writer: FrameWriter::new(writing) };
    (Connection::from_stream(Box::new(near), NodeId::new(4), deadlines), node)
}

fn attempt() -> AttemptId {
    AttemptId::new(Epoch::new(1), 2)
}

fn content() -> Vec<u8> {
    (0..3 * BLOCK_BYTES - 100).map(|at| (at / 7 % 251) as u8).collect()
}

/// A run of blocks as a node sends it.
struct Run {
    first_block: u32,
    checksums: Vec<u64>,
    data: Vec<u8>,
}

/// Damages the runs that the node sends.
type Change = fn(&mut Vec<Run>);

fn runs() -> Vec<Run> {
    let content = content();
    let (first, second) = content.split_at(2 * BLOCK_BYTES);
    [(0, first), (2, second)]
        .map(|(first_block, data)| Run {
            first_block,
            checksums: blocks::checksums(attempt(), first_block, data),
            data: data.to_vec(),
        })
        .into()
}

/// The result of reading the whole chunk when the node sends `runs`.
async fn read(runs: Vec<Run>, chunk_length: u64) -> Result<Vec<u8>, Error> {
    let (mut connection, node) = connect();
    read_on(&mut connection, node, None, runs, chunk_length).await
}

/// Like [`read`], but the node first answers an `earlier` request.
async fn read_on(
    connection: &mut Connection,
    mut node: Node,
    earlier: Option<(RequestNumber, Receipt)>,
    runs: Vec<Run>,
    chunk_length: u64,
) -> Result<Vec<u8>, Error> {
    let request =
        GetRequest { grant: Vec::new(), attempt: attempt(), offset: 0, length: content().len() as u64, trace: None };
    let serving = async {
        let asked = node.reader.next().await.unwrap().unwrap();
        if let Some((request, receipt)) = earlier {
            node.writer.control(request, &receipt);
        }
        for run in runs {
            let writing = node.writer.data(asked.request, run.first_block, &run.checksums, &run.data);
            writing.await.unwrap();
        }
        node.writer.control(asked.request, &GetEnd { chunk_length });
        node.writer.flush().await.unwrap();
    };
    let reading = async {
        let mut get = connection.get(&request).await?;
        let mut buffer = vec![0; DATA_BYTES_MAX];
        let mut found = Vec::new();
        while let Some(received) = get.next(&mut buffer).await? {
            found.extend_from_slice(&buffer[..received.length]);
        }
        Ok(found)
    };
    tokio::join!(serving, reading).1
}

#[tokio::test]
async fn written_blocks_are_read_back() {
    let length = content().len() as u64;
    assert_eq!(read(runs(), length).await.unwrap(), content());
}

#[tokio::test]
async fn reader_refuses_a_block_with_a_wrong_checksum() {
    let length = content().len() as u64;
    let cases: [(u32, Change); 4] = [
        (1, |runs| runs[0].data[BLOCK_BYTES + 5] ^= 1),
        (2, |runs| {
            *runs[1].data.last_mut().unwrap() ^= 0x80;
        }),
        (0, |runs| runs[0].checksums.swap(0, 1)),
        (0, |runs| {
            let other = AttemptId::new(Epoch::new(1), 3);
            runs[0].checksums = blocks::checksums(other, 0, &runs[0].data);
        }),
    ];
    for (expected, change) in cases {
        let mut changed = runs();
        change(&mut changed);
        let error = read(changed, length).await.unwrap_err();
        let Error::Corrupt { node, block, .. } = error else {
            panic!("{error}");
        };
        assert_eq!((node, block), (NodeId::new(4), expected));
    }
}

#[tokio::test]
async fn reader_refuses_missing_reordered_or_truncated_blocks() {
    let length = content().len() as u64;
    let changes: [Change; 5] = [
        |runs| drop(runs.remove(0)),
        |runs| drop(runs.pop()),
        |runs| runs.swap(0, 1),
        |runs| runs[1].first_block = 1,
        // A block in the middle of the chunk is truncated.
        |runs| {
            runs[0].data.pop();
            runs[0].checksums = blocks::checksums(attempt(), 0, &runs[0].data);
        },
    ];
    for change in changes {
        let mut changed = runs();
        change(&mut changed);
        let error = read(changed, length).await.unwrap_err();
        assert!(matches!(error, Error::Protocol { .. }), "{error}");
    }
    let error = read(runs(), length - 1).await.unwrap_err();
    assert!(matches!(error, Error::Protocol { .. }), "a shorter chunk: {error}");
}

fn receipt(attempt: AttemptId, length: u64, digest: Digest, copies: usize) -> Receipt {
    let statement =
        Statement { upload: ClusterUploadSeq::new(1), version: VersionId::new(1), index: 0, attempt, length, digest };
    let key = DataPlaneKey::new(KeyId::new(1), &[1; 32]);
    let copy = Copy::sign(&statement, NodeId::new(4), DiskId::new([1; 16]), &key);
    Receipt { statement, copies: vec![copy; copies] }
}

fn begin() -> PutBegin {
    PutBegin {
        grant: Vec::new(),
        delegate_grant: Vec::new(),
        attempt: attempt(),
        length_hint: None,
        path_hint: String::new(),
        trace: None,
    }
}

/// The result of a put that the node answers with `answer`, on a dedicated connection or in a pipeline.
async fn put_with_receipt(answer: Receipt, pipelined: bool) -> Result<Receipt, Error> {
    let (mut connection, mut node) = connect();
    let data = vec![5; 1000];
    let checksums = blocks::checksums(attempt(), 0, &data);
    let digest = Digest::new([3; 32]);
    let serving = async {
        loop {
            let frame = node.reader.next().await.unwrap().unwrap();
            if frame.frame_type == FrameType::PutEnd {
                let end: PutEnd = frame.decode().unwrap();
                assert_eq!((end.length, end.digest), (1000, digest));
                node.writer.control(frame.request, &answer);
                node.writer.flush().await.unwrap();
                return;
            }
        }
    };
    let writing = async {
        if pipelined {
            let small = SmallPut { begin: begin(), data: Bytes::from(data), checksums, digest };
            return Pipeline::start(connection).put(small).await;
        }
        let begin = begin();
        let mut put = connection.put(&begin)?;
        put.send(&data, &checksums).await?;
        put.finish(digest).await
    };
    tokio::join!(serving, writing).1
}

#[tokio::test]
async fn writer_refuses_a_mismatched_receipt() {
    let digest = Digest::new([3; 32]);
    for pipelined in [false, true] {
        let good = receipt(attempt(), 1000, digest, 2);
        assert_eq!(put_with_receipt(good.clone(), pipelined).await.unwrap(), good);
        for wrong in [
            receipt(AttemptId::new(Epoch::new(1), 3), 1000, digest, 2),
            receipt(attempt(), 999, digest, 2),
            receipt(attempt(), 1000, Digest::new([4; 32]), 2),
            receipt(attempt(), 1000, digest, 0),
        ] {
            let error = put_with_receipt(wrong, pipelined).await.unwrap_err();
            assert!(matches!(error, Error::Protocol { .. }), "{error}");
        }
    }
}

/// A late answer occurs, for example, if the node answers a put before it receives the abort of that put.
#[tokio::test]
async fn late_reply_to_an_earlier_request_is_ignored() {
    let (mut connection, mut node) = connect();
    connection.put(&begin()).unwrap().abort().await.unwrap();
    let begun = node.reader.next().await.unwrap().unwrap();
    let cancelled = node.reader.next().await.unwrap().unwrap();
    assert_eq!((begun.frame_type, cancelled.frame_type), (FrameType::PutBegin, FrameType::Cancel));
    let late = (begun.request, receipt(attempt(), 1000, Digest::new([3; 32]), 2));
    let length = content().len() as u64;
    let found = read_on(&mut connection, node, Some(late), runs(), length).await;
    assert_eq!(found.unwrap(), content());
}

fn small_put(length: usize) -> SmallPut {
    let data = Bytes::from(vec![5; length]);
    SmallPut { begin: begin(), checksums: blocks::checksums(attempt(), 0, &data), digest: Digest::new([3; 32]), data }
}

#[tokio::test]
async fn pipeline_limits_unanswered_puts() {
    let clock = common::time::Clock::real();
    // The first case reaches the limit on the number of requests. The second reaches the limit of 4 MiB. The pipeline
    // sends up to 16 puts in one write, so the total may overshoot the 4 MiB.
    for (length, most) in [(1, 256), (256 << 10, 32)] {
        let (connection, mut node) = connect_with(Deadlines::default());
        let pipeline = Pipeline::start(connection);
        let puts: Vec<_> = (0..2 * most)
            .map(|_| {
                let pipeline = pipeline.clone();
                task::spawn(async move { pipeline.put(small_put(length)).await })
            })
            .collect();
        let mut sent = 0;
        while let Some(frame) = clock.timeout(Duration::from_millis(300), node.reader.next()).await {
            sent += usize::from(frame.unwrap().unwrap().frame_type == FrameType::PutEnd);
        }
        assert!((1..=most).contains(&sent), "{sent} puts of {length} bytes wait for their answers");
        puts.iter().for_each(tokio::task::JoinHandle::abort);
    }
}

#[tokio::test]
async fn pipeline_times_out_without_answers() {
    let (connection, _node) = connect();
    let pipeline = Pipeline::start(connection);
    let clock = common::time::Clock::real();
    let outcome = clock.timeout(Duration::from_secs(20), pipeline.put(small_put(1000))).await;
    let error = outcome.expect("the put did not time out").unwrap_err();
    assert!(matches!(error, Error::Timeout { .. }), "{error}");
}

/// Continuous PROGRESS keeps a waiting side alive; silence makes it time out.
#[tokio::test(start_paused = true)]
async fn progress_frames_extend_the_timeout() {
    let (mut connection, mut node) = connect();
    let data = vec![5; 1000];
    let checksums = blocks::checksums(attempt(), 0, &data);
    let digest = Digest::new([3; 32]);
    let serving = async {
        let clock = common::time::Clock::real();
        for _ in 0..20 {
            node.writer.progress();
            node.writer.flush().await.unwrap();
            clock.sleep(Duration::from_millis(50)).await;
        }
        std::future::pending::<()>().await
    };
    let begin = begin();
    let writing = async {
        let clock = common::time::Clock::real();
        let begun = clock.now();
        let mut put = connection.put(&begin).unwrap();
        put.send(&data, &checksums).await.unwrap();
        let error = put.finish(digest).await.unwrap_err();
        assert!(matches!(error, Error::Timeout { .. }), "{error}");
        let waited = clock.now().since(begun);
        assert!(waited >= Duration::from_millis(1000), "{waited:?}");
    };
    tokio::select! {
        () = writing => {}
        () = serving => {}
    }
}

#[tokio::test]
async fn a_pipeline_returns_only_a_whole_and_verified_chunk() {
    let changes: [(Change, bool); 4] = [
        (|_| {}, true),
        (|runs| runs[0].data[9] ^= 1, false),
        (|runs| runs[0].first_block = 1, false),
        (|runs| drop(runs.remove(0)), false),
    ];
    for (change, is_sound) in changes {
        let (connection, mut node) = connect_with(Deadlines::default());
        let mut runs = runs();
        change(&mut runs);
        let (pipeline, length) = (Pipeline::start(connection), 2 * BLOCK_BYTES as u64);
        let request = GetRequest { grant: vec![1], attempt: attempt(), offset: 0, length, trace: None };
        let answering = async {
            let (asked, run) = (node.reader.next().await.unwrap().unwrap(), &runs[0]);
            node.writer.data(asked.request, run.first_block, &run.checksums, &run.data).await.unwrap();
            node.writer.flush().await.unwrap();
        };
        let (read, ()) = tokio::join!(pipeline.get(request), answering);
        assert_eq!(read.ok().map(|chunk| chunk.data.to_vec()), is_sound.then(|| content()[..2 * BLOCK_BYTES].to_vec()));
    }
}
