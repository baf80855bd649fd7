//! The data plane of one fake node: stores chunks in memory, and copies them to the delegate directly.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::digest::ChunkHasher;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, ClusterUploadSeq, DiskId, KeyId, NodeId, VersionId};
use common::net::Network;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::tls::Reloadable;
use common::units::BLOCK_BYTES;
use parking_lot::Mutex;
use proto::bulk::frame::{DATA_BYTES_MAX, DataHead, FrameType, RequestNumber};
use proto::bulk::message::{Failure, GetEnd, GetRequest, Hello, PutBegin, PutEnd};
use proto::bulk::receipt::{Copy, Receipt, Statement};
use proto::bulk::transport::{Error, Frame, FrameReader, FrameWriter};
use proto::bulk::{blocks, grant, handshake};
use proto::error::ErrorCode;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;

use super::world::World;

/// A fault in one put.
#[derive(Clone)]
pub(crate) enum PutFault {
    /// The connection breaks after this many data frames.
    BreakAfter(usize),
    /// The node reports that the delegate with this id failed.
    DelegateFails(u64),
    /// The node refuses the put with this kind of error.
    Refuse(Kind),
    /// The node stores nothing and does not answer.
    Silence,
    /// The receipt names another chunk of the file.
    OtherIndex,
    /// Only this node stores the chunk, and the receipt says so.
    OneCopy,
    /// The node stores the chunk and answers only after this signal is triggered.
    AnswerAfter(Shutdown),
}

/// A fault in every get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GetFault {
    /// One byte in every run of blocks is flipped.
    FlipByte,
    /// The connection breaks after the first data frame.
    BreakAfterFirst,
    /// The node sends wrong content with valid block checksums.
    OtherContent,
    /// The node has not yet received the key that verifies the grant.
    KeyUnknown,
}

/// A stored chunk.
#[derive(Clone)]
enum StoredContent {
    Bytes(Bytes),
    /// Only the length is stored; the content reads as zeros.
    Zeros(u64),
}

impl StoredContent {
    fn length(&self) -> u64 {
        match self {
            StoredContent::Bytes(bytes) => bytes.len() as u64,
            StoredContent::Zeros(length) => *length,
        }
    }

    fn part(&self, from: u64, to: u64) -> Vec<u8> {
        match self {
            StoredContent::Bytes(bytes) => bytes[from as usize..to as usize].to_vec(),
            StoredContent::Zeros(_) => vec![0; (to - from) as usize],
        }
    }
}

/// A chunk that is being received.
struct IncomingChunk {
    kept: Option<Vec<u8>>,
    length: u64,
    hasher: ChunkHasher,
}

#[derive(Default)]
pub(crate) struct Node {
    pub(crate) number: u64,
    pub(crate) address: String,
    world: Arc<World>,
    chunks: Mutex<BTreeMap<AttemptId, StoredContent>>,
    lost: Mutex<BTreeMap<AttemptId, StoredContent>>,
    pub(crate) put_faults: Mutex<VecDeque<PutFault>>,
    pub(crate) get_fault: Mutex<Option<GetFault>>,
    /// The indices of the blocks that are damaged in every chunk. A get fails when it reaches a damaged block.
    pub(crate) damaged_blocks: Mutex<BTreeSet<u64>>,
    pub(crate) down: AtomicBool,
    /// Whether the process is stopped: it accepts connections but never answers.
    pub(crate) hangs: AtomicBool,
    pub(crate) puts: AtomicUsize,
    pub(crate) gets: AtomicUsize,
    /// The bytes that gets have asked for.
    pub(crate) asked_bytes: AtomicUsize,
    /// The number of accepted connections.
    pub(crate) connections: AtomicUsize,
    /// The delay for every data frame of a put.
    pub(crate) slowness: Mutex<Duration>,
    /// Whether the node stores only chunk lengths. The content then reads as zeros.
    forgetful: AtomicBool,
}

impl Node {
    pub(crate) async fn start(number: u64, world: Arc<World>, tls: Reloadable, stop: Shutdown) -> Arc<Self> {
        let mut listener = Network::tcp(None).bind("127.0.0.1:0").await.unwrap();
        let node = Arc::new(Self { number, address: listener.address(), world, ..Self::default() });
        let serving = Arc::clone(&node);
        task::spawn(async move {
            while let Some(Ok((stream, _))) = stop.guard(listener.accept()).await {
                if serving.down.load(Ordering::SeqCst) {
                    continue;
                }
                serving.connections.fetch_add(1, Ordering::SeqCst);
                let (node, tls, stop) = (Arc::clone(&serving), tls.current(), stop.clone());
                task::spawn(async move {
                    node.block_if_hung().await;
                    let Ok(stream) = TlsAcceptor::from(tls).accept(stream).await else {
                        return;
                    };
                    let (reading, writing) = tokio::io::split(stream);
                    // The test checks the client's reaction, so the result of the connection does not matter.
                    let serving = node.serve(FrameReader::new(reading), FrameWriter::new(writing));
                    let _ = stop.guard(Box::pin(serving)).await;
                });
            }
        });
        node
    }

    /// Never returns if the node hangs.
    async fn block_if_hung(&self) {
        if self.hangs.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
    }

    /// Whether the node is up and stores the chunk written by `attempt`.
    pub(crate) fn has(&self, attempt: AttemptId) -> bool {
        !self.down.load(Ordering::SeqCst) && self.chunks.lock().contains_key(&attempt)
    }

    /// Makes the node store only chunk lengths from now on. The content then reads as zeros.
    pub(crate) fn store_lengths_only(&self) {
        self.forgetful.store(true, Ordering::SeqCst);
    }

    pub(crate) fn wipe(&self) {
        *self.lost.lock() = std::mem::take(&mut self.chunks.lock());
    }

    /// Restores the chunks that were lost.
    pub(super) fn unwipe(&self) {
        self.chunks.lock().append(&mut self.lost.lock());
    }

    pub(crate) fn content(&self, attempt: AttemptId) -> Option<Vec<u8>> {
        self.chunks.lock().get(&attempt).map(|kept| kept.part(0, kept.length()))
    }

    /// Loses one chunk, until [`Self::unwipe`].
    pub(super) fn lose_chunk(&self, attempt: AttemptId) {
        let lost = self.chunks.lock().remove_entry(&attempt);
        self.lost.lock().extend(lost);
    }

    pub(crate) fn add_chunk(&self, attempt: AttemptId, content: Bytes) {
        self.chunks.lock().insert(attempt, StoredContent::Bytes(content));
    }

    async fn serve<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &self,
        mut reader: FrameReader<R>,
        mut writer: FrameWriter<W>,
    ) -> Result<(), Error> {
        let ours = Hello::of(ClusterId::new(self.world.state().cluster), Some(NodeId::new(self.number)));
        if handshake::answer(&mut reader, &mut writer, &ours).await.is_err() {
            return Ok(());
        }
        while let Some(frame) = reader.next().await? {
            self.block_if_hung().await;
            let more = match frame.frame_type {
                FrameType::PutBegin => self.put(&frame, &mut reader, &mut writer).await?,
                FrameType::Get => self.get(&frame, &mut writer).await?,
                _ => true,
            };
            if !more || self.down.load(Ordering::SeqCst) {
                return Ok(());
            }
        }
        Ok(())
    }

    async fn put<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &self,
        first: &Frame,
        reader: &mut FrameReader<R>,
        writer: &mut FrameWriter<W>,
    ) -> Result<bool, Error> {
        let begin: PutBegin = first.decode()?;
        let fault = self.put_faults.lock().pop_front();
        let index = u32::from_be_bytes(begin.grant[16..20].try_into().unwrap());
        let chunk_bytes = self.world.state().chunk_bytes;
        let mut intake = IncomingChunk {
            kept: (!self.forgetful.load(Ordering::SeqCst)).then(Vec::new),
            length: 0,
            hasher: ChunkHasher::new(u64::from(index) * chunk_bytes),
        };
        let mut frame_content = Vec::new();
        let mut frames = 0;
        let end: PutEnd = loop {
            let Some(frame) = reader.next().await? else {
                return Ok(false);
            };
            match frame.frame_type {
                FrameType::Data => {
                    let head = DataHead::decode(&frame.body)?;
                    frame_content.resize(frame.data_length, 0);
                    reader.data(&mut frame_content).await?;
                    assert_eq!(u64::from(head.first_block) * BLOCK_BYTES as u64, intake.length, "no gap");
                    assert!(intake.length.is_multiple_of(DATA_BYTES_MAX as u64), "only the last frame is short");
                    blocks::verify(begin.attempt, head.first_block, &frame_content, &head.checksums).unwrap();
                    intake.length += frame.data_length as u64;
                    intake.hasher.update(&frame_content);
                    if let Some(kept) = &mut intake.kept {
                        kept.extend_from_slice(&frame_content);
                    }
                    frames += 1;
                    let slowness = *self.slowness.lock();
                    if !slowness.is_zero() {
                        Clock::real().sleep(slowness).await;
                    }
                    if matches!(fault, Some(PutFault::BreakAfter(after)) if after == frames) {
                        return Ok(false);
                    }
                }
                FrameType::PutEnd => break frame.decode()?,
                FrameType::Cancel => return Ok(true),
                _ => return Ok(false),
            }
        };
        if let Some(PutFault::AnswerAfter(go)) = &fault {
            go.triggered().await;
        }
        let fail = |node: u64, kind: Kind| Failure::new(NodeId::new(node), kind, "E_FAKE".into(), "as the test asked");
        let failure = match fault {
            Some(PutFault::Silence) => std::future::pending().await,
            Some(PutFault::DelegateFails(node)) => Some(fail(node, Kind::Retry)),
            Some(PutFault::Refuse(kind)) => Some(fail(self.number, kind)),
            Some(PutFault::BreakAfter(_)) => return Ok(false),
            Some(PutFault::OtherIndex | PutFault::OneCopy | PutFault::AnswerAfter(_)) | None => {
                self.expiry_failure(&begin.grant).or_else(|| {
                    let delegate = self.delegate_of(begin.attempt)?;
                    let node = &self.world.nodes.get()?[delegate as usize - 1];
                    let is_down = node.down.load(Ordering::SeqCst);
                    is_down.then(|| fail(delegate, Kind::Retry))
                })
            }
        };
        self.answer_put(first.request, (&begin, &end), intake, fault, failure, writer).await?;
        Ok(true)
    }

    async fn answer_put<W: AsyncWrite + Unpin>(
        &self,
        request: RequestNumber,
        (begin, end): (&PutBegin, &PutEnd),
        intake: IncomingChunk,
        fault: Option<PutFault>,
        failure: Option<Failure>,
        writer: &mut FrameWriter<W>,
    ) -> Result<(), Error> {
        match failure {
            Some(failure) => writer.control(request, &failure),
            None => {
                let mut receipt = self.store(begin, end, intake);
                match fault {
                    Some(PutFault::OtherIndex) => receipt.statement.index += 1,
                    Some(PutFault::OneCopy) => receipt.copies.truncate(1),
                    _ => {}
                }
                writer.control(request, &receipt);
            }
        }
        Ok(writer.flush().await?)
    }

    fn expiry_failure(&self, grant: &[u8]) -> Option<Failure> {
        let number = u64::from_be_bytes(grant[..8].try_into().unwrap());
        (number < self.world.state().grants_valid_from)
            .then(|| Failure::new(NodeId::new(self.number), Kind::Stale, ErrorCode::GrantExpired, "expired"))
    }

    fn store(&self, begin: &PutBegin, end: &PutEnd, intake: IncomingChunk) -> Receipt {
        let upload = u64::from_be_bytes(begin.grant[8..16].try_into().unwrap());
        let index = u32::from_be_bytes(begin.grant[16..20].try_into().unwrap());
        assert_eq!(end.length, intake.length);
        assert!(begin.length_hint.is_none_or(|hint| hint == end.length));
        let granted = self.world.state().lengths.get(&begin.attempt).copied();
        assert!(granted.is_none_or(|granted| end.length <= granted), "the chunk is longer than planned");
        assert_eq!(intake.hasher.finish(), end.digest, "the digest must match the sent bytes");
        let content = intake.kept.map_or(StoredContent::Zeros(intake.length), |kept| StoredContent::Bytes(kept.into()));
        self.puts.fetch_add(1, Ordering::SeqCst);
        let nodes = self.world.nodes.get().unwrap();
        let copies = self.world.state().copies;
        // The copies go to this node and to the planned delegate.
        let plans = self.delegate_of(begin.attempt);
        let keepers: Vec<u64> = std::iter::once(self.number).chain(plans).take(copies).collect();
        for keeper in &keepers {
            nodes[*keeper as usize - 1].chunks.lock().insert(begin.attempt, content.clone());
        }
        let copy = |node: u64| Copy {
            node: NodeId::new(node),
            disk: DiskId::new([node as u8; 16]),
            key: KeyId::new(1),
            mac: [0; 32],
        };
        Receipt {
            statement: Statement {
                upload: ClusterUploadSeq::new(upload),
                version: VersionId::new(upload),
                index,
                attempt: begin.attempt,
                length: end.length,
                digest: end.digest,
            },
            copies: keepers.into_iter().map(copy).collect(),
        }
    }

    fn delegate_of(&self, attempt: AttemptId) -> Option<u64> {
        self.world.state().delegates.get(&attempt).copied()
    }

    async fn get<W: AsyncWrite + Unpin>(&self, first: &Frame, writer: &mut FrameWriter<W>) -> Result<bool, Error> {
        let asked: GetRequest = first.decode()?;
        self.gets.fetch_add(1, Ordering::SeqCst);
        self.asked_bytes.fetch_add(asked.length as usize, Ordering::SeqCst);
        let found = self.chunks.lock().get(&asked.attempt).cloned();
        let refusal = self.expiry_failure(&asked.grant).or_else(|| {
            let missing = Failure::new(NodeId::new(self.number), Kind::NotFound, "E_NO_CHUNK".into(), "not here");
            found.is_none().then_some(missing)
        });
        let fault = *self.get_fault.lock();
        let refusal = refusal.or_else(|| {
            let unknown = grant::Error::UnknownKey;
            let failure = Failure::new(NodeId::new(self.number), unknown.kind(), unknown.code(), unknown.to_string());
            (fault == Some(GetFault::KeyUnknown)).then_some(failure)
        });
        if let Some(refusal) = refusal {
            writer.control(first.request, &refusal);
            writer.flush().await?;
            return Ok(true);
        }
        let kept = found.unwrap();
        let block = BLOCK_BYTES as u64;
        let mut at = asked.offset / block * block;
        let end = (asked.offset + asked.length).next_multiple_of(block).min(kept.length());
        let damage = self.damaged_blocks.lock().iter().map(|index| index * block).find(|from| (at..end).contains(from));
        let end = damage.unwrap_or(end);
        while at < end {
            let next = (at + DATA_BYTES_MAX as u64 / 4).min(end);
            let mut run = kept.part(at, next);
            if fault == Some(GetFault::OtherContent) && at == 0 {
                run[0] ^= 1;
            }
            let first_block = (at / block) as u32;
            let sums = blocks::checksums(asked.attempt, first_block, &run);
            if fault == Some(GetFault::FlipByte) {
                run[0] ^= 1;
            }
            writer.data(first.request, first_block, &sums, &run).await?;
            if fault == Some(GetFault::BreakAfterFirst) {
                writer.flush().await?;
                return Ok(false);
            }
            at = next;
        }
        let chunk_length = kept.length();
        if damage.is_some() {
            let failure = Failure::new(NodeId::new(self.number), Kind::Corrupt, ErrorCode::BlockCorrupt, "damaged");
            writer.control(first.request, &failure);
        } else {
            writer.control(first.request, &GetEnd { chunk_length });
        }
        writer.flush().await?;
        Ok(true)
    }
}
