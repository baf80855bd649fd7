//! Coalesces a burst of writes into one write.
//!
//! HTTP/2 sends the head, the body and the end of a message as separate frames. Each comes from a different task and is
//! flushed separately, so a call of a few hundred bytes would become four packets, each encrypted, sent and received on
//! its own. In this writer, a flush first yields to all ready tasks, and then sends their writes together with its own.
//! A flush never waits for a timer.
//!
//! Rejected alternatives: a flush timer would delay a call even if no other write follows. `TCP_CORK` saves no TLS
//! records or system calls.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use bytes::{Buf, BytesMut};
use futures::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Maximum number of buffered bytes. A longer write is passed through without a copy.
const HELD_BYTES_MAX: usize = 16 << 10;

/// A stream that buffers writes until the next flush.
#[derive(Debug)]
pub struct CoalescingWriter<S> {
    stream: S,
    held: BytesMut,
    /// Whether a flush is waiting for `turn` to complete.
    flushing: bool,
    turn: Arc<YieldToReadyTasks>,
}

/// Completes when all tasks that are ready now have run.
#[derive(Debug, Default)]
struct YieldToReadyTasks {
    over: AtomicBool,
    task: AtomicWaker,
}

impl Wake for YieldToReadyTasks {
    fn wake(self: Arc<Self>) {
        self.over.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl<S: AsyncWrite + Unpin> CoalescingWriter<S> {
    /// Wraps `stream`.
    pub fn new(stream: S) -> Self {
        Self { stream, held: BytesMut::new(), flushing: false, turn: Arc::default() }
    }

    /// Ready when every task that was ready at the first call has run.
    fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.turn.task.register(context.waker());
        if !self.flushing {
            self.flushing = true;
            let waker = Waker::from(Arc::clone(&self.turn));
            // The runtime wakes a yielding task after the other ready tasks. Outside a runtime, the task is woken
            // immediately.
            let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
        }
        if !self.turn.over.swap(false, Ordering::Acquire) {
            return Poll::Pending;
        }
        self.flushing = false;
        Poll::Ready(())
    }

    /// Writes the buffered bytes to the underlying stream.
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.held.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, &self.held))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.held.advance(written);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CoalescingWriter<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingWriter<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = parts.iter().map(|part| part.len()).sum::<usize>();
        if self.held.len() + length > HELD_BYTES_MAX {
            ready!(self.poll_drain(context))?;
        }
        if length > HELD_BYTES_MAX {
            return Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        }
        for part in parts {
            self.held.extend_from_slice(part);
        }
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.held.is_empty() {
            if self.flushing || self.held.len() < HELD_BYTES_MAX / 2 {
                ready!(self.poll_turn(context));
            }
            ready!(self.poll_drain(context))?;
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use common::task;
    use parking_lot::Mutex;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn writes_in_one_turn_are_coalesced() {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let stream = Arc::new(Mutex::new(CoalescingWriter::new(near)));
        let write = |word: &'static str| {
            let stream = Arc::clone(&stream);
            poll_fn(move |context| Pin::new(&mut *stream.lock()).poll_write(context, word.as_bytes()))
        };
        let tasks = ["one ", "two ", "three"].map(|word| task::spawn(write(word)));
        write("zero ").await.unwrap();
        poll_fn(|context| Pin::new(&mut *stream.lock()).poll_flush(context)).await.unwrap();
        let mut space = [0; 100];
        let count = far.read(&mut space).await.unwrap();
        assert_eq!(&space[..count], b"zero one two three");
        for task in tasks {
            task.await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn writes_of_any_length_arrive_in_order_before_shutdown() {
        let (near, mut far) = tokio::io::duplex(1000);
        let mut writer = CoalescingWriter::new(near);
        let reading = task::spawn(async move {
            let mut all = Vec::new();
            far.read_to_end(&mut all).await.map(|_| all)
        });
        let mut sent = Vec::new();
        for (turn, length) in [1, HELD_BYTES_MAX - 1, 5, HELD_BYTES_MAX, HELD_BYTES_MAX + 1, 3 * HELD_BYTES_MAX, 7]
            .into_iter()
            .enumerate()
        {
            let bytes = vec![u8::try_from(turn).unwrap(); length];
            writer.write_all(&bytes).await.unwrap();
            if turn % 2 == 0 {
                writer.flush().await.unwrap();
            }
            sent.extend(bytes);
        }
        writer.shutdown().await.unwrap();
        drop(writer);
        assert!(reading.await.unwrap().unwrap() == sent, "the same bytes in the same order");
    }
}
