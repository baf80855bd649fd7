//! Streams the body of an S3 object.

use std::time::Duration;

use bytes::{Buf, Bytes};
use common::time::Clock;
use futures::StreamExt;
use futures::stream::BoxStream;

use crate::Error;
use crate::failure::Failure;

pub struct Body {
    pub(crate) name: String,
    pub(crate) pieces: BoxStream<'static, object_store::Result<Bytes>>,
    /// Received bytes that are not consumed yet.
    pub(crate) rest: Bytes,
    /// The offset of `rest` in the object.
    pub(crate) position: u64,
    /// Whether this is a temporary copy that was restored from an archive.
    pub is_archived: bool,
    pub(crate) clock: Clock,
    /// How long the server may be silent.
    pub(crate) timeout: Duration,
}

impl Body {
    /// Returns up to `limit` bytes. The result is empty only at the end of the body.
    pub(crate) async fn next(&mut self, limit: usize) -> Result<Bytes, Error> {
        while self.rest.is_empty() {
            let silent = || Error::Unavailable(format!("cannot read {}: the transfer has stalled", self.name));
            let Some(piece) = self.clock.timeout(self.timeout, self.pieces.next()).await.ok_or_else(silent)? else {
                break;
            };
            self.rest = piece.map_err(|error| Failure::of(&error).into_error("read", &self.name))?;
        }
        let piece = self.rest.copy_to_bytes(limit.min(self.rest.len()));
        self.position += piece.len() as u64;
        Ok(piece)
    }

    /// Appends exactly `length` bytes to `buffer`.
    pub async fn read(&mut self, buffer: &mut Vec<u8>, length: usize) -> Result<(), Error> {
        let end = buffer.len() + length;
        while buffer.len() < end {
            buffer.extend_from_slice(&self.next_expected(end - buffer.len()).await?);
        }
        Ok(())
    }

    /// Returns the rest of the body, but at most `limit` bytes.
    pub(crate) async fn read_up_to(&mut self, limit: usize) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        loop {
            let piece = self.next(limit - bytes.len()).await?;
            if piece.is_empty() {
                return Ok(bytes);
            }
            bytes.extend_from_slice(&piece);
        }
    }

    /// Discards the bytes before `position`.
    pub async fn skip_to(&mut self, position: u64) -> Result<(), Error> {
        while self.position < position {
            self.next_expected(usize::try_from(position - self.position).unwrap_or(usize::MAX)).await?;
        }
        Ok(())
    }

    async fn next_expected(&mut self, limit: usize) -> Result<Bytes, Error> {
        Some(self.next(limit).await?).filter(|piece| !piece.is_empty()).ok_or_else(|| self.damaged_error())
    }

    pub(crate) fn damaged_error(&self) -> Error {
        Error::Damaged(self.name.clone())
    }
}
