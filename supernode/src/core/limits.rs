//! Limits that several decisions share.

use common::units::CHUNK_BYTES_MAX;

/// Size of the largest version: the maximum number of chunks in a manifest, each of full length.
pub(crate) const VERSION_BYTES_MAX: u64 = proto::CHUNKS_PER_VERSION_MAX as u64 * CHUNK_BYTES_MAX;
