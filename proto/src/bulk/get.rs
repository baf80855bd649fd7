//! Reading a range of one chunk from a node.
//!
//! Invariant (P3): [`Get::next`] returns only blocks that match the checksums computed when the chunk was written, in
//! order and without gaps.

use std::ops::DerefMut;

use common::ids::AttemptId;
use common::units::BLOCK_BYTES;

use super::blocks;
use super::dial::Connection;
use super::error::Error;
use super::frame::{DataHead, FrameType, Malformed};
use super::message::{GetEnd, GetRequest};

/// A running get. Dropping it before [`Get::next`] has returned `None` ends the connection, and the node stops
/// sending. `C` is the connection, owned or borrowed.
#[derive(Debug)]
pub struct Get<C> {
    connection: C,
    attempt: AttemptId,
    next_block: u64,
    /// The end of the range in bytes; `end_block` is the same end, rounded up to a whole block.
    end: u64,
    end_block: u64,
    is_complete: bool,
}

/// A run of verified blocks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Received {
    /// The run's offset in the chunk, in bytes. Runs consist of whole blocks, so the first may begin before the
    /// requested range.
    pub offset: u64,
    /// How many bytes were received; the run may end after the requested range.
    pub length: usize,
    /// The checksum of every block, for callers that forward the blocks.
    pub checksums: Vec<u64>,
}

impl Connection {
    /// Asks for a range of a chunk.
    ///
    /// # Errors
    /// The connection is not reusable, or it broke.
    pub async fn get(&mut self, request: &GetRequest) -> Result<Get<&mut Connection>, Error> {
        Get::begin(self, request).await
    }
}

impl<C: DerefMut<Target = Connection>> Get<C> {
    /// Like [`Connection::get`], but the returned `Get` holds `connection` until the `Get` is dropped.
    ///
    /// # Errors
    /// The connection is not reusable, or it broke.
    pub async fn begin(mut connection: C, request: &GetRequest) -> Result<Self, Error> {
        let number = connection.begin_request()?;
        connection.writer.control(number, request);
        let (node, limit) = (connection.target.node, connection.deadlines.frame);
        match connection.write(0, &[], &[]).await {
            Some(Ok(())) => {}
            Some(Err(source)) => return Err(Error::Broken { node, source }),
            None => return Err(Error::Timeout { node, what: "accept a request", limit }),
        }
        let end = request.offset.saturating_add(request.length);
        Ok(Get {
            connection,
            attempt: request.attempt,
            next_block: request.offset / BLOCK_BYTES as u64,
            end,
            end_block: end.div_ceil(BLOCK_BYTES as u64),
            is_complete: false,
        })
    }

    /// Receives all remaining blocks into the start of `into`, and returns their length.
    ///
    /// # Errors
    /// As for [`Get::next`].
    pub async fn read_to_end(&mut self, into: &mut [u8]) -> Result<usize, Error> {
        let mut filled = 0;
        while let Some(received) = self.next(into.get_mut(filled..).unwrap_or_default()).await? {
            filled += received.length;
        }
        Ok(filled)
    }

    /// Receives the next blocks into the start of `into`, which needs room for
    /// [`DATA_BYTES_MAX`](super::frame::DATA_BYTES_MAX) bytes. Returns `None` when the range is complete. Await the
    /// future to its end: dropping it early makes the connection unusable.
    ///
    /// # Errors
    /// The node failed, violated the protocol, timed out, or sent a damaged block (`Corrupt` names the block).
    pub async fn next(&mut self, into: &mut [u8]) -> Result<Option<Received>, Error> {
        if self.is_complete {
            return Ok(None);
        }
        let node = self.connection.target.node;
        let malformed = |source| Error::Protocol { node, source };
        let limit = self.connection.deadlines.frame;
        let frame = self.connection.await_reply("send the next blocks", limit).await?;
        if frame.frame_type == FrameType::GetEnd {
            let end: GetEnd = frame.decode().map_err(malformed)?;
            if self.next_block != self.end_block || end.chunk_length < self.end {
                return Err(malformed(Malformed::Lengths));
            }
            self.is_complete = true;
            self.connection.end_request();
            return Ok(None);
        }
        if frame.frame_type != FrameType::Data {
            return Err(malformed(Malformed::Unexpected(frame.frame_type)));
        }
        let head = DataHead::decode(&frame.body).map_err(malformed)?;
        let count = blocks::count(frame.data_length) as u64;
        let in_order = u64::from(head.first_block) == self.next_block && self.next_block + count <= self.end_block;
        let whole = frame.data_length.is_multiple_of(BLOCK_BYTES) || self.next_block + count == self.end_block;
        if !in_order || !whole {
            return Err(malformed(Malformed::Lengths));
        }
        let into = into
            .get_mut(..frame.data_length)
            .ok_or(Error::Misuse { node, what: "the buffer is too short for a data frame" })?;
        self.connection.receive(self.attempt, &head, into).await?;
        self.next_block += count;
        Ok(Some(Received {
            offset: u64::from(head.first_block) * BLOCK_BYTES as u64,
            length: frame.data_length,
            checksums: head.checksums,
        }))
    }
}

#[cfg(test)]
mod tests;
