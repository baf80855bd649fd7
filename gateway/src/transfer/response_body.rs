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
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use prometheus::IntCounter;
use tokio::sync::mpsc;
use tokio_util::sync::PollSender;
use tokio_util::task::AbortOnDropHandle;

use crate::exchange::Exchange;
use crate::memory::Reservation;
use crate::problem::Problem;

/// Limit on a piece that is copied. Larger pieces are received frames, which go to the socket as they are.
const PIECE_BYTES_MAX: usize = 128 << 10;
/// The end of a frame is withheld until more bytes follow or the task succeeds.
const WITHHELD_BYTES: usize = 1;
/// Limit on the memory of the pieces that are queued between a task and its socket.
pub(super) const BUFFERED_BYTES_MAX: u64 = 8 * PIECE_BYTES_MAX as u64;

/// Limit on the memory of the received frames that the queued pieces refer to.
const SHARED_FRAME_BYTES_MAX: u64 = 2 << 20;
/// With a smaller window, the pieces are copies, which need less memory.
const SHARING_WINDOW_MIN: u64 = 8 << 20;

/// The bytes that were withheld last, and the bytes that follow them. The socket gets both in one system call.
type Write = [Bytes; 2];

/// A writer that sends its bytes to a channel.
pub(crate) struct Pipe(PollSender<Bytes>);

impl Pipe {
    /// The target for a download of `length` bytes, which holds at most `window` bytes besides [`BUFFERED_BYTES_MAX`].
    pub(crate) fn into_sink(self, length: u64, window: u64) -> Sink {
        match self.0.get_ref().filter(|_| length > PIECE_BYTES_MAX as u64 && window >= SHARING_WINDOW_MIN) {
            Some(sender) => Sink::channel(sender.clone(), ByteCount::new(window - SHARED_FRAME_BYTES_MAX)),
            None => Sink::writer_with_window(self, ByteCount::new(window)),
        }
    }
}

pub(super) fn pipe() -> (Pipe, mpsc::Receiver<Bytes>) {
    let (sender, receiver) = mpsc::channel(1);
    (Pipe(PollSender::new(sender)), receiver)
}

/// Like [`stream`], for a body of `length` bytes. A body of one piece needs no task, and is sent with its headers.
pub(crate) async fn of_length<F>(
    exchange: &Exchange,
    memory: Reservation,
    length: u64,
    produce: impl FnOnce(Pipe) -> F,
) -> Result<Body, Problem>
where
    F: Future<Output = Result<(), Problem>> + Send + 'static,
{
    if length > PIECE_BYTES_MAX as u64 {
        return stream(exchange, memory, produce).await;
    }
    let (pipe, pieces) = pipe();
    let outcome = tokio::try_join!(Box::pin(produce(pipe)), concatenate(pieces).map(Ok));
    let ((), bytes) = outcome.inspect_err(|problem| log_failure(exchange, problem))?;
    exchange.gateway.metrics.sent_bytes.inc_by(bytes.len() as u64);
    Ok(Body::from(bytes))
}

/// Makes no copy of a single piece.
async fn concatenate(mut pieces: mpsc::Receiver<Bytes>) -> Bytes {
    let mut all = Vec::from(pieces.recv().await.unwrap_or_default());
    while let Some(piece) = pieces.recv().await {
        all.extend_from_slice(&piece);
    }
    all.into()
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
    let ((pipe, pieces), (sender, receiver)) = (pipe(), mpsc::channel(1));
    let (producing, exchange) = (Box::pin(produce(pipe)), exchange.clone());
    let task = AbortOnDropHandle::new(task::spawn(async move {
        let _memory = memory;
        let relaying = relay(pieces, &exchange.gateway.metrics.sent_bytes, || wait_for_room(&exchange, &sender));
        let outcome = tokio::try_join!(producing, relaying);
        outcome.map(|((), last)| last).inspect_err(|problem| log_failure(&exchange, problem))
    }));
    let writes = stream::unfold(receiver, async |mut receiver| Some((receiver.recv().await?, receiver)));
    let pieces = writes.flat_map(|write| stream::iter(write.into_iter().filter(|piece| !piece.is_empty()).map(Ok)));
    let last = stream::once(async { task.await.map_err(Problem::internal)? });
    let mut all = pieces.chain(last).boxed();
    let first = all.try_next().await?;
    Ok(Body::from_stream(stream::iter(first.map(Ok)).chain(all).map_err(|problem| io::Error::other(problem.detail))))
}

/// Forwards all bytes except the last ones, and returns those. `room` waits until the body has taken the last write.
async fn relay<'a, F>(
    mut pieces: mpsc::Receiver<Bytes>,
    sent_bytes: &IntCounter,
    room: impl Fn() -> F,
) -> Result<Bytes, Problem>
where
    F: Future<Output = Result<mpsc::Permit<'a, Write>, Problem>>,
{
    let mut last = Bytes::new();
    let mut permit = room().await?;
    while let Some(mut bytes) = pieces.recv().await {
        if bytes.is_empty() {
            continue;
        }
        sent_bytes.inc_by(bytes.len() as u64);
        let withheld = if bytes.len() > PIECE_BYTES_MAX {
            Bytes::copy_from_slice(&bytes.split_off(bytes.len() - WITHHELD_BYTES))
        } else {
            std::mem::take(&mut bytes)
        };
        permit.send([std::mem::replace(&mut last, withheld), bytes]);
        permit = room().await?;
    }
    // No frame may outlive the reservation. The body takes this empty write once the socket has taken the previous one.
    permit.send(Write::default());
    drop(room().await?);
    Ok(Bytes::copy_from_slice(&last))
}

/// Closes the connection if the client stops reading.
async fn wait_for_room<'a>(
    exchange: &Exchange,
    body: &'a mpsc::Sender<Write>,
) -> Result<mpsc::Permit<'a, Write>, Problem> {
    let Some(room) = exchange.wait_for_peer(&mut Duration::default(), body.reserve()).await else {
        exchange.slot.end().trigger();
        return Err(Problem::invalid("the client stopped reading"));
    };
    room.map_err(|_| Problem::invalid("the response was cancelled"))
}

fn log_failure(exchange: &Exchange, problem: &Problem) {
    tracing::info!(id = exchange.id(), detail = problem.detail, "download failed");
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

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::TryFutureExt;

    use super::*;

    /// A closed channel with pieces of these lengths, and their concatenation.
    fn produce(lengths: &[usize]) -> (mpsc::Receiver<Bytes>, Vec<u8>) {
        let (sender, pieces) = mpsc::channel(8);
        let all: Vec<Vec<u8>> = (1..).zip(lengths).map(|(byte, length)| vec![byte; *length]).collect();
        for piece in &all {
            sender.try_send(Bytes::copy_from_slice(piece)).unwrap();
        }
        (pieces, all.concat())
    }

    /// Returns the length of each write that the body takes before the relay ends, and then that of the last bytes.
    fn relayed_lengths(lengths: &[usize]) -> Vec<usize> {
        let (pieces, content) = produce(lengths);
        let (sender, mut body) = mpsc::channel::<Write>(1);
        let sent_bytes = IntCounter::new("sent", "sent").unwrap();
        let mut relaying = pin!(relay(pieces, &sent_bytes, || sender.reserve().map_err(Problem::internal)));
        let mut writes = Vec::new();
        let last = loop {
            match relaying.as_mut().now_or_never() {
                Some(last) => break last.unwrap(),
                None => writes.push(body.try_recv().unwrap().concat()),
            }
        };
        writes.push(last.to_vec());
        assert!(writes.concat() == content && sent_bytes.get() == content.len() as u64);
        writes.iter().map(Vec::len).collect()
    }

    #[test]
    fn each_frame_is_one_write_and_the_relay_outlasts_the_last_one() {
        const FRAME: usize = 1 << 20;
        assert_eq!(relayed_lengths(&[FRAME; 3]), [FRAME - WITHHELD_BYTES, FRAME, FRAME, 0, WITHHELD_BYTES]);
        assert_eq!(relayed_lengths(&[FRAME, 7]), [FRAME - WITHHELD_BYTES, WITHHELD_BYTES, 0, 7]);
    }

    #[test]
    fn last_piece_is_withheld_whole() {
        assert_eq!(relayed_lengths(&[]), [0, 0]);
        assert_eq!(relayed_lengths(&[PIECE_BYTES_MAX]), [0, 0, PIECE_BYTES_MAX]);
        assert_eq!(relayed_lengths(&[5, 0]), [0, 0, 5]);
        assert_eq!(relayed_lengths(&[5, 9]), [0, 5, 0, 9]);
    }

    #[test]
    fn pieces_of_a_small_body_are_concatenated() {
        for lengths in [&[][..], &[7], &[3, 0, 70_000]] {
            let (pieces, content) = produce(lengths);
            assert!(concatenate(pieces).now_or_never().unwrap() == content, "{lengths:?}");
        }
    }
}
