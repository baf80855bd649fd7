//! Reads a request body with limits on its size and on its sender's pauses, and checks its `Content-MD5`.

use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::{FromRequest, Request};
use axum::http::{StatusCode, header};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::BodyExt;
use md5::{Digest, Md5};
use proto::error::ErrorCode;

use crate::exchange::Exchange;
use crate::problem::Problem;
use crate::state::Gateway;

/// A sender must deliver this many bytes to reset the stall timer. Otherwise a sender could hold memory indefinitely by
/// sending a few bytes at a time.
const PROGRESS_BYTES_MIN: u64 = 64 << 10;

pub(crate) struct RequestBody {
    /// The announced length.
    pub(crate) length: Option<u64>,
    body: Body,
    exchange: Exchange,
    unread: Bytes,
    received: u64,
    bytes_min: u64,
    bytes_max: u64,
    waited: Duration,
    /// The announced digest, and the digest of the received bytes.
    md5: Option<([u8; 16], Md5)>,
}

impl FromRequest<Gateway> for RequestBody {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &Gateway) -> Result<Self, Problem> {
        if request.headers().get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
            let detail = "request bodies with a Content-Encoding are not supported";
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, ErrorCode::MediaType, detail));
        }
        let md5 = request.headers().get("content-md5").map(|value| {
            let digest = BASE64_STANDARD.decode(value).ok().and_then(|bytes| bytes.try_into().ok());
            digest.ok_or_else(|| Problem::invalid("Content-MD5 must be the 16 bytes of the digest in Base64"))
        });
        let md5 = md5.transpose()?.map(|announced| (announced, Md5::new()));
        let (exchange, body) = (Exchange::from_extensions(request.extensions()), request.into_body());
        let length = body.size_hint().exact();
        Ok(Self { md5, ..Self::new(exchange, body, length) })
    }
}

impl RequestBody {
    pub(crate) fn new(exchange: Exchange, body: Body, length: Option<u64>) -> Self {
        let (unread, waited) = (Bytes::new(), Duration::ZERO);
        Self { length, body, exchange, unread, received: 0, bytes_min: 0, bytes_max: u64::MAX, waited, md5: None }
    }

    /// Whether the end of the body can show that its earlier bytes are wrong.
    pub(crate) const fn has_digest(&self) -> bool {
        self.md5.is_some()
    }

    /// Fails at once if the announced length exceeds `bytes_max`. Later reads fail if the body exceeds that limit.
    pub(crate) fn limit(&mut self, bytes_max: u64) -> Result<(), Problem> {
        self.bytes_max = self.bytes_max.min(bytes_max);
        self.check_length(self.length.unwrap_or(0))
    }

    /// Announces the length of a chunked body. Later reads fail if the body has another length.
    pub(crate) fn expect_length(&mut self, length: u64) -> Result<(), Problem> {
        (self.length, self.bytes_min) = (Some(length), length);
        self.limit(length)
    }

    fn check_length(&self, length: u64) -> Result<(), Problem> {
        if length > self.bytes_max {
            return Err(Problem::too_large(format!("the request body is longer than {} bytes", self.bytes_max)));
        }
        Ok(())
    }

    /// Waits for more bytes. Returns false only at the end of a complete body.
    pub(crate) async fn has_more(&mut self) -> Result<bool, Problem> {
        while self.unread.is_empty() {
            let Some(frame) = self.exchange.wait_for_peer(&mut self.waited, self.body.frame()).await else {
                return Err(self.exchange.explain_stall("the request body", self.waited));
            };
            let cut =
                || Problem::new(StatusCode::BAD_REQUEST, ErrorCode::BodyIncomplete, "the request body ended early");
            let Some(frame) = frame.transpose().map_err(|_| cut())? else {
                if self.received < self.bytes_min {
                    return Err(cut());
                }
                if self.md5.take().is_some_and(|(announced, md5)| announced != <[u8; 16]>::from(md5.finalize())) {
                    let detail = "the request body does not match its Content-MD5";
                    return Err(Problem::new(StatusCode::BAD_REQUEST, ErrorCode::DigestMismatch, detail));
                }
                return Ok(false);
            };
            self.unread = frame.into_data().unwrap_or_default();
            if let Some((_, md5)) = &mut self.md5 {
                md5.update(&self.unread);
            }
            let length = self.unread.len() as u64;
            if self.received % PROGRESS_BYTES_MIN + length >= PROGRESS_BYTES_MIN {
                self.waited = Duration::ZERO;
            }
            self.received += length;
            self.exchange.gateway.metrics.received_bytes.inc_by(length);
            self.check_length(self.received)?;
        }
        Ok(true)
    }

    /// Passes the next `wanted` bytes to `consume`, or fewer at the end of the body.
    pub(crate) async fn read(&mut self, mut wanted: u64, mut consume: impl FnMut(&[u8])) -> Result<(), Problem> {
        while wanted > 0 && self.has_more().await? {
            let count = wanted.min(self.unread.len() as u64);
            consume(&self.unread.split_to(count as usize));
            wanted -= count;
        }
        Ok(())
    }

    pub(crate) async fn read_all(mut self, bytes_max: u64) -> Result<Vec<u8>, Problem> {
        self.limit(bytes_max)?;
        let mut all = Vec::with_capacity(self.length.unwrap_or(0) as usize);
        self.read(u64::MAX, |bytes| all.extend_from_slice(bytes)).await?;
        Ok(all)
    }
}
