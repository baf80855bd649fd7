//! Sending one chunk to a node, block by block.
//!
//! Invariant: [`Put::finish`] returns a receipt only if it matches the attempt, length and digest that were sent.
//! Failures are detected during sending. Each failure names the failed node: the receiving node or its delegate.

use common::ids::{AttemptId, Digest};
use common::units::BLOCK_BYTES;

use super::blocks;
use super::dial::Connection;
use super::error::Error;
use super::frame::{DATA_BYTES_MAX, Malformed, RequestNumber};
use super::message::{PutBegin, PutEnd};
use super::receipt::Receipt;
use super::transport::Frame;

/// A running put. Dropping it without [`Put::finish`] or [`Put::abort`] ends the connection and aborts the put on
/// every node.
#[derive(Debug)]
pub struct Put<'c> {
    connection: &'c mut Connection,
    request: RequestNumber,
    attempt: AttemptId,
    length: u64,
}

impl Connection {
    /// Begins a put. `begin` is buffered, and sent with the first blocks.
    pub fn put(&mut self, begin: &PutBegin) -> Result<Put<'_>, Error> {
        let request = self.begin_request()?;
        self.writer.control(request, begin);
        Ok(Put { connection: self, request, attempt: begin.attempt, length: 0 })
    }
}

impl Put<'_> {
    /// Sends the next blocks: exactly [`DATA_BYTES_MAX`] bytes, or fewer at the end of the chunk, and a checksum for
    /// every block ([`blocks::checksums`]). Returns when the stream has accepted them. Await the future to its end:
    /// dropping it early fails the put and makes the connection unusable.
    ///
    /// # Errors
    /// The connection broke, a node failed or timed out, `data` or `checksums` has an invalid length, or an earlier
    /// call already sent the short final piece.
    pub async fn send(&mut self, data: &[u8], checksums: &[u64]) -> Result<(), Error> {
        let follows = self.length.is_multiple_of(DATA_BYTES_MAX as u64)
            && (1..=DATA_BYTES_MAX).contains(&data.len())
            && blocks::count(data.len()) == checksums.len();
        let first_block = u32::try_from(self.length / BLOCK_BYTES as u64);
        let (true, Ok(first_block)) = (follows, first_block) else {
            return Err(self.misuse("the blocks do not continue the previous ones"));
        };
        self.write(first_block, checksums, data).await?;
        self.length += data.len() as u64;
        self.check_early_failure()
    }

    /// Tells the node that all blocks were sent, and sends the chunk's digest. Returns when the chunk is durable on
    /// every node.
    ///
    /// # Errors
    /// Any error of [`Put::send`], or a timeout while waiting for the answer. After an error the chunk may or may not
    /// be stored; a new attempt is always safe.
    pub async fn finish(mut self, digest: Digest) -> Result<Receipt, Error> {
        if self.length == 0 {
            return Err(self.misuse("the chunk is empty"));
        }
        let end = PutEnd { length: self.length, digest };
        self.connection.writer.control(self.request, &end);
        self.flush().await?;
        let limit = self.connection.deadlines.answer;
        let frame = self.connection.await_reply("confirm the chunk", limit).await?;
        let receipt = self.receipt(&frame, &end)?;
        self.connection.end_request();
        Ok(receipt)
    }

    /// Aborts the put cleanly: the nodes discard what they received, and the connection stays reusable.
    pub async fn abort(mut self) -> Result<(), Error> {
        if self.connection.torn {
            return Err(self.misuse("the connection broke within a frame"));
        }
        self.connection.writer.cancel(self.request);
        self.flush().await?;
        self.connection.end_request();
        Ok(())
    }

    fn receipt(&self, frame: &Frame, end: &PutEnd) -> Result<Receipt, Error> {
        let malformed = |source| Error::Protocol { node: self.connection.target.node, source };
        let receipt = frame.decode().map_err(malformed)?;
        match end.is_confirmed_by(&receipt, self.attempt) {
            true => Ok(receipt),
            false => Err(malformed(Malformed::Field("receipt"))),
        }
    }

    async fn flush(&mut self) -> Result<(), Error> {
        self.write(0, &[], &[]).await
    }

    /// Like [`Connection::write`]. If the write fails or stalls, the peer has often sent an error already; in that
    /// case, returns the peer's error.
    async fn write(&mut self, first_block: u32, checksums: &[u64], data: &[u8]) -> Result<(), Error> {
        let node = self.connection.target.node;
        let limit = self.connection.deadlines.frame;
        self.connection.torn = true;
        let error = match self.connection.write(first_block, checksums, data).await {
            Some(Ok(())) => {
                self.connection.torn = false;
                return Ok(());
            }
            Some(Err(source)) => Error::Broken { node, source },
            None => Error::Timeout { node, what: "accept a frame", limit },
        };
        self.check_early_failure()?;
        Err(error)
    }

    /// Returns the put's failure if it has already arrived.
    fn check_early_failure(&mut self) -> Result<(), Error> {
        while let Some(next) = self.connection.reader.next_now() {
            if let Some(frame) = self.connection.classify_frame(next)? {
                let (node, source) = (self.connection.target.node, Malformed::Unexpected(frame.frame_type));
                return Err(Error::Protocol { node, source });
            }
        }
        Ok(())
    }

    fn misuse(&self, what: &'static str) -> Error {
        Error::Misuse { node: self.connection.target.node, what }
    }
}
