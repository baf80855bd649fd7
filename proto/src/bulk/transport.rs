//! Reads and writes frames on any stream of bytes.
//!
//! Invariant: payload is copied only where necessary. [`FrameReader::data`] reads from the stream directly into the
//! caller's memory, and [`FrameWriter::data`] writes directly from it. Only small frames are gathered in a buffer, so
//! that a small put costs one write.

use std::future::Future;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BytesMut};
use common::net::Connection;
use common::units::BLOCK_BYTES;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

use super::activity::Activity;
use super::blocks;
use super::frame::{DataHead, FrameType, HEADER_BYTES, Header, Malformed, PREFACE, RequestNumber};
use super::message::Body;

const READ_BUFFER_BYTES: usize = 32 << 10;
/// Data up to this length is buffered with the frames around it; longer data is written directly.
const GATHERED_BYTES_MAX: usize = 16 << 10;
/// The most encrypted bytes that one system call receives.
const SOCKET_READ_BYTES_MAX: usize = 64 << 10;

/// Buffers the socket below a TLS connection, because rustls reads only about one record at a time.
///
/// Rejected alternative: also raising its limit on unsent bytes. It allocates each record, so glibc would shrink and
/// grow the heap for every write, and the page faults cost more than the saved system calls.
pub fn buffer_reads(socket: &mut Connection) {
    let unbuffered = std::mem::replace(socket, Box::new(tokio::io::empty()));
    *socket = Box::new(BufReader::with_capacity(SOCKET_READ_BYTES_MAX, unbuffered));
}

/// A frame could not be read or written. The stream cannot be used any more.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The stream failed.
    #[error("the stream failed")]
    Io(#[from] io::Error),
    /// The stream contains something other than valid frames.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// A frame whose data, if any, has not been read yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    /// The type of the frame.
    pub frame_type: FrameType,
    /// The request that the frame belongs to.
    pub request: RequestNumber,
    /// The body, verified against its checksum.
    pub body: Vec<u8>,
    /// The length of the data after the body. [`FrameReader::data`] reads it; unread data is skipped.
    pub data_length: usize,
}

impl Frame {
    /// Decodes the body as `B`.
    ///
    /// # Errors
    /// The frame is of another type, or its body is malformed.
    pub fn decode<B: Body>(&self) -> Result<B, Malformed> {
        if self.frame_type == B::FRAME_TYPE {
            B::decode(&self.body)
        } else {
            Err(Malformed::Unexpected(self.frame_type))
        }
    }
}

/// Reads frames.
#[derive(Debug)]
pub struct FrameReader<R> {
    inner: R,
    buffer: BytesMut,
    /// Unread bytes of the last frame's data in the stream.
    data_left: usize,
    /// The unread range of the last frame's data, with the omitted blocks.
    unread: Range<usize>,
    /// See [`Header::zero_blocks`].
    zero_blocks: u16,
    activity: Activity,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// A reader of the frames in `inner`.
    pub fn new(inner: R) -> Self {
        Self {
            inner,
            buffer: BytesMut::with_capacity(READ_BUFFER_BYTES),
            data_left: 0,
            unread: 0..0,
            zero_blocks: 0,
            activity: Activity::default(),
        }
    }

    /// Counts the received bytes in `activity`.
    #[must_use]
    pub fn counting(mut self, activity: &Activity) -> Self {
        self.activity = activity.clone();
        self
    }

    /// Reads and checks the [`PREFACE`] of the stream.
    ///
    /// # Errors
    /// The stream fails or ends, or the preface is wrong because the peer speaks another protocol.
    pub async fn preface(&mut self) -> Result<(), Error> {
        while self.buffer.len() < PREFACE.len() {
            if self.fill().await? == 0 {
                return Err(Malformed::Truncated.into());
            }
        }
        if self.buffer.starts_with(PREFACE) {
            self.buffer.advance(PREFACE.len());
            Ok(())
        } else {
            Err(Malformed::Preface.into())
        }
    }

    /// Waits for the next frame; `None` if the stream ends between frames. Skips any unread data of the last frame.
    /// Also skips PROGRESS frames, which only count as activity. Cancel-safe: dropping the future loses nothing.
    ///
    /// # Errors
    /// The stream fails, ends within a frame, or contains something other than valid frames.
    pub async fn next(&mut self) -> Result<Option<Frame>, Error> {
        loop {
            let skipped = self.data_left.min(self.buffer.len());
            self.buffer.advance(skipped);
            self.data_left -= skipped;
            if self.data_left == 0
                && let Some(frame) = self.take_buffered_frame()?
            {
                if frame.frame_type == FrameType::Progress {
                    continue;
                }
                return Ok(Some(frame));
            }
            if self.fill().await? == 0 {
                return if self.data_left == 0 && self.buffer.is_empty() {
                    Ok(None)
                } else {
                    Err(Malformed::Truncated.into())
                };
            }
        }
    }

    /// The next frame, or `None` if reading it would have to wait.
    pub fn next_now(&mut self) -> Option<Result<Option<Frame>, Error>> {
        let mut context = Context::from_waker(Waker::noop());
        match std::pin::pin!(self.next()).poll(&mut context) {
            Poll::Ready(next) => Some(next),
            Poll::Pending => None,
        }
    }

    /// Fills `into` with the next data of the last frame. Not cancel-safe: dropping the future early desynchronises
    /// the stream.
    ///
    /// # Errors
    /// The stream fails or ends, or the frame has less data.
    pub async fn data(&mut self, mut into: &mut [u8]) -> Result<(), Error> {
        if into.len() > self.unread.len() {
            return Err(Malformed::Lengths.into());
        }
        while !into.is_empty() {
            let block = self.unread.start / BLOCK_BYTES;
            let following = u32::from(self.zero_blocks) >> block;
            let is_omitted = following & 1 == 1;
            let alike = if is_omitted { following.trailing_ones() } else { following.trailing_zeros() };
            let length = into.len().min((block + alike as usize) * BLOCK_BYTES - self.unread.start);
            let (run, rest) = into.split_at_mut(length);
            if is_omitted {
                run.fill(0);
                self.activity.add_payload(length);
            } else {
                self.read_sent_data(run).await?;
            }
            self.unread.start += length;
            into = rest;
        }
        Ok(())
    }

    async fn read_sent_data(&mut self, into: &mut [u8]) -> Result<(), Error> {
        self.data_left = self.data_left.checked_sub(into.len()).ok_or(Malformed::Lengths)?;
        let buffered = self.buffer.len().min(into.len());
        let (here, rest) = into.split_at_mut(buffered);
        self.buffer.copy_to_slice(here);
        self.activity.add_payload(buffered);
        let mut rest = rest;
        while !rest.is_empty() {
            let count = self.inner.read(rest).await?;
            if count == 0 {
                return Err(Malformed::Truncated.into());
            }
            self.activity.add_read(count);
            self.activity.add_payload(count);
            rest = rest.split_at_mut(count).1;
        }
        Ok(())
    }

    /// Buffers the bytes that have arrived, without waiting and without parsing them, so that a side that is busy
    /// writing detects that its peer is alive. If the stream has failed or ended, the next read reports that.
    pub fn buffer_arrived(&mut self) {
        if self.buffer.len() < READ_BUFFER_BYTES {
            let mut context = Context::from_waker(Waker::noop());
            let _ = std::pin::pin!(self.fill()).poll(&mut context);
        }
    }

    fn take_buffered_frame(&mut self) -> Result<Option<Frame>, Malformed> {
        let Some((header, rest)) = self.buffer.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let header = Header::decode(header)?;
        let Some(body) = rest.get(..header.body_length) else {
            return Ok(None);
        };
        header.check_body(body)?;
        let body = body.to_vec();
        self.buffer.advance(HEADER_BYTES + header.body_length);
        self.unread = 0..header.data_length;
        self.zero_blocks = header.zero_blocks;
        self.data_left = header.data_length - header.zero_blocks.count_ones() as usize * BLOCK_BYTES;
        Ok(Some(Frame {
            frame_type: header.frame_type,
            request: header.request,
            body,
            data_length: header.data_length,
        }))
    }

    async fn fill(&mut self) -> io::Result<usize> {
        self.buffer.reserve(READ_BUFFER_BYTES - self.buffer.len() % READ_BUFFER_BYTES);
        let count = self.inner.read_buf(&mut self.buffer).await?;
        self.activity.add_read(count);
        Ok(count)
    }
}

/// Writes frames.
#[derive(Debug)]
pub struct FrameWriter<W> {
    inner: W,
    /// Frames that are buffered until the next [`FrameWriter::flush`] or the next large data frame.
    gathered: Vec<u8>,
    activity: Activity,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    /// A writer of frames to `inner`.
    pub fn new(inner: W) -> Self {
        Self { inner, gathered: Vec::with_capacity(GATHERED_BYTES_MAX), activity: Activity::default() }
    }

    /// Counts the sent bytes in `activity`.
    #[must_use]
    pub fn counting(mut self, activity: &Activity) -> Self {
        self.activity = activity.clone();
        self
    }

    /// Returns the stream for other use. Buffered frames that were not written are lost.
    pub fn into_inner(self) -> W {
        self.inner
    }

    /// Buffers the [`PREFACE`] of the stream.
    pub fn preface(&mut self) {
        self.gathered.extend_from_slice(PREFACE);
    }

    /// Buffers a control frame.
    pub fn control<B: Body>(&mut self, request: RequestNumber, body: &B) {
        self.buffer_frame(B::FRAME_TYPE, request, &body.encode());
    }

    /// Buffers a cancellation.
    pub fn cancel(&mut self, request: RequestNumber) {
        self.buffer_frame(FrameType::Cancel, request, &[]);
    }

    /// Buffers a PROGRESS frame, which tells the peer that payload has arrived.
    pub fn progress(&mut self) {
        self.buffer_frame(FrameType::Progress, RequestNumber::CONNECTION, &[]);
    }

    /// How many buffered bytes are not written yet.
    pub fn gathered(&self) -> usize {
        self.gathered.len()
    }

    /// Writes a data frame: `data` begins with block `first_block` and has `checksums`. Small data is only buffered.
    /// Not cancel-safe: dropping the future early desynchronises the stream.
    pub async fn data(
        &mut self,
        request: RequestNumber,
        first_block: u32,
        checksums: &[u64],
        data: &[u8],
    ) -> io::Result<()> {
        let mut body = Vec::with_capacity(4 + 8 * checksums.len());
        DataHead::encode(first_block, checksums, &mut body);
        let zero_blocks = find_zero_blocks(data);
        let header = Header::new(FrameType::Data, request, &body, data.len()).omitting(zero_blocks);
        self.gathered.extend_from_slice(&header.encode());
        self.gathered.extend_from_slice(&body);
        if data.len() <= GATHERED_BYTES_MAX {
            self.gathered.extend_from_slice(data);
            if self.gathered.len() > 4 * GATHERED_BYTES_MAX {
                self.write_gathered().await?;
            }
            return Ok(());
        }
        let mut slices = vec![IoSlice::new(&self.gathered)];
        if zero_blocks == 0 {
            slices.push(IoSlice::new(data));
        } else {
            let sent = data.chunks(BLOCK_BYTES).enumerate().filter(|(index, _)| zero_blocks >> index & 1 == 0);
            slices.extend(sent.map(|(_, block)| IoSlice::new(block)));
        }
        let done = write_slices(&mut self.inner, &mut slices, &self.activity).await;
        self.gathered.clear();
        done
    }

    /// Writes all buffered frames and flushes the stream.
    pub async fn flush(&mut self) -> io::Result<()> {
        self.write_gathered().await?;
        self.inner.flush().await
    }

    /// Writes as many buffered bytes as the stream accepts without waiting; the rest stays buffered. Do not call it
    /// while another call is in the middle of a frame.
    pub fn flush_now(&mut self) -> io::Result<()> {
        let mut context = Context::from_waker(Waker::noop());
        let mut inner = std::pin::Pin::new(&mut self.inner);
        while !self.gathered.is_empty() {
            match inner.as_mut().poll_write(&mut context, &self.gathered) {
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(count)) => {
                    self.activity.add_written(count);
                    self.gathered.drain(..count);
                }
                Poll::Ready(Err(error)) => return Err(error),
                Poll::Pending => return Ok(()),
            }
        }
        match inner.poll_flush(&mut context) {
            Poll::Ready(Err(error)) => Err(error),
            Poll::Ready(Ok(())) | Poll::Pending => Ok(()),
        }
    }

    /// Writes all buffered frames and closes the sending direction of the stream.
    pub async fn close(&mut self) -> io::Result<()> {
        self.write_gathered().await?;
        self.inner.shutdown().await
    }

    async fn write_gathered(&mut self) -> io::Result<()> {
        let done = write_slices(&mut self.inner, &mut [IoSlice::new(&self.gathered)], &self.activity).await;
        self.gathered.clear();
        done
    }

    fn buffer_frame(&mut self, frame_type: FrameType, request: RequestNumber, body: &[u8]) {
        let header = Header::new(frame_type, request, body, 0);
        self.gathered.extend_from_slice(&header.encode());
        self.gathered.extend_from_slice(body);
    }
}

/// One bit for each whole block of `data` that has only zeros.
fn find_zero_blocks(data: &[u8]) -> u16 {
    let whole = (0..u16::BITS).zip(data.chunks_exact(BLOCK_BYTES));
    whole.filter(|(_, block)| blocks::is_zero(block)).map(|(index, _)| 1 << index).sum()
}

/// Writes the slices in as few calls as the stream allows.
async fn write_slices<W: AsyncWrite + Unpin>(
    to: &mut W,
    mut left: &mut [IoSlice<'_>],
    activity: &Activity,
) -> io::Result<()> {
    IoSlice::advance_slices(&mut left, 0);
    while !left.is_empty() {
        let written = to.write_vectored(left).await?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        activity.add_written(written);
        IoSlice::advance_slices(&mut left, written);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use common::random::Random;

    use super::*;

    #[tokio::test]
    async fn omitted_blocks_are_restored_in_pieces_of_any_length_and_skipped_if_unread() {
        let random = Random::seeded(1);
        for _ in 0..50 {
            let mut data = vec![0; 1 + random.below(1 << 20) as usize];
            let mut sent_bytes = 0;
            for block in data.chunks_mut(BLOCK_BYTES) {
                if block.len() < BLOCK_BYTES || random.below(2) == 0 {
                    block[random.below(block.len() as u64) as usize] = 7;
                    sent_bytes += block.len();
                }
            }
            let mut writer = FrameWriter::new(Vec::new());
            for number in 1..=3 {
                writer.data(RequestNumber::new(number), 0, &vec![0; blocks::count(data.len())], &data).await.unwrap();
            }
            writer.flush().await.unwrap();
            let stream = writer.into_inner();
            assert!((sent_bytes..sent_bytes + 200).contains(&(stream.len() / 3)));

            let mut reader = FrameReader::new(stream.as_slice());
            for length in [data.len(), random.below(data.len() as u64) as usize, data.len()] {
                assert_eq!(reader.next().await.unwrap().unwrap().data_length, data.len());
                let mut received = vec![1; length];
                for piece in received.chunks_mut(1000 + random.below(300_000) as usize) {
                    reader.data(piece).await.unwrap();
                }
                assert!(received == data[..length]);
            }
            assert!(matches!(reader.data(&mut [0]).await, Err(Error::Malformed(Malformed::Lengths))));
            assert_eq!(reader.next().await.unwrap(), None);
        }
    }

    #[test]
    fn only_whole_blocks_of_a_frame_may_be_omitted() {
        let header = Header::new(FrameType::Data, RequestNumber::new(1), &[0; 28], 2 * BLOCK_BYTES + 1);
        assert_eq!(Header::decode(&header.omitting(0b11).encode()), Ok(header.omitting(0b11)));
        assert_eq!(Header::decode(&header.omitting(0b100).encode()), Err(Malformed::UnknownFlags(0b100)));
    }
}
