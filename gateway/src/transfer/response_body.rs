//! Streams the output of a task as a response body.
//!
//! Invariants: an error before the first bytes becomes the response's status. The last bytes are sent only after the
//! task has succeeded, so a client never receives a complete body that failed verification (P3).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use client::download::Sink;
use common::task;
use common::units::ByteCount;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use tokio_util::sync::PollSender;
use tokio_util::task::AbortOnDropHandle;

use crate::exchange::Exchange;
use crate::memory::{Reservation, SMALL_BYTES_MAX};
use crate::problem::Problem;

const PIECE_BYTES_MAX: usize = 128 << 10;
/// Limit on the memory of the pieces that are queued between a task and its socket.
pub(super) const BUFFERED_BYTES_MAX: u64 = 8 * PIECE_BYTES_MAX as u64;

/// Limit on the memory of the received frames that the queued pieces refer to.
const SHARED_FRAME_BYTES_MAX: u64 = 2 << 20;
/// With a smaller window, the pieces are copies, which need less memory.
const SHARING_WINDOW_MIN: u64 = 8 << 20;

/// A writer that sends its bytes to a channel.
pub(crate) struct Pipe(PollSender<Bytes>);

impl Pipe {
    /// The target for a download of `length` bytes, which holds at most `window` bytes besides [`BUFFERED_BYTES_MAX`].
    pub(crate) fn into_sink(self, length: u64, window: u64) -> Sink {
        match self.0.get_ref().filter(|_| length > SMALL_BYTES_MAX && window >= SHARING_WINDOW_MIN) {
            Some(sender) => Sink::channel(sender.clone(), ByteCount::new(window - SHARED_FRAME_BYTES_MAX)),
            None => Sink::writer_with_window(self, ByteCount::new(window)),
        }
    }
}

pub(super) fn pipe() -> (Pipe, mpsc::Receiver<Bytes>) {
    let (sender, receiver) = mpsc::channel(1);
    (Pipe(PollSender::new(sender)), receiver)
}

/// Runs `produce` in a task, which ends when the body is dropped.
pub(crate) async fn stream<F>(
    exchange: &Exchange,
    memory: Reservation,
    produce: impl FnOnce(Pipe) -> F,
) -> Result<Body, Problem>
where
    F: Future<Output = Result<(), Problem>> + Send + 'static,
{
    let ((pipe, pieces), (sender, receiver)) = (pipe(), mpsc::channel(2));
    let (producing, exchange) = (Box::pin(produce(pipe)), exchange.clone());
    let task = AbortOnDropHandle::new(task::spawn(async move {
        let _memory = memory;
        tokio::try_join!(producing, relay(&exchange, pieces, sender)).map(|((), last)| last).inspect_err(|problem| {
            tracing::info!(id = exchange.id(), detail = problem.detail, "download failed");
        })
    }));
    let pieces = stream::unfold(receiver, async |mut receiver| Some((Ok(receiver.recv().await?), receiver)));
    let last = stream::once(async { task.await.map_err(Problem::internal)? });
    let mut all = pieces.chain(last).boxed();
    let first = all.try_next().await?;
    Ok(Body::from_stream(stream::iter(first.map(Ok)).chain(all).map_err(|problem| io::Error::other(problem.detail))))
}

/// Forwards all pieces except the last, and returns the last piece. Closes the connection if the client stops reading.
async fn relay(
    exchange: &Exchange,
    mut pieces: mpsc::Receiver<Bytes>,
    to: mpsc::Sender<Bytes>,
) -> Result<Bytes, Problem> {
    let mut last = None;
    let mut is_part_of_frame = false;
    while let Some(mut bytes) = pieces.recv().await {
        exchange.gateway.metrics.sent_bytes.inc_by(bytes.len() as u64);
        is_part_of_frame |= bytes.len() > PIECE_BYTES_MAX;
        while !bytes.is_empty() {
            if let Some(earlier) = last.replace(bytes.split_to(bytes.len().min(PIECE_BYTES_MAX)))
                && exchange.wait_for_peer(&mut Duration::default(), to.send(earlier)).await.is_none()
            {
                return Err(disconnect(exchange));
            }
        }
    }
    // The last piece outlives the reservation, so it must not keep a whole frame in memory.
    let last = last.map(|piece| if is_part_of_frame { Bytes::copy_from_slice(&piece) } else { piece });
    // Keep the memory reserved until the client has read the queued pieces.
    let drained = exchange.wait_for_peer(&mut Duration::default(), to.reserve_many(to.max_capacity())).await;
    drained.map(|_| last.unwrap_or_default()).ok_or_else(|| disconnect(exchange))
}

fn disconnect(exchange: &Exchange) -> Problem {
    exchange.slot.end().trigger();
    Problem::invalid("the client stopped reading")
}

impl tokio::io::AsyncWrite for Pipe {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Some(piece) = bytes.chunks(PIECE_BYTES_MAX).next() else {
            return Poll::Ready(Ok(0));
        };
        let sent = ready!(self.0.poll_reserve(context)).and_then(|()| self.0.send_item(Bytes::copy_from_slice(piece)));
        Poll::Ready(sent.map(|()| piece.len()).map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl futures::AsyncWrite for Pipe {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        tokio::io::AsyncWrite::poll_write(self, context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
