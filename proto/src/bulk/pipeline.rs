//! Sends many puts or gets of small chunks over one connection. No request waits for the previous one, and requests
//! that are ready at the same time are sent in one write. One task owns the connection; [`Pipeline`] is a handle to it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{AttemptId, Digest, NodeId};
use common::task;
use tokio::sync::{mpsc, oneshot};

use super::activity::{Activity, InactivityCounter, check_interval, while_moving};
use super::blocks;
use super::dial::Connection;
use super::error::Error;
use super::frame::{DATA_BYTES_MAX, DataHead, FrameType, Malformed, RequestNumber};
use super::link::{self, Link};
use super::message::{GetRequest, Goodbye, PutBegin, PutEnd};
use super::receipt::Receipt;
use super::transport::{self, Frame};

/// The longest chunk that a pipeline accepts. A longer one gets a connection of its own ([`super::put`]).
pub const PIPELINED_BYTES_MAX: usize = 256 << 10;
/// Maximum number of unanswered requests on one connection. A server may have a lower limit.
pub const PIPELINED_REQUESTS_MAX: usize = 256;
const QUEUE_JOBS_MAX: usize = 64;
/// Maximum number of requests in one write.
const JOBS_AT_ONCE_MAX: usize = 16;
/// Maximum total length of the unanswered requests on one connection. The total may overshoot by one write. The limit
/// bounds how much data a slow link must transfer before a new put can be answered.
const PIPELINED_BYTES_WAITING_MAX: u64 = 4 << 20;

const _: () = assert!(PIPELINED_BYTES_MAX <= DATA_BYTES_MAX, "one data frame");

/// A small chunk, complete with its checksums.
#[derive(Clone, Debug)]
pub struct SmallPut {
    /// Grants and attempt. The pipeline sets the length hint from the data.
    pub begin: PutBegin,
    /// 1 to [`PIPELINED_BYTES_MAX`] bytes.
    pub data: Bytes,
    /// One checksum per block.
    pub checksums: Vec<u64>,
    /// BLAKE3 chaining value of the chunk at its offset in the file.
    pub digest: Digest,
}

/// A small chunk that was read and verified.
#[derive(Clone, Debug)]
pub struct SmallChunk {
    /// All of its bytes.
    pub data: Bytes,
    /// One checksum per block.
    pub checksums: Vec<u64>,
}

/// A handle to a connection for small chunks. The connection ends when the last handle is dropped.
#[derive(Clone, Debug)]
pub struct Pipeline {
    node: NodeId,
    jobs: mpsc::Sender<Job>,
    activity: Activity,
    link: Option<Arc<Link>>,
    _alive: Arc<()>,
}

type ResultSender<T> = oneshot::Sender<Result<T, Error>>;

enum Job {
    Put(SmallPut, ResultSender<Receipt>),
    Get(GetRequest, ResultSender<SmallChunk>),
}

impl Pipeline {
    /// Starts a task that owns `connection`. Must be called within a tokio runtime.
    pub fn start(connection: Connection) -> Self {
        let node = connection.target.node;
        let activity = connection.activity.clone();
        let link = connection.link.clone();
        let (jobs, queue) = mpsc::channel(QUEUE_JOBS_MAX);
        let task = PipelineTask {
            inactivity: InactivityCounter::new(0),
            waiting_bytes: 0,
            connection,
            queue,
            pending: BTreeMap::new(),
            request: RequestNumber::CONNECTION,
        };
        task::spawn(task.run());
        let _alive = Arc::new(());
        Self { node, jobs, activity, link, _alive }
    }

    /// The connection's byte counters.
    pub fn activity(&self) -> &Activity {
        &self.activity
    }

    /// Whether the connection still accepts requests.
    pub fn is_open(&self) -> bool {
        !self.jobs.is_closed()
    }

    /// Puts one chunk; returns when it is durable on every node. Dropping the future does not cancel the put.
    pub async fn put(&self, put: SmallPut) -> Result<Receipt, Error> {
        let node = self.node;
        let fits =
            (1..=PIPELINED_BYTES_MAX).contains(&put.data.len()) && blocks::count(put.data.len()) == put.checksums.len();
        if !fits {
            return Err(Error::Misuse {
                node,
                what: "a pipelined put needs a small chunk with one checksum per block",
            });
        }
        self.run(|done| Job::Put(put, done)).await
    }

    /// Reads a whole chunk of up to [`PIPELINED_BYTES_MAX`] bytes. Dropping the future does not cancel the get.
    ///
    /// # Errors
    /// The same as for [`Get::next`](super::get::Get::next). The node may answer other requests but never this one, so
    /// callers need their own timeout. After `Corrupt`, an ordinary get can still read the intact blocks.
    pub async fn get(&self, request: GetRequest) -> Result<SmallChunk, Error> {
        if request.offset != 0 || !(1..=PIPELINED_BYTES_MAX as u64).contains(&request.length) {
            return Err(Error::Misuse { node: self.node, what: "a pipelined get must read a whole small chunk" });
        }
        self.run(|done| Job::Get(request, done)).await
    }

    async fn run<T>(&self, job: impl FnOnce(ResultSender<T>) -> Job) -> Result<T, Error> {
        let (done, outcome) = oneshot::channel();
        let broken = || Error::Broken { node: self.node, source: io::ErrorKind::BrokenPipe.into() };
        let answer = async {
            self.jobs.reserve().await.map_err(|_| broken())?.send(job(done));
            outcome.await.map_err(|_| broken())?
        };
        tokio::select! {
            biased;
            answer = answer => answer,
            error = link::watch(self.link.as_ref(), || {}) => Err(error),
        }
    }
}

struct PendingRequest {
    attempt: AttemptId,
    length: u64,
    answer: Responder,
}

enum Responder {
    Receipt(PutEnd, ResultSender<Receipt>),
    Chunk(ResultSender<SmallChunk>),
}

impl Responder {
    /// Fails the request. Does nothing if the caller has dropped its future.
    fn fail(self, error: Error) {
        match self {
            Self::Receipt(_, done) => drop(done.send(Err(error))),
            Self::Chunk(done) => drop(done.send(Err(error))),
        }
    }
}

/// The task that owns the connection.
struct PipelineTask {
    connection: Connection,
    queue: mpsc::Receiver<Job>,
    /// In sending order.
    pending: BTreeMap<RequestNumber, PendingRequest>,
    request: RequestNumber,
    /// Detects a stalled connection while answers are outstanding.
    inactivity: InactivityCounter,
    /// The total length of the pending requests.
    waiting_bytes: u64,
}

enum Event {
    Jobs(usize),
    Answer(Result<Option<Frame>, transport::Error>),
    CheckActivity,
}

impl PipelineTask {
    async fn run(mut self) {
        let mut jobs = Vec::with_capacity(JOBS_AT_ONCE_MAX);
        let ended = loop {
            match self.next_event(&mut jobs).await {
                Event::Jobs(0) if self.pending.is_empty() => return,
                Event::Jobs(_) => {
                    if let Err(source) = self.send(&mut jobs).await {
                        break Error::Broken { node: self.connection.target.node, source };
                    }
                }
                Event::Answer(next) => {
                    if let Err(error) = self.dispatch_frame(next).await {
                        break error;
                    }
                }
                Event::CheckActivity if self.inactivity.record_idle_check(self.connection.activity.moved()) => {
                    break Error::Timeout {
                        node: self.connection.target.node,
                        what: "confirm or send a chunk",
                        limit: self.connection.deadlines.answer,
                    };
                }
                Event::CheckActivity => {}
            }
        };
        self.queue.close();
        let node = self.connection.target.node;
        for (_, waiting) in std::mem::take(&mut self.pending) {
            waiting.answer.fail(copy_error(&ended, node));
        }
    }

    async fn next_event(&mut self, jobs: &mut Vec<Job>) -> Event {
        let room = match self.waiting_bytes < PIPELINED_BYTES_WAITING_MAX {
            true => PIPELINED_REQUESTS_MAX.saturating_sub(self.pending.len()),
            false => 0,
        };
        let due = !self.pending.is_empty();
        let check_period = check_interval(self.connection.deadlines.answer);
        // Once all handles are dropped, the task waits only for outstanding answers.
        let wants_jobs = room > 0 && !(self.queue.is_closed() && self.queue.is_empty() && due);
        let connection = &mut self.connection;
        tokio::select! {
            biased;
            next = connection.reader.next() => Event::Answer(next),
            count = self.queue.recv_many(jobs, room.min(JOBS_AT_ONCE_MAX)), if wants_jobs => Event::Jobs(count),
            () = connection.clock.sleep(check_period), if due => Event::CheckActivity,
        }
    }

    async fn send(&mut self, jobs: &mut Vec<Job>) -> io::Result<()> {
        let limit = self.connection.deadlines.frame;
        let Connection { reader, writer, activity, clock, .. } = &mut self.connection;
        let sending = async {
            for job in jobs.drain(..) {
                self.request = self.request.next();
                let mut expect = |attempt, length, answer| {
                    self.waiting_bytes += length;
                    self.pending.insert(self.request, PendingRequest { attempt, length, answer });
                };
                match job {
                    Job::Put(put, done) => {
                        let end = PutEnd { length: put.data.len() as u64, digest: put.digest };
                        let begin = PutBegin { length_hint: Some(end.length), ..put.begin };
                        expect(begin.attempt, end.length, Responder::Receipt(end, done));
                        writer.control(self.request, &begin);
                        writer.data(self.request, 0, &put.checksums, &put.data).await?;
                        writer.control(self.request, &end);
                    }
                    Job::Get(get, done) => {
                        expect(get.attempt, get.length, Responder::Chunk(done));
                        writer.control(self.request, &get);
                    }
                }
            }
            writer.flush().await
        };
        let sent = while_moving(clock, limit, || activity.moved(), sending, || reader.buffer_arrived()).await;
        sent.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
    }

    /// Passes a frame to its request. An error ends the connection.
    async fn dispatch_frame(&mut self, next: Result<Option<Frame>, transport::Error>) -> Result<(), Error> {
        let node = self.connection.target.node;
        let malformed = |source| Error::Protocol { node, source };
        let frame = next
            .map_err(|error| Error::from_transport(node, error))?
            .ok_or_else(|| Error::Broken { node, source: io::ErrorKind::UnexpectedEof.into() })?;
        if frame.frame_type == FrameType::Goodbye {
            let goodbye: Goodbye = frame.decode().map_err(malformed)?;
            return Err(Error::Refused { node, goodbye });
        }
        // Ignore the remaining frames of a get, because its first data frame has already completed the request.
        let Some(PendingRequest { attempt, length, answer }) = self.pending.remove(&frame.request) else {
            return Ok(());
        };
        self.waiting_bytes -= length;
        match answer {
            answer if frame.frame_type == FrameType::Failed => {
                let failure = frame.decode();
                let violation = failure.as_ref().err().copied();
                answer.fail(failure.map_or_else(malformed, Error::Failed));
                violation.map_or(Ok(()), |source| Err(malformed(source)))
            }
            Responder::Receipt(end, done) => {
                let receipt = frame.decode().and_then(|receipt: Receipt| {
                    end.is_confirmed_by(&receipt, attempt).then_some(receipt).ok_or(Malformed::Field("receipt"))
                });
                finish(done, receipt.map_err(malformed), node)
            }
            // A node normally sends the whole chunk in one frame, so a shorter frame means that the node's copy is
            // damaged. The other requests are not affected.
            Responder::Chunk(done) if frame.frame_type == FrameType::Data && (frame.data_length as u64) < length => {
                let block = u32::try_from(blocks::count(frame.data_length)).unwrap_or(u32::MAX);
                drop(done.send(Err(Error::Corrupt { node, attempt, block })));
                Ok(())
            }
            Responder::Chunk(done) => finish(done, self.receive(&frame, attempt, length).await, node),
        }
    }

    /// Receives and verifies the data of `frame`, which has to be the whole chunk (P3).
    async fn receive(&mut self, frame: &Frame, attempt: AttemptId, length: u64) -> Result<SmallChunk, Error> {
        let node = self.connection.target.node;
        let malformed = |source| Error::Protocol { node, source };
        if frame.frame_type != FrameType::Data {
            return Err(malformed(Malformed::Unexpected(frame.frame_type)));
        }
        let head = DataHead::decode(&frame.body).map_err(malformed)?;
        if head.first_block != 0 || frame.data_length as u64 != length {
            return Err(malformed(Malformed::Lengths));
        }
        let mut data = vec![0; frame.data_length];
        self.connection.receive(attempt, &head, &mut data).await?;
        Ok(SmallChunk { data: data.into(), checksums: head.checksums })
    }
}

/// Passes `outcome` to the request's caller. If `outcome` is an error, the connection can no longer be trusted, so this
/// function also returns a copy of the error, which closes the connection.
fn finish<T>(done: ResultSender<T>, outcome: Result<T, Error>, node: NodeId) -> Result<(), Error> {
    let ended = outcome.as_ref().map(drop).map_err(|error| copy_error(error, node));
    // The caller may have dropped its future.
    let _ = done.send(outcome);
    ended
}

/// Copies the error that ended the connection, for each caller that still waits.
fn copy_error(ended: &Error, node: NodeId) -> Error {
    match ended {
        Error::Refused { goodbye, .. } => Error::Refused { node, goodbye: goodbye.clone() },
        Error::Timeout { what, limit, .. } => Error::Timeout { node, what, limit: *limit },
        Error::Protocol { source, .. } => Error::Protocol { node, source: *source },
        other => Error::Broken { node, source: io::Error::new(io::ErrorKind::BrokenPipe, common::error::chain(other)) },
    }
}
