//! Decodes and verifies request bodies as they stream.
//!
//! Invariant (P3): a body ends without an error only if it is complete and matches every length, digest, checksum and
//! signature that the request gave. A file is published only after its body has ended without an error.

pub(super) mod checksum;
pub(super) mod chunked;
mod digests;
mod pieces;

use std::io;
use std::sync::Arc;

use aws_lc_rs::{digest, hmac};
use axum::body::{Body, HttpBody};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use proto::objects::v1::{Checksum, ChecksumAlgorithm, Digests};

pub(super) use digests::Hashing;
pub(super) use pieces::Pieces;
use pieces::incomplete;

use super::auth::SignedRequest;
use super::call::Call;
use super::error::{Code, Error, Result};
use crate::exchange::Exchange;
use crate::problem::Problem;
use crate::request_body::RequestBody;

/// The content of a request.
pub(super) struct Payload {
    /// `None` if the client did not announce it.
    pub(super) length: Option<u64>,
    source: Source,
    sha256: Option<Vec<u8>>,
}

enum Source {
    Plain(Pieces),
    Chunked(Box<chunked::Decoder>),
}

/// The digests that a body must have, and the checksum to compute.
#[derive(Default)]
pub(super) struct ExpectedDigests {
    md5: Option<Vec<u8>>,
    pub(super) algorithm: Option<ChecksumAlgorithm>,
    checksum: Option<Vec<u8>>,
    is_in_trailer: bool,
}

/// The result of verifying a body, available once the body has been read.
#[derive(Clone, Default)]
pub(super) struct Verdict(Arc<Mutex<Option<Result<Digests>>>>);

impl Payload {
    pub(super) fn new(signed: &SignedRequest, signing_key: hmac::Key, body: Body) -> Result<Self> {
        let mut payload = Self::plain(body.size_hint().exact(), pieces::from_body(body));
        let seed = match signed.payload_hash.as_str() {
            "UNSIGNED-PAYLOAD" => return Ok(payload),
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => None,
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => {
                Some(signed.seed.clone().ok_or_else(|| Error::request("signed chunks need Signature Version 4"))?)
            }
            hash => {
                let digest = hex::decode(hash).ok().filter(|digest| digest.len() == digest::SHA256_OUTPUT_LEN);
                payload.sha256 = Some(digest.ok_or_else(|| Error::argument("x-amz-content-sha256 is invalid"))?);
                return Ok(payload);
            }
        };
        let length =
            signed.headers.get("x-amz-decoded-content-length").map(|it| it.to_str().unwrap_or_default().parse());
        payload.length = length.transpose().map_err(|_| Error::argument("x-amz-decoded-content-length is invalid"))?;
        if let Source::Plain(input) = payload.source {
            payload.source = Source::Chunked(Box::new(chunked::Decoder::new(input, seed.map(|it| (it, signing_key)))));
        }
        Ok(payload)
    }

    pub(super) const fn plain(length: Option<u64>, pieces: Pieces) -> Self {
        Self { length, source: Source::Plain(pieces), sha256: None }
    }

    /// Returns a body whose last read fails if the content does not match `expected`.
    pub(super) fn into_verifying_body(self, exchange: &Exchange, expected: ExpectedDigests) -> (RequestBody, Verdict) {
        let (length, verdict) = (self.length, Verdict::default());
        let verifier = Verifier {
            received: 0,
            hashing: Hashing::new(self.sha256.is_some(), expected.algorithm),
            payload: self,
            expected,
        };
        let pieces = stream::try_unfold((Box::new(verifier), verdict.clone()), async |(mut verifier, verdict)| {
            let result = match verifier.next().await {
                Ok(Some(piece)) => return Ok(Some((piece, (verifier, verdict)))),
                Ok(None) => verifier.finish().await,
                Err(error) => Err(error),
            };
            let end = if result.is_ok() { Ok(None) } else { Err(io::Error::from(io::ErrorKind::InvalidData)) };
            *verdict.0.lock() = Some(result);
            end
        });
        (RequestBody::new(exchange.clone(), Body::from_stream(pieces.fuse()), length), verdict)
    }
}

impl ExpectedDigests {
    /// Reads Content-MD5 and, if `with_checksum` is set, the checksum headers.
    pub(super) fn from_headers(call: &Call, with_checksum: bool) -> Result<Self> {
        let md5 = call.header("content-md5").map(|text| BASE64_STANDARD.decode(text).ok().filter(|it| it.len() == 16));
        let invalid = || Error::new(Code::InvalidDigest, "Content-MD5 is not a base64-encoded MD5 digest");
        let mut expected = Self { md5: md5.map(|md5| md5.ok_or_else(invalid)).transpose()?, ..Self::default() };
        if !with_checksum {
            return Ok(expected);
        }
        if let Some(Checksum { value, algorithm, .. }) = checksum::from_headers(call)? {
            (expected.algorithm, expected.checksum) = (algorithm.try_into().ok(), Some(value.into()));
        } else if let Some(trailer) = call.header("x-amz-trailer") {
            let name = trailer.to_ascii_lowercase();
            let algorithm = checksum::parse_algorithm(name.trim().trim_start_matches(checksum::HEADER_PREFIX))?;
            (expected.algorithm, expected.is_in_trailer) = (Some(algorithm), true);
        } else {
            expected.algorithm = checksum::requested_algorithm(call)?;
        }
        Ok(expected)
    }

    /// Requests a checksum of the body, with no expected value to compare it with.
    pub(super) fn compute_only(algorithm: Option<ChecksumAlgorithm>) -> Self {
        Self { algorithm, ..Self::default() }
    }
}

impl Verdict {
    /// `outcome` is the result of reading the whole body. A verification error takes precedence over an error in
    /// `outcome`, which is less precise.
    pub(super) fn finish<T>(self, outcome: std::result::Result<T, Problem>) -> Result<(T, Digests)> {
        let digests = self.0.lock().take().transpose()?;
        Ok((outcome?, digests.ok_or_else(incomplete)?))
    }
}

struct Verifier {
    payload: Payload,
    expected: ExpectedDigests,
    received: u64,
    hashing: Hashing,
}

impl Verifier {
    async fn next(&mut self) -> Result<Option<Bytes>> {
        let piece = match &mut self.payload.source {
            Source::Plain(pieces) => pieces.try_next().await?,
            Source::Chunked(decoder) => decoder.next().await?,
        };
        let Some(piece) = piece else { return Ok(None) };
        self.received += piece.len() as u64;
        if self.payload.length.is_some_and(|length| self.received > length) {
            return Err(incomplete());
        }
        self.hashing.update(piece.clone()).await?;
        Ok(Some(piece))
    }

    async fn finish(self: Box<Self>) -> Result<Digests> {
        let Self { payload, mut expected, received, hashing } = *self;
        if payload.length.is_some_and(|length| length != received) {
            return Err(incomplete());
        }
        let (Digests { md5, checksum }, sha256) = hashing.finish().await?;
        if sha256 != payload.sha256 {
            return Err(Error::new(Code::XAmzContentSHA256Mismatch, "the body does not match x-amz-content-sha256"));
        }
        if expected.md5.is_some_and(|expected| expected != md5) {
            return Err(Error::new(Code::BadDigest, "the body does not match Content-MD5"));
        }
        if let Some(algorithm) = expected.algorithm.filter(|_| expected.is_in_trailer) {
            let Source::Chunked(decoder) = &payload.source else { return Err(incomplete()) };
            let value = decoder.trailer(&checksum::header_name(algorithm)).ok_or_else(incomplete)?;
            expected.checksum = Some(BASE64_STANDARD.decode(value).unwrap_or_default());
        }
        if expected.checksum.is_some_and(|expected| checksum.as_ref().is_none_or(|it| it.value != expected)) {
            return Err(checksum::mismatch());
        }
        Ok(Digests { md5, checksum })
    }
}

/// Whether `md5` is the digest of `data`, both in base64.
pub(super) fn is_md5_of(md5: &str, data: &str) -> bool {
    BASE64_STANDARD.decode(data).is_ok_and(|data| BASE64_STANDARD.encode(Md5::digest(&data)) == md5)
}
