//! The writing half of a connection: one task that writes the responses from a bounded queue.

use std::io;
use std::time::Duration;

use chunkstore::reader::Part;
use common::ids::UserId;
use common::shutdown::Shutdown;
use common::task;
use proto::bulk::activity::{Activity, while_moving};
use proto::bulk::frame::RequestNumber;
use proto::bulk::message::{Failure, GetEnd, Goodbye};
use proto::bulk::receipt::Receipt;
use proto::bulk::transport::FrameWriter;
use proto::load::{Amounts, LoadKey};
use server::fair_queue::CapacityGuard;
use tokio::io::AsyncWrite;
use tokio::sync::mpsc;

use super::client_load::ClientLoad;
use super::plane::DataPlane;
use super::request_progress::RequestProgress;

/// Limit on the responses queued on one connection. Each may be a data frame of 1 MiB.
const RESPONSES_WAITING_MAX: usize = 4;
/// Buffered responses are flushed once they exceed this size, or when the response queue is empty.
const GATHERED_BYTES_MAX: usize = 64 << 10;

pub(crate) enum Response {
    Stored(Box<Receipt>),
    Failed(Failure),
    Blocks(BlocksOfGet),
    /// All blocks of a get were sent.
    GetEnd(GetEnd),
    Progress,
    Goodbye(Goodbye),
}

/// A part of a chunk, with its memory reservation.
pub(crate) struct BlocksOfGet {
    pub(crate) part: Part,
    pub(crate) principal: UserId,
    pub(crate) load_key: LoadKey,
    pub(crate) memory: CapacityGuard<UserId>,
}

/// A handle to the writer of a connection. Once the connection is closed, responses are dropped silently.
#[derive(Clone)]
pub(crate) struct ResponseWriter {
    queue: mpsc::Sender<(RequestNumber, Response)>,
    motion: RequestProgress,
}

impl ResponseWriter {
    /// Returns false if the connection is closed.
    pub(crate) async fn send(&self, request: RequestNumber, response: Response) -> bool {
        self.queue.send((request, response)).await.is_ok()
    }

    pub(crate) fn request_progress(&self) -> &RequestProgress {
        &self.motion
    }

    /// Sends a PROGRESS frame, which means that payload is arriving or that a request is queued. Does
    /// nothing if the queue is full, because any response shows the peer that this node is alive.
    pub(super) fn send_progress(&self) {
        let _ = self.queue.try_send((RequestNumber::CONNECTION, Response::Progress));
    }
}

/// Starts the writer task of a connection. The task ends when all handles are dropped, the stream fails, or `gone` is
/// triggered. The task then closes the stream and triggers `gone`.
pub(super) fn start<W: AsyncWrite + Unpin + Send + 'static>(
    writer: FrameWriter<W>,
    activity: Activity,
    plane: DataPlane,
    load: ClientLoad,
    gone: Shutdown,
) -> ResponseWriter {
    let (responses, waiting) = mpsc::channel(RESPONSES_WAITING_MAX);
    let motion = RequestProgress::default();
    let mut task = Writer { writer, waiting, activity, motion: motion.clone(), plane, load, gone: gone.clone() };
    task::spawn(async move {
        if let Some(Err(error)) = gone.guard(task.run()).await {
            tracing::debug!(%error, "failed to write to a data connection; closing it");
        }
        gone.trigger();
    });
    ResponseWriter { queue: responses, motion }
}

struct Writer<W> {
    writer: FrameWriter<W>,
    waiting: mpsc::Receiver<(RequestNumber, Response)>,
    activity: Activity,
    motion: RequestProgress,
    plane: DataPlane,
    load: ClientLoad,
    gone: Shutdown,
}

impl<W: AsyncWrite + Unpin> Writer<W> {
    async fn run(&mut self) -> io::Result<()> {
        while let Some(first) = self.waiting.recv().await {
            self.motion.set_writing(true);
            let mut next = Some(first);
            while let Some((request, response)) = next {
                self.write(request, response).await?;
                next = self.waiting.try_recv().ok();
                if next.is_none() || self.writer.gathered() > GATHERED_BYTES_MAX {
                    with_progress_timeout(&self.activity, &self.plane, self.writer.flush()).await?;
                }
            }
            self.motion.set_writing(false);
        }
        with_progress_timeout(&self.activity, &self.plane, self.writer.close()).await
    }

    async fn write(&mut self, request: RequestNumber, response: Response) -> io::Result<()> {
        match response {
            Response::Stored(receipt) => self.writer.control(request, receipt.as_ref()),
            Response::Failed(failure) => self.writer.control(request, &failure),
            Response::GetEnd(end) => self.writer.control(request, &end),
            Response::Progress => self.writer.progress(),
            Response::Goodbye(goodbye) => self.writer.control(request, &goodbye),
            Response::Blocks(BlocksOfGet { part, principal, load_key, memory }) => {
                let now = self.plane.clock().now();
                let readers = self.plane.readers();
                let _awaiting = readers.begin_wait(principal, now, Duration::ZERO, &self.gone);
                let writing = self.writer.data(request, part.first_block, &part.checksums, &part.bytes);
                with_progress_timeout(&self.activity, &self.plane, writing).await?;
                self.plane.counters().sent_bytes.inc_by(part.bytes.len() as u64);
                self.load.count(load_key, Amounts { read_bytes: part.bytes.len() as u64, ..Amounts::default() });
                drop((part, memory));
            }
        }
        Ok(())
    }
}

async fn with_progress_timeout(
    activity: &Activity,
    plane: &DataPlane,
    work: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    let limit = plane.settings().progress_timeout.get();
    let done = while_moving(plane.clock(), limit, || activity.moved(), work, || {}).await;
    done.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
}
