//! The gateway's treatment of headers and content, for `dbfs import`. An imported object is thus stored like one that
//! was uploaded through S3.

use axum::http::HeaderMap;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use proto::objects::v1::{Checksum, ChecksumAlgorithm, Digests, Pair, Part};

use super::body::{Hashing, checksum};
use super::object::description::{METADATA_PREFIX, StoredHeaders};

/// The first is a property that DBFS lacks. The second counts metadata that the server could not send.
const UNSUPPORTED_HEADERS: [&str; 2] = ["x-amz-website-redirect-location", "x-amz-missing-meta"];

/// An object as another server describes it in its reply to GET or HEAD.
pub struct ForeignObject {
    pub metadata: Vec<Pair>,
    pub headers: Vec<Pair>,
    /// The names of the headers that cannot be stored.
    pub dropped: Vec<String>,
}

impl ForeignObject {
    pub fn from_headers(received: &HeaderMap) -> Self {
        let StoredHeaders { mut metadata, headers } = StoredHeaders::parse(received);
        let reserved = metadata.extract_if(.., |it| it.name.is_empty() || it.name.starts_with(proto::metadata::PREFIX));
        let unsupported = UNSUPPORTED_HEADERS.into_iter().filter(|name| received.contains_key(*name));
        let dropped = reserved.map(|it| format!("{METADATA_PREFIX}{}", it.name)).chain(unsupported.map(str::to_owned));
        Self { dropped: dropped.collect(), metadata, headers }
    }
}

/// Computes an MD5 and optionally a checksum, on another thread. Fails only if that thread does.
pub struct Digester(Hashing);

impl Digester {
    pub fn new(algorithm: Option<ChecksumAlgorithm>) -> Self {
        Self(Hashing::new(false, algorithm))
    }

    pub async fn update(&mut self, piece: Bytes) -> Result<(), String> {
        self.0.update(piece).await.map_err(|error| error.message)
    }

    pub async fn finish(self) -> Result<Digests, String> {
        self.0.finish().await.map(|(digests, _)| digests).map_err(|error| error.message)
    }
}

/// The digests of the object that consists of `parts`. It has a checksum like `kind` if the parts' checksums give one.
pub fn combine_digests(parts: &[Part], kind: Option<&Checksum>) -> Digests {
    let mut md5 = Md5::new();
    for digests in parts.iter().filter_map(|part| part.digests.as_ref()) {
        md5.update(&digests.md5);
    }
    let values = parts.iter().map(|part| Some((part.size, part.digests.as_ref()?.checksum.as_ref()?.value.as_ref())));
    let values: Option<Vec<(u64, &[u8])>> = values.collect();
    let kind = kind.filter(|kind| kind.composite || checksum::is_combinable(kind.algorithm()));
    let checksum = kind.zip(values).map(|(kind, values)| checksum::combine_parts(kind, values.into_iter()));
    Digests { md5: md5.finalize().to_vec().into(), checksum }
}
