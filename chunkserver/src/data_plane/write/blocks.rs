//! Messages from a connection's reader to the task of a put.

use bytes::Bytes;
use proto::bulk::message::PutEnd;

/// Consecutive blocks that arrived and are not verified yet.
pub(crate) struct Blocks {
    pub(crate) first_block: u32,
    pub(crate) checksums: Vec<u64>,
    pub(crate) data: Bytes,
}

/// A message to the task of a streaming put.
pub(crate) enum Part {
    Blocks(Blocks),
    End(PutEnd),
}
