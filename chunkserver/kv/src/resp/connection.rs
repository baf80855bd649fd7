//! One connection. The commands that have arrived together run together. Replies are written concurrently, because a
//! client may send a whole pipeline before it reads any reply.
//!
//! Invariant (P10): requests and unsent replies are charged to the connection, and a stalled peer is disconnected.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use common::net::Connection;
use common::shutdown::Shutdown;
use common::time::Clock;
use common::tls::Reloadable;
use server::slots::{HeldBytes, Refused};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::parser::{self, Failure, Limits};
use super::pipeline::Pipeline;
use super::reply::Reply;
use super::session::Session;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for receiving one command after its first byte, and for sending one reply.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long input is discarded before the connection closes. Closing with unread input could destroy the last reply.
const LINGER: Duration = Duration::from_secs(1);
/// How long a closing connection still runs the commands that have arrived. After half of a pipeline's replies, a
/// client may repeat the whole pipeline.
const LAST_PIPELINE: Duration = Duration::from_millis(500);
/// The limit on the total size of unsent replies. At the limit, further commands wait.
const UNSENT_BYTES_MAX: usize = 32 << 20;
const INPUT_BYTES: usize = 16 << 10;
/// The memory of a queued reply, in addition to its bytes.
const REPLY_OVERHEAD_BYTES: usize = 128;

struct QueuedReply {
    bytes: Vec<u8>,
    _memory: HeldBytes,
    _room: OwnedSemaphorePermit,
}

struct Outbox {
    queue: mpsc::Sender<QueuedReply>,
    room: Arc<Semaphore>,
}

/// Once `closing` is triggered, the connection answers the commands that have arrived, and ends.
pub(super) async fn serve(stream: Connection, tls: Option<Reloadable>, session: Session, closing: Shutdown) {
    let slot = Arc::clone(&session.slot);
    let Some(tls) = tls else {
        slot.end().guard(run_session(stream, session, &closing)).await;
        return;
    };
    if let Some(stream) = slot.handshake(HANDSHAKE_TIMEOUT, slot.accept_tls(tls.current(), stream)).await {
        slot.end().guard(run_session(stream, session, &closing)).await;
    }
}

async fn run_session(stream: impl AsyncRead + AsyncWrite, mut session: Session, closing: &Shutdown) {
    let clock = session.slot.clock().clone();
    let (input, output) = tokio::io::split(stream);
    let mut input = BufReader::with_capacity(INPUT_BYTES, input);
    let (queue, queued) = mpsc::channel(UNSENT_BYTES_MAX / REPLY_OVERHEAD_BYTES);
    let answering = async {
        let outbox = Outbox { queue, room: Arc::new(Semaphore::new(UNSENT_BYTES_MAX)) };
        let mut pipeline = Pipeline::default();
        answer_commands(&mut input, &mut session, &mut pipeline, (&outbox, closing)).await;
        outbox.flush(&mut pipeline, &session).await;
        drop(outbox);
        clock.timeout(LINGER, tokio::io::copy_buf(&mut input, &mut tokio::io::sink())).await;
        Ok(())
    };
    // A failed write ends the reading too.
    let _: Result<_, ()> = tokio::try_join!(answering, async { write_replies(output, queued, &clock).await.ok_or(()) });
}

/// Returns once the connection must close. Commands may remain in `pipeline`.
async fn answer_commands(
    input: &mut (impl AsyncBufRead + Unpin),
    session: &mut Session,
    pipeline: &mut Pipeline,
    (outbox, closing): (&Outbox, &Shutdown),
) -> Option<()> {
    let slot = Arc::clone(&session.slot);
    let (clock, opened) = (slot.clock(), slot.clock().now());
    let mut closing_since = None;
    while !session.has_quit {
        if closing.is_triggered() && clock.now().since(*closing_since.get_or_insert(clock.now())) >= LAST_PIPELINE {
            break;
        }
        let (is_authenticated, mut memory) = (session.is_authenticated(), slot.hold(0)?);
        let read = {
            let mut reading = pin!(async {
                let (limits, timeout) = if is_authenticated {
                    input.fill_buf().await.ok()?;
                    (Limits::AUTHENTICATED, TRANSFER_TIMEOUT)
                } else {
                    (Limits::UNAUTHENTICATED, AUTHENTICATION_TIMEOUT.checked_sub(clock.now().since(opened))?)
                };
                let mut parsing = pin!(parser::read_command(input, limits, |bytes| memory.grow(bytes)));
                // Most commands have arrived whole, and need no timer.
                match futures::poll!(&mut parsing) {
                    Poll::Ready(read) => Some(read),
                    Poll::Pending => clock.timeout(timeout, parsing).await,
                }
            });
            match futures::poll!(&mut reading) {
                Poll::Ready(read) => read?,
                Poll::Pending => {
                    outbox.flush(pipeline, session).await?;
                    closing.guard(reading).await??
                }
            }
        };
        let (reply, unread) = match read {
            Ok(command) if command.is_empty() => continue,
            Ok(command) => {
                if !Session::can_pipeline(&command) {
                    outbox.flush(pipeline, session).await?;
                }
                session.begin(command, memory, pipeline).await;
                if pipeline.is_full() {
                    outbox.flush(pipeline, session).await?;
                }
                continue;
            }
            Err(Failure::Closed) => return None,
            Err(Failure::Malformed(reason)) => {
                session.has_quit = true;
                (Reply::error(format!("Protocol error: {reason}")), None)
            }
            Err(Failure::Refused { reason, unread }) => {
                drop(memory);
                slot.count_refused(Refused::Size);
                session.has_quit = !is_authenticated;
                session.abort_transaction();
                (Reply::error(reason), is_authenticated.then_some(unread))
            }
        };
        outbox.flush(pipeline, session).await?;
        outbox.send(reply, session).await?;
        if let Some(unread) = unread {
            clock.timeout(TRANSFER_TIMEOUT, parser::discard(input, unread)).await?.ok()?;
        }
    }
    Some(())
}

impl Outbox {
    /// Runs the commands of `pipeline`, and sends their replies. After a failure, the others are dropped.
    async fn flush(&self, pipeline: &mut Pipeline, session: &Session) -> Option<()> {
        let mut pipeline = std::mem::take(pipeline);
        let mut amounts = pipeline.amounts();
        while let Some(reply) = pipeline.next_reply(&session.node).await {
            amounts.read_bytes += self.send(reply, session).await?;
        }
        // A pipelined command takes only microseconds, so the whole pipeline is counted at once.
        if amounts.requests > 0 {
            session.node.dispatcher.load.count(session.load_key, amounts);
        }
        // Commands that need no I/O would otherwise keep the thread for a whole stream of pipelines.
        tokio::task::consume_budget().await;
        Some(())
    }

    /// Returns the size of the reply, or `None` if the memory for replies is used up.
    async fn send(&self, reply: Reply, session: &Session) -> Option<u64> {
        let mut bytes = Vec::new();
        reply.encode(session.is_resp3, &mut bytes);
        drop(reply);
        let length = bytes.len() as u64;
        let size = (bytes.capacity() + REPLY_OVERHEAD_BYTES).min(UNSENT_BYTES_MAX);
        let Some(memory) = session.slot.hold(size as u64) else {
            session.slot.count_refused(Refused::Memory);
            return None;
        };
        let room = Arc::clone(&self.room).acquire_many_owned(size as u32).await.ok()?;
        self.queue.send(QueuedReply { bytes, _memory: memory, _room: room }).await.ok().map(|()| length)
    }
}

/// Returns `None` if the peer has gone or stopped reading.
async fn write_replies(
    output: impl AsyncWrite + Unpin,
    mut queued: mpsc::Receiver<QueuedReply>,
    clock: &Clock,
) -> Option<()> {
    let mut output = BufWriter::new(output);
    while let Some(reply) = queued.recv().await {
        let writing = async {
            output.write_all(&reply.bytes).await?;
            if queued.is_empty() { output.flush().await } else { Ok(()) }
        };
        clock.timeout(TRANSFER_TIMEOUT, writing).await?.ok()?;
    }
    clock.timeout(LINGER, output.shutdown()).await?.ok()
}
