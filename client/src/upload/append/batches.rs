//! Cuts the input of an append into the units that are committed.
//!
//! Invariant: a line of up to [`APPEND_BYTES_MAX`] is never cut, however slowly it arrives.
//! Invariant (P10): at most [`BATCH_BYTES_MAX`] of a stream are in memory.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use common::shutdown::Shutdown;
use common::time::Clock;
use proto::mounts::APPEND_BYTES_MAX;
use proto::mounts::v1::Growth;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::buffer::{BufferPool, FRAME_BYTES};
use crate::download::Extent;
use crate::error::Error;
use crate::task::run_blocking;
use crate::upload::source::repeatable::SeekableSource;

pub(super) const BATCH_BYTES_MAX: usize = 32 << 20;
/// How long a complete line of a stream waits for further lines.
const GATHER_TIME: Duration = Duration::from_secs(1);

/// Consecutive bytes of the input.
#[derive(Clone)]
pub(super) struct Batch {
    source: Arc<SeekableSource>,
    /// Within `source`.
    extent: Extent,
    ends_input: bool,
}

impl Batch {
    pub(super) fn whole(source: Arc<SeekableSource>, ends_input: bool) -> Self {
        Self { extent: Extent::whole(source.size()), source, ends_input }
    }

    pub(super) fn of_bytes(bytes: Bytes, ends_input: bool) -> Self {
        Self::whole(Arc::new(SeekableSource::Bytes(bytes)), ends_input)
    }

    pub(super) const fn length(&self) -> u64 {
        self.extent.length()
    }

    pub(super) const fn growth(&self) -> Growth {
        if self.ends_input { Growth::Appended } else { Growth::Interim }
    }

    pub(super) const fn advance(&mut self, bytes: u64) {
        self.extent.start += bytes;
    }

    /// The first lines, with at most `bytes_max`, which must not be below [`APPEND_BYTES_MAX`].
    pub(super) async fn head(&self, bytes_max: u64, buffers: &BufferPool) -> Result<Self, Error> {
        if self.length() <= bytes_max {
            return Ok(self.clone());
        }
        let tail = self.read(Extent { start: bytes_max - APPEND_BYTES_MAX as u64, end: bytes_max }, buffers).await?;
        let end = self.extent.start + bytes_max - open_line_bytes(&tail.concat()) as u64;
        Ok(Self { source: Arc::clone(&self.source), extent: Extent { end, ..self.extent }, ends_input: false })
    }

    /// `wanted` is relative to the batch.
    pub(super) async fn read(&self, wanted: Extent, buffers: &BufferPool) -> Result<Vec<Bytes>, Error> {
        let source = Arc::clone(&self.source);
        let start = self.extent.start;
        let buffers = buffers.clone();
        let read = move |frame: Extent| source.read_frame(start + frame.start, frame.length() as usize, &buffers);
        run_blocking(move || wanted.pieces(FRAME_BYTES as u64).map(read).collect()).await
    }

    pub(super) async fn read_all(&self, buffers: &BufferPool) -> Result<Bytes, Error> {
        Ok(self.read(Extent::whole(self.length()), buffers).await?.concat().into())
    }
}

/// The length of the incomplete line at the end of `bytes`; 0 if that line is too long to be kept whole.
fn open_line_bytes(bytes: &[u8]) -> usize {
    let length = bytes.iter().rev().take(APPEND_BYTES_MAX).take_while(|byte| **byte != b'\n').count();
    if length < APPEND_BYTES_MAX { length } else { 0 }
}

/// The batches of a stream.
pub(super) struct Batches {
    input: Pin<Box<dyn AsyncRead + Send>>,
    clock: Clock,
    pending: Vec<u8>,
    /// How the input has ended.
    end: Option<Result<(), Error>>,
}

impl Batches {
    pub(super) fn new(input: Pin<Box<dyn AsyncRead + Send>>, clock: Clock) -> Self {
        Self { input, clock, pending: Vec::new(), end: None }
    }

    /// A read error or an interruption is returned after the bytes before it. The last batch may be empty.
    pub(super) async fn next(&mut self, shutdown: &Shutdown) -> Result<Option<Batch>, Error> {
        if let Some(end) = self.end.take() {
            return end.map(|()| None);
        }
        if shutdown.guard(self.gather()).await.is_none() {
            self.end = Some(Err(Error::Interrupted));
        }
        if self.pending.is_empty()
            && let Some(Err(error)) = self.end.take_if(|end| end.is_err())
        {
            return Err(error);
        }
        let held = if self.end.is_some() { 0 } else { open_line_bytes(&self.pending) };
        let open_line = self.pending.split_off(self.pending.len() - held);
        let lines = std::mem::replace(&mut self.pending, open_line);
        Ok(Some(Batch::of_bytes(lines.into(), self.end.is_some())))
    }

    async fn gather(&mut self) {
        while self.end.is_none() && open_line_bytes(&self.pending) == self.pending.len() {
            self.read().await;
        }
        let clock = self.clock.clone();
        let fill = async {
            while self.end.is_none() && self.pending.len() < BATCH_BYTES_MAX {
                self.read().await;
            }
        };
        clock.timeout(GATHER_TIME, fill).await;
    }

    /// Loses no bytes if it is cancelled.
    async fn read(&mut self) {
        let room = FRAME_BYTES.min(BATCH_BYTES_MAX - self.pending.len());
        self.pending.reserve(room);
        match self.input.read_buf(&mut (&mut self.pending).limit(room)).await {
            Ok(0) => self.end = Some(Ok(())),
            Ok(_) => {}
            Err(error) => self.end = Some(Err(Error::local("read", "the input", error))),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    async fn next_content(batches: &mut Batches, shutdown: &Shutdown) -> (Bytes, Growth) {
        let batch = batches.next(shutdown).await.unwrap().unwrap();
        (batch.read_all(&BufferPool::default()).await.unwrap(), batch.growth())
    }

    #[tokio::test(start_paused = true)]
    async fn incomplete_line_waits_for_its_end_or_an_interruption() {
        let (mut job, input) = tokio::io::duplex(100);
        let mut batches = Batches::new(Box::pin(input), Clock::real());
        let shutdown = Shutdown::new();
        job.write_all(b"one\ntw").await.unwrap();
        assert_eq!(next_content(&mut batches, &shutdown).await, ("one\n".into(), Growth::Interim));
        assert!(Clock::real().timeout(3 * GATHER_TIME, batches.next(&shutdown)).await.is_none());
        job.write_all(b"o\nthr").await.unwrap();
        assert_eq!(next_content(&mut batches, &shutdown).await, ("two\n".into(), Growth::Interim));
        shutdown.trigger();
        assert_eq!(next_content(&mut batches, &shutdown).await, ("thr".into(), Growth::Appended));
        assert!(matches!(batches.next(&shutdown).await, Err(Error::Interrupted)));
    }

    #[tokio::test(start_paused = true)]
    async fn endless_input_without_lines_gives_bounded_batches() {
        let mut batches = Batches::new(Box::pin(tokio::io::repeat(0)), Clock::real());
        let batch = batches.next(&Shutdown::new()).await.unwrap().unwrap();
        assert!((APPEND_BYTES_MAX..=BATCH_BYTES_MAX).contains(&(batch.length() as usize)));
    }

    #[tokio::test]
    async fn only_lines_above_the_limit_are_cut() {
        let line = |length: usize| "x".repeat(length - 1) + "\n";
        let input = [1, APPEND_BYTES_MAX, APPEND_BYTES_MAX + 1, 5].map(line).concat();
        let mut rest = Batch::whole(Arc::new(SeekableSource::Bytes(input.into())), true);
        for expected in [1, APPEND_BYTES_MAX, APPEND_BYTES_MAX, 6] {
            let head = rest.head(APPEND_BYTES_MAX as u64, &BufferPool::default()).await.unwrap();
            assert_eq!(head.length(), expected as u64);
            rest.advance(head.length());
            assert_eq!(head.growth() == Growth::Appended, rest.length() == 0);
        }
    }
}
