//! Hashes a body on a blocking thread, while the request's task receives and stores the next bytes.

use aws_lc_rs::digest;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use md5::{Digest as _, Md5};
use proto::objects::v1::{ChecksumAlgorithm, Digests};

use super::checksum;
use crate::s3::error::{Error, Result};

/// This many bytes are hashed in one step. At most two steps are in memory.
const STEP_BYTES: usize = 256 << 10;
/// Limits the memory of a body that arrives in tiny pieces.
const STEP_PIECES_MAX: usize = 64;

pub(in crate::s3) struct Hashing {
    /// Completes when the previous step has ended.
    hashers: BoxFuture<'static, Result<Box<Hashers>>>,
    waiting: Vec<Bytes>,
}

struct Hashers {
    md5: Md5,
    sha256: Option<digest::Context>,
    checksum: Option<checksum::Hasher>,
}

impl Hashers {
    fn update(mut self: Box<Self>, pieces: &[Bytes]) -> Box<Self> {
        for piece in pieces {
            self.md5.update(piece);
            self.sha256.iter_mut().for_each(|hasher| hasher.update(piece));
            self.checksum.iter_mut().for_each(|hasher| hasher.update(piece));
        }
        self
    }
}

impl Hashing {
    pub(in crate::s3) fn new(with_sha256: bool, algorithm: Option<ChecksumAlgorithm>) -> Self {
        let sha256 = with_sha256.then(|| digest::Context::new(&digest::SHA256));
        let hashers = Hashers { md5: Md5::new(), sha256, checksum: algorithm.map(checksum::Hasher::new) };
        Self { hashers: ready(Ok(Box::new(hashers))).boxed(), waiting: Vec::new() }
    }

    pub(in crate::s3) async fn update(&mut self, piece: Bytes) -> Result<()> {
        self.waiting.push(piece);
        if self.waiting.len() == STEP_PIECES_MAX || self.waiting.iter().map(Bytes::len).sum::<usize>() >= STEP_BYTES {
            let (hashers, pieces) = (self.hashers.as_mut().await?, std::mem::take(&mut self.waiting));
            let step = tokio::task::spawn_blocking(move || hashers.update(&pieces));
            self.hashers = step.map(|outcome| outcome.map_err(Error::internal)).boxed();
        }
        Ok(())
    }

    /// Returns the digests to store, and the SHA-256 if it was computed.
    pub(in crate::s3) async fn finish(self) -> Result<(Digests, Option<Vec<u8>>)> {
        let Hashers { md5, sha256, checksum } = *self.hashers.await?.update(&self.waiting);
        let digests = Digests { md5: md5.finalize().to_vec().into(), checksum: checksum.map(checksum::Hasher::finish) };
        Ok((digests, sha256.map(|hasher| hasher.finish().as_ref().to_vec())))
    }
}
