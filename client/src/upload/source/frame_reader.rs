//! Reads a stream frame by frame, and can repeat its beginning for an upload that changes its cluster.
//!
//! Invariant (P3): a rewind repeats every byte that was taken from the stream, even if a read was cancelled.

use std::io;
use std::pin::Pin;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::io::StreamReader;

use crate::buffer::{Buffer, BufferPool, FRAME_BYTES};
use crate::error::Error;

pub(crate) struct FrameReader {
    input: Pin<Box<dyn AsyncRead + Send>>,
    /// All frames so far, which share their memory with the chunks. `None` if the stream cannot be rewound.
    kept: Option<Vec<Bytes>>,
    /// The frame that is being read. It has `filled` bytes.
    partial: Option<Buffer>,
    filled: usize,
}

impl FrameReader {
    pub(crate) fn new(input: impl AsyncRead + Send + 'static) -> Self {
        Self { input: Box::pin(input), kept: Some(Vec::new()), partial: None, filled: 0 }
    }

    /// Reads the next frame of at most `left` bytes. Only the last frame may be shorter than a full frame. Returns
    /// `None` at the end of the input, or if `left` is 0.
    pub(super) async fn read(&mut self, buffers: &BufferPool, left: u64) -> Result<Option<Bytes>, Error> {
        let wanted = usize::try_from(left).unwrap_or(FRAME_BYTES).min(FRAME_BYTES);
        let buffer = self.partial.get_or_insert_with(|| buffers.lease());
        while self.filled < wanted {
            let space = buffer.as_mut_slice().get_mut(self.filled..wanted).unwrap_or_default();
            match self.input.read(space).await {
                Ok(0) => {
                    // A terminal would wait for more input after a rewind.
                    self.input = Box::pin(tokio::io::empty());
                    break;
                }
                Ok(count) => self.filled += count,
                Err(error) => {
                    // After a rewind, the failed stream could seem to end here.
                    self.kept = None;
                    return Err(Error::local("read", "the input", error));
                }
            }
        }
        let frame = self.take_frame();
        if let Some(kept) = &mut self.kept {
            kept.extend(frame.clone());
        }
        Ok(frame)
    }

    fn take_frame(&mut self) -> Option<Bytes> {
        let length = std::mem::take(&mut self.filled);
        self.partial.take().filter(|_| length > 0).map(|buffer| buffer.freeze(length))
    }

    /// Releases the frames so far, and keeps no further ones.
    pub(super) fn forget_frames(&mut self) {
        self.kept = None;
    }

    /// Makes the next read begin with the first byte. Returns false if the earlier frames are not kept.
    pub(super) fn rewind(&mut self) -> bool {
        let Some(mut frames) = self.kept.as_mut().map(std::mem::take) else { return false };
        frames.extend(self.take_frame());
        let repeated = StreamReader::new(futures::stream::iter(frames.into_iter().map(Ok::<Bytes, io::Error>)));
        let rest = std::mem::replace(&mut self.input, Box::pin(tokio::io::empty()));
        self.input = Box::pin(AsyncReadExt::chain(repeated, rest));
        true
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn rewind_repeats_the_bytes_of_a_cancelled_read() {
        let buffers = BufferPool::default();
        let (mut writer, pipe) = tokio::io::duplex(64);
        let mut reader = FrameReader::new(pipe);
        writer.write_all(b"one two").await.unwrap();
        assert_eq!(reader.read(&buffers, 4).await.unwrap().unwrap(), b"one "[..]);
        assert!(reader.read(&buffers, 64).now_or_never().is_none());
        writer.write_all(b" three").await.unwrap();
        drop(writer);
        for _ in 0..2 {
            assert!(reader.rewind());
            assert_eq!(reader.read(&buffers, 64).await.unwrap().unwrap(), b"one two three"[..]);
        }
        reader.forget_frames();
        assert!(!reader.rewind());
    }

    #[tokio::test]
    async fn failed_stream_is_not_rewound() {
        let pieces = [Ok(Bytes::from_static(b"one")), Err(io::Error::other("broken"))];
        let mut reader = FrameReader::new(StreamReader::new(futures::stream::iter(pieces)));
        assert!(reader.read(&BufferPool::default(), 64).await.is_err());
        assert!(!reader.rewind());
    }
}
